//! Checks and runs one collector: its process, its log, and the endpoint to which its `opamp` extension connects.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::heavy;
use ampora_packaging::Fault;
use ampora_proto::wire::{AgentToServer, ServerToAgent, ServerToAgentFlags};
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, stream};
use rustix::process::Signal;
use semver::Version;
use sha2::{Digest as _, Sha256};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::server::{ErrorResponse, Request};
use tokio_tungstenite::tungstenite::http::StatusCode;

use crate::composition::{Composition, RuntimeParameters};
use crate::link::{frame, receive, socket_limits};
use crate::machine::{Failure, RemoteConfig};
use crate::process::{Exit, NOT_EXECUTABLE, Process};
use crate::program::{Program, VerifiedProgram};
use crate::settings::Settings;

/// The size at which `agent.log` becomes `agent.log.1`.
const LOG_BYTES_MAX: u64 = 8 << 20;
const HANDSHAKES_MAX: usize = 64;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// A verified collector binary and its configuration.
pub(crate) struct Launch {
    program: VerifiedProgram,
    pub(crate) composition: Composition,
}

impl Launch {
    /// Verifies the executable and reads the configuration files. With `validation`, also runs the collector's
    /// `validate` command on them. With `min_version`, also asks the collector for its version.
    pub(crate) async fn check(
        settings: Arc<Settings>,
        program: Program,
        remote_config: RemoteConfig,
        validation: Option<RuntimeParameters>,
        min_version: Option<Version>,
    ) -> Result<Self, Failure> {
        let shared = Arc::clone(&settings);
        let read = heavy(move || {
            let program = program.verify()?;
            let composition = Composition::read(&shared, &remote_config)
                .map_err(|error| Failure(Fault::Refused, format!("{error:#}")))?;
            Ok(Self { program, composition })
        });
        let launch = read.await.map_err(|error| Failure(Fault::Refused, error.to_string()))??;
        if let Some(minimum) = min_version {
            launch.check_version(&settings, &minimum).await?;
        }
        let Some(parameters) = validation else { return Ok(launch) };
        let files = launch.composition.files(&settings, &parameters);
        let exit =
            Process::run(&settings, &launch.program, &[&["validate"], launch.feature_gates()].concat(), &files).await;
        match exit.code {
            0 => Ok(launch),
            code if code == i32::from(NOT_EXECUTABLE) => Err(Failure(Fault::NotExecutable, exit.tail)),
            _ => Err(Failure(Fault::Refused, exit.describe("the collector's command `validate`"))),
        }
    }

    async fn check_version(&self, settings: &Settings, minimum: &Version) -> Result<(), Failure> {
        let output = Process::run(settings, &self.program, &["--version"], &[]).await.tail;
        let version = output.split_whitespace().find_map(|word| Version::parse(word.trim_start_matches('v')).ok());
        if version.is_some_and(|version| version >= *minimum) {
            return Ok(());
        }
        let detail = format!("the host takes no version below {minimum}, and its own collector reports `{output}`");
        Err(Failure(Fault::Untrusted, detail))
    }

    fn feature_gates(&self) -> &'static [&'static str] {
        if self.composition.has_pipelines { &[] } else { &["--feature-gates=service.AllowNoPipelines"] }
    }

    pub(crate) fn start(&self, settings: &Settings, files: &[Bytes]) -> Result<Process, Exit> {
        tracing::info!(program = %self.program.path.display(), "starting the collector");
        Process::start(settings, &self.program, self.feature_gates(), files)
    }
}

/// An event from the collector. `Exited` is always the last.
pub(crate) enum Event {
    Message(Box<AgentToServer>),
    Exited(Exit),
}

/// The supervisor's side of the connection to the collector's `opamp` extension.
pub(crate) struct Endpoint {
    pub(crate) listener: Arc<TcpListener>,
    pub(crate) token: String,
    pub(crate) events: mpsc::Sender<Event>,
    pub(crate) to_collector: mpsc::Receiver<ServerToAgent>,
}

