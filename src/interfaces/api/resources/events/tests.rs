//! Tests of the event stream through the router. The tests decide when a node publishes a batch of events.

use std::task::Poll;
use std::time::Duration;

use ampora_fleet::records::{AgentUpdate, DescriptionFields, ReleaseReason, Role};
use axum::body::{Body, BodyDataStream};
use futures_util::StreamExt;
use http::{Method, Request};
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::http::backend::MemberStep;
use crate::http::extract::ClientAddr;
use crate::http::settings::Settings;
use crate::testing::TestApp;
use crate::testing::live::number_of;

/// A client of the stream.
struct Client {
    body: BodyDataStream,
    /// The last event ID that was received.
    last_id: String,
    /// Everything that was received.
    text: String,
}

impl Client {
    async fn open(app: &TestApp, query: &str) -> Self {
        Self::with_token(app, query, "viewer").await
    }

    async fn with_token(app: &TestApp, query: &str, token: &str) -> Self {
        Self::with_header(app, query, "authorization", &format!("Bearer amp_{token}")).await
    }

    async fn with_header(app: &TestApp, query: &str, name: &str, value: &str) -> Self {
        let request = Request::get(format!("/api/v1/events?{query}"));
        let request = request.header(name, value).extension(ClientAddr::LOCAL);
        let response = app.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), 200);
        Self { body: response.into_body().into_data_stream(), last_id: String::new(), text: String::new() }
    }

    /// Returns the events that are available now. Polls repeatedly, because the stream yields between chunks.
    async fn events(&mut self) -> Vec<Value> {
        let start = self.text.len();
        for _ in 0..200 {
            if let Poll::Ready(Some(chunk)) =
                std::future::poll_fn(|cx| Poll::Ready(self.body.poll_next_unpin(cx))).await
            {
                self.text.push_str(str::from_utf8(&chunk.unwrap()).unwrap());
            }
            tokio::task::yield_now().await;
        }
        let field_values = |name| self.text[start..].lines().filter_map(move |line| line.strip_prefix(name));
        if let Some(id) = field_values("id: ").next_back() {
            id.clone_into(&mut self.last_id);
        }
        field_values("data: ").map(|data| serde_json::from_str(data).unwrap()).collect()
    }

    /// Returns one line per available event, with its kind, the name of its object and its reason, if any.
    ///
    /// The line ends with `left` if the object no longer matches the filter.
    async fn summaries(&mut self) -> Vec<String> {
        let events = self.events().await;
        let lines = events.iter().map(|event| {
            let object = &event["object"];
            let left = if object["matches"] == false { json!("left") } else { Value::Null };
            let words = [&event["kind"], &object["name"], &object["reason"], &left];
            Vec::from_iter(words.into_iter().filter_map(Value::as_str)).join(" ")
        });
        lines.collect()
    }

    /// Waits for the next chunk, or for the end of the stream.
    async fn chunk(&mut self) -> Option<bytes::Bytes> {
        let chunk = tokio::time::timeout(Duration::from_secs(60), self.body.next()).await;
        chunk.unwrap().map(Result::unwrap)
    }
}

async fn publish(app: &TestApp) {
    app.api.publish().await.unwrap();
}

async fn delete(app: &TestApp, path: &str) {
    let response = app.request(Method::DELETE, &format!("/api/v1{path}")).role("admin").send().await;
    assert!(response.status.is_success(), "{response:?}");
}

/// Returns two nodes with the same log, each of which has published its first state.
async fn two_nodes() -> (TestApp, TestApp) {
    let a = TestApp::new();
    let b = TestApp::with_backend(&a.memory, Settings::default());
    a.add_agent(99, &[]);
    publish(&a).await;
    publish(&b).await;
    (a, b)
}

#[tokio::test]
async fn changes_are_merged_and_only_the_last_event_of_a_batch_has_an_id() {
    let app = TestApp::new();
    let mut client = Client::open(&app, "kinds=agent.*").await;
    for number in 1..=600 {
        app.report_health(app.add_agent(number, &[]), "line\n\nid: forged");
    }
    publish(&app).await;
    let events = client.events().await;
    assert!(events.iter().map(|event| number_of(&event["object"])).eq(1..=600));
    assert_eq!(client.text.matches("\nid: ").count(), 2, "there should be one ID at the start and one for the batch");
    assert!(client.text.ends_with(&format!("}}\nid: {}\n\n", client.last_id)));
    let mut row = app.get("/agents?fields=row").await.ok(200)["items"][0].take();
    row.as_object_mut().unwrap().remove("last_seen");
    assert_eq!((&events[0]["kind"], &events[0]["object"]), (&json!("agent.connected"), &row));
}

