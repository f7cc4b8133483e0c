//! Headers, bodies and error replies, byte by byte.
//!
//! Numbers such as C-010 refer to the checklist in `docs/internals/conformance.md`.

use proptest::prelude::*;

use super::*;
use crate::config::{File, Files};

const UID: InstanceUid = InstanceUid::from_u128(0x0190_0000_0000_7000_8000_0000_0000_0001);

fn encode_body(message: &wire::AgentToServer) -> Vec<u8> {
    message.encode_to_vec()
}

fn heartbeat() -> wire::AgentToServer {
    wire::AgentToServer {
        instance_uid: Bytes::copy_from_slice(UID.as_bytes()),
        sequence_num: 300,
        capabilities: 7,
        ..Default::default()
    }
}

/// Joins `parts` into one WebSocket message and decodes it.
fn decode_ws(parts: &[&[u8]]) -> Result<Incoming, Box<Malformed>> {
    decode_websocket(Bytes::from(parts.concat()))
}

/// Asserts that decoding failed for `reason`, and that the reply has only `uid` and a `BadRequest` (C-086, C-291).
fn assert_rejected(result: Result<Incoming, Box<Malformed>>, reason: MalformedReason, uid: &[u8]) {
    let rejection = result.unwrap_err();
    assert_eq!(rejection.reason, reason);
    let mut reply = rejection.reply;
    assert_eq!(reply.instance_uid, uid);
    let error = reply.error_response.take().unwrap();
    assert_eq!(error.r#type(), wire::ServerErrorResponseType::BadRequest);
    assert_eq!(error.details, None, "only overload has a retry delay (C-301)");
    assert!(error.error_message.starts_with(&reason.to_string()));
    reply.instance_uid = Bytes::new();
    assert_eq!(*reply, wire::ServerToAgent::default());
}

/// C-010, C-011, C-013.
#[test]
fn the_header_may_be_zero_or_padded_or_missing() {
    let body = encode_body(&heartbeat());
    let expected = Incoming { uid: UID, message: Box::new(heartbeat()), digest: digest(&body) };
    assert_eq!(decode_ws(&[&[0x00], &body]).as_ref(), Ok(&expected));
    assert_eq!(decode_ws(&[&[0x80, 0x00], &body]).as_ref(), Ok(&expected));
    let longest = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x00];
    assert_eq!(decode_ws(&[&longest, &body]).as_ref(), Ok(&expected));
    assert_eq!(body[0], 0x0A);
    assert_eq!(decode_ws(&[&body]).as_ref(), Ok(&expected));
    assert_eq!(decode_http(Bytes::from(body)).as_ref(), Ok(&expected));
}

/// C-012, C-294.
#[test]
fn an_unknown_header_is_rejected_with_the_uid_of_the_sender() {
    let body = encode_body(&heartbeat());
    assert_rejected(decode_ws(&[&[0x01], &body]), MalformedReason::UnknownHeader, UID.as_bytes());
    assert_rejected(decode_ws(&[&[0x81, 0x01], &body]), MalformedReason::UnknownHeader, UID.as_bytes());
}

/// C-015, C-016.
#[test]
fn empty_messages_and_incomplete_headers_are_rejected() {
    assert_rejected(decode_ws(&[]), MalformedReason::Empty, &[]);
    assert_rejected(decode_ws(&[&[0x80]]), MalformedReason::Header, &[]);
    assert_rejected(decode_ws(&[&[0xFF; 10]]), MalformedReason::Header, &[]);
    assert_rejected(decode_ws(&[&[0x80; 11], &[0x00]]), MalformedReason::Header, &[]);
    assert_rejected(decode_ws(&[&[0x80; 9], &[0x02]]), MalformedReason::Header, &[]);
}

/// C-014, C-061, C-062, C-063.
#[test]
fn a_uid_has_sixteen_bytes_and_is_not_zero() {
    assert_rejected(decode_ws(&[&[0x00]]), MalformedReason::Uid, &[]);
    assert_rejected(decode_http(Bytes::new()), MalformedReason::Uid, &[]);
    for uid in [&[7; 15][..], &[7; 17], &[0; 16], b"01ARZ3NDEKTSV4RRFFQ69G5FAV"] {
        let message = wire::AgentToServer { instance_uid: Bytes::copy_from_slice(uid), ..heartbeat() };
        assert_rejected(decode_ws(&[&[0x00], &encode_body(&message)]), MalformedReason::Uid, uid);
    }
    let huge = wire::AgentToServer { instance_uid: Bytes::from(vec![7; 65]), ..heartbeat() };
    assert_rejected(decode_http(Bytes::from(encode_body(&huge))), MalformedReason::Uid, &[]);
}

