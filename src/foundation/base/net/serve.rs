//! Serves HTTP/1.1 or HTTP/2 on an accepted connection, with limits on time and memory.

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::CONNECTION;
use http::{HeaderMap, Request, Response};
use hyper::body::{Body, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

use super::linger::Linger;
use super::stream::MaybeTlsStream;
use crate::net::limits::WriteTimeout;
use crate::tasks::Tasks;

/// The maximum number of concurrent requests on an HTTP/2 connection. The limit is high because a proxy sends the
/// requests of many agents over one connection.
const STREAMS_MAX: u32 = 128;

/// The HTTP/2 flow control window of a stream.
const STREAM_WINDOW_BYTES: u32 = 64 * 1024;

/// The HTTP/2 flow control window of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;

/// The send buffer size of an HTTP/2 stream.
const STREAM_SEND_BYTES: usize = 64 * 1024;

/// The time limit for the graceful shutdown of an HTTP/2 connection.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTP/2 connection is closed after this many consecutive responses with `Connection: close`.
const CONSECUTIVE_CLOSES_MAX: u32 = 32;

/// The HTTP version of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpVersion {
    /// HTTP/1.1. `WebSocket` upgrades are supported only in this version.
    Http1,
    /// HTTP/2, negotiated by ALPN.
    Http2,
}

/// The limits of one connection.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// The time limit for a request line and its headers, counted from the previous response.
    pub head_timeout: Duration,
    /// The maximum size of a request line and its headers.
    pub head_bytes: usize,
    /// An HTTP/2 connection without traffic for this long is closed.
    pub idle_timeout: Duration,
    /// A connection is closed if a write makes no progress for this long.
    pub write_timeout: Duration,
    /// The name of the listener in metrics.
    pub listener: &'static str,
}

/// The underlying stream of an HTTP/1.1 connection. After an upgrade, the WebSocket takes ownership of it.
pub type UpgradableStream = Linger<WriteTimeout<MaybeTlsStream>>;

/// Serves a connection until it is closed or upgraded. When `tasks` is stopped, requests in
/// progress are completed first.
///
/// # Errors
/// Fails if the peer violates the protocol or the connection is lost.
pub async fn serve_http<A, F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    protocol: HttpVersion,
    handler: A,
    limits: HttpLimits,
    tasks: &Tasks,
) -> Result<(), hyper::Error>
where
    A: Fn(Request<Incoming>) -> F + Send + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let close_counter = Arc::new(CloseCounter::default());
    let close_requested = close_counter.close_requested.clone();
    let service = service_fn(move |request| {
        let handling = handler(request);
        let close_counter = close_counter.clone();
        async move {
            let mut response = handling.await;
            if protocol == HttpVersion::Http2 {
                close_counter.observe(response.headers_mut());
            }
            Ok::<_, Infallible>(response)
        }
    });
    let stopping = tasks.stopping();
    let stream = WriteTimeout::new(stream, limits.write_timeout, limits.listener);
    match protocol {
        HttpVersion::Http1 => {
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(limits.head_timeout)
                .max_buf_size(limits.head_bytes)
                .serve_connection(TokioIo::new(Linger::new(stream)), service)
                .with_upgrades();
            let mut connection = pin!(connection);
            tokio::select! {
                result = &mut connection => result,
                () = stopping.cancelled() => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            }
        }
        HttpVersion::Http2 => {
            let traffic = Arc::new(AtomicU64::new(0));
            let counting_stream = CountingStream { stream, bytes: traffic.clone() };
            let connection = http2::Builder::new(TaskExecutor(tasks.clone()))
                .timer(TokioTimer::new())
                .max_concurrent_streams(STREAMS_MAX)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .max_send_buf_size(STREAM_SEND_BYTES)
                .max_header_list_size(u32::try_from(limits.head_bytes).unwrap_or(u32::MAX))
                .serve_connection(TokioIo::new(counting_stream), service);
            let mut connection = pin!(connection);
            tokio::select! {
                result = &mut connection => return result,
                () = wait_until_idle(&traffic, limits.idle_timeout) => {}
                () = close_requested.cancelled() => {}
                () = stopping.cancelled() => {}
            }
            connection.as_mut().graceful_shutdown();
            // A stalled peer must not keep the connection open.
            let shutdown = tokio::time::timeout(SHUTDOWN_TIMEOUT, connection);
            shutdown.await.unwrap_or(Ok(()))
        }
    }
}

/// Emulates `Connection: close` for HTTP/2, which has no such header. A proxy multiplexes many
/// clients on one connection, so the connection is closed only after many consecutive responses ask for it.
#[derive(Debug, Default)]
struct CloseCounter {
    consecutive: AtomicU32,
    close_requested: CancellationToken,
}

impl CloseCounter {
    /// Removes the `Connection` header from a response, and counts the response if it asks to close.
    fn observe(&self, headers: &mut HeaderMap) {
        let connection_header = headers.remove(CONNECTION);
        if connection_header.is_none_or(|value| value != "close") {
            self.consecutive.store(0, Ordering::Relaxed);
        } else if self.consecutive.fetch_add(1, Ordering::Relaxed) + 1 >= CONSECUTIVE_CLOSES_MAX {
            self.close_requested.cancel();
        }
    }
}

/// Waits until the counter `bytes` has not changed for `timeout`. Noticing this can take up to twice that long.
async fn wait_until_idle(bytes: &AtomicU64, timeout: Duration) {
    let mut previous = None;
    loop {
        let current = bytes.load(Ordering::Relaxed);
        if previous.replace(current) == Some(current) {
            return;
        }
        tokio::time::sleep(timeout).await;
    }
}

/// Spawns the tasks of an HTTP/2 connection in a [`Tasks`] group.
#[derive(Clone, Debug)]
pub struct TaskExecutor(pub Tasks);

impl<F> hyper::rt::Executor<F> for TaskExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        self.0.spawn(future);
    }
}

/// A stream that counts the bytes that are read and written.
#[derive(Debug)]
struct CountingStream<S> {
    stream: S,
    bytes: Arc<AtomicU64>,
}

impl<S> CountingStream<S> {
    fn count(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountingStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.count(buf.filled().len() - before);
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountingStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        if let Poll::Ready(Ok(bytes)) = &written {
            self.count(*bytes);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn consecutive_close_responses_end_an_http2_connection() {
        let close_counter = CloseCounter::default();
        let respond = |close: bool| {
            let mut headers = HeaderMap::new();
            if close {
                headers.insert(CONNECTION, HeaderValue::from_static("close"));
            }
            close_counter.observe(&mut headers);
            assert!(headers.is_empty(), "`Connection` should be removed");
            close_counter.close_requested.is_cancelled()
        };
        for _ in 0..10 {
            assert!((1..CONSECUTIVE_CLOSES_MAX).all(|_| !respond(true)));
            assert!(!respond(false), "a normal response resets the count");
        }
        assert!((1..CONSECUTIVE_CLOSES_MAX).all(|_| !respond(true)));
        assert!(respond(true));
    }
}
