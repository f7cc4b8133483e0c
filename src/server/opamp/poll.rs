//! Handles polls, the requests of agents that use plain HTTP.
//!
//! This module reads and decompresses the request body, enforces its size and time limits, and encodes the reply.

use ampora_base::net::limits::QuotaKey;
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::tasks::Tasks;
use bytes::{Bytes, BytesMut};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};

use super::budget::{LARGE_BYTES, Reservation};
use super::coding::{self, Coding, GunzipError};
use super::exchange::{AgentHandler, ClientInfo, RetryAfter};
use super::listener::OpampListener;
use super::reply;

/// Larger compressed bodies are decompressed on a blocking thread, and so are those that expand to a large message.
const DECOMPRESS_INLINE_BYTES: usize = 2 * 1024;

pub(super) struct PollOutcome {
    pub(super) response: Response<Full<Bytes>>,
    /// Whether the request was malformed.
    pub(super) is_malformed: bool,
}

/// Answers one poll.
pub(super) async fn respond<A: AgentHandler>(
    shared: &OpampListener<A>,
    client: ClientInfo,
    request: Request<Incoming>,
) -> PollOutcome {
    let accepts_gzip = coding::accepts_gzip(request.headers());
    // Finding the quota key takes a lookup. A small message, such as a heartbeat, uses no budget and needs no key.
    let is_small = request.body().size_hint().upper().is_some_and(|bytes| bytes <= LARGE_BYTES as u64)
        && coding::of_request(request.headers()) == Some(Coding::Identity);
    let quota_key = if is_small { QuotaKey::default() } else { shared.handler.quota_key(&client) };
    let (body, _reservation) = match read_body(shared, shared.budget.reservation(quota_key), request).await {
        Ok(read) => read,
        Err(error) => return PollOutcome { response: error.into_response(), is_malformed: true },
    };
    let response = match shared.handler.poll(client, body).await {
        Ok(response) => response,
        Err(RetryAfter(seconds)) => return PollOutcome { response: reply::unanswered(seconds), is_malformed: false },
    };
    if response.bytes.len() > shared.limits.message_bytes_max {
        // The handler should never exceed the limit. If it does, drop the reply.
        count_rejected(RejectReason::Oversize);
        tracing::error!(bytes = response.bytes.len(), "a reply beyond the limit was not sent");
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return PollOutcome { response: reply::text(status, "the reply is too large"), is_malformed: false };
    }
    let compressed = if accepts_gzip { coding::gzip(&response.bytes) } else { None };
    let is_compressed = compressed.is_some();
    let body = compressed.unwrap_or(response.bytes);
    PollOutcome { response: reply::protobuf(body, is_compressed), is_malformed: response.malformed }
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
    /// Counts the rejection and builds its response.
    fn into_response(self) -> Response<Full<Bytes>> {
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
        response
    }
}

async fn read_body<A: AgentHandler>(
    shared: &OpampListener<A>,
    mut reservation: Reservation,
    request: Request<Incoming>,
) -> Result<(Bytes, Reservation), BodyError> {
    let limit = shared.limits.message_bytes_max;
    let coding = coding::of_request(request.headers()).ok_or(BodyError::UnknownCoding)?;
    if content_length(request.headers()).is_some_and(|bytes| bytes > limit as u64) {
        return Err(BodyError::TooLarge);
    }
    let reading = async {
        let body = collect_body(&mut reservation, request.into_body(), limit).await?;
        match coding {
            Coding::Identity => Ok((body, reservation)),
            Coding::Gzip => decompress(&shared.tasks, reservation, body, limit).await.map_err(|why| match why {
                GunzipError::Broken => BodyError::BrokenGzip,
                GunzipError::TooLarge => BodyError::TooLarge,
            }),
        }
    };
    tokio::time::timeout(shared.limits.body_timeout, reading).await.map_err(|_| BodyError::TooSlow)?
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
        reservation.reserve(total_bytes).await;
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

async fn decompress(
    tasks: &Tasks,
    mut reservation: Reservation,
    compressed: Bytes,
    limit: usize,
) -> Result<(Bytes, Reservation), GunzipError> {
    if compressed.len() <= DECOMPRESS_INLINE_BYTES {
        match coding::gunzip(&compressed, limit.min(LARGE_BYTES)) {
            Err(GunzipError::TooLarge) => {}
            small => return Ok((small?, reservation)),
        }
    }
    // The decompressed size is unknown, so reserve the maximum.
    reservation.reserve(limit).await;
    // The job owns the reservation, because it runs to its end even if the client disconnects.
    let decompressing = tasks.spawn_blocking(move || {
        let body = coding::gunzip(&compressed, limit)?;
        reservation.shrink_to(body.len());
        Ok((body, reservation))
    });
    decompressing.await.unwrap_or(Err(GunzipError::Broken))
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::budget::tests::{budget, exhaust, reservation};

    #[tokio::test]
    async fn a_tiny_body_that_expands_to_a_large_message_waits_for_the_budget() {
        let (budget, tasks) = (budget(), Tasks::new());
        let others = exhaust(&budget, "a", 2 * LARGE_BYTES);
        let [small, large] = [LARGE_BYTES, 2 * LARGE_BYTES].map(|bytes| {
            let compressed = coding::gzip(&vec![0; bytes]).unwrap();
            assert!(compressed.len() <= DECOMPRESS_INLINE_BYTES);
            decompress(&tasks, reservation(&budget, "a"), compressed, 1 << 20)
        });
        assert!(small.now_or_never().is_some());
        let mut large = Box::pin(large);
        assert!((&mut large).now_or_never().is_none() && tasks.running_count() == 0);
        drop(others);
        assert_eq!(large.await.unwrap().0.len(), 2 * LARGE_BYTES);
    }
}
