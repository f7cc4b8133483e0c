//! The state of the fleet at a past time.

use std::collections::BTreeMap;

use reqwest::Method;
use serde_json::{Value, json};

use super::setup::setting;
use super::tables::Tables;
use crate::support::agent::Agent;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;
use crate::support::postgres::{Server, Version};

/// Selects the time of the server, which runs on the same machine as the node.
const NOW: &str =
    "SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD\"T\"HH24:MI:SS.MS\"Z\"')";

/// Returns the fleet at a past time, as the command prints it.
fn fleet_at(cluster: &Cluster, time: &str) -> BTreeMap<String, Value> {
    let text = cluster.run(1, &["agents", "list", "--at", time, "-o", "json"]);
    let list: Value = serde_json::from_str(&text).expect("JSON");
    let items = list["items"].as_array().expect("a list").iter();
    items
        .map(|agent| {
            (
                agent["instance_uid"].as_str().expect("a uid").to_owned(),
                agent.clone(),
            )
        })
        .collect()
}

#[test]
fn is_returned_after_everything_has_changed() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let tables = Tables {
        server,
        database: &database,
    };
    let cluster = Cluster::one_with(&[&setting(&database.url)]);
    let before = tables.sql(NOW);
    let mut first = Agent::connected("one", cluster.node(1).opamp_addr);
    first.hello();
    tables.until("health", 1);
    let while_healthy = tables.sql(NOW);
    first.report_unhealthy("ill");
    first.report_label("two");
    let mut second = Agent::connected("one", cluster.node(1).opamp_addr);
    second.hello();
    tables.until("health", 3);
    tables.until("description", 3);
    // the latest states are written later, and they determine which agents are included
    eventually("both agents are known", TIMEOUT, || {
        (tables.number("SELECT count(*) FROM agent_latest") == 2).then_some(())
    });
    let while_unhealthy = tables.sql(NOW);
    let (one, two) = (first.uid.to_string(), second.uid.to_string());
    drop(first);
    eventually("the disconnect is known", TIMEOUT, || {
        let left = "SELECT count(*) FROM agent_latest WHERE state ? 'disconnected'";
        (tables.number(left) == 1).then_some(())
    });
    let after_disconnect = tables.sql(NOW);
    let (status, _) = cluster.try_request(1, Method::DELETE, &format!("/agents/{one}"), None);
    assert!(matches!(status, 200 | 204), "{status}");

    assert_eq!(fleet_at(&cluster, &before), BTreeMap::new());
    let then = fleet_at(&cluster, &while_healthy);
    assert_eq!(then.keys().collect::<Vec<_>>(), [&one]);
    let agent = &then[&one];
    let seen = (
        &agent["state"],
        &agent["health"]["healthy"],
        &agent["labels"]["conf"],
    );
    assert_eq!(
        seen,
        (&json!("connected"), &json!(true), &json!("one")),
        "{agent}"
    );
    assert_eq!(agent["owner_node"], 1);
    let then = fleet_at(&cluster, &while_unhealthy);
    assert_eq!(then.len(), 2);
    let agent = &then[&one];
    let seen = (
        &agent["state"],
        &agent["health"]["healthy"],
        &agent["labels"]["conf"],
    );
    assert_eq!(
        seen,
        (&json!("connected"), &json!(false), &json!("two")),
        "{agent}"
    );
    let then = fleet_at(&cluster, &after_disconnect);
    assert_eq!(then[&one]["state"], "disconnected");
    assert_eq!(then[&two]["state"], "connected");
    let table = cluster.run(1, &["agents", "list", "--at", &while_unhealthy]);
    assert!(
        table.contains(&one) && table.contains("connected"),
        "{table}"
    );
}

#[test]
fn is_not_available_without_postgres() {
    let cluster = Cluster::of_one();
    let path = "/agents?at=2026-01-01T00:00:00Z";
    let (status, response) = cluster.try_request(1, Method::GET, path, None);
    assert_eq!(
        (status, &response["code"]),
        (409, &json!("history_unsupported"))
    );
    let printed = cluster.run_failing(1, &["agents", "list", "--at", "2026-01-01T00:00:00Z"]);
    assert!(printed.contains("postgres.url"), "{printed}");
    for (path, refused) in [
        ("/agents?at=yesterday", 400),
        ("/agents?at=2026-01-01T00:00:00Z&q=x", 409),
    ] {
        let (status, response) = cluster.try_request(1, Method::GET, path, None);
        assert_eq!(status, refused, "{response}");
    }
}
