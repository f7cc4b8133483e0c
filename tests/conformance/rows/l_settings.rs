//! L. Connection settings: their hash, their status, and the settings that an offer leaves alone.

use ampora_proto::capabilities::agent::{REPORTS_CONNECTION_SETTINGS_STATUS, REPORTS_OWN_METRICS};
use ampora_proto::wire::{ConnectionSettingsOffers, ConnectionSettingsStatus, ConnectionSettingsStatuses};
use bytes::Bytes;
use serde_json::json;

use crate::agent::{Agent, Via};
use crate::deadline::until;
use crate::messages;
use crate::row::{Row, elsewhere, open, row};
use crate::server::{self, Server};

pub(crate) const ROWS: &[Row] = &[
    elsewhere!(
        143,
        "may",
        "Each kind of connection settings is sent only to agents with the matching capability.",
        "proto/src/session/tests/telemetry.rs",
        ["signals_need_their_capabilities"]
    ),
    elsewhere!(
        144,
        "derived",
        "If no kind applies to the agent, connection settings stay unset.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    elsewhere!(
        145,
        "must",
        "The hash is set and covers all settings of the agent, including omitted ones.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    row!(146, "derived", "The hash is the same on every node and after a restart.", c_146_same_hash_everywhere),
    elsewhere!(
        147,
        "derived",
        "The hash changes whenever anything in the offer changes.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    row!(
        148,
        "MUST",
        "The settings are offered if the reported hash differs from their hash.",
        c_148_offered_if_the_hash_differs
    ),
    elsewhere!(
        149,
        "derived",
        "An absent status is unknown, not different, so the server remembers what it has offered.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        150,
        "SHOULD NOT",
        "Unchanged settings are not repeated.",
        "proto/src/session/tests/telemetry.rs",
        ["an_offer_is_repeated_only_if_the_agent_may_lack_it"]
    ),
    elsewhere!(
        151,
        "derived",
        "An offer carries all settings that apply to the agent.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    row!(
        152,
        "derived",
        "A hash that the agent reports as failed is not offered again.",
        c_152_a_failed_hash_is_not_repeated
    ),
    row!(
        153,
        "derived",
        "A status for an older hash does not apply to the newer one.",
        c_153_a_failure_does_not_block_other_settings
    ),
    elsewhere!(
        154,
        "derived",
        "OffersConnectionSettings is announced while settings are offered.",
        "tests/conformance/rows/g_capabilities.rs",
        ["c_077_announced_is_implemented"]
    ),
    elsewhere!(
        155,
        "derived",
        "Headers may repeat a key; their values are secrets.",
        "tests/system/rollout/telemetry.rs",
        ["telemetry_is_offered_with_its_revision_and_only_when_it_changes"]
    ),
    elsewhere!(
        156,
        "MUST",
        "Certificates and keys are PEM and complete.",
        "tests/conformance/rows/n_requests.rs",
        ["c_184_answered_with_a_certificate"]
    ),
    elsewhere!(
        157,
        "derived",
        "A certificate in use is not replaced when other settings change.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    elsewhere!(
        158,
        "SHOULD",
        "Omitted TLS and proxy settings do not change those of the agent.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    elsewhere!(
        159,
        "MUST",
        "Proxy settings have a URL, or are omitted.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    elsewhere!(
        160,
        "derived",
        "TLS versions and cipher suites are written in the forms that agents read, or are omitted.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    elsewhere!(
        161,
        "derived",
        "Verification is never switched off by default.",
        "tests/conformance/rows/p_liveness.rs",
        ["c_206_the_interval_is_offered_alone"]
    ),
    open!(
        162,
        "may",
        "Other connections are offered by name to agents that accept them.",
        "the settings of exporters belong to the configuration, and no supervisor accepts other connections"
    ),
];

/// Lets an agent report the status of its connection settings and its own metrics.
fn capable(mut agent: Agent<'_>) -> Agent<'_> {
    agent.capabilities |= REPORTS_OWN_METRICS | REPORTS_CONNECTION_SETTINGS_STATUS;
    agent
}

/// Returns a polling agent that runs its configuration, and the hash of the settings that it was offered.
fn offered(server: &Server) -> (Agent<'_>, Bytes) {
    let mut agent = capable(Agent::new(server, Via::Http));
    server.ask_for_telemetry(&agent.label);
    let hash = agent.first_settings().hash;
    agent.apply_offer();
    (agent, hash)
}

fn status(hash: &[u8], status: ConnectionSettingsStatuses) -> ConnectionSettingsStatus {
    let last_connection_settings_hash = Bytes::copy_from_slice(hash);
    ConnectionSettingsStatus { last_connection_settings_hash, status: status.into(), ..Default::default() }
}

/// Reports the status of settings, and returns the settings in the reply.
fn report(agent: &mut Agent<'_>, hash: &[u8], outcome: ConnectionSettingsStatuses) -> Option<ConnectionSettingsOffers> {
    agent
        .send_part(|message| message.connection_settings_status = Some(status(hash, outcome)))
        .connection_settings
        .map(|it| *it)
}

fn c_146_same_hash_everywhere() {
    let (uid, label) = (messages::uid(), messages::name());
    let hash_at = |server: &Server| {
        let mut agent = capable(Agent::with_uid(server, Via::WebSocket, uid, label.clone()));
        let mut settings = agent.hello().connection_settings.map(|it| *it);
        until("an offer", || {
            let unknown: [u8; 32] = ampora_base::entropy::bytes();
            settings.take().or_else(|| report(&mut agent, &unknown, ConnectionSettingsStatuses::Applied))
        })
        .hash
    };
    let [first, second] = Server::start_pair(&[]);
    first.ask_for_telemetry(&label);
    let hash = hash_at(&first);
    assert_eq!(hash_at(&second), hash);
    second.stop();
    assert_eq!(hash_at(&first.stop_and_restart()), hash);
}

fn c_148_offered_if_the_hash_differs() {
    let server = server::shared();
    let (mut agent, hash) = offered(&server);
    assert_eq!(report(&mut agent, &hash, ConnectionSettingsStatuses::Applied), None);
    let repeated = until("the offer", || report(&mut agent, b"other", ConnectionSettingsStatuses::Applied));
    assert_eq!(repeated.hash, hash);
    assert_eq!(report(&mut agent, b"other", ConnectionSettingsStatuses::Applied), None, "it is repeated once");
}

fn c_152_a_failed_hash_is_not_repeated() {
    let server = server::shared();
    let (mut agent, hash) = offered(&server);
    assert_eq!(report(&mut agent, &hash, ConnectionSettingsStatuses::Failed), None);
    // Without the status, an agent that has restarted would get the offer again.
    agent.sequence = 0;
    let failed = Some(status(&hash, ConnectionSettingsStatuses::Failed));
    let mut replies = vec![agent.hello_with(|message| message.connection_settings_status.clone_from(&failed))];
    replies.extend(agent.send_heartbeats(3));
    assert!(replies.iter().all(|reply| reply.connection_settings.is_none()), "{replies:?}");
}

fn c_153_a_failure_does_not_block_other_settings() {
    let server = server::shared();
    let (mut agent, hash) = offered(&server);
    report(&mut agent, &hash, ConnectionSettingsStatuses::Failed);
    server.put_group_with(&agent.label, &json!({"flow": "off"}));
    assert_ne!(until("other settings", || report(&mut agent, &hash, ConnectionSettingsStatuses::Failed)).hash, hash);
}
