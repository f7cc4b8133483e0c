//! The WebSocket opening handshake (RFC 6455 §4.2).
//!
//! Extensions are never negotiated: declining compression is legal, and negotiating it incorrectly
//! breaks the Go client (C-026).

use base64::Engine;
use bytes::Bytes;
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version};
use http_body_util::Full;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::reply;

/// The only standardized protocol version.
const VERSION: &str = "13";

/// Whether a request asks for a WebSocket upgrade, valid or not.
pub(super) fn is_upgrade(headers: &HeaderMap) -> bool {
    has_token(headers, &UPGRADE, "websocket")
}

/// The reason why an upgrade is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpgradeError {
    /// The request is invalid for the given reason.
    Invalid(&'static str),
    /// The protocol version is missing or unsupported.
    Version,
}

impl UpgradeError {
    pub(super) fn into_response(self) -> Response<Full<Bytes>> {
        match self {
            Self::Invalid(why) => reply::text(StatusCode::BAD_REQUEST, why),
            Self::Version => {
                let mut response = reply::text(StatusCode::UPGRADE_REQUIRED, "`Sec-WebSocket-Version: 13` is missing");
                let version = HeaderValue::from_static(VERSION);
                response.headers_mut().insert(SEC_WEBSOCKET_VERSION, version);
                response
            }
        }
    }
}

/// Validates an upgrade request and builds the 101 response.
///
/// # Errors
/// Fails if the request is not a valid opening handshake.
pub(super) fn accept<B>(request: &http::Request<B>) -> Result<Response<Full<Bytes>>, UpgradeError> {
    let headers = request.headers();
    if request.method() != Method::GET || request.version() != Version::HTTP_11 {
        return Err(UpgradeError::Invalid("a WebSocket is opened by GET over HTTP/1.1"));
    }
    if !has_token(headers, &CONNECTION, "upgrade") {
        return Err(UpgradeError::Invalid("`Connection: Upgrade` is missing"));
    }
    let version = headers.get(SEC_WEBSOCKET_VERSION);
    if version.is_none_or(|version| version != VERSION) {
        return Err(UpgradeError::Version);
    }
    let key = headers.get(SEC_WEBSOCKET_KEY).map(HeaderValue::as_bytes);
    let accept_key = key
        .filter(|key| is_valid_key(key))
        .and_then(|key| HeaderValue::from_str(&derive_accept_key(key)).ok())
        .ok_or(UpgradeError::Invalid("`Sec-WebSocket-Key` is not 16 bytes in base64"))?;
    let mut response = Response::new(Full::default());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept_key);
    Ok(response)
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .any(|item| item.trim().eq_ignore_ascii_case(token))
}

fn is_valid_key(key: &[u8]) -> bool {
    base64::prelude::BASE64_STANDARD.decode(key).is_ok_and(|nonce| nonce.len() == 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(modify: impl FnOnce(&mut http::Request<()>)) -> http::Request<()> {
        let mut request = http::Request::get("/v1/opamp")
            .header("host", "ampora.example:4320")
            .header("connection", "keep-alive, Upgrade")
            .header("upgrade", "WebSocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
            .body(())
            .unwrap();
        modify(&mut request);
        request
    }

    fn status(modify: impl FnOnce(&mut http::Request<()>)) -> u16 {
        let result = accept(&request(modify));
        let response = result.unwrap_or_else(UpgradeError::into_response);
        response.status().as_u16()
    }

    #[test]
    fn accept_key_matches_the_rfc_example() {
        let response = accept(&request(|_| {})).unwrap();
        let accept_key = response.headers().get(SEC_WEBSOCKET_ACCEPT);
        assert_eq!(accept_key.map(HeaderValue::as_bytes), Some(&b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo="[..]));
        assert!(!response.headers().contains_key("sec-websocket-extensions"));
    }

    #[test]
    fn invalid_upgrades_are_refused() {
        let set = |name: &'static str, value: &'static str| {
            move |request: &mut http::Request<()>| {
                let value = HeaderValue::from_static(value);
                request.headers_mut().insert(name, value);
            }
        };
        assert_eq!(status(set("sec-websocket-version", "8")), 426);
        assert_eq!(status(set("sec-websocket-key", "short")), 400);
        assert_eq!(status(set("connection", "close")), 400);
        assert_eq!(status(|request| *request.method_mut() = Method::POST), 400);
        assert_eq!(status(|request| *request.version_mut() = Version::HTTP_10), 400);
    }
}
