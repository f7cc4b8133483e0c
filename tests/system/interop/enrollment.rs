//! Official supervisors that send an enrollment token in a header from their settings file.

use ampora_api_types::agents::AgentState;
use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, DELETE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_test_kit::{eventually, label, requests, within};

use super::clients::{Supervisor, Transport};
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};

/// Checks that a supervisor without a token is rejected, and that the reason is logged.
fn check_rejected_without_token(testbed: &Testbed, transport: Transport) {
    let without_token = Supervisor::start(&testbed.client_dir("stranger"), &testbed.opamp, transport);
    eventually("an agent without a token is rejected", || {
        let (refused, _) = testbed.rejection_counts();
        refused >= 1.0
    });
    without_token.stop();
    // the agent has tried more than once, but the log contains only one message
    let refusals = testbed.refusals();
    assert_eq!(refusals.len(), 1, "{refusals:#?}");
    assert!(refusals[0].contains("127.0.0.1"), "{refusals:#?}");
    assert!(refusals[0].contains("it sends no enrollment token"), "{refusals:#?}");
    assert!(testbed.node.agents().is_empty());
}

fn check_enrollment(transport: Transport) {
    let testbed = Testbed::new(&["opamp.auth=token"]);
    let labels = Some([("env".to_owned(), "prod".to_owned())].into());
    let new_token =
        NewEnrollmentToken { name: "edge".to_owned(), max_uses: Some(1), labels, ..NewEnrollmentToken::default() };
    let created = testbed.node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&new_token));
    let token = &created.token.unwrap();
    check_rejected_without_token(&testbed, transport);

    testbed.deploy(&pipeline("enrolled"));
    let supervisor = Supervisor::enrolled(&testbed.client_dir("agent"), &testbed.opamp, transport, token);
    let uid = &testbed.wait_for_uid();
    let agent = testbed.node.agent(uid);
    // labels of the token take precedence over labels that the agent reports
    assert_eq!(label(&agent, "env"), Some("interop"));
    assert_eq!(agent.server_labels, [("env".into(), "prod".into())].into());
    for (selector, count) in [("env=prod", 1), ("env=interop", 0)] {
        assert_eq!(testbed.node.read(&requests::select_agents(selector)).items.len(), count, "{selector}");
    }
    testbed.wait_applied(uid, POLL_TIMEOUT);

    // the agent can reconnect with the same token, although the token's only use is spent
    let dir = supervisor.stop();
    testbed.node.until_agent(uid, "the agent is disconnected", |agent| {
        agent.state != AgentState::Connected.into() || transport == Transport::Http
    });
    let supervisor = Supervisor::restart(&dir);
    testbed.wait_applied(uid, POLL_TIMEOUT);

    let (before, _) = testbed.rejection_counts();
    testbed.node.call(&DELETE_ENROLLMENT_TOKEN.at([&created.id]));
    within(POLL_TIMEOUT).until("the agent is rejected", || {
        let (refused, _) = testbed.rejection_counts();
        refused > before
    });
    if transport == Transport::WebSocket {
        testbed.wait_released(uid);
    }
    supervisor.stop();
}

#[test]
fn a_supervisor_enrolls_with_a_token() {
    check_enrollment(Transport::WebSocket);
}

#[test]
fn a_supervisor_enrolls_with_a_token_over_http() {
    check_enrollment(Transport::Http);
}