/// C-117, C-291, C-294.
#[test]
fn an_invalid_body_is_rejected_with_the_uid_of_the_sender() {
    // Field 5 (`health`) announces 127 bytes, but only one byte follows.
    let truncated = [encode_body(&heartbeat()), vec![0x2A, 0x7F, 0x01]].concat();
    assert_rejected(decode_ws(&[&[0x00], &truncated]), MalformedReason::Protobuf, UID.as_bytes());
    // health.last_error = 0xFF, which is not valid UTF-8.
    let invalid_utf8 = [encode_body(&heartbeat()), vec![0x2A, 0x03, 0x1A, 0x01, 0xFF]].concat();
    assert_rejected(decode_ws(&[&[0x00], &invalid_utf8]), MalformedReason::Protobuf, UID.as_bytes());
    assert_rejected(decode_ws(&[&[0x00], &[0xFF; 40]]), MalformedReason::Protobuf, &[]);
    // The uid (field 1) is still found if it follows fields of other wire types.
    let uid_last =
        [&[0x10, 0x05, 0x41, 1, 2, 3, 4, 5, 6, 7, 8, 0x45, 1, 2, 3, 4, 0x0A, 16][..], UID.as_bytes(), &[0x2A, 0x7F]];
    assert_rejected(decode_ws(&[&[0x00], &uid_last.concat()]), MalformedReason::Protobuf, UID.as_bytes());
}

/// C-117: a health tree and an attribute value with 200 levels each.
#[test]
fn messages_that_nest_too_deeply_are_rejected() {
    let nest = |wrap: fn(Vec<u8>) -> Vec<u8>| (0..200).fold(Vec::new(), |inner, _| wrap(inner));
    let field = |key: u8, inner: Vec<u8>| {
        let mut out = vec![key];
        prost::encode_length_delimiter(inner.len(), &mut out).unwrap();
        [out, inner].concat()
    };
    // The hexadecimal numbers are protobuf field keys.
    let health_tree = nest(|inner| {
        let mut value = vec![0x12];
        prost::encode_length_delimiter(inner.len(), &mut value).unwrap();
        let entry = [value, inner].concat();
        let mut out = vec![0x32];
        prost::encode_length_delimiter(entry.len(), &mut out).unwrap();
        [out, entry].concat()
    });
    let list = nest(|inner| {
        let mut value = vec![0x0A];
        prost::encode_length_delimiter(inner.len(), &mut value).unwrap();
        let array = [value, inner].concat();
        let mut out = vec![0x2A];
        prost::encode_length_delimiter(array.len(), &mut out).unwrap();
        [out, array].concat()
    });
    let attribute = field(0x1A, field(0x0A, field(0x12, list)));
    for deep in [field(0x2A, health_tree), attribute] {
        assert_rejected(
            decode_ws(&[&[0x00], &encode_body(&heartbeat()), &deep]),
            MalformedReason::Protobuf,
            UID.as_bytes(),
        );
    }
}

/// C-117, C-261.
#[test]
fn a_component_tree_that_nests_too_deeply_is_rejected() {
    let decode = |levels: usize| {
        let mut details = wire::ComponentDetails::default();
        for _ in 1..levels {
            details =
                wire::ComponentDetails { sub_component_map: [("c".to_owned(), details)].into(), ..Default::default() };
        }
        let message = wire::AgentToServer {
            available_components: Some(wire::AvailableComponents {
                components: [("c".to_owned(), details)].into(),
                ..Default::default()
            }),
            ..heartbeat()
        };
        decode_ws(&[&[0x00], &encode_body(&message)])
    };
    assert!(decode(30).is_ok());
    assert_rejected(decode(200), MalformedReason::Protobuf, UID.as_bytes());
}

/// C-313, C-314, C-316, C-318.
#[test]
fn unknown_fields_unknown_values_and_any_order_are_accepted() {
    let unknown = [
        &[0x82, 0x01, 0x01, 0xFF][..],
        &[0xA2, 0x06, 0x02, 1, 2],
        &[0xA8, 0x06, 0x07],
        &[0xB1, 0x06, 1, 2, 3, 4, 5, 6, 7, 8],
        &[0xBD, 0x06, 1, 2, 3, 4],
        &[0x3A, 0x02, 0x10, 77],
    ];
    let sequence_first = [vec![0x10, 0x09], vec![0x0A, 16], UID.as_bytes().to_vec(), unknown.concat()].concat();
    let incoming = decode_http(Bytes::from(sequence_first)).unwrap();
    assert_eq!((incoming.uid, incoming.message.sequence_num), (UID, 9));
    assert_eq!(incoming.message.remote_config_status.map(|status| status.status), Some(77));

    let description =
        wire::AgentDescription { identifying_attributes: vec![wire::KeyValue::default()], ..Default::default() };
    let partial = wire::AgentToServer { agent_description: Some(description), ..Default::default() };
    let merged =
        decode_http(Bytes::from([encode_body(&heartbeat()), encode_body(&partial), encode_body(&partial)].concat()))
            .unwrap();
    assert_eq!(merged.message.agent_description.unwrap().identifying_attributes.len(), 2);
}

