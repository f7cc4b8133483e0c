//! Tests of each client library: it reports its state, receives configurations, and keeps its identity when the
//! server restarts.

use std::time::Duration;

use ampora_api_types::agents::{self, AgentState, ConfigStatus};
use ampora_test_kit::{Node, Stopwatch, TIMEOUT, eventually, label, sum_of_samples, within};

use super::clients::Transport;
use super::configurations::wait_failed;
use super::library::{Agent, Library};
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Number of polls to wait for. A server that wrongly repeats a rejected offer would have done so by then.
const POLLS: f64 = 3.0;

/// A client counts as idle after this time without a new message.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// Time limit for agents that the server has asked to wait for up to a minute.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(150);

fn start(testbed: &Testbed, library: Library, transport: Transport) -> (Agent, String) {
    let dir = testbed.client_dir("agent");
    let agent = Agent::start(&dir, &testbed.opamp, library, transport);
    let uid = agent.uid();
    (agent, uid)
}

fn frames_received(testbed: &Testbed) -> f64 {
    sum_of_samples(&testbed.node.metrics(), "ampora_opamp_frames_received_total", &[])
}

fn assert_described(record: &agents::Agent, uid: &str, library: Library, transport: Transport) {
    assert_eq!(record.instance_uid.to_string(), uid, "{record:#?}");
    assert_eq!(record.transport.as_ref().unwrap().to_string(), transport.name(), "{record:#?}");
    assert_eq!(&*record.agent_type, library.name(), "{record:#?}");
    assert_eq!(label(record, "env"), Some("interop"), "{record:#?}");
    assert_eq!(record.capabilities, library.capabilities());
}

#[test]
fn the_syncer_of_opamp_go_stores_the_packages_of_its_group_and_deletes_the_others() {
    let platform = format!("PLATFORM={}", ampora_packaging::Platform::of_this_program());
    for scheme in ["ws", "http"] {
        let (testbed, signer) = (Testbed::new(&[]), ampora_test_kit::Signer::new(&crate::AMPORA));
        let (node, endpoint) = (&testbed.node, format!("{scheme}://{}/v1/opamp", testbed.opamp));
        let agent = Agent::with_variables(&testbed.client_dir("agent"), &endpoint, Library::Go025, &[&platform]);
        testbed.deploy(&pipeline("first"));
        agent.wait_applied(&testbed, &agent.uid(), "first");
        for package in ["a@1.0.0", "a@2.0.0", "a@3.0.0"] {
            signer.upload_script(node, package, &ampora_test_kit::script_of_size(1_000_000)).succeeded();
            node.run(&["groups", "put", "everyone", "--collector", package]);
            let collector = agent.wait_applied(&testbed, &agent.uid(), package).collector;
            assert_eq!(
                (collector.state.to_string(), agent.count_lines_starting_with(&format!("stored {package}"))),
                ("running".to_owned(), 1)
            );
        }
        eventually("only the last two are kept", || agent.count_lines_starting_with("deleted a@1.0.0") == 1);
        assert_eq!(agent.count_lines_starting_with("deleted "), 1);
        agent.assert_no_errors();
    }
}

fn check_configuration(library: Library, transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (agent, uid) = start(&testbed, library, transport);
    let record = agent.wait_listed(&testbed);
    assert_described(&record, &uid, library, transport);
    assert_eq!(record.config.reported_status, ConfigStatus::Unset.into(), "{record:#?}");
    for marker in ["first", "second"] {
        testbed.deploy(&pipeline(marker));
        agent.wait_applied(&testbed, &uid, marker);
        if library.capabilities().contains(&"ReportsEffectiveConfig") {
            testbed.wait_effective(&uid, marker);
        }
    }
    assert_eq!(agent.offers(), 2);

    testbed.deploy("refuse-me: true");
    wait_failed(&testbed, &uid, "this agent refuses it");
    if transport == Transport::Http {
        let received = frames_received(&testbed);
        eventually("the agent polls", || {
            let more = frames_received(&testbed) - received;
            (more >= POLLS).then_some(()).ok_or(more.to_string())
        });
    }
    assert_eq!(agent.offers(), 4, "only the rollback target follows a failed configuration");
    testbed.deploy(&pipeline("healed"));
    agent.wait_applied(&testbed, &uid, "healed");
    assert_eq!(agent.offers(), 5);

    agent.assert_no_errors();
    assert_eq!(agent.failures(), 0);
    assert_eq!(testbed.rejection_counts(), (0.0, 0.0));
}

