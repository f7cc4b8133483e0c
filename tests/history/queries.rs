//! Tests queries of an agent's history. The results must be the same whether they come from the node's local files (the
//! spool) or from Postgres.

use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::{Agent, Cluster, TIMEOUT, eventually, within};
use serde_json::{Value, json};

use super::setup::{history_page, postgres_setting, wait_for_export};
use super::tables::Tables;
use crate::AMPORA;

/// Connects an agent that receives a configuration, reports a problem, changes its labels and disconnects. Returns
/// the agent's instance UID.
fn run_agent_lifecycle(cluster: &Cluster) -> String {
    let hash = cluster[1].assign("asked", "first: 1\n");
    let mut agent = Agent::connected("asked", cluster[1].opamp_addr);
    agent.wait_for_offers(1);
    agent.apply();
    agent.report_unhealthy("no space, token=abcdefgh12345678");
    agent.report_label("else");
    let uid = agent.uid.to_string();
    cluster[1].until(&format!("/agents/{uid}"), "the node has everything that was reported", |view| {
        let runs_config = view["config"]["reported_hash"] == hash.as_str();
        runs_config && view["labels"]["conf"] == "else" && view["health"]["healthy"] == false
    });
    drop(agent);
    eventually("the disconnect is in the history", || {
        cluster[1].try_get(&format!("/agents/{uid}/history"))["items"][0]["kind"] == "disconnected"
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
    let items = items(&history_page(&cluster[1], uid, "limit=1000"));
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
    let all_items = items(&history_page(&cluster[1], uid, "limit=1000"));
    for limit in [1, 2, 3] {
        let pages = cluster[1].pages(&format!("/agents/{uid}/history?limit={limit}"));
        let paged_items: Vec<_> = pages.iter().flat_map(items).collect();
        assert_eq!(paged_items, all_items, "pages of {limit}");
    }
    for kinds in ["health", "connected,disconnected", "packages", "config_status,health"] {
        let kind_names: Vec<_> = kinds.split(',').collect();
        let expected = all_items.iter().filter(|item| kind_names.contains(&item["kind"].as_str().unwrap()));
        let expected: Vec<_> = expected.cloned().collect();
        assert_eq!(items(&history_page(&cluster[1], uid, &format!("kind={kinds}"))), expected);
    }
    let middle = all_items[all_items.len() / 2]["at"].as_str().unwrap();
    let is_since = |item: &&Value| item["at"].as_str().unwrap() >= middle;
    let (since, until): (Vec<_>, Vec<_>) = all_items.iter().partition(is_since);
    let query_events = |query: &str| items(&history_page(&cluster[1], uid, query));
    assert!(query_events(&format!("since={middle}")).iter().eq(since));
    assert!(query_events(&format!("until={middle}")).iter().eq(until));
    let both = format!("since={middle}&until=9999-01-01T00:00:00Z&kind=disconnected");
    assert_eq!(query_events(&both), all_items[..1]);
}

/// Checks that invalid queries are rejected.
fn check_invalid_queries(cluster: &Cluster, uid: &str) {
    let first = history_page(&cluster[1], uid, "limit=1");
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
        let response = cluster[1].try_get(&path);
        assert_eq!(response.status, 400, "{query}: {response}");
    }
    let unknown = "/agents/01890000-0000-7000-8000-000000000000/history";
    cluster[1].try_get(unknown).expect_problem(404, "agent_not_found");
}

/// Removes the agent, and checks that `agents history` still prints its events.
fn check_history_of_removed_agent(cluster: &Cluster, uid: &str) {
    cluster[1].delete(&format!("/agents/{uid}")).expect_status(204);
    cluster[1].try_get(&format!("/agents/{uid}")).expect_status(404);
    let printed = cluster[1].run(&["agents", "history", uid]);
    for word in ["disconnected", "health", "description", "config_status", "connected"] {
        assert!(printed.contains(word), "{word}: {printed}");
    }
    let limited = cluster[1].run(&["agents", "history", uid, "--kind", "health", "--limit", "1"]);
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
    check_queries(&AMPORA.cluster_of_one(&[]), |_| {});
}

fn check_with_postgres(version: Version) {
    let server = Server::shared(version);
    let database = server.database();
    let cluster = AMPORA.cluster_of_one(&[&postgres_setting(&database.url)]);
    wait_for_export(&cluster[1]);
    let tables = Tables { server, database: &database };
    check_queries(&cluster, |uid| {
        tables.wait_for_events("disconnected", 1);
        let returned_count = items(&history_page(&cluster[1], uid, "limit=1000")).len();
        let stored = tables.assert_complete();
        assert_eq!(stored.len(), 1, "{stored:?}");
        let rows = tables.number("SELECT count(*) FROM agent_status_history");
        assert_eq!(rows, returned_count as u64);
        // the node removes exported events from its spool
        within(2 * TIMEOUT).until("the spool is empty", || {
            let (latest, bytes) =
                (tables.sql("SELECT name FROM agent_latest"), cluster[1].metric("ampora_history_spool_bytes"));
            (latest == uid && bytes < 1.0).then_some(()).ok_or(format!("{latest}, {bytes} bytes"))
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
