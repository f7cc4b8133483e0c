//! A cluster that is restored from a backup continues with the existing Postgres database.
//!
//! The records of both clusters are written exactly once.

use serde_json::Value;

use super::fleet::Fleet;
use super::setup::setting;
use super::tables::Tables;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::postgres::{Server, Version};
use crate::support::{ampora, eventually};

const AGENTS: usize = 10;

fn newest_seq(cluster: &Cluster, slot: u64) -> u64 {
    let page = cluster.get(slot, "/audit?limit=1");
    page["items"][0]["seq"].as_u64().expect("a number")
}

#[test]
fn each_record_and_delivery_is_written_once_despite_a_restore() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables {
        server,
        database: &database,
    };
    let mut cluster = Cluster::one_with(&[&setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(1).opamp_addr]);
    let uids = cluster.agents(1, AGENTS);
    cluster.assert_operational(1, &uids[0]);
    cluster.assert_operational(1, &uids[1]);
    let file = cluster.home_of(1).join("fleet.backup");
    let file = file.to_str().expect("a text").to_owned();
    let saved = newest_seq(&cluster, 1);
    cluster.run(1, &["backup", "save", &file]);
    cluster.assert_operational(1, &uids[2]);
    cluster.assert_operational(1, &uids[3]);
    let audit = newest_seq(&cluster, 1);
    let envelopes = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
    eventually("everything from the first cluster", TIMEOUT, || {
        let is_exported = tables.exist() && tables.verified_audit_records() == audit;
        (is_exported && tables.number(envelopes) == 4).then_some(())
    });
    fleet.stop();
    cluster.stop(1);

    let home = cluster.home_of(2);
    let mut restore = ampora(&home);
    restore.args([
        "backup",
        "restore",
        &file,
        "--data-dir",
        "data",
        "-o",
        "json",
    ]);
    let output = restore.output().expect("the binary runs");
    assert!(output.status.success(), "{output:?}");
    let restored: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let lineage = restored["lineage"].as_str().expect("a text").to_owned();
    cluster.start(2, &[]);
    cluster.wait_for_export(2);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(2).opamp_addr]);
    cluster.assert_operational(2, &uids[4]);
    cluster.assert_operational(2, &uids[5]);
    let last = newest_seq(&cluster, 2);
    let newest_sql =
        format!("SELECT coalesce(max(seq), 0) FROM audit_events WHERE lineage = '{lineage}'");
    eventually("everything from the second cluster", TIMEOUT, || {
        (tables.number(&newest_sql) == last && tables.number(envelopes) == 6).then_some(())
    });
    // common records belong to the first cluster, and the second one continues after the end of the backup
    let first = format!("SELECT min(seq) FROM audit_events WHERE lineage = '{lineage}'");
    let first = tables.number(&first);
    // saving the backup writes records itself, and the backup contains only the first of them
    assert!(
        first > saved && first <= audit,
        "{saved} < {first} <= {audit}"
    );
    assert_eq!(tables.verified_audit_records(), audit + last + 1 - first);
    fleet.stop();
}

/// This happens, for example, after a failover to a replica that lacked the last writes.
#[test]
fn an_older_copy_of_the_database_receives_the_missing_records_again() {
    let server = Server::shared(Version::Oldest);
    let database = server.database();
    let tables = Tables {
        server,
        database: &database,
    };
    let cluster = Cluster::one_with(&[&setting(&database.url)]);
    let fleet = Fleet::quiet(AGENTS, &[cluster.node(1).opamp_addr]);
    let uids = cluster.agents(1, AGENTS);
    cluster.assert_operational(1, &uids[0]);
    cluster.assert_operational(1, &uids[1]);
    let wait_until_exported = || {
        let audit = newest_seq(&cluster, 1);
        let envelopes = "SELECT count(*) FROM dispatch_envelopes WHERE state = 'succeeded'";
        eventually("all deliveries", 2 * TIMEOUT, || {
            let is_exported = tables.exist() && tables.verified_audit_records() == audit;
            (is_exported && tables.number(envelopes) == 2).then_some(())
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

/// The disk is older than the database, so numbers are used again for other records.
#[test]
fn a_node_with_an_older_disk_exports_all_its_new_records() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables {
        server,
        database: &database,
    };
    let mut cluster = Cluster::one_with(&[&setting(&database.url)]);
    cluster.put_group(1, "kept");
    let copy = cluster.snapshot(1);
    for group in 0..20 {
        cluster.put_group(1, &format!("lost-{group}"));
    }
    let audit = newest_seq(&cluster, 1);
    eventually("everything from the node", TIMEOUT, || {
        (tables.exist() && tables.verified_audit_records() == audit).then_some(())
    });
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    for (before, after) in [(0, 8), (8, 30)] {
        for group in before..after {
            cluster.put_group(1, &format!("new-{group}"));
        }
        let new = "SELECT count(*) FROM audit_events WHERE target LIKE 'new-%'";
        eventually("all new records of the node", TIMEOUT, || {
            (tables.number(new) == after).then_some(())
        });
        assert_eq!(tables.verified_audit_records(), audit + after);
    }
}
