//! Serves the files of packages: `GET /v1/packages/{sha256}/{name}`, with one range (C-231 to C-234, RFC 9110 §14).

use std::io;
use std::net::IpAddr;
use std::ops::Range;

use ampora_base::observability::names;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, RANGE, RETRY_AFTER,
};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};

use crate::listener::HttpConnection;
use crate::otlp::ExportLimit;
use crate::{AgentHandler, reply};

/// The beginning of the path of every download.
pub const PACKAGES_PATH: &str = "/v1/packages/";

/// The lowest limit on concurrent downloads. Agents that are connected to other nodes may download here too.
const DOWNLOADS_MIN: usize = 256;

/// The value of `Retry-After` in a 503.
const RETRY_AFTER_SECONDS: u64 = 5;

/// The body of any response of the listener.
pub(super) type Body = Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;

/// Returns the limit on concurrent downloads. It only stops hosts that ignore the pacing of `concurrent_downloads`.
pub(super) fn limit(concurrent_downloads: u32) -> ExportLimit {
    ExportLimit::of_connections(DOWNLOADS_MIN.max(4 * concurrent_downloads as usize))
}

/// Answers a request for a path below [`PACKAGES_PATH`].
pub(super) async fn respond<A: AgentHandler>(
    connection: &HttpConnection<A>,
    client: IpAddr,
    request: Request<Incoming>,
) -> Response<Body> {
    let (outcome, response) = match serve(connection, client, request).await {
        Ok(response) => ("served", response),
        Err((outcome, response)) => (outcome, response.map(Either::Left)),
    };
    metrics::counter!(names::PACKAGE_REQUESTS, "outcome" => outcome).increment(1);
    response
}

async fn serve<A: AgentHandler>(
    connection: &HttpConnection<A>,
    client: IpAddr,
    request: Request<Incoming>,
) -> Result<Response<Body>, (&'static str, Response<Full<Bytes>>)> {
    let refusal = |outcome, status, text| {
        let mut response = reply::text_and_close(status, text);
        let wait = (status == StatusCode::SERVICE_UNAVAILABLE).then(|| (RETRY_AFTER, RETRY_AFTER_SECONDS.into()));
        response.headers_mut().extend(wait);
        (outcome, response)
    };
    let shared = &connection.shared;
    let (request, _) = request.into_parts();
    connection.refund();
    let sender = shared.handler.authenticate_export(client, &request.headers);
    let sender = sender.ok_or_else(|| refusal("auth", StatusCode::UNAUTHORIZED, "send the headers of the offer"))?;
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        return Err(refusal("malformed", StatusCode::METHOD_NOT_ALLOWED, "use GET"));
    }
    let sha256 = request.uri.path().strip_prefix(PACKAGES_PATH).and_then(|rest| rest.split_once('/')?.0.parse().ok());
    let found =
        shared.handler.packages().zip(sha256).and_then(|(store, sha256)| Some((store, sha256, store.size_of(sha256)?)));
    let (store, sha256, size) =
        found.ok_or_else(|| refusal("unknown", StatusCode::NOT_FOUND, "no package has this file"))?;
    let range = request.headers.get(RANGE).and_then(|value| parse_range(value.to_str().ok()?, size));
    if range.as_ref().is_some_and(Range::is_empty) {
        let mut refused = refusal("malformed", StatusCode::RANGE_NOT_SATISFIABLE, "the file is shorter");
        refused.1.headers_mut().extend(header(format!("bytes */{size}")).map(|value| (CONTENT_RANGE, value)));
        return Err(refused);
    }
    let permit = shared
        .downloads
        .take(&sender, 1)
        .ok_or_else(|| refusal("overload", StatusCode::SERVICE_UNAVAILABLE, "too many downloads"))?;
    connection.end_first_request();
    let sent = range.clone().unwrap_or(0..size);
    let chunks = store.read(sha256, sent.clone()).await;
    let chunks = chunks
        .ok_or_else(|| refusal("unavailable", StatusCode::GONE, "no node has this file: upload the package again"))?;
    // A node that stops does not wait for downloads. Their hosts resume them elsewhere.
    let frames = chunks.take_until(shared.tasks.stopping().cancelled_owned()).map_ok(move |chunk| {
        let _held = &permit;
        Frame::data(chunk)
    });
    let frames = if request.method == Method::HEAD { stream::empty().boxed() } else { frames.boxed() };
    let mut response = Response::new(Either::Right(StreamBody::new(frames)));
    *response.status_mut() = if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let headers = response.headers_mut();
    headers.insert(CONTENT_LENGTH, (sent.end - sent.start).into());
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-transform"));
    let part = range.and_then(|range| header(format!("bytes {}-{}/{size}", range.start, range.end - 1)));
    // The content of a path never changes, so `If-Range` needs no check.
    headers.extend(header(format!("\"{sha256}\"")).map(|value| (ETAG, value)));
    headers.extend(part.map(|value| (CONTENT_RANGE, value)));
    Ok(response)
}

fn header(text: String) -> Option<HeaderValue> {
    text.try_into().ok()
}

/// Parses a `Range` header with a single range. The result is empty if the range lies outside the file, and `None` for
/// any other header, which is then ignored.
fn parse_range(text: &str, size: u64) -> Option<Range<u64>> {
    match text.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", suffix) => Some(size.saturating_sub(suffix.parse().ok()?)..size),
        (first, "") => Some(first.parse().ok()?..size),
        (first, last) => {
            let first: u64 = first.parse().ok()?;
            let last: u64 = last.parse().ok()?;
            (first <= last).then(|| first..size.min(last.saturating_add(1)))
        }
    }
}
