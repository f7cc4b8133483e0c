//! Tests the export to Postgres after the cluster, the database or a node's disk was restored to an earlier state.
//!
//! Every record must be written exactly once. A restored cluster gets a new *lineage*, a random ID that distinguishes
//! its audit records from those of the original cluster.

use serde_json::Value;

use super::fleet::Fleet;
use super::setup::postgres_setting;
use super::tables::Tables;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::postgres::{Server, Version};
use crate::support::{ampora, eventually};

const AGENTS: usize = 10;

fn newest_audit_seq(cluster: &Cluster, slot: u64) -> u64 {
    let page = cluster.get(slot, "/audit?limit=1");
    page["items"][0]["seq"].as_u64().unwrap()
}

#[test]
fn each_record_and_delivery_is_written_once_despite_a_restore() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let mut cluster = Cluster::one_with(&[&postgres_setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(1).opamp_addr]);
    let uids = cluster.agents(1, AGENTS);
    cluster.assert_operational(1, &uids[0]);
    cluster.assert_operational(1, &uids[1]);
    let file = cluster.home_of(1).join("fleet.backup");
    let file = file.to_str().unwrap().to_owned();
    let seq_before_save = newest_audit_seq(&cluster, 1);
    cluster.run(1, &["backup", "save", &file]);
    cluster.assert_operational(1, &uids[2]);
    cluster.assert_operational(1, &uids[3]);
    let audit_seq = newest_audit_seq(&cluster, 1);
    let deliveries_sql = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
    eventually("the first cluster's records are exported", TIMEOUT, || {
        let is_exported = tables.exist() && tables.verified_audit_records() == audit_seq;
        (is_exported && tables.number(deliveries_sql) == 4).then_some(())
    });
    fleet.stop();
    cluster.stop(1);

    let home = cluster.home_of(2);
    let mut restore = ampora(&home);
    restore.args(["backup", "restore", &file, "--data-dir", "data", "-o", "json"]);
    let output = restore.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let restored: Value = serde_json::from_slice(&output.stdout).unwrap();
    let lineage = restored["lineage"].as_str().unwrap().to_owned();
    cluster.start(2, &[]);
    cluster.wait_for_export(2);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(2).opamp_addr]);
    cluster.assert_operational(2, &uids[4]);
    cluster.assert_operational(2, &uids[5]);
    let last = newest_audit_seq(&cluster, 2);
    let newest_sql = format!("SELECT coalesce(max(seq), 0) FROM audit_events WHERE lineage = '{lineage}'");
    eventually("the second cluster's records are exported", TIMEOUT, || {
        (tables.number(&newest_sql) == last && tables.number(deliveries_sql) == 6).then_some(())
    });
    // Records in the backup keep the lineage of the first cluster. The new lineage starts right after them.
    let first = format!("SELECT min(seq) FROM audit_events WHERE lineage = '{lineage}'");
    let first = tables.number(&first);
    // `backup save` writes audit records of its own, and the backup contains only the first of those
    assert!(first > seq_before_save && first <= audit_seq, "{seq_before_save} < {first} <= {audit_seq}");
    assert_eq!(tables.verified_audit_records(), audit_seq + last + 1 - first);
    fleet.stop();
}

/// The database can lose records, for example, in a failover to a replica that lacked the last writes.
#[test]
fn an_older_copy_of_the_database_receives_the_missing_records_again() {
    let server = Server::shared(Version::Oldest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let cluster = Cluster::one_with(&[&postgres_setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(1).opamp_addr]);
    let uids = cluster.agents(1, AGENTS);
    cluster.assert_operational(1, &uids[0]);
    cluster.assert_operational(1, &uids[1]);
    let wait_until_exported = || {
        let audit_seq = newest_audit_seq(&cluster, 1);
        let deliveries_sql = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
        eventually("all deliveries", 2 * TIMEOUT, || {
            let is_exported = tables.exist() && tables.verified_audit_records() == audit_seq;
            (is_exported && tables.number(deliveries_sql) == 2).then_some(())
        });
    };
    wait_until_exported();
    tables.sql(
        "DELETE FROM audit_events WHERE seq > (SELECT max(seq) - 3 FROM audit_events); \
         UPDATE history_cursor SET seq = seq - 3 WHERE stream LIKE 'audit:%'; \
         DELETE FROM dispatch_envelopes; \
         UPDATE history_cursor SET seq = 0 WHERE stream LIKE 'dispatch:%'",
    );
    cluster.put_group(1, "later");
    wait_until_exported();
    fleet.stop();
    tables.assert_complete();
}

/// The restored disk is older than the database, so the node reuses sequence numbers for different records.
#[test]
fn a_node_with_an_older_disk_exports_all_its_new_records() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let mut cluster = Cluster::one_with(&[&postgres_setting(&database.url)]);
    cluster.put_group(1, "kept");
    let copy = cluster.snapshot(1);
    for group in 0..20 {
        cluster.put_group(1, &format!("lost-{group}"));
    }
    let audit_seq = newest_audit_seq(&cluster, 1);
    eventually("the node's records are exported", TIMEOUT, || {
        (tables.exist() && tables.verified_audit_records() == audit_seq).then_some(())
    });
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    for (before, after) in [(0, 8), (8, 30)] {
        for group in before..after {
            cluster.put_group(1, &format!("new-{group}"));
        }
        let new_records_sql = "SELECT count(*) FROM audit_events WHERE target LIKE 'new-%'";
        eventually("all new records of the node", TIMEOUT, || (tables.number(new_records_sql) == after).then_some(()));
        assert_eq!(tables.verified_audit_records(), audit_seq + after);
    }
}
