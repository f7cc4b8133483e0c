//! M. The credentials with which agents connect: issuing, replacing and revoking them.

use ampora_proto::capabilities::agent::{ACCEPTS_OPAMP_CONNECTION_SETTINGS, REPORTS_HEARTBEAT, REPORTS_OWN_METRICS};
use rcgen::KeyPair;
use serde_json::json;

use crate::agent::{Agent, BOTH, PROTOBUF, Via};
use crate::deadline::until;
use crate::requester::{Requester, identity, issuer};
use crate::row::{Row, elsewhere, open, row};
use crate::server::{self, Server};
use crate::ws::{End, Ws};
use crate::{http, messages};

pub(crate) const ROWS: &[Row] = &[
    row!(163, "must", "New credentials are stored before they are offered.", c_163_stored_before_it_is_offered),
    open!(
        164,
        "MUST",
        "An offer for the OpAMP connection always has a valid endpoint.",
        "an offer with a certificate has one (C-187). An interval alone has none, on purpose: with an endpoint, a \
         supervisor drops the credential from its file"
    ),
    elsewhere!(
        165,
        "derived",
        "An offer with an endpoint is complete, because clients replace their settings with it.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    row!(
        166,
        "must",
        "Old and new credentials both work until the agent has switched.",
        c_166_both_work_until_the_switch
    ),
    elsewhere!(
        167,
        "must",
        "Old credentials are revoked after the new ones were used.",
        "tests/conformance/rows/m_credentials.rs",
        ["c_166_both_work_until_the_switch"]
    ),
    row!(
        168,
        "derived",
        "Old credentials stay valid for an agent that does not switch.",
        c_168_an_unused_certificate_changes_nothing
    ),
    row!(
        169,
        "derived",
        "A credential is committed before it is issued, so every node accepts it.",
        c_169_every_node_accepts_and_revokes
    ),
    row!(170, "derived", "An agent keeps its identity when it switches credentials.", c_170_the_identity_stays),
    open!(
        171,
        "MAY",
        "An agent can be sent to another server.",
        "an offer lasts only until a supervisor restarts; `ampora enroll --url` moves a host for good"
    ),
    open!(
        172,
        "may",
        "A client without credentials can be trusted on first use and approved.",
        "anybody who reaches the port could queue for approval; an enrollment token or rule approves in advance"
    ),
    row!(
        173,
        "may",
        "A bootstrap credential is exchanged for a credential that is specific to the agent.",
        c_173_a_token_is_exchanged
    ),
    row!(
        174,
        "may",
        "Revoked credentials end the connection and are refused from then on.",
        c_174_a_revoked_agent_is_refused
    ),
    row!(175, "MUST", "Other destinations are informed of revocations.", c_175_telemetry_ends_with_the_credential),
    row!(
        176,
        "must",
        "Issued certificates are trusted by the servers for which they are intended.",
        c_176_trusted_across_a_rotation
    ),
    open!(
        177,
        "recommended",
        "The key of the certificate authority is not stored on the server.",
        "the key is stored encrypted, with a key that no backup contains; enrollment rules accept an \
         external authority instead"
    ),
    elsewhere!(
        178,
        "derived",
        "Issued certificates have unique serial numbers, an expiry date, and the key usage for clients.",
        "src/server/credentials/tests.rs",
        ["certificates_have_their_own_serial_numbers_an_end_and_the_usage_for_clients"]
    ),
    row!(
        179,
        "derived",
        "The rate of offers is limited, because each one makes the client reconnect.",
        c_179_no_offer_answers_a_reconnect
    ),
];

/// Returns the status with which a server answers an upgrade that carries this token or secret.
fn upgrade_status(server: &Server, secret: &str) -> u16 {
    let bearer = format!("Bearer {secret}");
    Ws::try_open(server.opamp_addr, Server::PATH, &[("Authorization", &bearer)]).map_or_else(|status| status, |_| 101)
}

/// Returns a new agent that is connected with a secret of its own.
fn connected(server: &Server, via: Via) -> Agent<'_> {
    let (uid, secret) = server.issue_secret();
    let mut agent = Agent::with_token(server, via, uid, &secret);
    assert_eq!(agent.hello().error_response, None);
    agent.wait_for_session();
    agent
}

fn c_163_stored_before_it_is_offered() {
    let server = Server::start(&["opamp.auth=token"]);
    let (uid, secret) = server.issue_secret();
    let server = server.kill_and_restart();
    let mut agent = Agent::with_token(&server, Via::WebSocket, uid, &secret);
    assert_eq!(agent.hello().error_response, None);
    agent.wait_for_session();
}

fn c_166_both_work_until_the_switch() {
    let (tls, key) = (issuer(), KeyPair::generate().unwrap());
    let mut agent = Requester::enrolled(&tls);
    let (token, settings) = (agent.token.clone(), agent.obtain(&key));
    assert!(agent.is_served());
    agent.switch_to(identity(&settings, &key));
    (agent.token, agent.identity) = (token, None);
    assert!(!agent.is_served(), "the token no longer opens this uid");
}

fn c_168_an_unused_certificate_changes_nothing() {
    let (tls, key) = (issuer(), KeyPair::generate().unwrap());
    let mut agent = Requester::certified(&tls, &key);
    for _ in 0..2 {
        agent.obtain(&KeyPair::generate().unwrap());
        assert!(agent.is_served());
        assert_eq!(agent.credential()["state"], "pending");
    }
}

