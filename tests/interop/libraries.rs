//! Tests of each client library: it reports its state, receives configurations, and keeps its identity when the
//! server restarts.

use std::cell::Cell;
use std::time::Duration;

use serde_json::Value;

use super::clients::Transport;
use super::configurations::wait_failed;
use super::library::{Agent, Library};
use super::server::{Server, StoppedServer};
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// Number of polls to wait for. A server that wrongly repeats a rejected offer would have done so by then.
const POLLS: f64 = 3.0;

/// A client counts as idle after this many consecutive checks without a new message.
const IDLE_CHECKS: u32 = 100;

/// Time limit for agents that the server has asked to wait for up to a minute.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(150);

/// Time limit for a shutdown of the server. It expires before the Java client would close the connection itself because
/// of an unanswered ping.
const STOP_TIMEOUT: Duration = Duration::from_secs(6);

/// Number of attempts to shut down within [`STOP_TIMEOUT`], because a busy machine may stall.
const STOP_ATTEMPTS: usize = 3;

async fn start(testbed: &Testbed, library: Library, transport: Transport) -> (Agent, String) {
    let dir = testbed.client_dir("agent");
    let agent = Agent::start(&dir, &testbed.server.opamp, library, transport);
    let uid = agent.uid().await;
    (agent, uid)
}

async fn assign(testbed: &Testbed, yaml: &str) {
    testbed.rest().create_version("edge", yaml).await;
    testbed.rest().assign("edge").await;
}

async fn frames_received(testbed: &Testbed) -> f64 {
    let counts = testbed.rest().metric("ampora_opamp_frames_received_total");
    counts.await.into_iter().map(|(_, count)| count).sum()
}

fn assert_described(record: &Value, uid: &str, library: Library, transport: Transport) {
    assert_eq!(record["instance_uid"], uid, "{record:#}");
    assert_eq!(record["transport"], transport.name(), "{record:#}");
    assert_eq!(record["agent_type"], library.name(), "{record:#}");
    assert_eq!(record["labels"]["env"], "interop", "{record:#}");
    let capabilities = record["capabilities"].as_array().unwrap();
    let capabilities: Vec<_> = capabilities.iter().filter_map(Value::as_str).collect();
    assert_eq!(capabilities, library.capabilities());
}

async fn check_configuration(library: Library, transport: Transport) {
    let testbed = Testbed::new(&[]).await;
    let (mut agent, uid) = start(&testbed, library, transport).await;
    let record = agent.wait_listed(&testbed).await;
    assert_described(&record, &uid, library, transport);
    assert_eq!(record["config"]["status"], "unset", "{record:#}");
    for marker in ["first", "second"] {
        assign(&testbed, &pipeline(marker)).await;
        agent.wait_applied(&testbed, &uid, marker).await;
        if library.capabilities().contains(&"ReportsEffectiveConfig") {
            testbed.wait_effective(&uid, marker).await;
        }
    }
    assert_eq!(agent.offers(), 2);

    assign(&testbed, "refuse-me: true").await;
    wait_failed(&testbed, &uid, "this agent refuses it").await;
    if transport == Transport::Http {
        let received = frames_received(&testbed).await;
        until("the agent polls", TIMEOUT, async || {
            let more = frames_received(&testbed).await - received;
            (more >= POLLS).then_some(()).ok_or(more.to_string())
        })
        .await;
    }
    assert_eq!(agent.offers(), 3, "a failed configuration was offered again");
    assign(&testbed, &pipeline("healed")).await;
    agent.wait_applied(&testbed, &uid, "healed").await;
    assert_eq!(agent.offers(), 4);

    agent.assert_no_errors();
    assert_eq!(agent.failures(), 0);
    assert_eq!(testbed.rest().rejection_counts().await, (0.0, 0.0));
}

