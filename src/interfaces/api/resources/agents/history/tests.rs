//! Tests of agent history: pagination, filters and invalid queries.

use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_index::row::reported_version;

use super::*;
use crate::http::backend::Backend;
use crate::testing::{TestApp, WALL_TIME};

/// An agent that exists only in history.
const FORGOTTEN_UID: InstanceUid = InstanceUid::from_u128(77);

fn item(seq: u64, kind: EventKind) -> Item {
    Item {
        position: Position {
            // Pairs of events share a timestamp.
            at: WALL_TIME + seq / 2,
            stream: StreamId(9),
            seq,
        },
        node: NodeId(1),
        fence: Fence(1),
        kind,
        body: format!(r#"{{"n":{seq}}}"#),
    }
}

fn app() -> TestApp {
    let app = TestApp::new();
    let kinds = [EventKind::Health, EventKind::Connected];
    let items = (1..=6).map(|seq| item(seq, kinds[usize::from(seq % 3 == 0)]));
    app.set_history(FORGOTTEN_UID, items.collect());
    app
}

impl TestApp {
    async fn history_page(&self, query: &str) -> Value {
        let path = format!("/agents/{FORGOTTEN_UID}/history?{query}");
        self.get(&path).await.ok(200)
    }
}

fn sequence_numbers(page: &Value) -> Vec<u64> {
    let items = page["items"].as_array().unwrap();
    items.iter().map(|item| item["seq"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn item_has_time_node_and_body() {
    let page = app().history_page("limit=1").await;
    let expected = json!({
        "at": "2023-11-14T22:13:20.003Z", "node": 1, "seq": 6, "stream": format!("{:032x}", 9), "kind": "connected",
        "body": {"n": 6},
    });
    assert_eq!(page["items"], json!([expected]));
    assert_eq!(page["complete"], true);
    assert!(page["applied_index"].is_u64());
}

#[tokio::test]
async fn the_status_of_a_configuration_names_its_version() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    // Like a node, this finds the version when the agent reports the hash.
    let event = |seq, hash: &str| {
        let fleet = app.memory.view().fleet;
        let version = reported_version(&fleet, fleet.agent(uid).unwrap(), &hex::decode(hash).unwrap());
        Item { body: json!({"hash": hash, "version": version}).to_string(), ..item(seq, EventKind::ConfigStatus) }
    };
    let mut events = vec![event(1, "00")];
    for (seq, body) in [(2, "a: 1\n"), (3, "a: 2\n")] {
        let version = app.upload_version("edge", body).await;
        app.set_group("all", json!({"selector": "*", "configuration": {"name": "edge"}})).await;
        events.push(event(seq, version["hash"].as_str().unwrap()));
    }
    app.set_history(uid, events);
    let page = app.get(&format!("/agents/{uid}/history")).await.ok(200);
    let versions: Vec<_> = page["items"].as_array().unwrap().iter().map(|item| item["version"].clone()).collect();
    assert_eq!(versions, [json!({"name": "edge", "version": 2}), json!({"name": "edge", "version": 1}), Value::Null]);
}

#[tokio::test]
async fn pagination_returns_all_items() {
    let app = app();
    let mut pages = Vec::new();
    let mut query = "limit=4".to_owned();
    loop {
        let page = app.history_page(&query).await;
        pages.push(sequence_numbers(&page));
        let Some(next) = page["continue"].as_str() else {
            break;
        };
        query = format!("limit=4&continue={next}");
    }
    assert_eq!(pages, [vec![6, 5, 4, 3], vec![2, 1]]);
}

#[tokio::test]
async fn items_are_filtered_by_time_and_kind() {
    let app = app();
    let time_range = "since=2023-11-14T22:13:20.001Z&until=2023-11-14T22:13:20.003Z";
    assert_eq!(sequence_numbers(&app.history_page(time_range).await), [5, 4, 3, 2]);
    let health = format!("{time_range}&kind=health");
    assert_eq!(sequence_numbers(&app.history_page(&health).await), [5, 4, 2]);
    let both = format!("{time_range}&kind=health,connected");
    assert_eq!(sequence_numbers(&app.history_page(&both).await), [5, 4, 3, 2]);
}

#[tokio::test]
async fn invalid_queries_are_rejected_with_a_pointer() {
    let app = app();
    for (query, pointer) in [
        ("since=yesterday", "/query/since"),
        ("until=2023", "/query/until"),
        ("kind=death", "/query/kind"),
        ("kind=", "/query/kind"),
        ("limit=0", "/query/limit"),
        ("since=2023-11-14T22:13:20Z&until=2023-11-14T22:13:20Z", "/query/since"),
    ] {
        let path = format!("/agents/{FORGOTTEN_UID}/history?{query}");
        let problem = app.get(&path).await.problem(400, "invalid_parameter");
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{query}");
    }
    // A continuation token is bound to the agent and the filters.
    let next = app.history_page("limit=1").await["continue"].as_str().unwrap().to_owned();
    for path in [
        format!("/agents/{FORGOTTEN_UID}/history?kind=health&continue={next}"),
        format!("/agents/{}/history?continue={next}", InstanceUid::from_u128(78)),
        format!("/agents/{FORGOTTEN_UID}/history?continue=x{next}"),
    ] {
        let response = app.get(&path).await;
        response.problem(400, "continue_invalid");
    }
}

#[tokio::test]
async fn existing_agent_without_history_has_an_empty_page() {
    let app = app();
    let uid = app.add_agent(1, &[]);
    let path_of = |uid| format!("/agents/{uid}/history");
    let page = app.get(&path_of(uid)).await.ok(200);
    assert_eq!(page["items"], json!([]));
    let unknown = InstanceUid::from_u128(79);
    let response = app.get(&path_of(unknown)).await;
    response.problem(404, "agent_not_found");
}

#[tokio::test]
async fn store_errors_are_reported_with_their_reason() {
    let app = app();
    let path = format!("/agents/{FORGOTTEN_UID}/history");
    app.fail_history(HistoryError::Unavailable("the database is down".to_owned()));
    let response = app.get(&path).await;
    let problem = response.problem(503, "history_unavailable");
    assert_eq!(problem["detail"], "the database is down");
    app.fail_history(HistoryError::Unsupported("no".to_owned()));
    let response = app.get(&path).await;
    response.problem(409, "history_unsupported");
}

#[tokio::test]
async fn filter_without_matches_returns_an_empty_page_for_a_known_agent() {
    let page = app().history_page("kind=packages").await;
    assert_eq!(page["items"], json!([]));
    let unknown = InstanceUid::from_u128(78);
    let path = format!("/agents/{unknown}/history?kind=packages");
    app().get(&path).await.problem(404, "agent_not_found");
}
