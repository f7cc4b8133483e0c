//! Tests queries of an agent's history. The results must be the same whether they come from the node's local files (the
//! spool) or from Postgres.

use ampora_proto::wire::{AgentToServer, ComponentHealth};
use reqwest::Method;
use serde_json::{Value, json};

use super::setup::{LastObserved, postgres_setting};
use super::tables::Tables;
use crate::support::agent::Agent;
use crate::support::cluster::{Cluster, TIMEOUT};
use crate::support::eventually;
use crate::support::postgres::{Server, Version};

impl Agent {
    /// Reports a health problem.
    pub(crate) fn report_unhealthy(&mut self, error: &str) {
        let message = self.message();
        self.request(&AgentToServer {
            health: Some(ComponentHealth {
                healthy: false,
                last_error: error.to_owned(),
                ..ComponentHealth::default()
            }),
            ..message
        });
    }
}

/// Connects an agent that receives a configuration, reports a problem, changes its labels and disconnects. Returns
/// the agent's instance UID.
fn run_agent_lifecycle(cluster: &Cluster) -> String {
    let hash = cluster.assign(1, "asked", "first: 1\n");
    let mut agent = Agent::connected("asked", cluster.node(1).opamp_addr);
    agent.hello();
    agent.wait_for_offers(1);
    agent.apply();
    agent.report_unhealthy("no space, token=abcdefgh12345678");
    agent.report_label("else");
    let uid = agent.uid.to_string();
    cluster.until(1, &format!("/agents/{uid}"), "the node has everything that was reported", |view| {
        let runs_config = view["config"]["reported_hash"] == hash.as_str();
        (runs_config && view["labels"]["conf"] == "else" && view["health"]["healthy"] == false).then_some(())
    });
    drop(agent);
    eventually("the disconnect is in the history", TIMEOUT, || {
        let (status, page) = cluster.try_request(1, Method::GET, &format!("/agents/{uid}/history"), None);
        (status == 200 && page["items"][0]["kind"] == "disconnected").then_some(())
    });
    assert_all_events(cluster, &uid, &hash);
    uid
}

/// Returns the items of a page, after asserting that the page is marked as complete.
fn items(page: &Value) -> Vec<Value> {
    assert_eq!(page["complete"], true, "{page}");
    page["items"].as_array().unwrap().clone()
}

/// Returns the items of one kind.
fn of_kind<'a>(items: &'a [Value], kind: &str) -> Vec<&'a Value> {
    items.iter().filter(|item| item["kind"] == kind).collect()
}

/// Checks that all events are returned, newest first, in the format of the REST API.
fn assert_all_events(cluster: &Cluster, uid: &str, hash: &str) {
    let items = items(&cluster.page(1, uid, "limit=1000"));
    assert_eq!(items.last().unwrap()["kind"], "connected");
    assert_eq!(items[0]["body"]["reason"], "lost");
    let position = |item: &Value| (item["at"].to_string(), item["seq"].as_u64());
    assert!(items.windows(2).all(|pair| position(&pair[0]) > position(&pair[1])), "newest first: {items:#?}");
    for item in &items {
        assert_eq!(item["node"], 1, "{item}");
        assert!(item["body"].is_object(), "{item}");
    }
    let health = of_kind(&items, "health");
    assert_eq!(health.len(), 2, "{health:?}");
    let unhealthy = health[0]["body"].to_string();
    assert!(unhealthy.contains("no space") && !unhealthy.contains("abcdefgh12345678"), "{unhealthy}");
    let descriptions = of_kind(&items, "description");
    assert_eq!(descriptions.len(), 2, "{descriptions:?}");
    assert_eq!(descriptions[0]["body"]["labels"]["conf"], "else");
    let applied = &of_kind(&items, "config_status")[0]["body"];
    let reported = (&applied["status"], &applied["hash"]);
    assert_eq!(reported, (&json!("applied"), &json!(hash)), "{applied}");
    let effective = of_kind(&items, "effective_config");
    assert_eq!(effective.len(), 2, "{effective:?}");
    assert!(effective[0]["body"]["hash"].is_string(), "{effective:?}");
}

