//! Serves the admin and metrics listeners: limits the resources that a client can hold, and lets requests in progress
//! finish at shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ampora_base::net::limits::{ConnectionSlot, ConnectionSlots, CutReason, count_cut};
use ampora_base::net::{self, ConnectionAcceptor, HttpLimits};
use ampora_base::tasks::Tasks;
use axum::Router;
use axum::body::Body;
use axum::response::Response;
use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderValue, Request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::net::{TcpListener, TcpStream};
use tower::ServiceExt;

use crate::http::browser::Ingress;
use crate::http::extract::ClientAddr;
use crate::http::refusal_log;
use crate::http::request_layer::Authenticated;
use crate::resources::events;

/// Maximum number of connections: enough for 1000 event streams and as many other clients. Above this limit, the
/// connection that has been idle longest is closed.
const CONNECTIONS_MAX: usize = 2048;

/// Timeout for the TLS handshake and for the head of each request.
const HEADERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a request head: 8 KiB of path and query, a token, and proxy headers.
const HEADER_BYTES_MAX: usize = 64 * 1024;

/// Idle timeout of HTTP/2 connections.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// A client that reads no response data for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of consecutive unauthenticated requests after which a connection is closed. This is
/// enough for a dashboard page with its assets, or for some minutes of probes.
const ANONYMOUS_REQUESTS_MAX: u32 = 64;

/// Serves `router` on `listener` until `tasks` is stopped.
pub fn serve(listener: TcpListener, acceptor: ConnectionAcceptor, router: Router, tasks: &Tasks) {
    refusal_log::register_counters();
    let slots = ConnectionSlots::new(acceptor.listener(), CONNECTIONS_MAX);
    let log_accept_error = |error: &std::io::Error| {
        tracing::warn!(%error, "failed to accept an admin connection");
    };
    let connection_tasks = tasks.clone();
    net::accept(listener, tasks, log_accept_error, move |stream, peer| {
        let Some(slot) = slots.take(peer.ip()) else {
            return;
        };
        let acceptor = acceptor.clone();
        let router = router.clone();
        let tasks = connection_tasks.clone();
        connection_tasks.spawn(async move {
            let evicted = slot.evicted();
            tokio::select! {
                () = serve_connection(stream, peer, slot, acceptor, router, &tasks) => {}
                () = evicted.cancelled() => {}
            }
        });
    });
}

async fn serve_connection(
    stream: TcpStream,
    peer: SocketAddr,
    slot: ConnectionSlot,
    acceptor: ConnectionAcceptor,
    router: Router,
    tasks: &Tasks,
) {
    let listener_name = acceptor.listener();
    let handshake = acceptor.establish(stream, peer, |_| true);
    let established = tokio::select! {
        established = tokio::time::timeout(HEADERS_TIMEOUT, handshake) => established,
        () = tasks.stopping().cancelled_owned() => return,
    };
    let established = match established {
        Ok(Ok(established)) => established,
        Ok(Err(why)) => {
            let cause = std::error::Error::source(&why).map(ToString::to_string);
            tracing::debug!(client.address = %peer.ip(), cause, "admin connection handshake failed: {why}");
            return;
        }
        Err(_) => return count_cut(listener_name, CutReason::Silent),
    };
    let slot = Arc::new(slot);
    let direct_client = established.client;
    let ingress = Ingress { is_tls: !acceptor.is_plaintext(), is_trusted_proxy: acceptor.is_trusted(direct_client) };
    let anonymous_streak = Arc::new(AtomicU32::new(0));
    let handler = move |request: Request<Incoming>| {
        let mut request = request.map(Body::new);
        let client = ClientAddr(acceptor.client_address(direct_client, request.headers()));
        request.extensions_mut().insert(client);
        request.extensions_mut().insert(ingress);
        let response_future = router.clone().oneshot(request);
        let slot = slot.clone();
        let anonymous_streak = anonymous_streak.clone();
        async move {
            let busy = BusyGuard::new(slot);
            match response_future.await {
                Ok(response) => busy.extend_for_stream(limit_anonymous_requests(response, &anonymous_streak)),
                Err(never) => match never {},
            }
        }
    };
    let limits = HttpLimits {
        head_timeout: HEADERS_TIMEOUT,
        head_bytes: HEADER_BYTES_MAX,
        idle_timeout: IDLE_TIMEOUT,
        write_timeout: WRITE_TIMEOUT,
        listener: listener_name,
    };
    let result = net::serve_http(established.stream, established.protocol, handler, limits, tasks).await;
    if let Err(error) = result {
        if error.is_timeout() {
            count_cut(listener_name, CutReason::Silent);
        }
        tracing::debug!(%error, client.address = %direct_client, "admin connection failed");
    }
}

/// Adds `Connection: close` after too many consecutive unauthenticated requests.
fn limit_anonymous_requests(mut response: Response, anonymous_streak: &AtomicU32) -> Response {
    if response.extensions().get::<Authenticated>().is_some() {
        anonymous_streak.store(0, Ordering::Relaxed);
    } else if anonymous_streak.fetch_add(1, Ordering::Relaxed) + 1 >= ANONYMOUS_REQUESTS_MAX {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    response
}

/// Protects a connection from eviction while it serves a request.
struct BusyGuard(Arc<ConnectionSlot>);

impl BusyGuard {
    fn new(slot: Arc<ConnectionSlot>) -> Self {
        slot.begin_request();
        Self(slot)
    }

    /// Holds the guard until an event stream ends. Otherwise its connection would look idle and be evicted first.
    fn extend_for_stream(self, response: Response) -> Response {
        if response.headers().get(CONTENT_TYPE).is_none_or(|media| media != events::MEDIA_TYPE) {
            return response;
        }
        let keep_guard_alive = move |frame| {
            let _busy = &self;
            frame
        };
        response.map(|body| Body::new(body.map_frame(keep_guard_alive)))
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.end_request();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_unauthenticated_requests_close_the_connection() {
        let anonymous_streak = AtomicU32::new(0);
        let closes = |is_authenticated: bool| {
            let mut response = Response::new(Body::empty());
            if is_authenticated {
                response.extensions_mut().insert(Authenticated);
            }
            limit_anonymous_requests(response, &anonymous_streak).headers().contains_key(CONNECTION)
        };
        for _ in 0..3 {
            assert!((1..ANONYMOUS_REQUESTS_MAX).all(|_| !closes(false)));
            assert!(!closes(true), "a valid token resets the count");
        }
        assert!((1..ANONYMOUS_REQUESTS_MAX).all(|_| !closes(false)));
        assert!(closes(false));
    }
}
