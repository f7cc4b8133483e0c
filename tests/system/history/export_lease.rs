//! Only the node that holds a lease exports the audit log to Postgres. That node may be paused at any moment without
//! noticing. Each new holder has a higher fence, a number by which writes of earlier holders are rejected.

use ampora_api_types::cluster::{LIST_LEASES, LeaseList, NamedLease};
use ampora_simulate::Profile;
use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::{Cluster, Signal, TIMEOUT, eventually, within};

use super::setup::{postgres_setting, wait_for_agents, wait_for_export};
use super::tables::Tables;
use crate::AMPORA;
use crate::simulated::{Fleet, plan};

/// Number of changes that are made while a node is paused.
const CHANGES: usize = 20;

const AGENTS: usize = 30;

const EXPORT_LEASE: &str = "history-export";

fn export_lease(leases: &LeaseList) -> Option<&NamedLease> {
    leases.items.iter().find(|lease| &*lease.name == EXPORT_LEASE)
}

/// Pauses the node that holds the lease. Returns that node's ID, its fence, and the ID of another, running node.
fn freeze_holder(cluster: &Cluster) -> (u64, u64, u64) {
    eventually("the holder of the lease is paused", || {
        let is_held = |leases: &LeaseList| export_lease(leases).is_some_and(|lease| lease.held);
        let leases = cluster[1].call_until(&LIST_LEASES.call().consistent(), "a node exports the audit log", is_held);
        let &NamedLease { node_id: node, fence, .. } = export_lease(&leases)?;
        let other = cluster.other_node(node);
        cluster[node].process.signal(Signal::STOP);
        // the node may have lost the lease a moment ago
        let leases = cluster[other].read(&LIST_LEASES.call());
        if export_lease(&leases).is_some_and(|lease| (lease.node_id, lease.fence) == (node, fence)) {
            return Some((node, fence, other));
        }
        cluster[node].process.signal(Signal::CONT);
        None
    })
}

#[test]
fn each_record_is_written_once_while_the_lease_changes_holders() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let url = postgres_setting(&database.url);
    let cluster = AMPORA.cluster_of_three(&[&url, "dispatch.ownership_ttl_seconds=4"]);
    let fleet = Fleet::start(plan(&[1, 2, 3].map(|slot| &cluster[slot]), AGENTS, Profile::Idle));
    let uids = wait_for_agents(&cluster[1], AGENTS);
    let fence = format!("SELECT coalesce(max(fence), 0) FROM history_lease WHERE name = '{EXPORT_LEASE}'");
    wait_for_export(&cluster[1]);
    for (round, uid) in uids.iter().take(2).enumerate() {
        cluster[1].put_group_within(TIMEOUT, &format!("before-{round}"));
        let dispatch = cluster[1].restart(uid);
        // Freezing the agent's owner during the restart would leave its outcome unknown.
        cluster[1].until_delivered(&dispatch);
        let records_before = cluster[1].audit_seq();
        within(2 * TIMEOUT).until("the first holder exports everything", || {
            tables.exist() && tables.verified_audit_records() >= records_before
        });
        let (holder, old_fence, other) = freeze_holder(&cluster);
        for change in 0..CHANGES {
            cluster[other].put_group_within(TIMEOUT, &format!("group-{round}-{change}"));
        }
        let records_after = cluster[other].audit_seq();
        within(2 * TIMEOUT)
            .until("another node continues the export", || tables.verified_audit_records() >= records_after);
        assert!(tables.number(&fence) > old_fence, "the new holder has a newer fence");
        cluster[holder].process.signal(Signal::CONT);
        cluster[other].wait_for_three_voters();
        cluster[other].put_group_within(TIMEOUT, &format!("after-{round}"));
    }
    let envelopes = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
    eventually("both restarts", || tables.number(envelopes) == 2);
    eventually("every record", || tables.verified_audit_records() == cluster[1].audit_seq());
    fleet.leave();
}