fn check_server_restart(library: Library, transport: Transport, stop_server: fn(&Node)) {
    let mut testbed = Testbed::new(&[]);
    testbed.deploy(&pipeline("first"));
    let (agent, uid) = start(&testbed, library, transport);
    agent.wait_listed(&testbed);
    let before = agent.wait_applied(&testbed, &uid, "first");
    let (offers, connects) = (agent.offers(), agent.connects());
    if agent.is_silent() {
        wait_until_all_idle(&testbed);
    }

    stop_server(&testbed.node);
    eventually("the agent reports a failure", || agent.failures() > 0);
    testbed.node.start_again();
    if agent.is_silent() {
        wait_for_idle_reconnect(&testbed, &agent, connects);
    }
    let after = testbed.node.within(POLL_TIMEOUT).until_agent(&uid, "the agent has reconnected", |after| {
        after.fence > before.fence && after.state == AgentState::Connected.into()
    });
    let identity = |record: agents::Agent| (record.first_seen, record.group, record.agent_type, record.capabilities);
    assert_eq!(identity(after), identity(before));
    agent.wait_applied(&testbed, &uid, "first");
    assert_eq!(agent.offers(), offers, "the current configuration was offered again");

    testbed.deploy(&pipeline("second"));
    agent.wait_applied(&testbed, &uid, "second");
    assert_eq!(testbed.node.agents().len(), 1);
    assert_eq!(testbed.rejection_counts(), (0.0, 0.0));
    agent.assert_no_errors();
}

/// Waits until no agent has sent anything for a while. Otherwise an agent would queue messages during the outage and
/// send them to the restarted server.
fn wait_until_all_idle(testbed: &Testbed) {
    let (mut count, mut since) = (frames_received(testbed), Stopwatch::now());
    eventually("all agents are idle", || {
        let now = frames_received(testbed);
        if now != count {
            (count, since) = (now, Stopwatch::now());
        }
        since.elapsed() >= IDLE_TIME
    });
}

/// Waits until an agent has reconnected and is idle. The server must keep the connection until the agent sends
/// something.
fn wait_for_idle_reconnect(testbed: &Testbed, agent: &Agent, connects: usize) {
    within(POLL_TIMEOUT).until("the agent has connected again", || {
        let more = agent.connects() - connects;
        more > 0
    });
    let agents = testbed.node.agents();
    assert_ne!(agents[0].state, AgentState::Connected.into(), "{:#?}", agents[0]);
    agent.touch();
}

