//! The two ends of the collectors' pipelines: applications that send, log and are scraped, and a backend.

use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::routing::{get, post};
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

/// The body of every log record that an application sends.
pub(crate) const MESSAGE: &str = "paid by zq7-customer";

/// When the applications send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    Steady,
    /// For one second out of seven.
    Bursts,
    Nothing,
    /// Steadily, but only to collectors that are no canaries, as senders with long connections do after a restart.
    AvoidsCanaries,
}

/// A backend and its senders. All of them stop when it is dropped.
pub(crate) struct Traffic {
    /// The address of the backend. It answers 401 unless the header `x-tenant` begins with `known`.
    /// Under `/metrics`, it has a hundred series to scrape.
    pub(crate) backend: SocketAddr,
    is_backend_down: Arc<AtomicBool>,
    accepted: Arc<AtomicU32>,
    refused: Arc<AtomicU32>,
    delivered: Arc<AtomicU32>,
    bytes: Arc<AtomicUsize>,
    pattern: watch::Sender<Pattern>,
    runtime: Runtime,
}

impl Traffic {
    pub(crate) fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (backend, is_backend_down) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let (delivered, bytes) = (Arc::<AtomicU32>::default(), Arc::<AtomicUsize>::default());
        let (is_down, counted, size) = (Arc::clone(&is_backend_down), Arc::clone(&delivered), Arc::clone(&bytes));
        let receive = move |headers: HeaderMap, body: Bytes| {
            let status = match headers.get("x-tenant") {
                _ if is_down.load(Ordering::Relaxed) => StatusCode::SERVICE_UNAVAILABLE,
                Some(tenant) if tenant.as_bytes().starts_with(b"known") => StatusCode::OK,
                _ => StatusCode::UNAUTHORIZED,
            };
            let items =
                serde_json::from_slice(&body).ok().filter(|_| status.is_success()).map_or(0, |it| items_in(&it));
            counted.fetch_add(items, Ordering::Relaxed);
            size.fetch_add(body.len(), Ordering::Relaxed);
            std::future::ready((status, [(CONTENT_TYPE, "application/x-protobuf")]))
        };
        let series = (0..2 * ITEMS).map(|number| format!("orders{{shop=\"{number}\",digit=\"{}\"}} 1\n", number % 10));
        let page = ([(CONTENT_TYPE, "text/plain; version=0.0.4")], series.collect::<String>());
        let routes = Router::new().route("/metrics", get(page)).fallback_service(post(receive));
        runtime.spawn(axum::serve(listener, routes).into_future());
        Self {
            backend,
            is_backend_down,
            accepted: Arc::default(),
            refused: Arc::default(),
            delivered,
            bytes,
            pattern: watch::Sender::new(Pattern::Steady),
            runtime,
        }
    }

    /// Adds an application that sends to the collector at this port. It gives up a request that fails.
    pub(crate) fn send_to(&self, port: u16, is_canary: bool) {
        let (pattern, client) = (self.pattern.subscribe(), ampora_test_kit::http_client());
        let (accepted, refused) = (Arc::clone(&self.accepted), Arc::clone(&self.refused));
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
                    let is_taken = request.json(&body).send().await.is_ok_and(|it| it.status().is_success());
                    if is_taken { &accepted } else { &refused }.fetch_add(ITEMS, Ordering::Relaxed);
                }
            }
        });
    }

    /// Adds an application that sends the same logs to the collector at this port on every tick.
    pub(crate) fn send_logs(&self, port: u16, logs: Value) {
        let client = ampora_test_kit::http_client();
        self.runtime.spawn(async move {
            let mut ticks = tokio::time::interval(TICK);
            loop {
                ticks.tick().await;
                // The port is closed while the collector restarts.
                let _ = client.post(format!("http://127.0.0.1:{port}/v1/logs")).json(&logs).send().await;
            }
        });
    }

    /// Adds an application that writes lines of JSON to a file.
    pub(crate) fn log_to(&self, path: &Path) {
        let mut file = File::create(path).unwrap();
        let lines: String = (0..ITEMS).map(|number| format!("{}\n", json!({"digit": digit(number)}))).collect();
        self.runtime.spawn(async move {
            let mut ticks = tokio::time::interval(TICK);
            while file.write_all(lines.as_bytes()).is_ok() {
                ticks.tick().await;
            }
        });
    }

    /// Returns the number of items that the backend has taken in requests of JSON.
    pub(crate) fn delivered(&self) -> u32 {
        self.delivered.load(Ordering::Relaxed)
    }

    /// Returns the number of spans and log records that the collectors have accepted.
    pub(crate) fn accepted(&self) -> u32 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Returns the number of those that they have not accepted.
    pub(crate) fn refused(&self) -> u32 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Returns the size of all bodies that the backend has got.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_pattern(&self, pattern: Pattern) {
        self.pattern.send_replace(pattern);
    }

    pub(crate) fn set_backend_down(&self, is_down: bool) {
        self.is_backend_down.store(is_down, Ordering::Relaxed);
    }
}

/// Counts the spans, log records and points in a request of OTLP JSON.
pub(crate) fn items_in(request: &Value) -> u32 {
    let count = |(key, value): (&String, &Value)| match value.as_array() {
        Some(items) if ["spans", "logRecords", "dataPoints"].contains(&&**key) => items.len().try_into().unwrap(),
        Some(parts) => parts.iter().map(items_in).sum(),
        None => items_in(value),
    };
    request.as_object().into_iter().flatten().map(count).sum()
}

/// Returns the value of the attribute `digit`, by which filters keep a share of the items.
fn digit(number: u32) -> String {
    (number % 10).to_string()
}

fn requests() -> [(&'static str, Value); 2] {
    let attributes = |key, value| json!([{"key": key, "value": {"stringValue": value}}]);
    let span = |number| {
        let (trace, span) = (hex::encode(rand::random::<[u8; 16]>()), hex::encode(rand::random::<[u8; 8]>()));
        let name = format!("step {}", digit(number));
        json!({"traceId": trace, "spanId": span, "name": name, "attributes": attributes("digit", digit(number))})
    };
    let record = |number| json!({"body": {"stringValue": MESSAGE}, "attributes": attributes("digit", digit(number))});
    let (spans, records): (Vec<_>, Vec<_>) = (0..ITEMS).map(|number| (span(number), record(number))).unzip();
    let resource = json!({"attributes": attributes("service.name", "shop".to_owned())});
    [
        ("traces", json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]})),
        ("logs", json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]})),
    ]
}
