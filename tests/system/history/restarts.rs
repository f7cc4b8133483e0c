//! Tests that no history is lost when a node shuts down or is killed.

use ampora_test_kit::postgres::{Database, Listen, Server, Version};
use ampora_test_kit::{Signal, eventually};

use super::setup::{history, history_of_kinds, postgres_setting, wait_for_agents, wait_for_export};
use super::tables::Tables;
use crate::AMPORA;
use crate::simulated::Fleet;

const AGENTS: usize = 200;

#[test]
fn flushed_events_survive_a_kill_and_are_exported_after_the_next_start() {
    let server = Server::start(Version::Newest, Listen::Socket, &[]);
    let database = server.database();
    let tables = Tables { server: &server, database: &database };
    let mut cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    let fleet = Fleet::chatty(AGENTS, &cluster[1]);
    tables.wait_for_events("connected", AGENTS as u64);
    let first_stream = tables.streams()[0].id.clone();
    // With Postgres stopped, new events exist only in the node's local files (the spool) when it is killed.
    server.stop();
    let uid = wait_for_agents(&cluster[1], AGENTS).swap_remove(0);
    let health_events = || cluster[1].read(&history_of_kinds(&uid, "health").limit(1000)).items;
    let count_before = health_events().len();
    eventually("more events are flushed", || health_events().len() > count_before + 2);
    let newest = health_events()[0].seq;
    cluster.kill(1);
    fleet.leave();
    server.start_again();

    cluster.start_again(1);
    wait_for_export(&cluster[1]);
    let condition = format!("stream = '{first_stream}' AND seq = {newest}");
    let sql = format!("SELECT count(*) FROM agent_status_history WHERE {condition}");
    eventually("the events that were flushed before the kill are in the table", || tables.number(&sql) == 1);
    let fleet = Fleet::chatty(AGENTS, &cluster[1]);
    eventually("the second start has a stream of its own", || tables.streams().len() == 2);
    fleet.leave();
    cluster.stop(1);
    tables.assert_complete();
}

/// Returns the kinds and sequence numbers of an agent's events in the table, newest first.
fn exported_events(server: &Server, database: &Database, uid: &str) -> Vec<(String, u64)> {
    let sql =
        format!("SELECT kind, seq FROM agent_status_history WHERE instance_uid = '{uid}' ORDER BY at DESC, seq DESC");
    let rows = server.sql(&database.name, &sql);
    let row = |line: &str| {
        let (kind, seq) = line.split_once('|').unwrap();
        (kind.to_owned(), seq.parse().unwrap())
    };
    rows.lines().map(row).collect()
}

#[test]
fn a_postgres_server_that_is_added_later_receives_the_existing_history() {
    let server = Server::shared(Version::Distribution);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let fleet = Fleet::chatty(AGENTS, &cluster[1]);
    let uid = wait_for_agents(&cluster[1], AGENTS).swap_remove(0);
    cluster[1].call_until(&history_of_kinds(&uid, "health"), "some health events", |page| page.items.len() > 2);
    fleet.stop();
    cluster[1].call_until(&history_of_kinds(&uid, "disconnected"), "the disconnect is recorded", |page| {
        page.items.len() == 1
    });
    cluster[1].put_group("audited");
    let audit = cluster[1].audit_seq();
    let local_events = cluster[1].read(&history(&uid).limit(1000)).items;
    cluster.stop(1);

    cluster.start(1, &[&postgres_setting(&database.url)]);
    wait_for_export(&cluster[1]);
    tables.wait_for_events("disconnected", AGENTS as u64);
    let table = exported_events(server, &database, &uid);
    assert_eq!(Vec::from_iter(local_events.iter().map(|item| (item.kind.clone(), item.seq))), table);
    tables.assert_complete();
    eventually("the complete audit log", || tables.verified_audit_records() >= audit);
    assert_eq!(cluster[1].read(&history(&uid).limit(1000)).items, local_events);
}

#[test]
fn disconnects_caused_by_a_shutdown_are_in_history_after_a_restart() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    for settings in [vec![], vec![postgres_setting(&database.url)]] {
        let settings: Vec<_> = settings.iter().map(String::as_str).collect();
        let mut cluster = AMPORA.cluster_of_one(&settings);
        let fleet = Fleet::quiet(AGENTS, &cluster[1]);
        let uids = wait_for_agents(&cluster[1], AGENTS);
        cluster[1].process.signal(Signal::TERM);
        let (status, log) = cluster.wait_for_exit(1);
        assert!(status.success(), "{log}");
        fleet.leave();
        cluster.start_again(1);
        for uid in uids.iter().take(5) {
            cluster[1].call_until(&history(uid).limit(1), "the last event is a drain", |page| {
                page.items.first().is_some_and(|last| last.kind == "disconnected" && last.body["reason"] == "drained")
            });
        }
        if !settings.is_empty() {
            wait_for_export(&cluster[1]);
            tables.wait_for_events("disconnected", AGENTS as u64);
            let drained = "SELECT count(*) FROM agent_status_history WHERE body ->> 'reason' = 'drained'";
            assert_eq!(tables.number(drained), AGENTS as u64);
            tables.assert_complete();
        }
    }
}
