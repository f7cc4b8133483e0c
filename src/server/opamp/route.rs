//! Routes a request to the polling or the WebSocket transport, to the receiver of telemetry or to the issuer of
//! credentials, or rejects it (C-002 to C-009).

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::refusals::{log_refusal, log_refusal_with};
use ampora_proto::excerpt::excerpt;
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE, ORIGIN};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version};
use http_body_util::{Either, Full};
use hyper::body::Incoming;

use crate::download;

use super::admission::Overloaded;
use super::exchange::{AgentHandler, ClientInfo};
use super::listener::{AdmissionPermit, HttpConnection};
use super::{handshake, issuance, otlp, poll, reply, socket};

/// A header that only browsers send.
const SEC_FETCH_SITE: &str = "sec-fetch-site";

/// The header in which some polling clients send their uid.
const INSTANCE_UID: &str = "opamp-instance-uid";

/// The maximum length of an unknown path in the log.
const PATH_BYTES_MAX: usize = 128;

/// Answers one request.
pub(super) async fn respond<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    request: Request<Incoming>,
) -> Response<download::Body> {
    if request.uri().path().starts_with(download::PACKAGES_PATH) && !is_from_browser(request.headers()) {
        return Box::pin(download::respond(connection, connection.client(request.headers()), request)).await;
    }
    respond_in_full(connection, request).await.map(Either::Left)
}

/// Answers any request but a download. The content type selects the transport (C-004, C-006).
async fn respond_in_full<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let headers = request.headers();
    let client = connection.client(headers);
    if is_from_browser(headers) {
        count_rejected(RejectReason::Auth);
        log_refusal(client, "it comes from a web page");
        return reply::text_and_close(
            StatusCode::FORBIDDEN,
            "requests from web pages are not allowed on the agents' port",
        );
    }
    // Requests with a wrong path or token are refused before admission and their connection is closed, so they use no
    // capacity.
    let path = request.uri().path();
    if path != connection.shared.limits.path {
        if let Some(kind) = otlp::kind_at(path) {
            // Boxed, so that the futures of polls stay small.
            return Box::pin(otlp::respond(connection, client, kind, request)).await;
        }
        // Log only requests that probably come from agents, because load balancers' health checks also use other paths.
        if is_protobuf(headers) || handshake::is_upgrade(headers) {
            log_refusal_with(client, "its path is not opamp.path", &excerpt(path, PATH_BYTES_MAX));
        }
        return reply::text_and_close(StatusCode::NOT_FOUND, "agents connect at opamp.path");
    }
    if has_media_type(headers, ampora_credentials::issuance::CONTENT_TYPE) {
        return Box::pin(issuance::respond(connection, client, request)).await;
    }
    let principal = match connection.shared.handler.authenticate(client, headers, connection.certificate_check.as_ref())
    {
        Ok(principal) => principal,
        Err(failure) => {
            connection.refund();
            log_refusal(client, failure.log_text(headers));
            return reply::denied(failure);
        }
    };
    let info = ClientInfo {
        client,
        connection: connection.number,
        principal,
        can_use_certificate: connection.can_use_certificate(headers),
        certificate_expiry: connection.certificate_expiry,
        server_url: connection.server_url(&request),
    };
    let permit = match connection.permit(&info) {
        Ok(permit) => permit,
        Err(refusal) => {
            report_deferred_poll(connection, headers, refusal);
            return reply::overloaded(refusal.retry_after_seconds);
        }
    };
    if is_protobuf(headers) {
        if request.method() != Method::POST {
            return reply::wrong_method();
        }
        return handle_poll(connection, info, request).await;
    }
    if handshake::is_upgrade(headers) {
        return upgrade(connection, permit, info, request).await;
    }
    match *request.method() {
        Method::POST => {
            reply::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, "the content type has to be application/x-protobuf")
        }
        Method::GET => reply::upgrade_required(),
        _ => reply::wrong_method(),
    }
}

/// Opens a WebSocket once the handler admits it.
async fn upgrade<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    permit: Arc<AdmissionPermit<A>>,
    info: ClientInfo,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let response = match handshake::accept(&request) {
        Ok(response) => response,
        Err(error) => return error.into_response(),
    };
    if !connection.shared.handler.admit_socket(&info).await {
        count_rejected(RejectReason::Overload);
        return reply::overloaded(connection.shared.refuse().retry_after_seconds);
    }
    socket::open(connection, permit, info, request);
    response
}

/// Reports a refused poll to the handler, so that the agent is not marked as stale while it waits to retry.
fn report_deferred_poll<A: AgentHandler>(connection: &HttpConnection<A>, headers: &HeaderMap, refusal: Overloaded) {
    let handler = &connection.shared.handler;
    let uid = headers.get(INSTANCE_UID).and_then(|uid| uid.to_str().ok());
    if let Some(uid) = uid {
        handler.poll_deferred(uid, Duration::from_secs(refusal.retry_after_seconds));
    }
}

async fn handle_poll<A: AgentHandler>(
    connection: &Arc<HttpConnection<A>>,
    info: ClientInfo,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    let client = info.client;
    // An HTTP/1.1 connection carries one poll at a time, so the limit on connections covers it.
    let mut permit = None;
    if request.version() == Version::HTTP_2 {
        permit = connection.shared.multiplexed_polls.take(connection.shared.handler.quota_key(&info));
        if permit.is_none() {
            count_rejected(RejectReason::Overload);
            let refusal = connection.shared.refuse();
            report_deferred_poll(connection, request.headers(), refusal);
            return reply::overloaded(refusal.retry_after_seconds);
        }
    }
    // HTTP/2 has no such header. It comes from proxies, which choose a node for each request.
    let must_close = request.version() < Version::HTTP_2 && connection.shared.handler.should_shed(connection.opened_at);
    let poll::PollOutcome { mut response, is_malformed } = poll::respond(&connection.shared, info, request).await;
    if must_close {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    if is_malformed {
        tracing::debug!(
            connection = connection.number,
            client.address = %client,
            "a poll is malformed"
        );
        tokio::time::sleep(connection.record_malformed(client)).await;
    }
    drop(permit);
    response
}

/// Whether the request comes from a browser, which sends at least one of these headers.
///
/// If tokens are not required, the port is protected only by being on a private network. Web pages must not reach
/// it through a browser in that network, even through DNS rebinding.
pub fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN) || headers.contains_key(SEC_FETCH_SITE)
}

/// Whether the content type is protobuf, ignoring parameters and case (C-005).
pub(super) fn is_protobuf(headers: &HeaderMap) -> bool {
    has_media_type(headers, reply::PROTOBUF)
}

fn has_media_type(headers: &HeaderMap, wanted: &str) -> bool {
    let value = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let media_type = value.and_then(|value| value.split(';').next());
    media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case(wanted))
}
