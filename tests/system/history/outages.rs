//! Tests outages while agents send reports: Postgres is stopped, frozen, disconnected, locked, filled and
//! killed.
//!
//! Agents and operators must not be affected, the readiness report must contain the reason, and every event must be
//! stored exactly once afterwards.

use ampora_simulate::Profile;
use ampora_test_kit::postgres::{Database, Listen, PASSWORD, Server, Version};
use ampora_test_kit::{Agent, TIMEOUT, within};

use super::setup::{
    ExpectedResponses, assert_no_password_logged, assert_operational, assert_recent_events, history_of_kinds,
    postgres_setting, wait_for_agents, wait_for_degraded, wait_for_export,
};
use super::tables::{Tables, dropped};
use super::wire::Wire;
use crate::AMPORA;
use crate::simulated::{Fleet, plan};

/// Returns the number of agents. `make trouble` uses ten thousand.
fn agent_count() -> usize {
    let setting = std::env::var("TROUBLE_AGENTS").ok();
    setting.map_or(200, |text| text.parse().expect("a number of agents"))
}

/// A problem with Postgres.
struct Outage<'a, B, E> {
    tables: Tables<'a>,
    settings: &'a [&'a str],
    begin: B,
    /// The readiness report must contain at least one of these strings.
    reasons: &'a [&'a str],
    responses: ExpectedResponses,
    end: E,
}

impl<T, B: FnOnce() -> T, E: FnOnce(T)> Outage<'_, B, E> {
    /// Causes the problem while agents send reports, then ends it.
    fn run(self) {
        let (tables, agents) = (self.tables, agent_count());
        let cluster = AMPORA.cluster_of_one(self.settings);
        let fleet = Fleet::chatty(agents, &cluster[1]);
        tables.wait_for_events("connected", agents as u64);
        wait_for_export(&cluster[1]);
        let uids = wait_for_agents(&cluster[1], agents);

        let outage = (self.begin)();
        wait_for_degraded(&cluster[1], self.reasons);
        assert_operational(&cluster[1], &uids[0]);
        assert_recent_events(&cluster[1], &uids[1], self.responses);
        wait_for_degraded(&cluster[1], self.reasons);
        (self.end)(outage);

        wait_for_export(&cluster[1]);
        assert_eq!(fleet.summary().restarts, 1);
        fleet.stop();
        tables.wait_for_events("disconnected", agents as u64);
        tables.assert_counters_match(&cluster, 1);
        tables.assert_complete();
        let page = cluster[1].read(&history_of_kinds(&uids[0], "connected,disconnected"));
        assert!(page.complete, "{page:?}");
        assert_no_password_logged(&cluster[1]);
    }
}

fn start_postgres(settings: &[&str]) -> (Server, Database) {
    let server = Server::start(Version::Newest, Listen::Loopback, settings);
    let database = server.database();
    (server, database)
}

fn tables<'a>(server: &'a Server, database: &'a Database) -> Tables<'a> {
    Tables { server, database }
}

const UNAVAILABLE: [&str; 1] = ["is unavailable"];

#[test]
fn stopped_and_started_again() {
    let (server, database) = start_postgres(&[]);
    let outage = Outage {
        tables: tables(&server, &database),
        settings: &[&postgres_setting(&server.tcp_url(&database.name))],
        begin: || server.stop(),
        reasons: &UNAVAILABLE,
        responses: ExpectedResponses::Incomplete,
        end: |()| server.start_again(),
    };
    outage.run();
}

#[test]
fn stopped_while_no_agent_reports() {
    let (server, database) = start_postgres(&[]);
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&server.tcp_url(&database.name))]);
    wait_for_export(&cluster[1]);
    server.stop();
    wait_for_degraded(&cluster[1], &UNAVAILABLE);
    server.start_again();
    wait_for_export(&cluster[1]);
}

#[test]
fn killed_and_started_again() {
    let (server, database) = start_postgres(&[]);
    let outage = Outage {
        tables: tables(&server, &database),
        settings: &[&postgres_setting(&server.tcp_url(&database.name))],
        begin: || server.kill(),
        reasons: &UNAVAILABLE,
        responses: ExpectedResponses::Incomplete,
        end: |()| server.start_again(),
    };
    outage.run();
}

#[test]
fn disconnected() {
    let (server, database) = start_postgres(&[]);
    let wire = Wire::to(server.port());
    let (port, name) = (wire.port(), &database.name);
    let url = format!("postgres://postgres:{PASSWORD}@127.0.0.1:{port}/{name}");
    let outage = Outage {
        tables: tables(&server, &database),
        settings: &[&postgres_setting(&url)],
        begin: || wire.cut(),
        reasons: &UNAVAILABLE,
        responses: ExpectedResponses::Incomplete,
        end: |()| wire.reconnect(),
    };
    outage.run();
}

