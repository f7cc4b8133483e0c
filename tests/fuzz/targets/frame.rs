//! Fuzz target: decodes arbitrary bytes as a message from an agent.
//!
//! The result must be a decoded message or a valid error response. Decoding must never panic, and must always
//! return the same result for the same bytes.

use ampora_proto::attributes::{components_json, fingerprint, health_json, identity, merged};
use ampora_proto::capabilities::names;
use ampora_proto::frame::{
    Incoming, Malformed, decode_http, decode_websocket, encode_http, encode_websocket, encoded_len,
};
use ampora_proto::wire;
use bytes::Bytes;
use prost::Message;

/// Largest instance UID that the decoder copies into an error response.
const ECHO_BYTES_MAX: usize = 64;

/// Panics if a guarantee is violated.
pub(crate) fn check(bytes: &[u8]) {
    let payload = Bytes::copy_from_slice(bytes);
    let plain = decode_http(payload.clone());
    match &plain {
        Ok(incoming) => check_decoded(incoming),
        Err(malformed) => check_error_response(malformed),
    }
    match decode_websocket(payload) {
        Ok(incoming) => check_decoded(&incoming),
        Err(malformed) => check_error_response(&malformed),
    }
    let mut framed = vec![0];
    framed.extend_from_slice(bytes);
    let framed = decode_websocket(Bytes::from(framed));
    match (plain, framed) {
        (Ok(plain), Ok(framed)) => {
            assert_eq!((plain.uid, plain.digest), (framed.uid, framed.digest));
            assert_eq!(plain.message.encode_to_vec(), framed.message.encode_to_vec());
        }
        (Err(plain), Err(framed)) => assert_eq!(plain, framed),
        (plain, framed) => panic!("only one transport accepts the message: {plain:?} {framed:?}"),
    }
}

fn check_decoded(incoming: &Incoming) {
    assert!(!incoming.uid.is_nil());
    let message = &incoming.message;
    assert_eq!(incoming.uid.as_bytes().as_slice(), &message.instance_uid[..]);
    let encoded = Bytes::from(message.encode_to_vec());
    let decoded = decode_http(encoded.clone()).expect("a decoded message can be encoded");
    assert_eq!(decoded.message.encode_to_vec(), encoded);
    assert_eq!(decoded.requests_uid(), incoming.requests_uid());
    process_parts(message, incoming);
}

/// Runs the functions of the node that process the parts of a message.
fn process_parts(message: &wire::AgentToServer, incoming: &Incoming) {
    names(message.capabilities);
    if let Some(description) = &message.agent_description {
        let attributes = merged(description);
        assert!(attributes.is_sorted_by(|a, b| a.key < b.key));
        assert_eq!(fingerprint(&attributes), fingerprint(&merged(description)));
        identity(&attributes, incoming.uid);
    }
    if let Some(health) = &message.health {
        health_json(health);
    }
    if let Some(components) = &message.available_components {
        components_json(components);
    }
}

fn check_error_response(malformed: &Malformed) {
    let reply = &*malformed.reply;
    let error = reply.error_response.as_ref().expect("an error response contains the reason");
    assert_eq!(error.r#type(), wire::ServerErrorResponseType::BadRequest);
    assert!(reply.instance_uid.len() <= ECHO_BYTES_MAX);
    let body = encode_http(reply, None);
    assert_eq!(body.len(), encoded_len(reply, None));
    assert_eq!(encode_websocket(reply, None)[1..], body);
    assert_eq!(wire::ServerToAgent::decode(body).as_ref(), Ok(reply));
}
