//! Tests the export to Postgres after the cluster, the database or a node's disk was restored to an earlier state.
//!
//! Every record must be written exactly once. A restored cluster gets a new *lineage*, a random ID that distinguishes
//! its audit records from those of the original cluster.

use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::{TIMEOUT, eventually, within};
use serde_json::Value;

use super::setup::{assert_operational, postgres_setting, wait_for_agents, wait_for_export};
use super::tables::Tables;
use crate::AMPORA;
use crate::simulated::Fleet;

const AGENTS: usize = 10;

#[test]
fn each_record_and_delivery_is_written_once_despite_a_restore() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &cluster[1]);
    let uids = wait_for_agents(&cluster[1], AGENTS);
    assert_operational(&cluster[1], &uids[0]);
    assert_operational(&cluster[1], &uids[1]);
    let file = cluster.home_of(1).join("fleet.backup");
    let file = file.to_str().unwrap().to_owned();
    let seq_before_save = cluster[1].audit_seq();
    cluster[1].run(&["cluster", "backup", "save", &file]);
    assert_operational(&cluster[1], &uids[2]);
    assert_operational(&cluster[1], &uids[3]);
    let audit_seq = cluster[1].audit_seq();
    let deliveries_sql = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
    eventually("the first cluster's records are exported", || {
        let is_exported = tables.exist() && tables.verified_audit_records() == audit_seq;
        is_exported && tables.number(deliveries_sql) == 4
    });
    fleet.stop();
    cluster.stop(1);

    let restored =
        AMPORA.run(&cluster.home_of(2), &["cluster", "backup", "restore", &file, "--data-dir", "data", "-o", "json"]);
    let restored: Value = serde_json::from_str(&restored.succeeded()).unwrap();
    let lineage = restored["cluster_id"].as_str().unwrap().to_owned();
    cluster.start(2, &[]);
    wait_for_export(&cluster[2]);
    let fleet = Fleet::quiet(AGENTS, &cluster[2]);
    assert_operational(&cluster[2], &uids[4]);
    assert_operational(&cluster[2], &uids[5]);
    let last = cluster[2].audit_seq();
    let newest_sql = format!("SELECT coalesce(max(seq), 0) FROM audit_events WHERE lineage = '{lineage}'");
    eventually("the second cluster's records are exported", || {
        tables.number(&newest_sql) == last && tables.number(deliveries_sql) == 6
    });
    // Records in the backup keep the lineage of the first cluster. The new lineage starts right after them.
    let first = format!("SELECT min(seq) FROM audit_events WHERE lineage = '{lineage}'");
    let first = tables.number(&first);
    // `cluster backup save` writes audit records of its own, and the backup contains only the first of those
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
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &cluster[1]);
    let uids = wait_for_agents(&cluster[1], AGENTS);
    assert_operational(&cluster[1], &uids[0]);
    assert_operational(&cluster[1], &uids[1]);
    let wait_until_exported = || {
        let audit_seq = cluster[1].audit_seq();
        let deliveries_sql = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
        within(2 * TIMEOUT).until("all deliveries", || {
            let is_exported = tables.exist() && tables.verified_audit_records() == audit_seq;
            is_exported && tables.number(deliveries_sql) == 2
        });
    };
    wait_until_exported();
    tables.sql(
        "DELETE FROM audit_events WHERE seq > (SELECT max(seq) - 3 FROM audit_events); \
         UPDATE history_cursor SET seq = seq - 3 WHERE stream LIKE 'audit:%'; \
         DELETE FROM dispatch_envelopes; \
         UPDATE history_cursor SET seq = 0 WHERE stream LIKE 'dispatch:%'",
    );
    cluster[1].put_group("later");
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
    let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    cluster[1].put_group("kept");
    let copy = cluster.snapshot(1);
    for group in 0..20 {
        cluster[1].put_group(&format!("lost-{group}"));
    }
    let audit_seq = cluster[1].audit_seq();
    eventually("the node's records are exported", || tables.exist() && tables.verified_audit_records() == audit_seq);
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    for (before, after) in [(0, 8), (8, 30)] {
        for group in before..after {
            cluster[1].put_group(&format!("new-{group}"));
        }
        let new_records_sql = "SELECT count(*) FROM audit_events WHERE target LIKE 'new-%'";
        eventually("all new records of the node", || tables.number(new_records_sql) == after);
        assert_eq!(tables.verified_audit_records(), audit_seq + after);
    }
}

#[test]
fn retention_goes_on_after_an_older_disk_was_restored() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    let passes =
        |figure: &str| tables.number(&format!("SELECT {figure} FROM history_lease WHERE name = 'history-retention'"));
    eventually("the first pass", || tables.exist() && passes("count(*)") == 1);
    let copy = cluster.snapshot(1);
    // Each start takes a new fence, so the copy falls behind.
    for group in 0..3 {
        let fence = passes("max(fence)");
        cluster.stop(1);
        cluster.start_again(1);
        cluster[1].put_group(&format!("lost-{group}"));
        let audit_seq = cluster[1].audit_seq();
        eventually("the next pass", || passes("max(fence)") > fence && tables.verified_audit_records() >= audit_seq);
    }
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    eventually("a pass of the restored node", || passes("count(*)") == 2);
}

#[test]
fn an_idle_export_notices_that_postgres_has_lost_its_last_records() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let node = AMPORA.start(&[&postgres_setting(&database.url)]);
    node.put_group_within(TIMEOUT, "first");
    node.put_group_within(TIMEOUT, "second");
    let last = node.audit_seq();
    let is_exported = || tables.exist() && tables.verified_audit_records() == last;
    eventually("every record", is_exported);
    // A standby that lagged by one transaction has this state.
    tables.sql(&format!(
        "DELETE FROM audit_events WHERE seq = {last}; UPDATE history_cursor SET seq = seq - 1 WHERE stream LIKE 'audit%'"
    ));
    within(2 * TIMEOUT).until("the record is exported again", is_exported);
    assert_eq!(node.audit_seq(), last, "no change has caused the export");
}
