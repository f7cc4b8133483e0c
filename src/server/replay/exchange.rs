//! One run of a collector: sends it the batches, and gathers its output in the *sink*, a local HTTP server.
//!
//! A *step* is a processor in a pipeline of the replayed configuration. No exporter has a queue, so a batch is fully
//! processed once it is answered. Only stateful processors send more, when they stop.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, TcpListener as StdListener};
use std::os::unix::process::ExitStatusExt;

use ampora_base::entropy;
use ampora_collector::replay::Plan;
use ampora_samples::{Failure, Input};
use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::header::{CONTENT_TYPE, HOST};
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::log::Log;
use crate::process::Process;
use crate::{CONFIG_FROM_STDIN, Collector, ReplayError};

/// The most bytes that the sink takes in one run.
const SINK_BYTES_MAX: usize = 48 * 1024 * 1024;

/// The most connections that the sink serves at once. The collector has one exporter for each step.
const SINK_CONNECTIONS_MAX: usize = 512;

const PROTOBUF: &str = "application/x-protobuf";

/// The bodies that the sink has received, each with its pipeline and the number of steps that its records have passed.
pub(crate) type Requests = Vec<((usize, usize), Bytes)>;

pub(crate) async fn run(
    collector: &Collector,
    name: &str,
    plan: &Plan,
    input: &Input,
) -> Result<(Requests, Vec<Failure>), ReplayError> {
    let sink = Sink::bind().await?;
    let free_listeners =
        plan.pipelines.iter().map(|_| StdListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<io::Result<Vec<_>>>()?;
    let ports =
        free_listeners.into_iter().map(|listener| Ok(listener.local_addr()?.port())).collect::<io::Result<Vec<_>>>()?;
    let address = sink.listener.local_addr()?;
    let document = plan.to_collector_config(&ports, &format!("http://{address}{}", sink.path));
    let allowed_ports = [&ports[..], &[address.port()]].concat();
    let gates = collector.launcher.feature_gates.as_ref().map(|gates| format!("--feature-gates={gates}"));
    let arguments = Vec::from_iter([CONFIG_FROM_STDIN].into_iter().chain(gates.as_deref()));
    let mut process = Process::start(&collector.launcher, &collector.program, &allowed_ports, &arguments)
        .map_err(ReplayError::Failed)?;
    let stop = process.stopper();
    let mut log = Log::default();
    let pipes = process.child.stdin.take().zip(process.child.stderr.take());
    let (mut stdin, stderr) = pipes.ok_or_else(|| io::Error::other("the collector has no pipes"))?;
    let session = async {
        // A collector that ends without reading explains that in its log.
        let write = async move { drop(stdin.write_all(document.as_bytes()).await) };
        let mut stderr = BufReader::new(stderr);
        tokio::join!(write, log.read(&mut stderr, true));
        let is_ready = log.is_ready;
        let send = async {
            let sent = if is_ready { send_all(plan, input, &ports).await } else { Ok(()) };
            stop();
            sent
        };
        let (sent, ()) = tokio::join!(send, log.read(&mut stderr, false));
        (sent, process.child.wait().await)
    };
    let (sent, status) = tokio::select! {
        ended = session => ended,
        error = sink.serve() => return Err(error),
    };
    // A collector logs that it is ready just before it installs its signal handlers, so SIGTERM may kill it outright.
    // That matters only for a stateful step, which then has not flushed.
    let status = status?;
    let was_killed = status.signal() == Some(Signal::TERM.as_raw());
    match sent {
        _ if log.is_out_of_memory || sink.room().is_none() => Err(ReplayError::TooLarge),
        _ if !log.is_ready => Err(ReplayError::Refused(name.to_owned(), log.refusal)),
        _ if was_killed && plan.has_approximate_step() => Err(ReplayError::NotFlushed),
        _ if !status.success() && !was_killed => Err(ReplayError::Failed(format!("the collector ended with {status}"))),
        Err(error) => Err(ReplayError::Failed(error.to_string())),
        Ok(()) => Ok((sink.received.into_inner().requests, log.failures)),
    }
}

/// Sends each batch to the pipelines that would get it. A refusal is an ordinary result, which the log explains.
async fn send_all(plan: &Plan, input: &Input, ports: &[u16]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    for batch in input.batches() {
        let body = Bytes::from(batch.encode());
        for pipeline_index in plan.route(batch.signal(), &batch.receivers) {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, ports[pipeline_index])).await?;
            let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
            let request = Request::post(format!("/v1/{}", batch.signal())).header(HOST, "localhost");
            let request = request.header(CONTENT_TYPE, PROTOBUF).body(Full::new(body.clone()))?;
            let answer = async move { sender.send_request(request).await.map(drop) };
            tokio::join!(answer, connection).0?;
        }
    }
    Ok(())
}

struct Sink {
    listener: TcpListener,
    /// A random prefix of the request paths, which other users of the host cannot guess.
    path: String,
    received: Mutex<Received>,
}

struct Received {
    requests: Requests,
    /// The number of bytes that the sink may still accept; `None` once the limit is exceeded.
    room: Option<usize>,
}

impl Sink {
    async fn bind() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let path = hex::encode(entropy::bytes::<16>());
        let received = Received { requests: Vec::new(), room: Some(SINK_BYTES_MAX) };
        Ok(Self { listener, path: format!("/{path}"), received: Mutex::new(received) })
    }

    /// Serves requests until their total size exceeds the limit, or accepting a connection fails.
    async fn serve(&self) -> ReplayError {
        let mut connections = FuturesUnordered::new();
        while self.room().is_some() {
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < SINK_CONNECTIONS_MAX => {
                    let stream = match accepted {
                        Ok((stream, _)) => TokioIo::new(stream),
                        Err(error) => return error.into(),
                    };
                    let service = hyper::service::service_fn(|request| self.take(request));
                    connections.push(hyper::server::conn::http1::Builder::new().serve_connection(stream, service));
                }
                Some(_) = connections.next() => {}
            }
        }
        ReplayError::TooLarge
    }

    fn room(&self) -> Option<usize> {
        self.received.lock().room
    }

    async fn take(&self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        let numbers =
            request.uri().path().strip_prefix(&self.path).and_then(|rest| rest.strip_prefix('/')?.split_once('/'));
        let mut response = Response::new(Full::default());
        if let Some(point) =
            numbers.and_then(|(pipeline_index, passed)| Some((pipeline_index.parse().ok()?, passed.parse().ok()?)))
        {
            let body = Limited::new(request.into_body(), self.room().unwrap_or(0)).collect().await;
            let body = body.ok().map(|body| body.to_bytes());
            let Received { requests, room } = &mut *self.received.lock();
            *room = room.zip(body.as_ref()).and_then(|(room, body)| room.checked_sub(body.len()));
            requests.extend(body.map(|body| (point, body)));
        }
        if self.room().is_none() {
            // The end of the connection wakes `serve`.
            response.headers_mut().insert(http::header::CONNECTION, http::HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}
