//! Applications that send numbered log records over long connections, and a backend that notes which of them arrive.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use ampora_test_kit::TIMEOUT;
use axum::Router;
use axum::body::Bytes;
use axum::routing::post;
use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// The requests that an application sends in a second, and the records in each.
const REQUESTS_PER_SECOND: u64 = 2;
const RECORDS_PER_REQUEST: u64 = 10;

/// The applications for each collector.
const SENDERS_PER_COLLECTOR: usize = 2;

/// The way in which applications find a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routing {
    /// Each always connects to the same one.
    Fixed,
    /// A balancer of connections. When a collector closes a connection, the sender gets the other collector with the
    /// fewest connections, and stays there.
    Balanced,
}

/// A backend and its senders. All of them stop when it is dropped.
pub(super) struct Records {
    /// The address of the backend, which takes OTLP JSON without compression.
    pub(super) backend: SocketAddr,
    shared: Arc<Shared>,
    _runtime: Runtime,
}

struct Shared {
    routing: Routing,
    ports: Vec<u16>,
    /// For each sender, the position of its collector in `ports`.
    targets: Mutex<Vec<usize>>,
    /// The number of the next record.
    made: AtomicU64,
    arrived: Mutex<BTreeSet<u64>>,
    is_stopped: AtomicBool,
}

impl Records {
    /// Starts the backend for the collectors at these ports.
    pub(super) fn start(ports: &[u16], routing: Routing) -> Self {
        let targets = (0..ports.len()).cycle().take(SENDERS_PER_COLLECTOR * ports.len()).collect();
        let shared = Arc::new(Shared {
            routing,
            ports: ports.to_vec(),
            targets: Mutex::new(targets),
            made: AtomicU64::new(0),
            arrived: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        });
        let of_backend = Arc::clone(&shared);
        let receive = move |body: Bytes| {
            of_backend.arrived.lock().extend(numbers_in(&serde_json::from_slice(&body).unwrap()));
            std::future::ready(([(CONTENT_TYPE, "application/json")], "{}"))
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let backend = listener.local_addr().unwrap();
        runtime.spawn(axum::serve(listener, Router::new().route("/v1/logs", post(receive))).into_future());
        Self { backend, shared, _runtime: runtime }
    }

    pub(super) fn start_senders(&self) {
        for sender in 0..self.senders() {
            let shared = Arc::clone(&self.shared);
            thread::spawn(move || shared.send(sender));
        }
    }

    fn senders(&self) -> usize {
        SENDERS_PER_COLLECTOR * self.shared.ports.len()
    }

    /// Returns the records that all applications make in a second, or fewer on a busy machine.
    pub(super) fn per_second(&self) -> u64 {
        self.senders() as u64 * REQUESTS_PER_SECOND * RECORDS_PER_REQUEST
    }

    /// Returns the number of the records so far.
    pub(super) fn made(&self) -> u64 {
        self.shared.made.load(Ordering::Relaxed)
    }

    /// Counts the records with these numbers that the backend lacks.
    pub(super) fn missing(&self, numbers: Range<u64>) -> u64 {
        numbers.end - numbers.start - self.shared.arrived.lock().range(numbers).count() as u64
    }
}

impl Drop for Records {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    /// Runs an application. It repeats a failed request once, on a new connection, and then gives its records up.
    fn send(&self, sender: usize) {
        let mut connection = self.connect(sender);
        while !self.is_stopped.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(1_000 / REQUESTS_PER_SECOND));
            let body = request(self.made.fetch_add(RECORDS_PER_REQUEST, Ordering::Relaxed));
            connection = connection.and_then(|open| exchange(open, &body)).or_else(|_| {
                self.reroute(sender);
                exchange(self.connect(sender)?, &body)
            });
        }
    }

    fn connect(&self, sender: usize) -> io::Result<BufReader<TcpStream>> {
        let port = self.ports[self.targets.lock()[sender]];
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(BufReader::new(stream))
    }

    fn reroute(&self, sender: usize) {
        if self.routing == Routing::Balanced {
            let mut targets = self.targets.lock();
            let connections = |collector: &usize| targets.iter().filter(|target| *target == collector).count();
            let others = (0..self.ports.len()).filter(|collector| *collector != targets[sender]);
            let next = others.min_by_key(connections).unwrap();
            targets[sender] = next;
        }
    }
}

/// Posts a body and reads the response. Returns the connection, unless the collector has closed it.
fn exchange(mut connection: BufReader<TcpStream>, body: &str) -> io::Result<BufReader<TcpStream>> {
    let head = format!("Host: a\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    connection.get_mut().write_all(format!("POST /v1/logs HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())?;
    let mut line = String::new();
    let mut length = 0;
    while line != "\r\n" {
        line.clear();
        if connection.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(value) = line.strip_prefix("Content-Length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    connection.read_exact(&mut vec![0; length])?;
    Ok(connection)
}

/// Returns a request whose records have the numbers from `first` on.
fn request(first: u64) -> String {
    let record = |number: u64| json!({"body": {"stringValue": number.to_string()}});
    let records: Vec<_> = (first..first + RECORDS_PER_REQUEST).map(record).collect();
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]}).to_string()
}

fn numbers_in(request: &Value) -> Vec<u64> {
    let scopes = items(request, "resourceLogs").flat_map(|resource| items(resource, "scopeLogs"));
    let records = scopes.flat_map(|scope| items(scope, "logRecords"));
    records.map(|record| record["body"]["stringValue"].as_str().unwrap().parse().unwrap()).collect()
}

fn items<'a>(object: &'a Value, key: &str) -> std::slice::Iter<'a, Value> {
    object[key].as_array().map_or(&[][..], Vec::as_slice).iter()
}