/// Disk space for an empty database.
const SPACE_BYTES: u64 = 24 << 20;
/// Disk space for the events of one agent during a test.
const AGENT_BYTES: u64 = 40_000;

#[test]
fn disk_is_full() {
    let bytes = SPACE_BYTES + agent_count() as u64 * AGENT_BYTES;
    let server = Server::with_space(Version::Newest, Listen::Loopback, bytes);
    let database = server.database_in_space();
    let outage = Outage {
        tables: tables(&server, &database),
        settings: &[&postgres_setting(&server.tcp_url(&database.name))],
        begin: || server.fill(),
        reasons: &["No space left"],
        responses: ExpectedResponses::Complete,
        end: |()| server.empty(),
    };
    outage.run();
}

/// Size limit of the spool in runs with few agents. The spool holds a node's history until it is exported.
const SPOOL_BYTES: u64 = 16 << 20;
/// Spool size per agent, which determines the limit in runs with many agents.
const SPOOL_BYTES_PER_AGENT: u64 = 10_000;

/// A spool may exceed its limit by this much, because its size is only checked periodically.
const OVERSHOOT_BYTES: u64 = 12 << 20;

/// Size of the configurations that fill the spool. Each is a single line, so they share nothing.
const EFFECTIVE_BYTES: usize = 512 * 1024;

#[test]
fn unavailable_until_the_spool_overflows() {
    let (server, database) = start_postgres(&[]);
    let tables = tables(&server, &database);
    let agents = agent_count();
    let cap = SPOOL_BYTES.max(agents as u64 * SPOOL_BYTES_PER_AGENT);
    let spool_setting = format!("history.spool_max_bytes={cap}");
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&server.tcp_url(&database.name)), &spool_setting]);
    wait_for_export(&cluster[1]);
    server.stop();
    wait_for_degraded(&cluster[1], &UNAVAILABLE);
    let fleet = Fleet::start(plan(&[&cluster[1]], agents, Profile::Chatty));
    let connect_large = |number: u64| {
        let mut agent = Agent::new("large");
        agent.effective = Some(format!("# {number} {}", "#".repeat(EFFECTIVE_BYTES)));
        agent.connect(cluster[1].opamp_addr);
        agent.hello();
        agent
    };
    let large: Vec<_> = (0..cap / EFFECTIVE_BYTES as u64).map(connect_large).collect();
    within(4 * TIMEOUT).until("the spool is full", || dropped(&cluster, 1, "collapsed") > 0.0);
    #[expect(clippy::cast_precision_loss, reason = "metrics are floats")]
    let bytes_max = (cap + OVERSHOOT_BYTES) as f64;
    for _ in 0..20 {
        let bytes = cluster[1].metric("ampora_history_spool_bytes");
        assert!(bytes < bytes_max, "{bytes}");
        wait_for_degraded(&cluster[1], &UNAVAILABLE);
    }
    server.start_again();
    wait_for_export(&cluster[1]);
    fleet.stop();
    let disconnects = agents + large.len();
    drop(large);
    tables.wait_for_events("disconnected", disconnects as u64);
    tables.assert_counters_match(&cluster, 1);
}

/// These outages show only when a query of the node times out.
mod nightly {
    use super::*;

    #[test]
    fn frozen() {
        let (server, database) = start_postgres(&[]);
        let outage = Outage {
            tables: tables(&server, &database),
            settings: &[&postgres_setting(&server.tcp_url(&database.name))],
            begin: || server.freeze(),
            reasons: &["did not respond", "is unavailable", "are in use"],
            responses: ExpectedResponses::Incomplete,
            end: |()| server.thaw(),
        };
        outage.run();
    }

    #[test]
    fn locked_by_another_client_with_one_connection_in_the_pool() {
        let (server, database) = start_postgres(&[]);
        let lock = "LOCK TABLE history_cursor IN ACCESS EXCLUSIVE MODE";
        let outage = Outage {
            tables: tables(&server, &database),
            settings: &[&postgres_setting(&server.tcp_url(&database.name)), "postgres.max_pool_size=1"],
            begin: || server.hold(&database.name, lock),
            reasons: &["lock", "are in use"],
            responses: ExpectedResponses::Either,
            end: drop,
        };
        outage.run();
    }
}
