//! Tests queries of an agent's history. The results must be the same whether they come from the node's local files (the
//! spool) or from Postgres.

use ampora_api_types::agents::{FORGET_AGENT, HistoryItem, HistoryList, HistoryQuery, SHOW_AGENT};
use ampora_api_types::problem::Code;
use ampora_test_kit::postgres::{Server, Version};
use ampora_test_kit::{Agent, Cluster, TIMEOUT, is_healthy, label, refusal, within};
use serde_json::json;

use super::setup::{history, history_of_kinds, postgres_setting, wait_for_export};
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
    cluster[1].until_agent(&uid, "the node has everything that was reported", |view| {
        let runs_config = view.config.reported_hash.as_ref() == Some(&hash);
        runs_config && label(view, "conf") == Some("else") && is_healthy(view) == Some(false)
    });
    drop(agent);
    cluster[1].call_until(&history(&uid), "the disconnect is in the history", |page| {
        page.items.first().is_some_and(|item| item.kind == "disconnected")
    });
    assert_all_events(cluster, &uid, &hash);
    uid
}

/// Returns the items of a page, after asserting that the page is marked as complete.
fn items(page: HistoryList) -> Vec<HistoryItem> {
    assert!(page.complete, "{page:?}");
    page.items
}

/// Returns the items of one kind.
fn of_kind<'a>(items: &'a [HistoryItem], kind: &str) -> Vec<&'a HistoryItem> {
    items.iter().filter(|item| item.kind == kind).collect()
}

/// Checks that all events are returned, newest first, in the format of the REST API.
fn assert_all_events(cluster: &Cluster, uid: &str, hash: &str) {
    let items = items(cluster[1].read(&history(uid).limit(1000)));
    assert_eq!(items.last().unwrap().kind, "connected");
    assert_eq!(items[0].body["reason"], "lost");
    let position = |item: &HistoryItem| (item.at.clone(), item.seq);
    assert!(items.windows(2).all(|pair| position(&pair[0]) > position(&pair[1])), "newest first: {items:#?}");
    for item in &items {
        assert_eq!(item.node, 1, "{item:?}");
        assert!(item.body.is_object(), "{item:?}");
    }
    let health = of_kind(&items, "health");
    assert_eq!(health.len(), 2, "{health:?}");
    let unhealthy = health[0].body.to_string();
    assert!(unhealthy.contains("no space") && !unhealthy.contains("abcdefgh12345678"), "{unhealthy}");
    let descriptions = of_kind(&items, "description");
    assert_eq!(descriptions.len(), 2, "{descriptions:?}");
    assert_eq!(descriptions[0].body["labels"]["conf"], "else");
    let applied = &of_kind(&items, "config_status")[0].body;
    let reported = (&applied["status"], &applied["hash"]);
    assert_eq!(reported, (&json!("applied"), &json!(hash)), "{applied}");
    let effective = of_kind(&items, "effective_config");
    assert_eq!(effective.len(), 2, "{effective:?}");
    assert!(effective[0].body["hash"].is_string(), "{effective:?}");
}

/// Checks that pages and filters return the same items as the whole list.
fn check_pages_and_filters(cluster: &Cluster, uid: &str) {
    let all_items = items(cluster[1].read(&history(uid).limit(1000)));
    for limit in [1, 2, 3] {
        let pages = cluster[1].read_pages(&history(uid).limit(limit));
        let paged_items: Vec<_> = pages.into_iter().flat_map(items).collect();
        assert_eq!(paged_items, all_items, "pages of {limit}");
    }
    for kinds in ["health", "connected,disconnected", "packages", "config_status,health"] {
        let kind_names: Vec<_> = kinds.split(',').collect();
        let expected = all_items.iter().filter(|item| kind_names.contains(&item.kind.as_str()));
        let expected: Vec<_> = expected.cloned().collect();
        assert_eq!(items(cluster[1].read(&history_of_kinds(uid, kinds))), expected);
    }
    let middle = &all_items[all_items.len() / 2].at;
    let (newer, older): (Vec<_>, Vec<_>) = all_items.iter().partition(|item| item.at >= *middle);
    let query_events = |query: &HistoryQuery| items(cluster[1].read(&history(uid).query(query)));
    let since = HistoryQuery { since: Some(middle.clone()), ..HistoryQuery::default() };
    assert!(query_events(&since).iter().eq(newer));
    assert!(query_events(&HistoryQuery { until: Some(middle.clone()), ..HistoryQuery::default() }).iter().eq(older));
    let (until, kind) = (Some("9999-01-01T00:00:00Z".to_owned()), Some("disconnected".to_owned()));
    assert_eq!(query_events(&HistoryQuery { until, kind, ..since }), all_items[..1]);
}

/// Checks that invalid queries are rejected.
fn check_invalid_queries(cluster: &Cluster, uid: &str) {
    let token = cluster[1].read(&history(uid).limit(1)).r#continue.unwrap();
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

/// Removes the agent, and checks that `timeline --agent` still prints its events.
fn check_history_of_removed_agent(cluster: &Cluster, uid: &str) {
    cluster[1].call(&FORGET_AGENT.at([uid]));
    refusal(cluster[1].try_call(&SHOW_AGENT.at([uid])), Code::AgentNotFound);
    let printed = cluster[1].run(&["timeline", "--agent", uid, "-o", "wide"]);
    for kind in ["disconnected", "health", "description", "config_status", "connected"] {
        assert!(printed.contains(&format!("agent.{kind}")), "{kind}: {printed}");
    }
    assert!(printed.contains("The agent runs asked@1"), "{printed}");
    let limited = cluster[1].run(&["timeline", "--agent", uid, "--query", "healthy", "--limit", "1"]);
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
        let returned_count = items(cluster[1].read(&history(uid).limit(1000))).len();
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
