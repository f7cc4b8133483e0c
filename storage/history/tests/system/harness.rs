//! Tests the harness that runs Postgres for other tests: starting, stopping and restarting servers, replicas and
//! poolers.

use ampora_test_kit::postgres::{Listen, Server, Version};

#[test]
fn a_database_of_each_version_responds() {
    for (version, major) in Version::ALL.into_iter().zip([14, 15, 18]) {
        let server = Server::shared(version);
        let database = server.database();
        let number = server.sql(&database.name, "SHOW server_version_num");
        let number: u32 = number.parse().unwrap();
        assert!(number / 10_000 == major || version == Version::Distribution);
    }
}

#[test]
fn a_replica_keeps_replicating_after_its_primary_restarts() {
    let primary = Server::start(Version::Newest, Listen::Loopback, &[]);
    let replica = primary.replica(Listen::Socket);
    primary.stop();
    primary.start_again();
    primary.kill();
    primary.start_again();
    primary.sql("postgres", "CREATE TABLE t (n int)");
    let has_replicated = || replica.sql("postgres", "SELECT to_regclass('t') IS NOT NULL") == "t";
    for _ in 0..1_000 {
        if has_replicated() {
            return;
        }
        std::thread::park_timeout(std::time::Duration::from_millis(10));
    }
    panic!("the table was not replicated:\n{}", replica.log());
}

#[test]
fn a_pooler_shares_one_server_process_among_clients() {
    let server = Server::shared(Version::Distribution);
    let database = server.database();
    let pooler = server.pooler("transaction", 1);
    let pid = |url: &str| ampora_test_kit::postgres::sql_at(url, "SELECT pg_backend_pid()");
    let url = pooler.url(&database.name);
    assert_eq!(pid(&url), pid(&url));
    assert_ne!(pid(&database.url), pid(&database.url));
}