/// Defines the tests that every client must pass.
macro_rules! clients {
    ($($name:ident: $library:ident over $transport:ident;)*) => {$(
        mod $name {
            use super::{Library, Node, Transport};

            #[test]
            fn receives_configurations() {
                super::check_configuration(Library::$library, Transport::$transport);
            }

            #[test]
            fn reconnects_after_the_server_was_killed() {
                super::check_server_restart(Library::$library, Transport::$transport, Node::kill);
            }

            mod nightly {
                use super::super::{Library, Node, Transport, check_server_restart};

                #[test]
                fn reconnects_after_a_shutdown_of_the_server() {
                    check_server_restart(Library::$library, Transport::$transport, Node::stop);
                }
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
fn check_disconnect(library: Library, transport: Transport) {
    let testbed = Testbed::new(&[]);
    let (agent, uid) = start(&testbed, library, transport);
    agent.wait_listed(&testbed);
    agent.stop();
    testbed.wait_released(&uid);
    assert_eq!(testbed.rejection_counts(), (0.0, 0.0));
    assert_eq!(testbed.node.agents().len(), 1);
}

#[test]
fn the_disconnect_message_from_go_is_processed() {
    check_disconnect(Library::Go023, Transport::WebSocket);
}

#[test]
fn both_disconnect_messages_from_python_are_processed() {
    check_disconnect(Library::Python, Transport::Http);
}

#[test]
fn the_disconnect_message_from_java_is_processed() {
    check_disconnect(Library::Java, Transport::WebSocket);
}

#[test]
fn the_disconnect_message_from_java_is_processed_over_http() {
    check_disconnect(Library::Java, Transport::Http);
}

/// The Java client loses its first message over WebSocket, and the next one has no description.
///
/// The agent is neither listed nor configured until it reports its description with the following message.
#[test]
fn a_java_agent_is_served_once_it_has_reported_its_description() {
    let testbed = Testbed::new(&[]);
    testbed.deploy(&pipeline("first"));
    let (agent, uid) = start(&testbed, Library::Java, Transport::WebSocket);
    eventually("the agent is counted as undescribed", || {
        sum_of_samples(&testbed.node.metrics(), "ampora_agents_undescribed", &[]) > 0.0
    });
    assert!(testbed.node.agents().is_empty());
    agent.wait_listed(&testbed);
    let record = agent.wait_applied(&testbed, &uid, "first");
    assert_described(&record, &uid, Library::Java, Transport::WebSocket);
}

/// The Java client never answers a Close frame. A shutdown of the server must not wait for it.
///
/// The client is frozen, so that it cannot close the connection over an unanswered ping, and the drain may take far
/// longer than the test waits. A server that waited for the client would therefore never stop in time.
#[test]
fn a_shutdown_does_not_wait_for_the_response_to_a_close_frame() {
    let testbed = Testbed::new(&["node.drain_seconds=600", "opamp.ping_interval_seconds=600"]);
    let (agent, _) = start(&testbed, Library::Java, Transport::WebSocket);
    agent.wait_listed(&testbed);
    agent.freeze();
    testbed.node.stop();
}

/// Agents above the limit receive UNAVAILABLE in a message. They retry after the delay that the server or their library
/// sets, and are accepted when another agent has left.
#[test]
fn agents_above_the_limit_are_accepted_when_another_agent_has_left() {
    let mut testbed = Testbed::new(&["agents.max=1"]);
    testbed.deploy(&pipeline("first"));
    let (_first, first) = start(&testbed, Library::Go023, Transport::WebSocket);
    testbed.wait_for_only_agent(TIMEOUT);
    let mut rejected_agents = Vec::new();
    for (library, transport) in [
        (Library::Go025, Transport::Http),
        (Library::Node, Transport::Http),
        (Library::Python, Transport::Http),
        (Library::Java, Transport::WebSocket),
        (Library::Java, Transport::Http),
    ] {
        let dir = testbed.client_dir(&format!("{}-{}", library.name(), transport.name()));
        let agent = Agent::start_with_short_interval(&dir, &testbed.opamp, library, transport);
        eventually("the agent is rejected", || agent.refusals() > 0);
        let uid = agent.uid();
        rejected_agents.push((agent, uid));
    }
    let listed = testbed.node.agents();
    assert_eq!(listed.len(), 1, "{listed:#?}");
    assert_eq!(listed[0].instance_uid.to_string(), first);
    let (other_rejections, _) = testbed.rejection_counts();
    assert_eq!(other_rejections, 0.0);

    testbed.node.stop();
    testbed.node.settings.pop();
    testbed.node.start_again();
    for (agent, uid) in &rejected_agents {
        testbed.node.within(ADMISSION_TIMEOUT).until_agents("the agent is listed", |agents| {
            agents.iter().any(|record| record.instance_uid.to_string() == *uid)
        });
        agent.wait_applied(&testbed, uid, "first");
    }
}
