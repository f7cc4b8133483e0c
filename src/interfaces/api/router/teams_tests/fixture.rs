//! Two teams with one object of each kind, and objects without a team.

use std::sync::Arc;

use ampora_fleet::proposal::{PutToken, TakeSample};
use ampora_fleet::records::{AgentUpdate, Health, Role, Token};
use ampora_fleet::rows::{Row, RowKey};
use ampora_flow::{PerSignal, Rates, Signal, Sum};
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_index::flow::{ClusterFlow, FlowKey, SharedLoss, Tiers, Traffic};
use ampora_storage_history::event::{EventKind, StreamId};
use ampora_storage_history::query::{Item, Position};
use http::Method;
use serde_json::{Value, json};

use crate::http::backend::Backend;
use crate::testing::{TestApp, WALL_TIME};

/// The name of the calling team, of its administrator's token, and of its objects. The examples of routes use it.
pub(super) const OURS: &str = "edge";

/// The text that is part of everything which the calling team must not see.
pub(super) const MARK: &str = "zq7";

/// The name of the other team, of its administrator's token, and of its objects.
pub(super) const THEIRS: &str = MARK;

/// The configuration without a team, which both teams use as a part.
pub(super) const SHARED: &str = "shared";

/// The keys of the objects of one team.
pub(super) struct Objects {
    name: &'static str,
    pub(super) uid: InstanceUid,
    dispatch: String,
    rollout: String,
    token: String,
    enrollment_token: String,
    change_request: String,
}

impl Objects {
    pub(super) fn missing() -> Self {
        let [dispatch, rollout, token, enrollment_token, change_request] = ["99999"; 5].map(str::to_owned);
        Self {
            name: "missing",
            uid: InstanceUid::from_u128(99),
            dispatch,
            rollout,
            token,
            enrollment_token,
            change_request,
        }
    }

    /// Replaces the parameters in the path of a route.
    pub(super) fn fill(&self, path: &str) -> String {
        let id = match path.split('/').nth(3) {
            Some("dispatches") => self.dispatch.as_str(),
            Some("rollouts") => self.rollout.as_str(),
            Some("tokens") => self.token.as_str(),
            Some("enrollment-tokens") => self.enrollment_token.as_str(),
            Some("change-requests") => self.change_request.as_str(),
            Some("samples") => self.name,
            Some("cluster" | "people") => "1",
            _ => "{id}",
        };
        let path = path.replace("packages/{name}/versions/{version}", "packages/otelcol/versions/1.0.0");
        let path = path.replace("{uid}", &self.uid.to_string()).replace("{name}", self.name).replace("{id}", id);
        let path = path.replace("{version}", "1").replace("{kind}", "client").replace("{platform}", "linux-amd64");
        assert!(!path.contains('{'), "give both teams an object for {path}");
        path
    }
}

pub(super) struct TwoTeams {
    pub(super) app: TestApp,
    pub(super) ours: Objects,
    pub(super) theirs: Objects,
}

/// Makes a request that must succeed, and returns the JSON of the answer.
pub(super) async fn send(app: &TestApp, token: &str, method: Method, path: &str, body: Value) -> Value {
    let response = app.request(method, &format!("/api/v1{path}")).role(token).json(&body).send().await;
    assert!(response.status.is_success(), "{path}: {response:?}");
    response.json()
}

impl TwoTeams {
    pub(super) async fn new() -> Self {
        Self::with_objects(Self::without_objects().await).await
    }

    /// Returns a node that has both teams, each with the token of an administrator.
    pub(super) async fn without_objects() -> TestApp {
        let app = TestApp::new();
        for team in [OURS, THEIRS] {
            send(&app, "admin", Method::PUT, &format!("/teams/{team}"), json!({"description": team})).await;
            app.add_token(team, Role::Admin, None);
            let token = Token::clone(app.memory.view().fleet.token_with_id(team).unwrap());
            app.apply(PutToken { token: Token { team: Some(team.into()), ..token } }.into());
        }
        app
    }

    pub(super) async fn with_objects(app: TestApp) -> Self {
        app.upload_version(SHARED, "exporters: {debug: {verbosity: '${ampora:secret.level}'}}\n").await;
        app.add_package("otelcol@1.0.0", "linux-amd64");
        app.add_agent(0xbad, &[("env", "prod"), ("site", MARK)]);
        app.set_group(&format!("{MARK}-of-no-team"), json!({"selector": "*"})).await;
        send(&app, "admin", Method::PUT, &format!("/secrets/{MARK}-of-no-team"), json!({"value": "of no team"})).await;
        let url = json!({"url": "https://chat.example/hook"});
        send(&app, "admin", Method::PUT, &format!("/notifications/{MARK}-of-no-team"), url).await;
        let theirs = plant(&app, THEIRS, 0xbad0).await;
        let ours = plant(&app, OURS, 1).await;
        let mut cluster_flow = cluster_flow();
        cluster_flow.figures.note_teams(&app.memory.view().fleet);
        app.set_flow(cluster_flow);
        Self { app, ours, theirs }
    }

    /// Returns `true` if a text has the mark, or the uid or the name of an agent outside the calling team.
    pub(super) fn is_marked(&self, text: &str) -> bool {
        let agents = [0xbad, self.theirs.uid.as_u128()];
        let is_named = |n| text.contains(&InstanceUid::from_u128(n).to_string()) || text.contains(&format!("host-{n}"));
        text.contains(MARK) || agents.into_iter().any(is_named)
    }

