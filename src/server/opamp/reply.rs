//! The HTTP responses of the OpAMP listener.
//!
//! Errors are short plain text, because some clients mishandle large or compressed error bodies
//! (C-307).

use bytes::Bytes;
use http::header::{ALLOW, CONNECTION, CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER, UPGRADE, VARY};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::Full;

use super::exchange::AuthFailure;

/// The content type of requests and responses. Some clients compare it exactly.
pub(super) const PROTOBUF: &str = "application/x-protobuf";

/// Builds a plain text response.
pub(super) fn text(status: StatusCode, text: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from_static(text.as_bytes())));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

/// Builds a plain text response that closes the connection without reading the rest of the request.
pub(super) fn text_and_close(status: StatusCode, message: &'static str) -> Response<Full<Bytes>> {
    let mut response = text(status, message);
    let close = HeaderValue::from_static("close");
    response.headers_mut().insert(CONNECTION, close);
    response
}

/// Builds the 503 for a connection that was not admitted.
pub(super) fn overloaded(retry_after_seconds: u64) -> Response<Full<Bytes>> {
    let mut response = text_and_close(StatusCode::SERVICE_UNAVAILABLE, "too many connections, retry later");
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(retry_after_seconds));
    response
}

/// Builds the 503 for a poll that was forwarded to the node that owns the agent's session, but not answered.
pub(super) fn unanswered(retry_after_seconds: u64) -> Response<Full<Bytes>> {
    let mut response =
        text(StatusCode::SERVICE_UNAVAILABLE, "the node that serves this agent does not answer, retry later");
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(retry_after_seconds));
    response
}

/// Builds the response to a failed authentication.
pub(super) fn denied(failure: AuthFailure) -> Response<Full<Bytes>> {
    let text = match failure {
        AuthFailure::Unknown => "agents need an enrollment token: Authorization: Bearer amp_...",
        AuthFailure::Refused(reason) => reason,
        AuthFailure::TooMany(_) => "too many requests without a valid enrollment token, retry later",
    };
    let mut response = text_and_close(failure.status(), text);
    let (name, value) = failure.header();
    response.headers_mut().insert(name, value);
    response
}

/// Builds the 405 for an unsupported method.
pub(super) fn wrong_method() -> Response<Full<Bytes>> {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use POST, or GET with an upgrade");
    let allowed = HeaderValue::from_static("GET, POST");
    response.headers_mut().insert(ALLOW, allowed);
    response
}

/// Builds the 426 for a GET without an upgrade.
pub(super) fn upgrade_required() -> Response<Full<Bytes>> {
    let mut response =
        text(StatusCode::UPGRADE_REQUIRED, "agents connect here by WebSocket, or by POST of application/x-protobuf");
    let headers = response.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response
}

/// Builds the response to a successful poll.
pub(super) fn protobuf(body: Bytes, is_compressed: bool) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
    headers.insert(VARY, HeaderValue::from_static("Accept-Encoding"));
    if is_compressed {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}
