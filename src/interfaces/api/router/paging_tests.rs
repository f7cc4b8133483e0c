//! Tests that paging under concurrent changes returns each unchanged item exactly once.

use std::collections::{BTreeMap, BTreeSet};

use ampora_fleet::proposal::{ExpandDispatch, Proposal, Retention};
use ampora_fleet::records::{DispatchState, ReleaseReason};
use ampora_fleet::state::limits::DISPATCH_KEPT_MS;
use ampora_ids::{DispatchId, InstanceUid};
use http::Method;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::TestApp;

/// A list endpoint under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ListEndpoint {
    Agents,
    Configurations,
    Versions,
    Groups,
    Dispatches,
    Deliveries,
}

const LISTS: [ListEndpoint; 6] = [
    ListEndpoint::Agents,
    ListEndpoint::Configurations,
    ListEndpoint::Versions,
    ListEndpoint::Groups,
    ListEndpoint::Dispatches,
    ListEndpoint::Deliveries,
];

/// A change made between two pages. The number identifies the item.
#[derive(Clone, Copy, Debug)]
enum Mutation {
    Add(u8),
    Remove(u8),
}

impl ListEndpoint {
    /// Returns the request path, the response field that holds the items, and the JSON pointer to an item's key.
    fn layout(self) -> (&'static str, &'static str, &'static str) {
        match self {
            ListEndpoint::Agents => ("/agents?selector=*", "items", "/instance_uid"),
            ListEndpoint::Configurations => ("/configurations?", "items", "/name"),
            ListEndpoint::Versions => ("/configurations/edge?", "versions", "/version"),
            ListEndpoint::Groups => ("/groups?", "items", "/name"),
            ListEndpoint::Dispatches => ("/dispatches?", "items", "/id"),
            ListEndpoint::Deliveries => ("/dispatches/1?", "deliveries", "/agent"),
        }
    }

    /// Reads all current items directly from the fleet.
    fn current_items(self, app: &TestApp) -> BTreeSet<String> {
        let fleet = app.memory.view().fleet;
        match self {
            ListEndpoint::Agents => fleet.agents(None).map(|item| item.uid.to_string()).collect(),
            ListEndpoint::Configurations => fleet.configurations(None).map(|item| item.name.to_string()).collect(),
            ListEndpoint::Versions => {
                let edge = fleet.configuration("edge");
                let versions = edge.into_iter().flat_map(|edge| &edge.versions);
                versions.map(|version| version.number.to_string()).collect()
            }
            ListEndpoint::Groups => fleet.groups(None).map(|item| item.name.to_string()).collect(),
            ListEndpoint::Dispatches => fleet.dispatches(None).map(|item| item.id.to_string()).collect(),
            ListEndpoint::Deliveries => {
                let deliveries = fleet.deliveries(DispatchId(1), None);
                deliveries.map(|delivery| delivery.agent.to_string()).collect()
            }
        }
    }

    async fn mutate(self, app: &TestApp, mutation: Mutation) {
        match (self, mutation) {
            (ListEndpoint::Agents, Mutation::Add(n)) => drop(app.add_agent(u128::from(n) + 1, &[])),
            (ListEndpoint::Agents, Mutation::Remove(n)) => remove_agent(app, n).await,
            (ListEndpoint::Configurations, Mutation::Add(n)) => {
                drop(app.upload_version(&format!("c{n}"), "a: 1\n").await)
            }
            (ListEndpoint::Versions, Mutation::Add(n)) => drop(app.upload_version("edge", &format!("a: {n}\n")).await),
            (ListEndpoint::Groups, Mutation::Add(n)) => {
                let put = app.write(Method::PUT, &format!("/groups/g{n}"));
                put.json(&json!({"selector": "*"})).send().await;
            }
            (ListEndpoint::Groups, Mutation::Remove(n)) => {
                let path = format!("/groups/g{n}");
                app.write(Method::DELETE, &path).send().await;
            }
            (ListEndpoint::Dispatches, Mutation::Add(_)) => {
                let unmatched = json!({"action": {"restart": {}}, "target": {"selector": "no=body"}});
                let response = app.write(Method::POST, "/dispatches").json(&unmatched).send().await;
                response.ok(202);
            }
            (ListEndpoint::Deliveries, Mutation::Add(n)) => {
                app.add_agent(u128::from(n) + 1, &[]);
                expand_first_dispatch(app);
            }
            (ListEndpoint::Dispatches, Mutation::Remove(n)) => retire_dispatch(app, n),
            (ListEndpoint::Configurations | ListEndpoint::Versions | ListEndpoint::Deliveries, Mutation::Remove(_)) => {
            }
        }
    }
}