    /// Returns the rows that the calling team does not see, and those of the shared configuration.
    pub(super) fn rows_of_others(&self) -> Vec<(RowKey, Row)> {
        let fleet = self.app.memory.view().fleet;
        let ours = fleet.narrowed(&OURS.into());
        let is_foreign = |key: &RowKey| ours.row(key).is_none() || *key == RowKey::Configuration(SHARED.into());
        fleet.rows().filter(|(key, _)| is_foreign(key)).collect()
    }
}

/// Lets a team create an object of each kind, with the team's name in every text.
async fn plant(app: &TestApp, name: &'static str, agent: u128) -> Objects {
    let uid = app.add_agent(agent, &[("env", "prod"), ("site", name)]);
    send(app, "admin", Method::PUT, &format!("/agents/{uid}/labels"), json!({"ampora.team": name})).await;
    report(app, uid, name);
    let put = async |path: &str, body| send(app, name, Method::PUT, path, body).await;
    let post = async |path: &str, body| send(app, name, Method::POST, path, body).await;
    put(&format!("/notifications/{name}"), json!({"url": "https://chat.example/hook"})).await;
    put(&format!("/policies/{name}"), json!({"expression": "false", "message": name, "mode": "warn"})).await;
    let binding = json!({
        "issuer": "https://ci.example", "audience": name, "claims": {"project_id": name}, "role": "viewer", "team": name,
    });
    send(app, "admin", Method::PUT, &format!("/role-bindings/{name}"), binding).await;
    for secret in [name, "level"] {
        put(&format!("/secrets/{secret}"), json!({"value": format!("the value of {name}")})).await;
    }
    // Version 1 has the same files in both teams.
    for site in ["any", name] {
        let files =
            json!([{"body": format!("receivers: {{otlp: {{protocols: {{grpc: {{endpoint: '{site}:4317'}}}}}}}}\n")}]);
        post(&format!("/configurations/{name}/versions"), json!({"files": files, "comment": name})).await;
    }
    let path = format!("/groups/{name}");
    let first = json!({"name": name, "version": 1});
    put(&path, json!({"selector": "*", "configuration": first, "plan": "all-at-once", "allow_missing": true})).await;
    let group = json!({
        "configuration": {"name": name}, "parts": [{"name": SHARED}], "variables": {"site": name},
        "addresses": [format!("{name}.example")], "allow_missing": true,
    });
    let rollout = put(&path, group).await["rollout"].clone();
    put(&path, json!({"samples": "on", "allow_missing": true})).await;
    let (id, group, signal) = (name.into(), name.into(), Signal::Logs);
    app.apply(
        TakeSample { id, group, signal, taps: Vec::new(), node: NodeId(1), wanted_records: 1, seconds: 1 }.into(),
    );
    let dispatch = post("/dispatches", json!({"action": {"restart": {}}, "target": {"agent": uid}})).await;
    let token = post("/tokens", json!({"name": name, "role": "viewer"})).await;
    let enrollment_token = post("/enrollment-tokens", json!({"name": name})).await;
    put(&path, json!({"approval": "always"})).await;
    let request = put(&format!("{path}?comment={name}"), json!({"configuration": first})).await;
    put(&path, json!({"approval": "none", "skip_approval": name})).await;
    let [dispatch, rollout, token, enrollment_token, change_request] =
        [&dispatch["id"], &rollout, &token["id"], &enrollment_token["id"], &request["id"]]
            .map(|id| id.as_str().map_or_else(|| id.to_string(), str::to_owned));
    Objects { name, uid, dispatch, rollout, token, enrollment_token, change_request }
}

/// Reports bad health, files and components. The agent's history has one event from before it joined its team.
fn report(app: &TestApp, uid: InstanceUid, text: &str) {
    let tree = json!({
        "healthy": false, "status": text, "last_error": text, "start_time": null, "status_time": null,
        "components": {}, "attributes": {},
    });
    let body = Some(app.store_json(tree));
    let update = AgentUpdate {
        health: Some(Health { since: WALL_TIME, body, ..Health::new(false, text, text) }),
        effective: Some(app.store_files(&[("", &format!("site: {text}\n"))])),
        components_hash: Some(vec![1]),
        components: Some(app.store_json(json!({"receivers": {"note": text}}))),
        ..AgentUpdate::default()
    };
    app.report(uid, update);
    let events = [(1, WALL_TIME - 1, MARK), (2, WALL_TIME, text)].map(|(seq, at, name)| Item {
        position: Position { at, stream: StreamId(9), seq },
        node: NodeId(1),
        fence: Fence(1),
        kind: EventKind::Description,
        body: json!({"name": name}).to_string(),
    });
    app.set_history(uid, events.into());
}

/// Returns a cluster flow in which the groups of both teams have sent data, and lose some now.
fn cluster_flow() -> ClusterFlow {
    let mut cluster_flow = ClusterFlow::default();
    let mut traffic = Traffic::default();
    let sums =
        PerSignal::from_fn(|_| Sum { rates: Rates { sent: 1.0, ..Rates::default() }, agents: 1, ..Sum::default() });
    for team in [OURS, THEIRS] {
        let (group, destination): (Arc<str>, Arc<str>) = (team.into(), format!("logs.{team}.example:443").into());
        traffic.groups.insert(Some(Arc::clone(&group)), sums);
        traffic.edges.insert((Some(Arc::clone(&group)), Arc::clone(&destination)), sums);
        let place = FlowKey { destination: Some(destination), signal: Signal::Logs, group: Some(group) };
        cluster_flow.figures.losses.insert(place, SharedLoss { agents: 1, since: WALL_TIME });
    }
    cluster_flow.archive.write().record(WALL_TIME - 3_600_000, &traffic, &Tiers::default());
    cluster_flow
}
