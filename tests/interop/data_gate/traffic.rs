//! The two ends of the collectors' pipelines: applications that send spans and log records, and a backend.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// The time between two requests of a sender.
const TICK: Duration = Duration::from_millis(500);

/// The items of each signal in a request.
const ITEMS: u32 = 50;

/// When the applications send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    Steady,
    /// For one second out of seven.
    Bursts,
    Nothing,
    /// Steadily, but only to collectors that are no canaries, as senders with long connections do after a restart.
    AvoidsCanaries,
}

/// A backend and its senders. All of them stop when it is dropped.
pub(super) struct Traffic {
    /// The address of the backend. It answers 401 unless the header `x-tenant` begins with `known`.
    pub(super) backend: SocketAddr,
    is_backend_down: Arc<AtomicBool>,
    accepted: Arc<AtomicU32>,
    pattern: watch::Sender<Pattern>,
    runtime: Runtime,
}

impl Traffic {
    pub(super) fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (backend, is_backend_down) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let is_down = Arc::clone(&is_backend_down);
        let receive = move |headers: HeaderMap, _: Bytes| {
            let status = match headers.get("x-tenant") {
                _ if is_down.load(Ordering::Relaxed) => StatusCode::SERVICE_UNAVAILABLE,
                Some(tenant) if tenant.as_bytes().starts_with(b"known") => StatusCode::OK,
                _ => StatusCode::UNAUTHORIZED,
            };
            std::future::ready((status, [(CONTENT_TYPE, "application/x-protobuf")]))
        };
        runtime.spawn(axum::serve(listener, Router::new().fallback(receive)).into_future());
        Self {
            backend,
            is_backend_down,
            accepted: Arc::default(),
            pattern: watch::Sender::new(Pattern::Steady),
            runtime,
        }
    }

    /// Adds an application that sends to the collector at this port. It gives up a request that fails.
    pub(super) fn send_to(&self, port: u16, is_canary: bool) {
        let (pattern, client) = (self.pattern.subscribe(), ampora_test_kit::http_client());
        let accepted = Arc::clone(&self.accepted);
        self.runtime.spawn(async move {
            let mut ticks = tokio::time::interval(TICK);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            for tick in (0..14).cycle() {
                ticks.tick().await;
                let sends = match *pattern.borrow() {
                    Pattern::Steady => true,
                    Pattern::Bursts => tick < 2,
                    Pattern::Nothing => false,
                    Pattern::AvoidsCanaries => !is_canary,
                };
                for (signal, body) in sends.then(requests).into_iter().flatten() {
                    let request = client.post(format!("http://127.0.0.1:{port}/v1/{signal}"));
                    if request.json(&body).send().await.is_ok_and(|response| response.status().is_success()) {
                        accepted.fetch_add(ITEMS, Ordering::Relaxed);
                    }
                }
            }
        });
    }

    /// Returns the number of spans and log records that the collectors have accepted.
    pub(super) fn accepted(&self) -> u32 {
        self.accepted.load(Ordering::Relaxed)
    }

    pub(super) fn set_pattern(&self, pattern: Pattern) {
        self.pattern.send_replace(pattern);
    }

    pub(super) fn set_backend_down(&self, is_down: bool) {
        self.is_backend_down.store(is_down, Ordering::Relaxed);
    }
}

fn requests() -> [(&'static str, Value); 2] {
    let span = |_| {
        let (trace, span) = (hex::encode(rand::random::<[u8; 16]>()), hex::encode(rand::random::<[u8; 8]>()));
        json!({"traceId": trace, "spanId": span, "name": "checkout"})
    };
    let spans: Vec<_> = (0..ITEMS).map(span).collect();
    let records = vec![json!({"body": {"stringValue": "paid"}}); ITEMS as usize];
    [
        ("traces", json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]})),
        ("logs", json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})),
    ]
}
