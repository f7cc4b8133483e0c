//! Runs a real collector with a pipeline for logs, and the backend to which it sends.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use ampora_proto::config::{File, Files};
use ampora_test_kit::{TIMEOUT, free_port, within};
use anyhow::{Context, ensure};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::Mutex;

pub(crate) const CONFIG: &str = include_str!("logs.yaml");

/// The end of the path at which the backend answers like a closed tap.
const CLOSED_TAP: &str = "closed/v1/taps";

/// Returns a configuration of one file.
pub(crate) fn files(yaml: &str) -> anyhow::Result<Files> {
    let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: yaml.to_owned().into() };
    Ok(Files::new(vec![file])?)
}

/// The requests to one path, and the bytes that were read of them.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Received {
    requests: usize,
    bytes: usize,
}

/// A server that accepts every request.
pub(crate) struct Backend {
    pub(crate) url: String,
    pub(crate) received: Mutex<BTreeMap<String, Received>>,
}

impl Backend {
    /// Serves while a measurement runs.
    pub(crate) async fn during<T>(measure: impl AsyncFnOnce(&Self) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let backend = Arc::new(Self { url: format!("http://{}", listener.local_addr()?), received: Mutex::default() });
        let router = axum::Router::new().fallback(Self::take).with_state(Arc::clone(&backend));
        tokio::select! {
            ended = axum::serve(listener, router).into_future() => anyhow::bail!("the backend has ended: {ended:?}"),
            results = measure(&backend) => results,
        }
    }

    async fn take(State(backend): State<Arc<Self>>, request: Request) -> Response {
        let path = request.uri().path().to_owned();
        let (bytes, response) = if path.ends_with(CLOSED_TAP) {
            (0, [("connection", "close")].into_response())
        } else {
            let body = axum::body::to_bytes(request.into_body(), usize::MAX).await;
            (body.map_or(0, |body| body.len()), Response::default())
        };
        let mut all = backend.received.lock().await;
        let received = all.entry(path).or_default();
        *received = Received { requests: received.requests + 1, bytes: received.bytes + bytes };
        response
    }
}

/// A collector that runs until it is stopped or dropped.
pub(crate) struct Running {
    child: Child,
    url: String,
}

impl Running {
    /// Starts a collector that sends everything below `url`, and waits until it listens.
    pub(crate) async fn start(program: &Path, yaml: &[u8], url: &str) -> anyhow::Result<Self> {
        let [port, metrics_port] = [free_port(), free_port()].map(|port| port.to_string());
        let mut command = Command::new(program);
        command.envs([("PORT", &*port), ("METRICS_PORT", &metrics_port), ("BACKEND", url)]);
        command.envs([("AMPORA_TELEMETRY_URL", url), ("AMPORA_METRICS_CREDENTIAL", "none")]);
        command.arg("--config=file:/dev/stdin").stdin(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        let mut child = command.spawn()?;
        child.stdin.take().context("the collector has no input")?.write_all(yaml).await?;
        let address = format!("127.0.0.1:{port}");
        let listens = async || TcpStream::connect(&address).await.ok();
        within(TIMEOUT).every(Duration::from_millis(1)).until_async("the port of the collector", listens).await?;
        Ok(Self { child, url: format!("http://{address}/v1/logs") })
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        self.child.id().context("the collector has ended")
    }

    pub(crate) async fn send(&self, http: &reqwest::Client, logs: Bytes) -> anyhow::Result<()> {
        let request = http.post(&self.url).header("content-type", "application/x-protobuf").body(logs);
        request.send().await?.error_for_status()?.bytes().await?;
        Ok(())
    }

    /// Lets the collector deliver what it holds, and waits for its end.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        kill_process(Pid::from_raw(self.pid()?.try_into()?).context("the collector has no ID")?, Signal::TERM)?;
        let status = self.child.wait().await?;
        ensure!(status.success(), "the collector has ended with {status}");
        Ok(())
    }
}
