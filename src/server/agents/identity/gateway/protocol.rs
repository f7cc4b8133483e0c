//! The custom messages in which Bindplane's OpAMP gateway asks whether an agent may connect.

use std::collections::BTreeMap;

use ampora_proto::{frame, wire};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use serde::Deserialize;
use serde_json::json;

const CAPABILITY: &str = "com.bindplane.opamp-gateway";

/// The maximum size of a request, like that of the headers of a direct connection.
const REQUEST_BYTES_MAX: usize = 64 * 1024;

/// The maximum length of a request's ID and address. The gateway uses a UUID as the ID.
const FIELD_BYTES_MAX: usize = 128;

/// A gateway's question whether an agent may connect.
#[derive(Debug, Deserialize)]
pub(crate) struct ConnectRequest {
    /// The ID that the answer repeats. It is not the agent's uid.
    pub(super) request_uid: String,
    /// The agent's address, as the gateway states it.
    #[serde(default)]
    pub(super) remote_address: String,
    headers: Option<BTreeMap<String, Vec<String>>>,
}

impl ConnectRequest {
    /// Returns the request in a custom message, or `None` if the message is not a valid request.
    pub(crate) fn parse(message: &wire::CustomMessage) -> Option<Self> {
        if message.capability != CAPABILITY || message.r#type != "connect" || message.data.len() > REQUEST_BYTES_MAX {
            return None;
        }
        let request: Self = serde_json::from_slice(&message.data).ok()?;
        (request.request_uid.len().max(request.remote_address.len()) <= FIELD_BYTES_MAX).then_some(request)
    }

    /// Returns the headers of the agent's request to the gateway, without those that are not valid in HTTP.
    pub(super) fn headers(&self) -> HeaderMap {
        let lists = self.headers.iter().flatten();
        let pairs = lists.flat_map(|(name, values)| values.iter().map(move |value| (name, value)));
        let parse = |(name, value)| Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?));
        pairs.filter_map(parse).collect()
    }
}

/// Encodes the answer to a request. Unless `status` is 200, the gateway refuses the agent with it and with `headers`.
pub(super) fn encode_result(request_uid: &str, status: StatusCode, headers: &HeaderMap) -> Bytes {
    let headers: BTreeMap<_, _> =
        headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))).collect();
    let result = json!({
        "request_uid": request_uid,
        "accept": status == StatusCode::OK,
        "http_status_code": status.as_u16(),
        "response_headers": headers,
    });
    let custom_message = wire::CustomMessage {
        capability: CAPABILITY.to_owned(),
        r#type: "connectResult".to_owned(),
        data: result.to_string().into(),
    };
    frame::encode_websocket(&wire::ServerToAgent { custom_message: Some(custom_message), ..Default::default() }, None)
}
