//! Encodes and decodes OpAMP messages.
//!
//! Covers the header of a WebSocket message, the protobuf body, and the error reply to a malformed message. References
//! such as C-010 name rows of the conformance tables in `tests/conformance`.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use uuid::Uuid;

use crate::InstanceUid;
use crate::config::File;
use crate::wire;

mod digest;
mod scan;

pub use digest::digest;

/// The header byte of a WebSocket message (C-010): the varint 0 in its shortest form, because the Go client
/// misreads longer (padded) forms.
const HEADER: u8 = 0x00;
/// The first byte of a message that has no header: field 1, length-delimited (C-013).
const HEADERLESS_START: u8 = 0x0A;
/// The key of `ServerToAgent.remote_config`: field 3, length-delimited.
const REMOTE_CONFIG_KEY: u8 = 0x1A;
/// The maximum length of a varint.
const VARINT_BYTES_MAX: usize = 10;
/// A uid of the wrong length is copied into the error reply if it has at most this many bytes. Older OpAMP versions use
/// ULIDs, which have 26 bytes.
const ECHOED_UID_BYTES_MAX: usize = 64;

/// A well-formed message from an agent.
#[derive(Clone, Debug, PartialEq)]
pub struct Incoming {
    /// The agent's instance UID from the message. It is never all zeros.
    pub uid: InstanceUid,
    /// The decoded message. It is boxed because it is large and passes through many functions.
    pub message: Box<wire::AgentToServer>,
    /// A hash of the body, used to detect byte-identical repetitions (C-296); see [`digest()`].
    pub digest: u64,
}

impl Incoming {
    /// Returns `true` if the uid is temporary and the agent requests a new one (C-065).
    pub fn requests_uid(&self) -> bool {
        let flag = wire::AgentToServerFlags::RequestInstanceUid;
        self.message.flags & u64::from(i32::from(flag).unsigned_abs()) != 0
    }
}

/// Why a message is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum MalformedReason {
    /// The message has no bytes (C-015).
    #[error("the message is empty")]
    Empty,
    /// The header is not a complete varint (C-016).
    #[error("the message header is not a varint")]
    Header,
    /// The header is a number other than 0 (C-012).
    #[error("the message header is not zero")]
    UnknownHeader,
    /// The body is not valid protobuf, contains text that is not UTF-8, or nests deeper than 100 levels (C-117).
    #[error("the message is not a valid AgentToServer")]
    Protobuf,
    /// The uid does not have 16 bytes, or all of them are zero (C-061, C-062).
    #[error("instance_uid must be 16 bytes and not all zero")]
    Uid,
}

/// A malformed message. It changes no state, but the agent gets a reply (C-291).
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{reason}")]
pub struct Malformed {
    /// The reason, for metrics.
    pub reason: MalformedReason,
    /// The decoder's error. It contains field names, but never their values.
    pub detail: Option<String>,
    /// The reply: only the uid and a `BadRequest` error (C-086).
    pub reply: Box<wire::ServerToAgent>,
    /// The custom message, if the only fault is a missing uid. OpAMP gateways send their own messages without a uid.
    pub custom_message: Option<wire::CustomMessage>,
}

/// Decodes one binary WebSocket message.
///
/// # Errors
/// Returns [`Malformed`] as C-010 to C-016, C-061, C-062 and C-117 require.
pub fn decode_websocket(mut payload: Bytes) -> Result<Incoming, Box<Malformed>> {
    match payload.first() {
        None => Err(malformed(MalformedReason::Empty, None, Bytes::new())),
        Some(&HEADERLESS_START) => decode_http(payload),
        Some(_) => match decode_header(&payload) {
            None => Err(malformed(MalformedReason::Header, None, Bytes::new())),
            Some((0, length)) => {
                payload.advance(length);
                decode_http(payload)
            }
            Some((_, length)) => {
                let uid = scan::uid(&payload.slice(length..));
                Err(malformed(MalformedReason::UnknownHeader, None, uid))
            }
        },
    }
}

/// Returns the uid of a binary WebSocket message without decoding its other fields, which may still be malformed.
pub fn peek_uid(payload: &Bytes) -> Option<InstanceUid> {
    let body_start = match payload.first()? {
        &HEADERLESS_START => 0,
        _ => decode_header(payload)?.1,
    };
    Uuid::from_slice(&scan::uid(&payload.slice(body_start..))).ok()
}

/// Decodes the body of one HTTP request, after decompression.
///
/// # Errors
/// Returns [`Malformed`] as C-061, C-062 and C-117 require. An empty body has no uid.
pub fn decode_http(body: Bytes) -> Result<Incoming, Box<Malformed>> {
    let mut message = Box::<wire::AgentToServer>::default();
    if let Err(error) = message.merge(body.clone()) {
        let detail = Some(error.to_string());
        let uid = scan::uid(&body);
        return Err(malformed(MalformedReason::Protobuf, detail, uid));
    }
    match Uuid::from_slice(&message.instance_uid) {
        Ok(uid) if !uid.is_nil() => Ok(Incoming { uid, digest: digest(&body), message }),
        Ok(_) | Err(_) => {
            let custom_message = if message.instance_uid.is_empty() { message.custom_message } else { None };
            Err(Box::new(Malformed { custom_message, ..*malformed(MalformedReason::Uid, None, message.instance_uid) }))
        }
    }
}