#[tokio::test]
async fn each_kind_of_resource_produces_events() {
    let app = TestApp::new();
    let uid = app.add_agent(1, &[]);
    let mut client = Client::open(&app, "").await;
    let mut deliveries = Client::open(&app, "kinds=dispatch.*&dispatch=1").await;
    app.upload_version("edge", "a: 1\n").await;
    // Flow would change the state of the agent.
    app.set_group("all", json!({"selector": "*", "configuration": {"name": "edge"}, "flow": "off"})).await;
    let restart = json!({"action": {"restart": {}}, "target": {"agent": uid}});
    app.write(Method::POST, "/dispatches").json(&restart).send().await.ok(202);
    publish(&app).await;
    let events = client.events().await;
    assert_eq!(events.len(), 5, "there should be no event for the agent or the delivery: {events:?}");
    for (event, list) in events.iter().zip(["/configurations", "/groups", "/rollouts", "/dispatches"]) {
        assert_eq!(event["object"], app.get(list).await.ok(200)["items"][0]);
    }
    assert_eq!(deliveries.summaries().await, ["delivery.changed", "dispatch.changed"]);

    let kinds = "kinds=agent.*,group.*,configuration.*";
    let mut client = Client::open(&app, kinds).await;
    app.release(uid, ReleaseReason::Goodbye);
    publish(&app).await;
    for path in ["/groups/all", "/configurations/edge", &format!("/agents/{uid}")] {
        delete(&app, path).await;
    }
    publish(&app).await;
    let expected =
        ["agent.disconnected host-1", "configuration.deleted edge", "group.deleted all", "agent.forgotten host-1"];
    assert_eq!(client.summaries().await, expected);
}

#[tokio::test]
async fn an_agent_that_stops_matching_is_sent_once_more() {
    let app = TestApp::new();
    let [one, two] = [1, 2].map(|number| app.add_agent(number, &[]));
    let mut filtered = Client::open(&app, "kinds=agent.*&filter=error%3Dfull").await;
    let mut by_uid = Client::open(&app, &format!("kinds=agent.*&uids={two}")).await;
    for (uid, error) in [(one, "full"), (two, "slow"), (one, ""), (one, "slow")] {
        app.report_health(uid, error);
        publish(&app).await;
    }
    assert_eq!(filtered.summaries().await, ["agent.changed host-1", "agent.changed host-1 left"]);
    assert_eq!(by_uid.summaries().await, ["agent.changed host-2"]);
}

#[tokio::test]
async fn a_client_resumes_on_another_node_from_an_id_in_the_middle_of_a_batch() {
    let (a, b) = two_nodes().await;
    let query = "kinds=agent.*&filter=state%3Dunhealthy";
    let mut client = Client::open(&a, query).await;
    let one = a.add_agent(1, &[]);
    a.report_health(one, "full");
    publish(&a).await;
    assert_eq!(client.summaries().await, ["agent.connected host-1"]);
    a.report_health(one, "");
    a.report_health(a.add_agent(2, &[]), "full");
    a.add_agent(3, &[]);
    publish(&b).await;
    let mut client = Client::open(&b, &format!("{query}&after={}", client.last_id)).await;
    assert_eq!(client.summaries().await, ["agent.connected host-1 left", "agent.connected host-2"]);
    let mut again = Client::open(&b, &format!("after={}", client.last_id)).await;
    assert_eq!(again.summaries().await, [""; 0]);
}

#[tokio::test]
async fn a_client_resyncs_if_it_received_an_object_that_this_node_never_published() {
    let (a, b) = two_nodes().await;
    let mut client = Client::open(&a, "").await;
    a.set_group("brief", json!({"selector": "a"})).await;
    publish(&a).await;
    assert_eq!(client.summaries().await, ["group.changed brief"]);
    delete(&a, "/groups/brief").await;
    publish(&b).await;
    let mut client = Client::open(&b, &format!("after={}", client.last_id)).await;
    assert_eq!(client.summaries().await, ["resync expired"]);
}

#[tokio::test]
async fn a_change_without_a_log_entry_is_not_missed() {
    let (a, b) = two_nodes().await;
    let mut client = Client::open(&a, "kinds=agent.*").await;
    a.release(a.add_agent(1, &[]), ReleaseReason::Drained);
    publish(&a).await;
    publish(&b).await;
    assert_eq!(client.summaries().await, ["agent.changed host-1"]);
    a.advance_fleet_time(40_000);
    publish(&b).await;
    let mut client = Client::open(&b, &format!("kinds=agent.*&after={}", client.last_id)).await;
    assert_eq!(client.summaries().await, ["agent.disconnected host-1"]);
}

#[tokio::test]
async fn resuming_from_an_id_with_a_later_time_still_delivers_a_leader_change() {
    let (a, b) = two_nodes().await;
    a.add_agent(1, &[]);
    publish(&b).await;
    a.advance_fleet_time(200);
    publish(&a).await;
    let mut client = Client::open(&a, "").await;
    client.events().await;
    b.memory.apply_step(MemberStep::TransferLeadership(None));
    publish(&b).await;
    for expected in [&["leader.changed"][..], &[]] {
        client = Client::open(&b, &format!("kinds=leader.*&after={}", client.last_id)).await;
        assert_eq!(client.summaries().await, expected);
    }
}

