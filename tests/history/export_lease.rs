//! Only the node that holds a lease exports the audit log to Postgres. That node may be paused at any moment without
//! noticing. Each new holder has a higher fence, a number by which writes of earlier holders are rejected.

use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::json;

use super::fleet::Fleet;
use super::setup::postgres_setting;
use super::tables::Tables;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;
use crate::support::postgres::{Server, Version};

/// Number of changes that are made while a node is paused.
const CHANGES: usize = 20;

const AGENTS: usize = 30;

const EXPORT_LEASE: &str = "history-export";

/// Returns the holder of the lease and its fence.
fn lease(cluster: &Cluster, slot: u64) -> (u64, u64) {
    let mut found = None;
    let path = "/cluster/leases?consistent=true";
    cluster.until(slot, path, "a node exports the audit log", |leases| {
        let mut leases = leases["items"].as_array()?.iter();
        let lease = leases.find(|lease| lease["name"] == EXPORT_LEASE && lease["held"] == true)?;
        found = lease["node_id"].as_u64().zip(lease["fence"].as_u64());
        found.map(drop)
    });
    found.expect("set by the successful check")
}

/// Pauses the node that holds the lease. Returns that node's ID, its fence, and the ID of another, running node.
fn freeze_holder(cluster: &Cluster) -> (u64, u64, u64) {
    eventually("the holder of the lease is paused", TIMEOUT, || {
        let (node, fence) = lease(cluster, 1);
        let other = cluster.other_node(node);
        cluster.node(node).signal(Signal::SIGSTOP);
        // the node may have lost the lease a moment ago
        let leases = cluster.get(other, "/cluster/leases");
        let mut leases = leases["items"].as_array()?.iter();
        let lease = leases.find(|lease| lease["name"] == EXPORT_LEASE)?;
        if lease["node_id"] == node && lease["fence"] == fence {
            return Some((node, fence, other));
        }
        cluster.node(node).signal(Signal::SIGCONT);
        None
    })
}

/// Returns the number of audit records.
fn audit_record_count(cluster: &Cluster, slot: u64) -> u64 {
    let newest = cluster.get(slot, "/audit?limit=1");
    newest["items"][0]["seq"].as_u64().unwrap()
}

#[test]
fn each_record_is_written_once_while_the_lease_changes_holders() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let url = postgres_setting(&database.url);
    let cluster = Cluster::three_with(&[&url, "dispatch.ownership_ttl_seconds=4"]);
    let endpoints = [1, 2, 3].map(|slot| cluster.node(slot).opamp_addr);
    let fleet = Fleet::quiet(AGENTS, &endpoints);
    let uids = cluster.agents(1, AGENTS);
    let fence = format!("SELECT coalesce(max(fence), 0) FROM history_lease WHERE name = '{EXPORT_LEASE}'");
    cluster.wait_for_export(1);
    for (round, uid) in uids.iter().take(2).enumerate() {
        cluster.write_until(1, &format!("before-{round}"), TIMEOUT);
        let body = json!({"action": {"restart": {}}, "target": {"agent": uid}});
        let (status, accepted) = cluster.change(1, Method::POST, "/dispatches", &body);
        assert_eq!(status, 202, "{accepted}");
        // Freezing the agent's owner during the restart would leave its outcome unknown.
        let dispatch = format!("/dispatches/{}", accepted["id"].as_str().unwrap());
        cluster
            .until(1, &dispatch, "the restart has succeeded", |view| (view["counts"]["succeeded"] == 1).then_some(()));
        let records_before = audit_record_count(&cluster, 1);
        eventually("the first holder exports everything", 2 * TIMEOUT, || {
            (tables.exist() && tables.verified_audit_records() >= records_before).then_some(())
        });
        let (holder, old_fence, other) = freeze_holder(&cluster);
        for change in 0..CHANGES {
            cluster.write_until(other, &format!("group-{round}-{change}"), TIMEOUT);
        }
        let records_after = audit_record_count(&cluster, other);
        eventually("another node continues the export", 2 * TIMEOUT, || {
            (tables.verified_audit_records() >= records_after).then_some(())
        });
        assert!(tables.number(&fence) > old_fence, "the new holder has a newer fence");
        cluster.node(holder).signal(Signal::SIGCONT);
        cluster.wait_for_three_voters(other);
        cluster.write_until(other, &format!("after-{round}"), TIMEOUT);
    }
    let envelopes = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
    eventually("both restarts", TIMEOUT, || (tables.number(envelopes) == 2).then_some(()));
    eventually("every record", TIMEOUT, || {
        (tables.verified_audit_records() == audit_record_count(&cluster, 1)).then_some(())
    });
    fleet.leave();
}