/// C-010: a WebSocket message is a zero byte followed by a valid body. An offer that was encoded separately and
/// appended is decoded like any other field (C-119, C-136, C-137).
#[test]
fn an_encoded_offer_can_be_appended_to_any_message() {
    let files = Files::new(vec![
        File { name: "b".to_owned(), content_type: "text/yaml".to_owned(), body: Bytes::from_static(&[0, 0xFF]) },
        File { name: String::new(), ..File::default() },
    ])
    .unwrap();
    let offer = encode_offer(&files, [9; 32]);
    let message = wire::ServerToAgent {
        instance_uid: Bytes::copy_from_slice(UID.as_bytes()),
        flags: 1,
        capabilities: 0x17,
        ..Default::default()
    };
    let http = encode_http(&message, Some(&offer));
    let websocket = encode_websocket(&message, Some(&offer));
    assert_eq!(http.len(), encoded_len(&message, Some(&offer)));
    assert_eq!((websocket[0], &websocket[1..]), (0x00, &http[..]));

    let mut decoded = wire::ServerToAgent::decode(http).unwrap();
    let offered = decoded.remote_config.take().unwrap();
    assert_eq!(decoded, message);
    assert_eq!(offered.config_hash, [9; 32].as_slice());
    let map = offered.config.unwrap().config_map;
    assert_eq!(map.keys().collect::<Vec<_>>(), ["", "b"]);
    let file = wire::AgentConfigFile {
        body: Bytes::from_static(&[0, 0xFF]),
        content_type: "text/yaml".to_owned(),
        role: String::new(),
    };
    assert_eq!(map["b"], file, "role stays empty (C-134)");
}

/// A configuration without files is encoded as an empty map instead of being omitted (C-135).
#[test]
fn an_offer_without_files_contains_an_empty_map() {
    let bytes = encode_http(&wire::ServerToAgent::default(), Some(&encode_offer(&Files::default(), [1; 32])));
    let offered = wire::ServerToAgent::decode(bytes).unwrap().remote_config.unwrap();
    assert_eq!(offered.config, Some(wire::AgentConfigMap::default()));
}

#[test]
fn an_offer_that_is_cut_anywhere_is_not_whole() {
    let files = Files::new(vec![File { body: Bytes::from_static(b"a: 1"), ..File::default() }]).unwrap();
    let stored =
        wire::ServerToAgent::decode(encode_offer(&files, [1; 32])).unwrap().remote_config.unwrap().encode_to_vec();
    assert!(is_whole_offer(&stored));
    assert!((0..stored.len()).all(|length| !is_whole_offer(&stored[..length])));
}

/// C-065.
#[test]
fn a_request_for_a_uid_is_recognized_among_other_flags() {
    let requests_uid = |flags: u64| {
        let message = wire::AgentToServer { flags, ..heartbeat() };
        decode_http(Bytes::from(encode_body(&message))).unwrap().requests_uid()
    };
    assert_eq!([0, 1, 2, 3].map(requests_uid), [false, true, false, true]);
}

/// C-300, C-301.
#[test]
fn the_retry_delay_under_overload_is_in_nanoseconds() {
    let reply =
        refusal(Bytes::new(), wire::ServerErrorResponseType::Unavailable, "busy".to_owned(), Some(30_000_000_000));
    let details = reply.error_response.unwrap().details.unwrap();
    let wire::server_error_response::Details::RetryInfo(info) = details;
    assert_eq!(info.retry_after_nanoseconds, 30_000_000_000);
}

/// Repeated messages are recognized by their digest, so similar messages must have different digests.
#[test]
fn the_digest_depends_on_every_byte_and_the_length() {
    let mut digests = Vec::from_iter((0..600).map(|length| digest(&vec![0; length])));
    // The longer input is hashed in lanes, and has words and bytes left over.
    for length in [40, 571] {
        for bit in 0..8 * length {
            let mut other = vec![0_u8; length];
            other[bit / 8] ^= 1 << (bit % 8);
            digests.push(digest(&other));
        }
    }
    let count = digests.len();
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), count);
}

proptest! {
    /// C-011, C-291: any input yields a message or an error reply that can be encoded.
    #[test]
    fn any_bytes_yield_a_message_or_an_error_reply(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        if let Err(rejection) = decode_websocket(Bytes::from(bytes)) {
            let sent = encode_websocket(&rejection.reply, None);
            prop_assert_eq!(wire::ServerToAgent::decode(&sent[1..]), Ok(*rejection.reply));
        }
    }

    /// A recorded message of 376 bytes that is corrupted in one byte and truncated also yields a message or an error
    /// reply.
    #[test]
    fn damaged_messages_yield_a_message_or_an_error_reply(at in 0_usize..376, new_byte in any::<u8>(), cut in 0_usize..376) {
        let vector = include_bytes!("../../tests/vectors/agent22-ws-in-01.bin");
        let mut bytes = vector.to_vec();
        bytes[at] = new_byte;
        bytes.truncate(376 - cut / 4);
        match decode_websocket(Bytes::from(bytes)) {
            Ok(incoming) => prop_assert!(!incoming.uid.is_nil()),
            Err(rejection) => prop_assert!(rejection.reply.error_response.is_some()),
        }
    }
}
