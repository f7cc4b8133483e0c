//! Tests official clients over TLS with a private certificate authority, using WebSocket and HTTP/2, while the server's
//! certificate is renewed.

use std::path::Path;

use ampora_test_kit::{Signal, TIMEOUT, eventually, within};

use super::clients::{Supervisor, Transport};
use super::library::Agent;
use super::testbed::{POLL_TIMEOUT, Testbed, pipeline};
use crate::listeners::certificates::Home;

/// Starts a node whose listener for agents uses the certificate in `files`.
pub(super) fn testbed_with(files: &Home, settings: &[&str]) -> Testbed {
    let set = |key: &str| format!("opamp.tls.{key}_file={}", files.path(&format!("{key}.pem")).display());
    Testbed::new(&[&[set("cert").as_str(), &set("key")], settings].concat())
}

/// Issues a new certificate and waits until the node uses it.
fn renew(files: &Home, testbed: &Testbed) {
    let reloads = || testbed.node.metric("ampora_tls_reloads_total{listener=\"opamp\",outcome=\"reloaded\"}");
    let before = reloads();
    files.put(&files.authority.sign(2040));
    testbed.node.process.signal(Signal::HUP);
    eventually("the new certificate is in use", || reloads() > before);
}

fn check_supervisor(transport: Transport) {
    let files = Home::new();
    let testbed = testbed_with(&files, &[]);
    let dir = testbed.client_dir("agent");
    let authority = files.path("ca.pem");
    let supervisor = Supervisor::secure(&dir, &testbed.opamp, transport, &authority);
    let agent = testbed.wait_for_only_agent(TIMEOUT);
    assert_eq!(agent.transport.as_ref().unwrap().to_string(), transport.name(), "{agent:#?}");
    let uid = &agent.instance_uid.to_string();
    testbed.deploy(&pipeline("first"));
    testbed.wait_applied(uid, POLL_TIMEOUT);
    renew(&files, &testbed);
    testbed.deploy(&pipeline("second"));
    testbed.wait_effective(uid, "second");
    drop(supervisor);
}

#[test]
fn a_supervisor_connects_by_wss_with_a_private_authority() {
    check_supervisor(Transport::WebSocket);
}

fn check_go_agent(transport: Transport) {
    let files = Home::new();
    let testbed = testbed_with(&files, &[]);
    let dir = testbed.client_dir("agent");
    let agent = Agent::secure(&dir, &testbed.opamp, transport, Path::new(&files.path("ca.pem")));
    let uid = agent.uid();
    agent.wait_listed(&testbed);
    for marker in ["first", "second"] {
        testbed.deploy(&pipeline(marker));
        agent.wait_applied(&testbed, &uid, marker);
        renew(&files, &testbed);
    }
    agent.assert_no_errors();
    assert_eq!(agent.failures(), 0);
    assert_eq!(testbed.rejection_counts(), (0.0, 0.0));
}

#[test]
fn a_go_agent_connects_by_wss() {
    check_go_agent(Transport::WebSocket);
}

#[test]
fn a_go_agent_connects_by_https() {
    check_go_agent(Transport::Http);
}

/// A supervisor whose TLS handshake fails retries forever. The node must log the reason only once.
#[test]
fn a_failed_tls_handshake_is_logged_with_the_reason() {
    let (files, other_files) = (Home::new(), Home::new());
    let secure = testbed_with(&files, &[]);
    let plain = Testbed::new(&[]);
    let (transport, authority) = (Transport::WebSocket, other_files.path("ca.pem"));
    let opamp = &secure.opamp;
    let _without_tls = Supervisor::start(&secure.client_dir("without"), opamp, transport);
    let _wrong_authority = Supervisor::secure(&secure.client_dir("stranger"), opamp, transport, &authority);
    let _unexpected_tls = Supervisor::secure(&plain.client_dir("with"), &plain.opamp, transport, &authority);
    for (testbed, reason) in [
        (&secure, "it does not use TLS"),
        (&secure, "it may not trust the authority"),
        (&plain, "it uses TLS, but opamp.tls is not set"),
    ] {
        within(POLL_TIMEOUT).until(reason, || {
            let refusals = testbed.refusals();
            let count = refusals.iter().filter(|line| line.contains(reason)).count();
            (count == 1).then_some(()).ok_or(format!("{refusals:#?}"))
        });
    }
}

/// Over HTTP, each step waits for the next poll of the supervisor, which comes every 30 s.
mod nightly {
    use super::*;

    #[test]
    fn a_supervisor_connects_by_https_with_a_private_authority() {
        check_supervisor(Transport::Http);
    }
}