async fn check_server_restart(
    library: Library,
    transport: Transport,
    stop_server: impl AsyncFn(Server) -> StoppedServer,
) {
    let mut testbed = Testbed::new(&[]).await;
    assign(&testbed, &pipeline("first")).await;
    let (mut agent, uid) = start(&testbed, library, transport).await;
    agent.wait_listed(&testbed).await;
    let before = agent.wait_applied(&testbed, &uid, "first").await;
    let (offers, connects) = (agent.offers(), agent.connects());
    if agent.is_silent() {
        wait_until_all_idle(&testbed).await;
    }

    let stopped = stop_server(testbed.server).await;
    until("the agent reports a failure", TIMEOUT, async || {
        let failures = agent.failures();
        (failures > 0).then_some(()).ok_or_else(String::new)
    })
    .await;
    testbed.server = Server::restart(stopped).await;
    if agent.is_silent() {
        wait_for_idle_reconnect(&testbed, &agent, connects).await;
    }
    let after = testbed
        .wait_for_agent(&uid, "the agent has reconnected", POLL_TIMEOUT, |after| {
            after["fence"].as_u64() > before["fence"].as_u64() && after["state"] == "connected"
        })
        .await;
    for field in ["first_seen", "group", "agent_type", "capabilities"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    agent.wait_applied(&testbed, &uid, "first").await;
    assert_eq!(agent.offers(), offers, "the current configuration was offered again");

    assign(&testbed, &pipeline("second")).await;
    agent.wait_applied(&testbed, &uid, "second").await;
    assert_eq!(testbed.rest().agents().await.len(), 1);
    assert_eq!(testbed.rest().rejection_counts().await, (0.0, 0.0));
    agent.assert_no_errors();
}

/// Waits until no agent has sent anything for a while. Otherwise an agent would queue messages during the outage and
/// send them to the restarted server.
async fn wait_until_all_idle(testbed: &Testbed) {
    let received = Cell::new((frames_received(testbed).await, 0));
    until("all agents are idle", TIMEOUT, async || {
        let (count, checks) = received.get();
        let now = frames_received(testbed).await;
        let checks = if now == count { checks + 1 } else { 0 };
        received.set((now, checks));
        (checks >= IDLE_CHECKS).then_some(()).ok_or(now.to_string())
    })
    .await;
}

/// Waits until an agent has reconnected and is idle. The server must keep the connection until the agent sends
/// something.
async fn wait_for_idle_reconnect(testbed: &Testbed, agent: &Agent, connects: usize) {
    until("the agent has connected again", POLL_TIMEOUT, async || {
        let more = agent.connects() - connects;
        (more > 0).then_some(()).ok_or_else(String::new)
    })
    .await;
    let agents = testbed.rest().agents().await;
    assert_ne!(agents[0]["state"], "connected", "{:#}", agents[0]);
    agent.touch();
}

/// Defines the tests that every client must pass.
macro_rules! clients {
    ($($name:ident: $library:ident over $transport:ident;)*) => {$(
        mod $name {
            use super::{Library, Server, Transport};

            #[tokio::test]
            async fn receives_configurations() {
                super::check_configuration(Library::$library, Transport::$transport).await;
            }

            #[tokio::test]
            async fn reconnects_after_a_shutdown_of_the_server() {
                super::check_server_restart(Library::$library, Transport::$transport, Server::stop).await;
            }

            #[tokio::test]
            async fn reconnects_after_the_server_was_killed() {
                super::check_server_restart(Library::$library, Transport::$transport, Server::kill).await;
            }
        }
    )*};
}

clients! {
    go_025_websocket: Go025 over WebSocket;
    go_025_http: Go025 over Http;
    go_023_websocket: Go023 over WebSocket;
    go_023_http: Go023 over Http;
    node_http: Node over Http;
    python_http: Python over Http;
    java_websocket: Java over WebSocket;
    java_http: Java over Http;
}

/// Checks that the disconnect message is processed. Python sends it twice. Go sends it once (WebSocket only), and so
/// does Java (on either transport).
async fn check_disconnect(library: Library, transport: Transport) {
    let testbed = Testbed::new(&[]).await;
    let (agent, uid) = start(&testbed, library, transport).await;
    agent.wait_listed(&testbed).await;
    agent.stop().await;
    testbed.wait_released(&uid).await;
    assert_eq!(testbed.rest().rejection_counts().await, (0.0, 0.0));
    assert_eq!(testbed.rest().agents().await.len(), 1);
}

#[tokio::test]
async fn the_disconnect_message_from_go_is_processed() {
    check_disconnect(Library::Go023, Transport::WebSocket).await;
}

#[tokio::test]
async fn both_disconnect_messages_from_python_are_processed() {
    check_disconnect(Library::Python, Transport::Http).await;
}

#[tokio::test]
async fn the_disconnect_message_from_java_is_processed() {
    check_disconnect(Library::Java, Transport::WebSocket).await;
}

#[tokio::test]
async fn the_disconnect_message_from_java_is_processed_over_http() {
    check_disconnect(Library::Java, Transport::Http).await;
}

/// The Java client loses its first message over WebSocket, and the next one has no description.
///
/// The agent is neither listed nor configured until it reports its description with the following message.
#[tokio::test]
async fn a_java_agent_is_served_once_it_has_reported_its_description() {
    let testbed = Testbed::new(&[]).await;
    assign(&testbed, &pipeline("first")).await;
    let (agent, uid) = start(&testbed, Library::Java, Transport::WebSocket).await;
    until("the agent is counted as undescribed", TIMEOUT, async || {
        let counts = testbed.rest().metric("ampora_agents_undescribed").await;
        let is_counted = counts.iter().any(|(_, count)| *count > 0.0);
        is_counted.then_some(()).ok_or_else(String::new)
    })
    .await;
    assert!(testbed.rest().agents().await.is_empty());
    agent.wait_listed(&testbed).await;
    let record = agent.wait_applied(&testbed, &uid, "first").await;
    assert_described(&record, &uid, Library::Java, Transport::WebSocket);
}

/// The Java client never answers a Close frame. A shutdown of the server must not wait for it.
#[tokio::test]
async fn a_shutdown_does_not_wait_for_the_response_to_a_close_frame() {
    for _ in 0..STOP_ATTEMPTS {
        let testbed = Testbed::new(&[]).await;
        let (agent, _) = start(&testbed, Library::Java, Transport::WebSocket).await;
        agent.wait_listed(&testbed).await;
        let stopped = tokio::time::timeout(STOP_TIMEOUT, testbed.server.stop());
        if stopped.await.is_ok() {
            return;
        }
    }
    panic!("the shutdown timed out in all {STOP_ATTEMPTS} attempts");
}

/// Agents above the limit receive UNAVAILABLE in a message. They retry after the delay that the server or their library
/// sets, and are accepted when another agent has left.
#[tokio::test]
async fn agents_above_the_limit_are_accepted_when_another_agent_has_left() {
    let mut testbed = Testbed::new(&["agents.max=1"]).await;
    assign(&testbed, &pipeline("first")).await;
    let (_first, first) = start(&testbed, Library::Go023, Transport::WebSocket).await;
    testbed.wait_connected(TIMEOUT).await;
    let mut rejected_agents = Vec::new();
    for (library, transport) in [
        (Library::Go025, Transport::Http),
        (Library::Node, Transport::Http),
        (Library::Python, Transport::Http),
        (Library::Java, Transport::WebSocket),
        (Library::Java, Transport::Http),
    ] {
        let dir = testbed.client_dir(&format!("{}-{}", library.name(), transport.name()));
        let agent = Agent::start_with_short_interval(&dir, &testbed.server.opamp, library, transport);
        until("the agent is rejected", TIMEOUT, async || {
            let refusals = agent.refusals();
            (refusals > 0).then_some(()).ok_or_else(String::new)
        })
        .await;
        let uid = agent.uid().await;
        rejected_agents.push((agent, uid));
    }
    let listed = testbed.rest().agents().await;
    assert_eq!(listed.len(), 1, "{listed:#?}");
    assert_eq!(listed[0]["instance_uid"], first);
    let (other_rejections, _) = testbed.rest().rejection_counts().await;
    assert_eq!(other_rejections, 0.0);

    testbed.server = Server::restart(testbed.server.stop().await.with(&[])).await;
    for (agent, uid) in &rejected_agents {
        until("the agent is listed", ADMISSION_TIMEOUT, async || {
            let agents = testbed.rest().agents().await;
            let is_listed = agents.iter().any(|record| record["instance_uid"] == uid.as_str());
            is_listed.then_some(()).ok_or(format!("{agents:#?}"))
        })
        .await;
        agent.wait_applied(&testbed, uid, "first").await;
    }
}