async fn remove_agent(app: &TestApp, n: u8) {
    let uid = InstanceUid::from_u128(u128::from(n) + 1);
    let session = app.memory.view().fleet.agent(uid).map(|agent| agent.session);
    match session {
        Some(Some(_)) => app.release(uid, ReleaseReason::Lost),
        Some(None) => {}
        None => return,
    }
    let response = app.write(Method::DELETE, &format!("/agents/{uid}")).send().await;
    assert_eq!(response.status, 204);
}

/// Advances time past the retention period and removes one dispatch.
fn retire_dispatch(app: &TestApp, n: u8) {
    let mut now = app.memory.now();
    now.fleet_time += DISPATCH_KEPT_MS;
    app.set_now(now);
    let fleet = app.memory.view().fleet;
    let ids: Vec<DispatchId> = fleet.dispatches(None).map(|dispatch| dispatch.id).collect();
    if let Some(id) = ids.get(usize::from(n) % ids.len().max(1)) {
        let dispatches = vec![*id];
        app.apply(Proposal::Retention(Retention::RetireDispatches { dispatches }));
    }
}

/// Creates the next deliveries of the first dispatch, which targets all agents.
fn expand_first_dispatch(app: &TestApp) {
    let dispatch = DispatchId(1);
    let found = app.memory.view().fleet.dispatch(dispatch).cloned();
    if let Some(DispatchState::Expanding { cursor }) = found.map(|found| found.state) {
        app.apply(Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor }));
    }
}

/// Reads all pages, applying changes in between, and checks the returned items.
async fn check(list: ListEndpoint, initial: &[u8], limit: usize, mut mutations: Vec<Vec<Mutation>>) {
    let app = TestApp::new();
    if list == ListEndpoint::Deliveries {
        let restart_all = json!({"action": {"restart": {}}, "target": {"selector": "*"}});
        for n in initial {
            app.add_agent(u128::from(*n) + 1, &[]);
        }
        app.write(Method::POST, "/dispatches").json(&restart_all).send().await.ok(202);
        expand_first_dispatch(&app);
    } else {
        app.upload_version("edge", "first: 1\n").await;
        for n in initial {
            list.mutate(&app, Mutation::Add(*n)).await;
        }
    }
    let mut always_present = list.current_items(&app);
    let mut times_returned: BTreeMap<String, usize> = BTreeMap::new();
    let mut token: Option<String> = None;
    let (path, field, key_pointer) = list.layout();
    for page in 0.. {
        assert!(page < 1_000, "the list does not end");
        let next = token.take().map_or(String::new(), |token| format!("&continue={token}"));
        let body = app.get(&format!("{path}&limit={limit}{next}")).await.ok(200);
        let items = body[field].as_array().unwrap().clone();
        assert!(items.len() <= limit);
        for item in &items {
            *times_returned.entry(key_text(item.pointer(key_pointer))).or_default() += 1;
        }
        match body["continue"].as_str() {
            Some(next) => token = Some(next.to_owned()),
            None => break,
        }
        assert_eq!(items.len(), limit, "only the last page is short");
        for mutation in mutations.pop().unwrap_or_default() {
            list.mutate(&app, mutation).await;
            let present = list.current_items(&app);
            always_present.retain(|item| present.contains(item));
        }
    }
    for (item, count) in &times_returned {
        assert_eq!(*count, 1, "{list:?} returned {item} more than once");
    }
    for item in always_present {
        assert!(times_returned.contains_key(&item), "{list:?} omitted {item}");
    }
}

fn key_text(item: Option<&Value>) -> String {
    let item = item.unwrap();
    item.as_str().map_or_else(|| item.to_string(), str::to_owned)
}

fn any_mutation() -> impl Strategy<Value = Mutation> {
    let number = 0..40_u8;
    prop_oneof![number.clone().prop_map(Mutation::Add), number.prop_map(Mutation::Remove)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn unchanged_items_are_returned_exactly_once(
        initial in prop::collection::btree_set(0..40_u8, 0..25),
        limit in 1..8_usize,
        mutations in prop::collection::vec(prop::collection::vec(any_mutation(), 0..4), 0..20),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let initial: Vec<u8> = initial.into_iter().collect();
        for list in LISTS {
            runtime.block_on(check(list, &initial, limit, mutations.clone()));
        }
    }
}