fn c_169_every_node_accepts_and_revokes() {
    let [first, second] = Server::start_pair(&["opamp.auth=token"]);
    let (uid, secret) = first.issue_secret();
    // Another agent's exchange makes the node catch up with the log.
    second.issue_secret();
    let mut agent = Agent::with_token(&second, Via::WebSocket, uid, &secret);
    agent.hello();
    agent.wait_for_session();
    first.revoke_agent(uid);
    assert_eq!(agent.end(), End::Close(1008));
    assert_eq!([&first, &second].map(|server| upgrade_status(server, &secret)), [401; 2]);
}

fn c_170_the_identity_stays() {
    let tls = issuer();
    let agent = Requester::certified(&tls, &KeyPair::generate().unwrap());
    let agents = tls.server.get("/agents")["items"].as_array().unwrap().len();
    let shown = tls.server.get(&format!("/agents/{}", agent.uid));
    assert_eq!((agents, &shown["server_labels"]), (1, &json!({"zone": "blue"})));
    assert_eq!(shown["credential"]["kind"], "certificate");
}

fn c_173_a_token_is_exchanged() {
    let server = Server::start(&["opamp.auth=token"]);
    let (id, token) =
        server.create_enrollment_token(&json!({"exchange_only": true, "max_uses": 2, "labels": {"a": "b"}}));
    assert_eq!(upgrade_status(&server, &token), 401);
    let uids = [messages::uid(), messages::uid()];
    let secrets = uids.map(|uid| server.exchange_token(&token, uid).unwrap());
    assert_eq!(server.exchange_token(&token, messages::uid()), Err(403), "the token has no use left");
    let (_, other) = server.create_enrollment_token(&json!({}));
    assert_eq!(server.exchange_token(&other, uids[0]), Err(403), "the uid belongs to another host");
    server.revoke_enrollment(&id);
    for (index, via) in BOTH.into_iter().enumerate() {
        let mut agent = Agent::with_token(&server, via, uids[index], &secrets[index]);
        agent.hello();
        server.wait_for_agent("the labels", agent.uid, |it| it["server_labels"] == json!({"a": "b"}));
        agent.uid = uids[1 - index];
        assert!(messages::is_bad_request(&agent.send_heartbeat()), "a secret opens no other uid");
    }
    assert!(messages::is_bad_request(&Agent::with_token(&server, Via::Http, uids[0], &other).hello()));
    assert!(server.metric(r#"ampora_agent_credential_requests_total{kind="secret",outcome="refused"}"#) >= 2.0);
}

fn c_174_a_revoked_agent_is_refused() {
    let server = Server::start(&["opamp.auth=token"]);
    let (mut revoked, mut other) = (connected(&server, Via::WebSocket), connected(&server, Via::WebSocket));
    server.revoke_agent(revoked.uid);
    assert_eq!(revoked.end(), End::Close(1008));
    assert_eq!(upgrade_status(&server, revoked.token.as_ref().unwrap()), 401);
    assert_eq!(other.send_heartbeat().error_response, None);
    let (_, token) = server.create_enrollment_token(&json!({}));
    assert_eq!(server.exchange_token(&token, revoked.uid), Err(403));
    assert!(messages::is_bad_request(&Agent::with_token(&server, Via::Http, revoked.uid, &token).hello()));

    server.delete(&format!("/agents/{}/credential", revoked.uid)).expect_success();
    server.exchange_token(&token, revoked.uid).unwrap();
    assert_eq!(upgrade_status(&server, revoked.token.as_ref().unwrap()), 401, "the old secret stays void");
}

fn c_175_telemetry_ends_with_the_credential() {
    let server = server::with_token_auth();
    let (uid, secret) = server.issue_secret();
    let mut agent = Agent::with_token(&server, Via::Http, uid, &secret);
    agent.capabilities |= REPORTS_OWN_METRICS;
    server.ask_for_telemetry(&agent.label);
    let header = agent.first_settings().own_metrics.unwrap().headers.unwrap().headers.remove(0);
    let headers = [PROTOBUF, (header.key.as_str(), header.value.as_str())];
    let export = || http::once(server.opamp_addr, "POST", "/v1/metrics", &headers, b"").status;
    until("an export is taken", || export() == 200);
    server.revoke_agent(uid);
    assert_eq!(export(), 401);
}

fn c_176_trusted_across_a_rotation() {
    let (tls, key) = (issuer(), KeyPair::generate().unwrap());
    let mut agent = Requester::certified(&tls, &key);
    let authorities = tls.server.post("/authorities", &json!({})).expect_success();
    assert!(agent.is_served(), "the certificate of the retired authority is valid");
    let renewed = agent.obtain(&key);
    assert_eq!(renewed.certificate.as_ref().unwrap().ca_cert, authorities["items"][0]["certificate"].as_str().unwrap());
    agent.switch_to(identity(&renewed, &key));
}

fn c_179_no_offer_answers_a_reconnect() {
    let server = Server::start(&["opamp.heartbeat_interval_seconds=45"]);
    let mut agent = Agent::new(&server, Via::Http);
    agent.capabilities |= REPORTS_HEARTBEAT | ACCEPTS_OPAMP_CONNECTION_SETTINGS;
    for _ in 0..2 {
        assert_eq!(agent.hello().connection_settings, None, "the agent would reconnect in a loop");
        agent.next_matching("the interval", |reply| reply.connection_settings.is_some());
        assert_eq!(agent.send_heartbeat().connection_settings, None);
    }
}