#[tokio::test]
async fn slow_clients_and_unusable_ids_get_a_resync() {
    let mut settings = Settings::default();
    settings.limits.event_bytes = 4_000;
    let app = TestApp::with(settings);
    let mut client = Client::open(&app, "kinds=agent.*").await;
    for number in 1..10 {
        app.add_agent(number, &[]);
        publish(&app).await;
        if number == 1 {
            client.events().await;
        }
    }
    for (id, expected) in
        [(&*client.last_id, "resync expired"), ("17", "resync expired"), ("b2-9-0-1", "resync restored")]
    {
        assert_eq!(Client::open(&app, &format!("after={id}")).await.summaries().await, [expected]);
    }
    assert_eq!(client.summaries().await, ["resync slow"]);
    app.add_agent(10, &[]);
    publish(&app).await;
    assert_eq!(client.summaries().await, ["agent.connected host-10"]);
}

#[tokio::test]
async fn a_stream_is_kept_alive_and_ends_when_its_token_is_revoked() {
    let app = TestApp::new();
    app.add_token("guest", Role::Viewer, None);
    let mut client = Client::with_token(&app, "", "guest").await;
    client.chunk().await;
    app.advance_boot_time(15_000);
    assert_eq!(client.chunk().await.unwrap(), ": keep-alive\n\n");
    delete(&app, "/tokens/guest").await;
    app.add_agent(1, &[]);
    publish(&app).await;
    assert_eq!(client.chunk().await, None);
}

#[tokio::test]
async fn a_stream_ends_when_its_user_signs_out() {
    let app = TestApp::new();
    let session = |method| app.request(method, "/api/v1/session").header("sec-fetch-site", "same-origin");
    let signed_in = session(Method::POST).json(&json!({"token": "amp_viewer"})).send().await;
    let (cookie, _) = signed_in.header("set-cookie").split_once(';').unwrap();
    let mut client = Client::with_header(&app, "kinds=agent.*", "cookie", cookie).await;
    app.add_agent(1, &[]);
    publish(&app).await;
    assert_eq!(client.summaries().await, ["agent.connected host-1"]);
    session(Method::DELETE).header("cookie", cookie).send().await;
    app.add_agent(2, &[]);
    publish(&app).await;
    assert_eq!(client.chunk().await, None);
}

#[tokio::test]
async fn streams_have_their_own_limit() {
    let mut settings = Settings::default();
    (settings.limits.streams, settings.limits.concurrent_calls) = (2, 1);
    let app = TestApp::with(settings);
    let clients = [Client::open(&app, "").await, Client::open(&app, "").await];
    app.get("/events").await.problem(503, "overloaded");
    app.get("/events?kinds=agents.*").await.problem(400, "invalid_parameter");
    drop(clients);
    Client::open(&app, "").await;
}

#[tokio::test]
async fn one_token_cannot_hold_all_streams() {
    let mut settings = Settings::default();
    settings.limits.streams = 10;
    let app = TestApp::with(settings);
    let _viewers = futures_util::future::join_all((0..9).map(|_| Client::with_token(&app, "", "viewer"))).await;
    app.request(http::Method::GET, "/api/v1/events").role("viewer").send().await.problem(503, "overloaded");
    Client::with_token(&app, "", "admin").await;
}

#[tokio::test]
async fn viewers_cannot_read_secrets_or_probe_them_with_filters() {
    let app = TestApp::new();
    let mut operator = Client::with_token(&app, "", "operator").await;
    let mut viewer = Client::open(&app, "").await;
    let mut guesser = Client::open(&app, "kinds=agent.*&filter=name%3D~*S3C*").await;
    let uid = app.add_agent(1, &[]);
    let description = DescriptionFields { name: "http://u:S3CRET@h/".into(), ..DescriptionFields::default() }.pack();
    app.report(uid, AgentUpdate { description: Some(description.into()), ..AgentUpdate::default() });
    app.report_health(uid, "password=S3CRET");
    app.set_group("g", json!({"selector": "password=S3CRET"})).await;
    publish(&app).await;
    for (client, event_count, secret_count) in [(&mut operator, 3, 2), (&mut viewer, 3, 0), (&mut guesser, 0, 0)] {
        assert_eq!(client.events().await.len(), event_count);
        assert_eq!(client.text.matches("S3CRET").count(), secret_count, "{}", client.text);
    }
}

#[tokio::test]
async fn a_stream_that_breaks_before_its_first_event_misses_nothing() {
    let (a, b) = two_nodes().await;
    let mut first = Client::open(&a, "kinds=agent.*").await;
    assert!(first.events().await.is_empty());
    a.add_agent(1, &[]);
    publish(&b).await;
    let mut resumed = Client::open(&b, &format!("kinds=agent.*&after={}", first.last_id)).await;
    assert_eq!(resumed.events().await.len(), 1);
}
