//! Invariants of everything that the server sends.
//!
//! The test clients check every frame and message that they receive against these invariants.

use std::sync::atomic::{AtomicU64, Ordering};

use ampora_proto::wire::{ConnectionSettingsOffers, ServerErrorResponseType, ServerToAgent};
use prost::Message;

/// All capability bits that the protocol defines for servers.
const DEFINED_BITS: u64 = 0x7F;

static MESSAGES: AtomicU64 = AtomicU64::new(0);

/// Returns the number of checked messages.
pub(crate) fn checked_messages() -> u64 {
    MESSAGES.load(Ordering::Relaxed)
}

/// Checks a frame: it must be binary or a control frame, without reserved bits.
pub(crate) fn check_frame(first_byte: u8, payload: &[u8]) {
    assert!(
        matches!(first_byte & 0x0F, 0x0 | 0x2 | 0x8 | 0x9 | 0xA),
        "servers send binary messages only: {first_byte:#x}"
    );
    assert_eq!(first_byte & 0x70, 0, "nothing was negotiated that uses RSV bits");
    assert!(first_byte & 0x08 == 0 || payload.len() <= 125, "control frames are short");
}

/// Checks a message. `body` contains the bytes from which it was decoded.
pub(crate) fn check_message(message: &ServerToAgent, body: &[u8]) {
    MESSAGES.fetch_add(1, Ordering::Relaxed);
    assert_eq!(message.encoded_len(), body.len(), "the message has only fields that the schema defines");
    assert_eq!(message.capabilities & !DEFINED_BITS, 0, "undefined bits are 0");
    if let Some(error) = &message.error_response {
        assert!(
            is_empty_without(message, |rest| {
                rest.error_response = None;
            }),
            "an error has no other parts: {message:?}"
        );
        assert!(!error.error_message.is_empty(), "an error has a message");
        let unavailable = error.r#type() == ServerErrorResponseType::Unavailable;
        assert!(unavailable || error.details.is_none(), "only UNAVAILABLE has a retry time");
    }
    if message.command.is_some() {
        assert!(
            is_empty_without(message, |rest| {
                rest.command = None;
                rest.capabilities = 0;
            }),
            "a command has no other parts: {message:?}"
        );
    }
    if let Some(identification) = &message.agent_identification {
        let uid = &identification.new_instance_uid;
        assert!(uid.len() == 16 && uid.iter().any(|byte| *byte != 0), "a new UID has 16 bytes and is not zero");
    }
    if let Some(offers) = &message.connection_settings {
        check_settings(offers);
    }
    if let Some(offer) = &message.remote_config {
        assert!(!offer.config_hash.is_empty(), "an offer has its hash");
        assert!(offer.config.is_some(), "an offer has its files");
    }
}

/// Checks that connection settings have a hash and an interval, and leave the agent's TLS and proxy settings alone.
fn check_settings(offers: &ConnectionSettingsOffers) {
    assert!(!offers.hash.is_empty(), "settings have their hash");
    if let Some(opamp) = &offers.opamp {
        assert!(opamp.heartbeat_interval_seconds > 0, "an interval of 0 would switch heartbeats off");
        assert!(opamp.tls.is_none() && opamp.proxy.is_none() && opamp.headers.is_none(), "{opamp:?}");
        assert_eq!(opamp.destination_endpoint.is_empty(), opamp.certificate.is_none(), "{opamp:?}");
    }
    for signal in [&offers.own_metrics, &offers.own_logs, &offers.own_traces].into_iter().flatten() {
        assert!(signal.tls.is_none() && signal.proxy.is_none() && signal.certificate.is_none(), "{signal:?}");
    }
}

/// Returns whether only the UID is left in a message after `remove_parts` has been applied.
fn is_empty_without(message: &ServerToAgent, remove_parts: impl FnOnce(&mut ServerToAgent)) -> bool {
    let mut rest = message.clone();
    remove_parts(&mut rest);
    rest.instance_uid = Default::default();
    rest == ServerToAgent::default()
}