/// Logs a collector's output and serves its `opamp` extension until the process has ended. Dropping the sender of
/// `stop` stops the collector.
pub(crate) async fn supervise(
    settings: Arc<Settings>,
    process: Result<Process, Exit>,
    endpoint: Endpoint,
    stop: oneshot::Receiver<()>,
) {
    let events = endpoint.events.clone();
    let exit = match process {
        Ok(process) => tokio::select! {
            exit = wait(&settings, process, stop) => exit,
            never = endpoint.serve() => match never {},
        },
        Err(exit) => exit,
    };
    let _ = events.send(Event::Exited(exit)).await;
}

async fn wait(settings: &Settings, mut process: Process, stop: oneshot::Receiver<()>) -> Exit {
    let path = settings.storage.join("agent.log");
    let mut file = None;
    // On a full disk, the log is lost and the collector runs on.
    let mut log = |bytes: &[u8]| {
        let _ = if settings.passthrough_logs { io::stdout().write_all(bytes) } else { append(&path, &mut file, bytes) };
    };
    tokio::select! {
        exit = process.wait(&mut log) => return exit,
        _ = stop => {}
    }
    process.signal(Signal::TERM);
    if let Ok(exit) = timeout(settings.stop_grace_period, process.wait(&mut log)).await {
        return exit;
    }
    tracing::warn!("killing the collector, which has not ended within agent.stop_grace_period");
    process.signal(Signal::KILL);
    process.wait(&mut log).await
}

fn append(path: &Path, open: &mut Option<File>, bytes: &[u8]) -> io::Result<()> {
    let mut file = open.take().map_or_else(|| File::options().append(true).create(true).mode(0o600).open(path), Ok)?;
    file.write_all(bytes)?;
    if file.metadata()?.len() >= LOG_BYTES_MAX {
        return ampora_files::rename(path, &path.with_added_extension("1"));
    }
    *open = Some(file);
    Ok(())
}

impl Endpoint {
    async fn serve(self) -> std::convert::Infallible {
        let Self { listener, token, events, mut to_collector } = self;
        let token_hash = Sha256::digest(token).into();
        let connections = stream::unfold(listener, async |listener| Some((listener.accept().await, listener)));
        // Handshakes run concurrently, so that another client that connects and sends nothing does not block the
        // collector.
        let mut sockets =
            pin!(connections.map(|connection| admit(connection, token_hash)).buffer_unordered(HANDSHAKES_MAX));
        loop {
            let Some(Some(mut socket)) = sockets.next().await else { continue };
            loop {
                let reply = tokio::select! {
                    Some(admitted) = sockets.next() => {
                        socket = admitted.unwrap_or(socket);
                        continue;
                    }
                    Some(message) = to_collector.recv() => message,
                    message = receive::<AgentToServer, _>(&mut socket) => {
                        let Ok(message) = message else { break };
                        let instance_uid = message.instance_uid.clone();
                        let mut reply = ServerToAgent { instance_uid, ..Default::default() };
                        if message.available_components.as_ref().is_some_and(|list| list.components.is_empty()) {
                            reply.flags = ServerToAgentFlags::ReportAvailableComponents as u64;
                        }
                        let _ = events.send(Event::Message(Box::new(message))).await;
                        reply
                    }
                };
                if socket.send(frame(&reply)).await.is_err() {
                    break;
                }
            }
        }
    }
}

/// Completes the WebSocket handshake if the SHA-256 of the client's `Authorization` header is `token_hash`.
async fn admit<A>(accepted: io::Result<(TcpStream, A)>, token_hash: [u8; 32]) -> Option<WebSocketStream<TcpStream>> {
    let Ok((stream, _)) = accepted else {
        sleep(HANDSHAKE_TIMEOUT).await;
        return None;
    };
    stream.set_nodelay(true).ok()?;
    #[expect(clippy::result_large_err, reason = "the library sets the type")]
    let check = move |request: &Request, response| {
        if request.headers().get("authorization").is_some_and(|given| Sha256::digest(given)[..] == token_hash) {
            return Ok(response);
        }
        let mut refusal = ErrorResponse::new(None);
        *refusal.status_mut() = StatusCode::UNAUTHORIZED;
        Err(refusal)
    };
    let handshake = tokio_tungstenite::accept_hdr_async_with_config(stream, check, Some(socket_limits()));
    timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?.ok()
}
