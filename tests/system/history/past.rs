//! Tests `agents list --at`, which reconstructs the state of the fleet at a past time from the history in Postgres.

use std::collections::BTreeMap;

use ampora_api_types::agents::{AgentState, FORGET_AGENT, PastAgent, PastAgentList};
use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::{Agent, Cluster, eventually};

use super::setup::postgres_setting;
use super::tables::Tables;
use crate::AMPORA;

/// Selects the current time in Postgres. The node runs on the same machine, so both use the same clock.
const NOW: &str = "SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.MS\"Z\"')";

/// Returns the fleet at a past time, as printed by `agents list --at`, keyed by instance UID.
fn fleet_at(cluster: &Cluster, time: &str) -> BTreeMap<String, PastAgent> {
    let text = cluster[1].run(&["agents", "list", "--at", time, "-o", "json"]);
    let list: PastAgentList = serde_json::from_str(&text).unwrap();
    list.items.into_iter().map(|agent| (agent.instance_uid.to_string(), agent)).collect()
}

/// Asserts that an agent was connected, with this health and this value of the label `conf`.
#[track_caller]
fn assert_connected(agent: &PastAgent, is_healthy: bool, conf: &str) {
    assert_eq!(agent.state, AgentState::Connected.into(), "{agent:?}");
    assert_eq!(agent.health.as_ref().unwrap()["healthy"], is_healthy, "{agent:?}");
    assert_eq!(agent.reported_labels["conf"], conf, "{agent:?}");
}

#[test]
fn past_states_are_returned_after_agents_change_and_are_removed() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables { server, database: &database };
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    let before = tables.sql(NOW);
    let mut first = Agent::connected("one", cluster[1].opamp_addr);
    tables.wait_for_events("health", 1);
    let while_healthy = tables.sql(NOW);
    first.report_unhealthy("ill");
    first.report_label("two");
    let second = Agent::connected("one", cluster[1].opamp_addr);
    tables.wait_for_events("health", 3);
    tables.wait_for_events("description", 3);
    // Only agents in `agent_latest` are listed, and that table is written later than the events.
    eventually("both agents are in agent_latest", || tables.number("SELECT count(*) FROM agent_latest") == 2);
    let while_unhealthy = tables.sql(NOW);
    let (first_uid, second_uid) = (first.uid.to_string(), second.uid.to_string());
    drop(first);
    eventually("the disconnect is stored", || {
        let disconnected_sql = "SELECT count(*) FROM agent_latest WHERE state ? 'disconnected'";
        tables.number(disconnected_sql) == 1
    });
    let after_disconnect = tables.sql(NOW);
    cluster[1].call(&FORGET_AGENT.at([&first_uid]));

    assert_eq!(fleet_at(&cluster, &before).len(), 0);
    let snapshot = fleet_at(&cluster, &while_healthy);
    assert_eq!(snapshot.keys().collect::<Vec<_>>(), [&first_uid]);
    assert_connected(&snapshot[&first_uid], true, "one");
    assert_eq!(snapshot[&first_uid].owner_node, Some(1));
    let snapshot = fleet_at(&cluster, &while_unhealthy);
    assert_eq!(snapshot.len(), 2);
    assert_connected(&snapshot[&first_uid], false, "two");
    let snapshot = fleet_at(&cluster, &after_disconnect);
    assert_eq!(snapshot[&first_uid].state, AgentState::Disconnected.into());
    assert_eq!(snapshot[&second_uid].state, AgentState::Connected.into());
    let table = cluster[1].run(&["agents", "list", "--at", &while_unhealthy]);
    assert!(table.contains(&first_uid) && table.contains("connected"), "{table}");
}

#[test]
fn past_states_are_not_available_without_postgres() {
    let cluster = AMPORA.cluster_of_one(&[]);
    let path = "/agents?at=2026-01-01T00:00:00Z";
    cluster[1].try_get(path).expect_problem(409, "history_unsupported");
    let printed = cluster[1].try_run(&["agents", "list", "--at", "2026-01-01T00:00:00Z"]).failed(1);
    assert!(printed.contains("postgres.url"), "{printed}");
    for (path, expected_status) in [("/agents?at=yesterday", 400), ("/agents?at=2026-01-01T00:00:00Z&text=x", 409)] {
        cluster[1].try_get(path).expect_status(expected_status);
    }
}
