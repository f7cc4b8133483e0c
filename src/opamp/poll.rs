//! Handles polls, the requests of agents that use plain HTTP.
//!
//! This module reads and decompresses the request body, enforces its size and time limits, and encodes the reply.

use ampora_base::telemetry::frames::{RejectReason, count_rejected};
use bytes::{Bytes, BytesMut};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};

use super::budget::Reservation;
use super::coding::{self, Coding, GunzipError};
use super::exchange::{AgentHandler, ClientInfo, RetryAfter};
use super::listener::OpampListener;
use super::reply;

/// Larger compressed bodies are decompressed on a blocking thread. Gzip expands data by a factor of at most 1032, so
/// smaller bodies take about 2 ms at worst.
const DECOMPRESS_INLINE_BYTES: usize = 2 * 1024;

/// Answers one poll. Also returns whether the request was malformed.
pub(super) async fn respond<A: AgentHandler>(
    shared: &OpampListener<A>,
    client: ClientInfo,
    request: Request<Incoming>,
) -> (Response<Full<Bytes>>, bool) {
    let accepts_gzip = coding::accepts_gzip(request.headers());
    let mut reservation = shared.budget.reservation();
    let body = match read_body(shared, &mut reservation, request).await {
        Ok(body) => body,
        Err(error) => return error.into_response(),
    };
    let response = match shared.handler.poll(client, body).await {
        Ok(response) => response,
        Err(RetryAfter(seconds)) => return (reply::unanswered(seconds), false),
    };
    if response.bytes.len() > shared.limits.message_bytes_max {
        // The handler should never exceed the limit. If it does, drop the reply.
        count_rejected(RejectReason::Oversize);
        tracing::error!(bytes = response.bytes.len(), "a reply beyond the limit was not sent");
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return (reply::text(status, "the reply is too large"), false);
    }
    let compressed = if accepts_gzip { coding::gzip(&response.bytes) } else { None };
    let is_compressed = compressed.is_some();
    let body = compressed.unwrap_or(response.bytes);
    (reply::protobuf(body, is_compressed), response.malformed)
}

/// The reason why a request body was refused.
#[derive(Clone, Copy, Debug)]
enum BodyError {
    TooLarge,
    UnknownCoding,
    BrokenGzip,
    BrokenBody,
    TooSlow,
}

impl BodyError {
    /// Counts the rejection and builds its response. The flag is always `true`: the request counts as malformed.
    fn into_response(self) -> (Response<Full<Bytes>>, bool) {
        let (reason, response) = match self {
            Self::TooLarge => (
                RejectReason::Oversize,
                reply::text_and_close(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    "the message is larger than opamp.max_message_bytes",
                ),
            ),
            Self::UnknownCoding => (
                RejectReason::Malformed,
                reply::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Content-Encoding must be gzip or identity"),
            ),
            Self::BrokenGzip => {
                (RejectReason::Malformed, reply::text(StatusCode::BAD_REQUEST, "the body is not valid gzip"))
            }
            Self::BrokenBody => {
                (RejectReason::Malformed, reply::text_and_close(StatusCode::BAD_REQUEST, "the body ended early"))
            }
            Self::TooSlow => {
                (RejectReason::Malformed, reply::text_and_close(StatusCode::REQUEST_TIMEOUT, "the body took too long"))
            }
        };
        count_rejected(reason);
        (response, true)
    }
}

async fn read_body<A: AgentHandler>(
    shared: &OpampListener<A>,
    reservation: &mut Reservation,
    request: Request<Incoming>,
) -> Result<Bytes, BodyError> {
    let limit = shared.limits.message_bytes_max;
    let coding = coding::of_request(request.headers()).ok_or(BodyError::UnknownCoding)?;
    if content_length(request.headers()).is_some_and(|bytes| bytes > limit as u64) {
        return Err(BodyError::TooLarge);
    }
    let collecting = collect_body(reservation, request.into_body(), limit);
    let body = tokio::time::timeout(shared.limits.body_timeout, collecting).await.map_err(|_| BodyError::TooSlow)??;
    match coding {
        Coding::Identity => Ok(body),
        Coding::Gzip => decompress(shared, reservation, body, limit).await,
    }
}

async fn collect_body(reservation: &mut Reservation, mut body: Incoming, limit: usize) -> Result<Bytes, BodyError> {
    let mut first_chunk = Bytes::new();
    let mut joined = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| BodyError::BrokenBody)?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        let total_bytes = first_chunk.len() + joined.len() + data.len();
        if total_bytes > limit {
            return Err(BodyError::TooLarge);
        }
        reservation.reserve(total_bytes as u64).await;
        // Most bodies arrive in one chunk, which needs no copy.
        if first_chunk.is_empty() && joined.is_empty() {
            first_chunk = data;
        } else {
            joined.extend_from_slice(&std::mem::take(&mut first_chunk));
            joined.extend_from_slice(&data);
        }
        if body.is_end_stream() {
            break;
        }
    }
    Ok(if joined.is_empty() { first_chunk } else { joined.freeze() })
}

async fn decompress<A: AgentHandler>(
    shared: &OpampListener<A>,
    reservation: &mut Reservation,
    compressed: Bytes,
    limit: usize,
) -> Result<Bytes, BodyError> {
    let decompressed = if compressed.len() <= DECOMPRESS_INLINE_BYTES {
        coding::gunzip(&compressed, limit)
    } else {
        // The decompressed size is unknown, so reserve the maximum.
        reservation.reserve(limit as u64).await;
        let decompressing = shared.tasks.spawn_blocking(move || coding::gunzip(&compressed, limit));
        decompressing.await.unwrap_or(Err(GunzipError::Broken))
    };
    decompressed.map_err(|why| match why {
        GunzipError::Broken => BodyError::BrokenGzip,
        GunzipError::TooLarge => BodyError::TooLarge,
    })
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}
