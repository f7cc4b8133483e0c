//! Groups N (certificate requests) and O (the agents' own telemetry).

use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_proto::wire::OpAmpConnectionSettingsRequest;
use rcgen::{CertificateParams, KeyPair};

use crate::deadline::until;
use crate::messages;
use crate::requester::{Requester, csr, identity, issuer};
use crate::row::{Row, elsewhere, open, row};

pub(crate) const ROWS: &[Row] = &[
    elsewhere!(
        180,
        "derived",
        "The capability 0x40 is announced only if certificate requests are handled.",
        "tests/conformance/rows/g_capabilities.rs",
        ["c_077_announced_is_implemented"]
    ),
    row!(181, "must", "A settings request without content is acknowledged.", c_181_requests_without_content),
    elsewhere!(
        182,
        "derived",
        "A settings request without a certificate request is refused or ignored.",
        "tests/conformance/rows/n_requests.rs",
        ["c_181_requests_without_content"]
    ),
    elsewhere!(
        183,
        "SHOULD",
        "The format, signature, key and names of a certificate request are checked.",
        "src/server/credentials/tests.rs",
        ["a_request_needs_a_known_type_of_key_its_signature_and_no_other_uid", "weak_requests_are_refused"]
    ),
    row!(184, "SHOULD", "A valid request is answered with a certificate.", c_184_answered_with_a_certificate),
    elsewhere!(
        185,
        "must",
        "No private key is sent in this flow.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    elsewhere!(
        186,
        "MUST",
        "The response contains the certificate of the authority.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    elsewhere!(
        187,
        "MAY",
        "The response may contain other settings, and must contain the endpoint.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    row!(188, "MUST", "A refused request is answered with BadRequest.", c_188_refused_with_bad_request),
    elsewhere!(
        189,
        "derived",
        "No request is left waiting for an approval: the reply has the certificate or an error.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    row!(190, "must", "The same flow renews a certificate at any time.", c_190_renewal),
    row!(191, "derived", "Repeated requests do not accumulate.", c_191_repetitions_store_nothing),
    elsewhere!(
        192,
        "MUST",
        "The UID in a request must be that of the sender.",
        "tests/conformance/rows/n_requests.rs",
        ["c_188_refused_with_bad_request"]
    ),
    elsewhere!(
        193,
        "must",
        "An agent with a certificate keeps its UID, so no request is rejected because the UID has changed.",
        "tests/conformance/rows/n_requests.rs",
        ["c_195_a_certificate_opens_one_uid"]
    ),
    elsewhere!(
        194,
        "may",
        "The old certificate's UID may be checked against the agent's previous UID.",
        "tests/conformance/rows/n_requests.rs",
        ["c_195_a_certificate_opens_one_uid"]
    ),
    row!(
        195,
        "may",
        "Messages may be checked against the UID of the client certificate.",
        c_195_a_certificate_opens_one_uid
    ),
    row!(
        196,
        "must",
        "A bootstrap certificate is validated before approval.",
        c_196_an_unknown_certificate_approves_nothing
    ),
    open!(
        197,
        "SHOULD",
        "If there is a telemetry backend, the first message contains the settings for own telemetry.",
        "the offer restarts a collector, so it comes with the revision of a group that has flow"
    ),
    elsewhere!(
        198,
        "SHOULD",
        "Telemetry settings are sent again when the destination changes.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    elsewhere!(
        199,
        "SHOULD NOT",
        "Telemetry settings are not sent again while unchanged.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    elsewhere!(
        200,
        "MUST",
        "The endpoint is a full OTLP/HTTP URL with its path.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    row!(201, "SHOULD", "The endpoint is https, if agents connect over TLS.", c_201_https_with_tls),
    elsewhere!(
        202,
        "derived",
        "Telemetry settings are not sent again after a restart of the server.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        203,
        "derived",
        "A signal is only switched off explicitly.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    open!(
        204,
        "SHOULD",
        "Telemetry carries the attributes that identify the agent.",
        "a duty of agents; the server identifies the sender by its credential"
    ),
];

fn key() -> KeyPair {
    KeyPair::generate().unwrap()
}

fn c_181_requests_without_content() {
    let tls = issuer();
    let mut agent = Requester::enrolled(&tls);
    let reply = agent.request_settings(None);
    assert_eq!((reply.error_response, reply.connection_settings), (None, None));
    assert!(messages::is_bad_request(&agent.request_settings(Some(&OpAmpConnectionSettingsRequest::default()))));
    assert!(agent.is_served());
}

fn c_184_answered_with_a_certificate() {
    let (tls, key) = (issuer(), key());
    let mut agent = Requester::enrolled(&tls);
    let settings = agent.obtain(&key);
    let certificate = settings.certificate.as_ref().unwrap();
    assert!(certificate.private_key.is_empty());
    assert_eq!(certificate.ca_cert, tls.server.get("/authorities")["items"][0]["certificate"].as_str().unwrap());
    assert_eq!((&settings.destination_endpoint, settings.heartbeat_interval_seconds), (&tls.url(), 30));
    agent.switch_to(identity(&settings, &key));
    assert!(agent.credential()["expires_at"].is_string());
}

fn c_188_refused_with_bad_request() {
    let tls = issuer();
    let mut agent = Requester::enrolled(&tls);
    for request in ["not PEM".to_owned(), csr(&key(), messages::uid()), csr(&key(), "a").repeat(100)] {
        assert!(messages::is_bad_request(&agent.request(&request)));
    }
    agent.capabilities = messages::CAPABILITIES;
    assert!(messages::is_bad_request(&agent.request(&csr(&key(), "a"))), "the agent could not take the offer");
    assert!(agent.is_served());
    assert_eq!(agent.credential()["kind"], "token");
    assert!(
        tls.server.metric(r#"ampora_agent_credential_requests_total{kind="certificate",outcome="refused"}"#) >= 4.0
    );
    tls.server.wait_for_log("the certificate request is not PKCS #10");
}

fn c_190_renewal() {
    let (tls, keys) = (issuer(), [key(), key()]);
    let mut agent = Requester::certified(&tls, &keys[0]);
    let first = agent.identity.clone();
    for key in &keys {
        let renewed = agent.obtain(key);
        agent.switch_to(identity(&renewed, key));
    }
    agent.identity = first;
    assert_eq!(agent.send(|_| {}), Err(401), "the first key was replaced");
}

fn c_191_repetitions_store_nothing() {
    let (tls, key) = (issuer(), key());
    let mut agent = Requester::enrolled(&tls);
    agent.obtain(&key);
    let stored = agent.credential();
    for _ in 0..3 {
        agent.obtain(&key);
    }
    assert_eq!(agent.credential(), stored);
    assert_eq!(tls.server.get("/enrollment-tokens")["items"][0]["used"], 1);
}

fn c_195_a_certificate_opens_one_uid() {
    let tls = issuer();
    let (mut agent, victim) = (Requester::certified(&tls, &key()), Requester::enrolled(&tls));
    let reply = agent.send(|message| message.flags = 0x1).unwrap();
    let assigned = reply.agent_identification.map(|it| it.new_instance_uid);
    assert!(assigned.is_none_or(|uid| uid == agent.uid.as_bytes()[..]), "the agent gets no other uid");
    for uid in [victim.uid, messages::uid()] {
        agent.uid = uid;
        assert!(!agent.is_served());
        assert!(messages::is_bad_request(&agent.request(&csr(&key(), uid))));
    }
    assert_eq!(victim.credential()["kind"], "token");
}

fn c_196_an_unknown_certificate_approves_nothing() {
    let (tls, key) = (issuer(), key());
    let mut agent = Requester::certified(&tls, &key);
    let self_signed = CertificateParams::new([agent.uid.urn().to_string()]).unwrap().self_signed(&key).unwrap();
    agent.identity = Some(key.serialize_pem() + &self_signed.pem());
    assert_eq!(agent.send(|_| {}), Err(401));
    tls.server.wait_for_log("the client certificate does not come from a trusted authority");
}

fn c_201_https_with_tls() {
    let tls = issuer();
    tls.server.ask_for_telemetry("secure");
    let mut agent = Requester::enrolled(&tls);
    agent.capabilities |= REPORTS_OWN_METRICS;
    let settings = until("the offer", || {
        let description = messages::description(&[("conf", "secure")]);
        agent.send(|message| message.agent_description = Some(description)).unwrap().connection_settings
    });
    assert_eq!(settings.own_metrics.unwrap().destination_endpoint, tls.url().replace("opamp", "metrics"));
}