/// Returns the value and length of the leading varint. Padded encodings are accepted (C-011).
fn decode_header(payload: &[u8]) -> Option<(u64, usize)> {
    scan::varint(payload.get(..payload.len().min(VARINT_BYTES_MAX))?)
}

/// Builds the error for a malformed message, including the reply to the agent.
fn malformed(reason: MalformedReason, detail: Option<String>, uid: Bytes) -> Box<Malformed> {
    let uid = if uid.len() > ECHOED_UID_BYTES_MAX { Bytes::new() } else { uid };
    let text = match &detail {
        Some(detail) => format!("{reason}: {detail}"),
        None => reason.to_string(),
    };
    let reply = Box::new(refusal(uid, wire::ServerErrorResponseType::BadRequest, text, None));
    Box::new(Malformed { reason, detail, reply, custom_message: None })
}

/// Builds the reply to a message that the server rejects, for example because it is overloaded (C-300).
///
/// The reply has the uid, the kind of error and a readable text. For `Unavailable`, it also has the time after which
/// the agent may retry, in nanoseconds (C-301).
pub fn refusal(
    uid: Bytes,
    kind: wire::ServerErrorResponseType,
    text: String,
    retry_after_ns: Option<u64>,
) -> wire::ServerToAgent {
    let details = retry_after_ns.map(|retry_after_nanoseconds| {
        wire::server_error_response::Details::RetryInfo(wire::RetryInfo { retry_after_nanoseconds })
    });
    wire::ServerToAgent {
        instance_uid: uid,
        error_response: Some(wire::ServerErrorResponse { r#type: kind.into(), error_message: text, details }),
        ..Default::default()
    }
}

/// The size of the protobuf body that [`encode_http`] or [`encode_websocket`] would write. Callers use it to check the
/// limit for outgoing messages before encoding.
pub fn encoded_len(message: &wire::ServerToAgent, remote_config: Option<&Bytes>) -> usize {
    message.encoded_len() + remote_config.map_or(0, Bytes::len)
}

/// Encodes one WebSocket message: the header byte, the message, and the field made by [`encode_offer`].
pub fn encode_websocket(message: &wire::ServerToAgent, remote_config: Option<&Bytes>) -> Bytes {
    let mut out = Vec::with_capacity(1 + encoded_len(message, remote_config));
    out.push(HEADER);
    write_body(out, message, remote_config)
}

/// Encodes the body of one HTTP response.
pub fn encode_http(message: &wire::ServerToAgent, remote_config: Option<&Bytes>) -> Bytes {
    let out = Vec::with_capacity(encoded_len(message, remote_config));
    write_body(out, message, remote_config)
}

/// Appends the body to `out`, which has exactly the required capacity so that `Bytes::from` does not reallocate.
fn write_body(mut out: Vec<u8>, message: &wire::ServerToAgent, offer: Option<&Bytes>) -> Bytes {
    message.encode_raw(&mut out);
    if let Some(offer) = offer {
        // Protobuf allows fields in any order, so the offer can be appended.
        out.extend_from_slice(offer);
    }
    Bytes::from(out)
}

/// Encodes an offer of `files` as the field `ServerToAgent.remote_config`, including its protobuf key and length.
///
/// The result can be appended to the message of each agent that is offered these files. It always contains both the
/// files and the hash (C-119, C-136).
pub fn encode_offer<'a>(files: impl IntoIterator<Item = &'a File>, hash: [u8; 32]) -> Bytes {
    let config_map = files
        .into_iter()
        .map(|file| {
            let wire_file = wire::AgentConfigFile {
                body: file.body.clone(),
                content_type: file.content_type.clone(),
                role: String::new(),
            };
            (file.name.clone(), wire_file)
        })
        .collect();
    let offer = wire::AgentRemoteConfig {
        config: Some(wire::AgentConfigMap { config_map }),
        config_hash: Bytes::copy_from_slice(&hash),
    };
    let length = offer.encoded_len();
    let mut out = Vec::with_capacity(1 + VARINT_BYTES_MAX + length);
    out.put_u8(REMOTE_CONFIG_KEY);
    out.extend_from_slice(&offer.encode_length_delimited_to_vec());
    Bytes::from(out)
}

/// Returns whether `bytes` decode as an `AgentRemoteConfig` that has both files and a hash. A supervisor stores an
/// offer in this form.
pub fn is_whole_offer(bytes: &[u8]) -> bool {
    wire::AgentRemoteConfig::decode(bytes).is_ok_and(|offer| offer.config.is_some() && !offer.config_hash.is_empty())
}

#[cfg(test)]
mod tests;