/// Checks that pages and filters return the same items as the whole list.
fn check_pages_and_filters(cluster: &Cluster, uid: &str) {
    let all_items = items(&cluster.page(1, uid, "limit=1000"));
    for limit in [1, 2, 3] {
        let mut paged_items = Vec::new();
        let mut next = String::new();
        loop {
            let page = cluster.page(1, uid, &format!("limit={limit}{next}"));
            paged_items.extend(items(&page));
            let Some(token) = page["continue"].as_str() else {
                break;
            };
            next = format!("&continue={token}");
        }
        assert_eq!(paged_items, all_items, "pages of {limit}");
    }
    for kinds in ["health", "connected,disconnected", "packages", "config_status,health"] {
        let kind_names: Vec<_> = kinds.split(',').collect();
        let expected = all_items.iter().filter(|item| kind_names.contains(&item["kind"].as_str().unwrap()));
        let expected: Vec<_> = expected.cloned().collect();
        assert_eq!(items(&cluster.page(1, uid, &format!("kind={kinds}"))), expected);
    }
    let middle = all_items[all_items.len() / 2]["at"].as_str().unwrap();
    let is_since = |item: &&Value| item["at"].as_str().unwrap() >= middle;
    let (since, until): (Vec<_>, Vec<_>) = all_items.iter().partition(is_since);
    let query_events = |query: &str| items(&cluster.page(1, uid, query));
    assert!(query_events(&format!("since={middle}")).iter().eq(since));
    assert!(query_events(&format!("until={middle}")).iter().eq(until));
    let both = format!("since={middle}&until=9999-01-01T00:00:00Z&kind=disconnected");
    assert_eq!(query_events(&both), all_items[..1]);
}

/// Checks that invalid queries are rejected.
fn check_invalid_queries(cluster: &Cluster, uid: &str) {
    let first = cluster.page(1, uid, "limit=1");
    let token = first["continue"].as_str().unwrap();
    let token_with_other_filter = format!("kind=health&limit=1&continue={token}");
    for query in [
        "kind=nonsense",
        "kind=",
        "since=yesterday",
        "since=2026-01-02T00:00:00Z&until=2026-01-01T00:00:00Z",
        "since=2026-01-02T00:00:00Z&until=2026-01-02T00:00:00Z",
        "continue=nothing",
        "limit=0",
        "order=asc",
        &token_with_other_filter,
    ] {
        let path = format!("/agents/{uid}/history?{query}");
        let (status, response) = cluster.try_request(1, Method::GET, &path, None);
        assert_eq!(status, 400, "{query}: {response}");
    }
    let unknown = "/agents/01890000-0000-7000-8000-000000000000/history";
    let (status, response) = cluster.try_request(1, Method::GET, unknown, None);
    assert_eq!((status, &response["code"]), (404, &json!("agent_not_found")));
}

/// Removes the agent, and checks that `agents history` still prints its events.
fn check_history_of_removed_agent(cluster: &Cluster, uid: &str) {
    let (status, response) = cluster.try_request(1, Method::DELETE, &format!("/agents/{uid}"), None);
    assert!(matches!(status, 200 | 204), "{response}");
    let (status, _) = cluster.try_request(1, Method::GET, &format!("/agents/{uid}"), None);
    assert_eq!(status, 404);
    let printed = cluster.run(1, &["agents", "history", uid]);
    for word in ["disconnected", "health", "description", "config_status", "connected"] {
        assert!(printed.contains(word), "{word}: {printed}");
    }
    let limited = cluster.run(1, &["agents", "history", uid, "--kind", "health", "--limit", "1"]);
    assert_eq!(limited.lines().count(), 2, "expected a header and one row: {limited}");
}

fn check_queries(cluster: &Cluster, wait_until_stored: impl FnOnce(&str)) {
    let uid = run_agent_lifecycle(cluster);
    wait_until_stored(&uid);
    check_pages_and_filters(cluster, &uid);
    check_invalid_queries(cluster, &uid);
    check_history_of_removed_agent(cluster, &uid);
    check_pages_and_filters(cluster, &uid);
}

#[test]
fn history_is_queried_from_the_spool() {
    check_queries(&Cluster::of_one(), |_| {});
}

fn check_with_postgres(version: Version) {
    let server = Server::shared(version);
    let database = server.database();
    let cluster = Cluster::one_with(&[&postgres_setting(&database.url)]);
    cluster.wait_for_export(1);
    let tables = Tables { server, database: &database };
    check_queries(&cluster, |uid| {
        tables.wait_for_events("disconnected", 1);
        let returned_count = items(&cluster.page(1, uid, "limit=1000")).len();
        let stored = tables.assert_complete();
        assert_eq!(stored.len(), 1, "{stored:?}");
        let rows = tables.number("SELECT count(*) FROM agent_status_history");
        assert_eq!(rows, returned_count as u64);
        // the node removes exported events from its spool
        let mut last = LastObserved((String::new(), 0.0));
        eventually("the spool is empty", 2 * TIMEOUT, || {
            last.0 = (tables.sql("SELECT name FROM agent_latest"), cluster.metric(1, "ampora_history_spool_bytes"));
            (last.0.0 == uid && last.0.1 < 1.0).then_some(())
        });
    });
    tables.assert_counters_match(&cluster, 1);
}

#[test]
fn history_is_queried_from_the_oldest_postgres() {
    check_with_postgres(Version::Oldest);
}

#[test]
fn history_is_queried_from_the_newest_postgres() {
    check_with_postgres(Version::Newest);
}
