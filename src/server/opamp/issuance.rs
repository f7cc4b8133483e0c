//! Receives the requests by which hosts get credentials.
//!
//! The token is in the body, so a request counts as anonymous: it uses none of the agents' capacity, and its connection
//! is closed afterwards.

use std::net::IpAddr;

use ampora_base::net::limits::{QuotaKey, SharedLimit};
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_credentials::issuance;
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;

use super::exchange::{AgentHandler, CredentialRequest, Denial};
use super::listener::HttpConnection;
use super::reply;

/// The maximum size of a request, which holds a JWT and a certificate request.
const BODY_BYTES_MAX: usize = 64 * 1024;

/// The maximum number of requests in progress.
const REQUESTS_MAX: usize = 256;

/// One network's share of [`REQUESTS_MAX`].
const SHARE_PERCENT: usize = 25;

/// Returns the limit on the requests in progress.
pub(super) fn limit() -> SharedLimit {
    SharedLimit::new(REQUESTS_MAX, SHARE_PERCENT)
}

/// Answers one request.
pub(super) async fn respond<A: AgentHandler>(
    connection: &HttpConnection<A>,
    client: IpAddr,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let shared = &connection.shared;
    connection.refund();
    if request.method() != Method::POST {
        return reply::text_and_close(StatusCode::METHOD_NOT_ALLOWED, "use POST");
    }
    let Some(_permit) = shared.credential_requests.take(QuotaKey::of(None, Some(client))) else {
        count_rejected(RejectReason::Overload);
        return reply::overloaded(1);
    };
    let (head, body) = request.into_parts();
    let reading = tokio::time::timeout(shared.limits.request_timeout, Limited::new(body, BODY_BYTES_MAX).collect());
    let Ok(Ok(body)) = reading.await else {
        count_rejected(RejectReason::Malformed);
        return reply::text_and_close(StatusCode::BAD_REQUEST, "the body exceeds 64 KiB, or did not arrive in time");
    };
    let request = CredentialRequest {
        client,
        headers: &head.headers,
        certificate_check: connection.certificate_check.as_ref(),
        can_use_certificate: connection.can_use_certificate(&head.headers),
        body: body.to_bytes(),
    };
    let (status, content_type, body, retry_after_seconds) = match shared.handler.issue(request).await {
        Ok(body) => (StatusCode::OK, issuance::CONTENT_TYPE, body, None),
        Err(Denial { status, text, retry_after_seconds }) => {
            (status, "text/plain; charset=utf-8", text.into_owned().into(), retry_after_seconds)
        }
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
    headers.extend(retry_after_seconds.map(|seconds| (RETRY_AFTER, HeaderValue::from(seconds))));
    response
}
