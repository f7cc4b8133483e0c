//! Runs nodes against different kinds of Postgres databases: empty, migrated by a newer program, behind a pooler, or
//! inaccessible.

use std::thread;

use ampora_test_kit::postgres::{Database, Listen, PASSWORD, Server, Version};
use ampora_test_kit::{Cluster, TIMEOUT, within};
use rcgen::{CertificateParams, KeyPair};

use super::setup::{
    ExpectedResponses, assert_no_password_logged, assert_operational, assert_recent_events, history, history_of_kinds,
    postgres_setting, wait_for_agents, wait_for_degraded, wait_for_export,
};
use super::tables::Tables;
use crate::AMPORA;
use crate::simulated::Fleet;

const AGENTS: usize = 20;

/// Runs `ampora cluster migrate` and returns its output.
fn migrate(url: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    AMPORA.run(home.path(), &["cluster", "migrate", "--set", &postgres_setting(url)]).succeeded()
}

/// Checks that connects and disconnects of agents are written exactly once.
fn assert_exports_once(cluster: &Cluster, tables: &Tables<'_>) {
    wait_for_export(&cluster[1]);
    let before = tables.events("disconnected");
    let fleet = Fleet::quiet(AGENTS, &cluster[1]);
    let uid = wait_for_agents(&cluster[1], AGENTS).swap_remove(0);
    assert_operational(&cluster[1], &uid);
    fleet.stop();
    tables.wait_for_events("disconnected", before + AGENTS as u64);
    tables.assert_complete();
    assert!(cluster[1].read(&history_of_kinds(&uid, "connected")).complete);
}

#[test]
fn two_nodes_that_start_at_once_create_the_tables_once() {
    let server = Server::shared(Version::Oldest);
    let database = server.database();
    let url = postgres_setting(&database.url);
    let nodes = [0, 1].map(|_| {
        let url = url.clone();
        thread::spawn(move || {
            let cluster = AMPORA.cluster_of_one(&[&url]);
            wait_for_export(&cluster[1]);
            cluster
        })
    });
    let nodes = nodes.map(|node| node.join().expect("the node starts"));
    let versions = "SELECT count(*) = count(DISTINCT version) AND count(*) = max(version) FROM ampora_schema_history";
    assert_eq!(server.sql(&database.name, versions), "t");
    let tables = Tables { server, database: &database };
    for cluster in &nodes {
        assert_exports_once(cluster, &tables);
    }
    assert!(migrate(&database.url).contains("already"));
}

#[test]
fn a_new_cluster_continues_in_the_tables_of_its_predecessor() {
    let server = Server::shared(Version::Oldest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let url = postgres_setting(&database.url);
    let mut previous_max_order = 0;
    for cluster_count in 1..=2 {
        let cluster = AMPORA.cluster_of_one(&[&url]);
        assert_exports_once(&cluster, &tables);
        within(2 * TIMEOUT).until("its audit records are written", || {
            let count = tables.number("SELECT count(DISTINCT lineage) FROM audit_events");
            count == cluster_count
        });
        // the agents have the same instance UIDs; their latest state must come from the newer cluster, although its
        // fences are smaller
        let disconnected_sql = "FROM agent_latest WHERE kind = 'disconnected' AND \
                      (state #>> '{disconnected,order,0}')::bigint";
        within(2 * TIMEOUT).until("the latest states of its agents are written", || {
            let count = tables.number(&format!("SELECT count(*) {disconnected_sql} > {previous_max_order}"));
            count == AGENTS as u64
        });
        previous_max_order =
            tables.number("SELECT max((state #>> '{disconnected,order,0}')::bigint) FROM agent_latest");
        drop(cluster);
        // raise the fences, as if leases had often changed holders in the old cluster
        tables.sql("UPDATE history_lease SET fence = fence + 1000");
    }
}

#[test]
fn a_newer_schema_is_not_changed_and_its_version_is_reported() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let output = migrate(&database.url);
    assert!(output.contains("from version 0 to"), "{output}");
    tables.sql(
        "INSERT INTO ampora_schema_history SELECT 999, 'later', applied_on, checksum \
         FROM ampora_schema_history WHERE version = 1",
    );
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    wait_for_degraded(&cluster[1], &["version 999"]);
    let fleet = Fleet::quiet(AGENTS, &cluster[1]);
    let uid = wait_for_agents(&cluster[1], AGENTS).swap_remove(0);
    assert_operational(&cluster[1], &uid);
    cluster[1].call_until(&history(&uid), "the history is available", |page| !page.items.is_empty());
    wait_for_degraded(&cluster[1], &["version 999"]);
    let history_tables = ["agent_status_history", "audit_events", "dispatch_envelopes", "agent_latest"];
    for table in history_tables {
        let rows = tables.number(&format!("SELECT count(*) FROM {table}"));
        assert_eq!(rows, 0, "{table}");
    }
    tables.sql("DELETE FROM ampora_schema_history WHERE version = 999");
    wait_for_export(&cluster[1]);
    fleet.stop();
    tables.wait_for_events("disconnected", AGENTS as u64);
    tables.assert_complete();
}

#[test]
fn export_works_through_a_pooler_once_the_tables_exist() {
    let server = Server::shared(Version::Distribution);
    let database = server.database();
    let pooler = server.pooler("transaction", 4);
    let url = pooler.url(&database.name);
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&url)]);
    let reason = wait_for_degraded(&cluster[1], &["transaction mode"]);
    assert!(reason.contains("ampora cluster migrate"), "{reason}");
    migrate(&database.url);
    let tables = Tables { server, database: &database };
    assert_exports_once(&cluster, &tables);
    tables.assert_counters_match(&cluster, 1);
}

/// Starts a server with a certificate that no client trusts.
fn start_with_untrusted_certificate() -> (Server, Database) {
    let server = Server::start(Version::Newest, Listen::Loopback, &[]);
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    server.write("server.crt", &certificate.pem());
    server.write("server.key", &key.serialize_pem());
    server.stop();
    server.configure("ssl = on");
    server.start_again();
    let database = server.database();
    (server, database)
}

#[test]
fn a_node_starts_despite_a_wrong_password_host_or_certificate() {
    let (server, database) = start_with_untrusted_certificate();
    let name = &database.name;
    let valid_url = server.tcp_url(name);
    let cases = [
        (valid_url.replace(PASSWORD, "hunter2secret-and-more"), "refuses the connection"),
        (valid_url.replace(name, "nowhere"), "refuses the connection"),
        (format!("postgres://postgres:{PASSWORD}@nowhere.invalid/{name}"), "is unavailable"),
        (format!("postgres://postgres:{PASSWORD}@127.0.0.1:1/{name}"), "is unavailable"),
        (format!("{valid_url}?sslmode=verify-full"), "TLS"),
        (format!("{valid_url}?sslmode=verify-full&sslrootcert=/nowhere.pem"), "/nowhere.pem"),
    ];
    for (url, reason) in cases {
        let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&url)]);
        wait_for_degraded(&cluster[1], &[reason]);
        let fleet = Fleet::quiet(AGENTS, &cluster[1]);
        let uid = wait_for_agents(&cluster[1], AGENTS).swap_remove(0);
        assert_operational(&cluster[1], &uid);
        assert_recent_events(&cluster[1], &uid, ExpectedResponses::Incomplete);
        fleet.stop();
        assert_no_password_logged(&cluster[1]);
    }
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&format!("{valid_url}?sslmode=require"))]);
    let tables = Tables { server: &server, database: &database };
    assert_exports_once(&cluster, &tables);
}
