//! Configures, starts and stops the official OpenTelemetry Collector, and the official OpAMP supervisor or ours.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ampora_test_kit::{Output, Process, Signal};
use serde_json::Value;

/// The transport between a client and the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    WebSocket,
    Http,
}

impl Transport {
    /// Returns the name of the transport in the REST API.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::WebSocket => "websocket",
            Self::Http => "http",
        }
    }
}

/// Builds the client program named `part` with `build.sh`, unless it is up to date. Returns the directory of the
/// programs.
pub(crate) fn build(part: &str) -> PathBuf {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/build.sh");
    PathBuf::from(Output::of(Command::new(script).arg(part).env("CARGO_TARGET_DIR", target)).succeeded().trim())
}

/// Time within which a collector must be healthy after a change.
///
/// The supervisor reports the configuration as applied only after this time. On a busy machine, a collector that
/// takes longer counts as failed.
const APPLY_TIMEOUT: &str = "8s";

/// A version of the official supervisor and collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CollectorVersion {
    /// The newest version, which most tests use.
    Newest,
    /// Version 0.149, which is still in use.
    V0149,
    /// The newest version with a collector that has many common components.
    Common,
    /// Like [`Self::Common`], with scrapers, samplers and the exporters of `tests/pipelines`. Only nightly tests may use
    /// it, because it takes minutes to build.
    Pipelines,
    /// Like [`Self::Pipelines`], with the components of the starter parts instead.
    Starters,
    /// A collector that is newer than the table of settings, under the usual supervisor. Only nightly tests may use it.
    V0166,
}

impl CollectorVersion {
    /// Builds the supervisor or the collector if it is outdated. Returns the directory of the programs.
    pub(crate) fn build(self, part: &str) -> PathBuf {
        match self {
            Self::Common if part == "collector" => build("collector-common").join("common"),
            Self::Pipelines if part == "collector" => build("collector-pipelines").join("pipelines"),
            Self::Starters if part == "collector" => build("collector-starters").join("starters"),
            Self::V0166 if part == "collector" => build("collector-0.166").join("0.166"),
            Self::Newest | Self::Common | Self::Pipelines | Self::Starters | Self::V0166 => build(part),
            Self::V0149 => build(&format!("{part}-0.149")).join("0.149"),
        }
    }

    /// Returns the version that the collector reports.
    pub(crate) fn version(self) -> &'static str {
        match self {
            Self::Newest | Self::Common | Self::Pipelines | Self::Starters => "0.164.0",
            Self::V0149 => "0.149.0",
            Self::V0166 => "0.166.0",
        }
    }

    /// Returns additional capabilities of the supervisor. Before 0.161, it reports the status of configurations only
    /// with this setting. From 0.163 on, it refuses to start if the setting is present.
    fn capabilities(self) -> &'static str {
        match self {
            Self::Newest | Self::Common | Self::Pipelines | Self::Starters | Self::V0166 => "",
            Self::V0149 => "  reports_remote_config: true\n",
        }
    }
}

/// The program that supervises a collector. Both take the same file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SupervisorKind {
    Stock,
    /// `ampora-supervisor` with these additional arguments. `cargo test --workspace --test system` builds it.
    Ours(Vec<String>),
}

impl SupervisorKind {
    /// Returns the kind for tests that choose none: ours if `AMPORA_SUPERVISOR` is `ours`, or else the stock one.
    pub(crate) fn of_suite() -> Self {
        match std::env::var_os("AMPORA_SUPERVISOR") {
            None => Self::Stock,
            Some(kind) if kind == "ours" => Self::Ours(Vec::new()),
            Some(kind) => panic!("AMPORA_SUPERVISOR can only be `ours`, but is {kind:?}"),
        }
    }

    fn command(&self, collector_version: CollectorVersion) -> Vec<String> {
        let Self::Ours(arguments) = self else {
            return vec![collector_version.build("supervisor").join("opampsupervisor").display().to_string()];
        };
        let program = Path::new(env!("CARGO_BIN_EXE_ampora")).with_file_name("ampora-supervisor");
        assert!(program.is_file(), "build {} with `cargo test --workspace --test system`", program.display());
        let words = [program.to_str().unwrap(), "run", "--allow-root", "--allow-writable-keys"];
        words.into_iter().map(str::to_owned).chain(arguments.iter().cloned()).collect()
    }
}

/// A supervisor that runs an official collector.
#[derive(Debug)]
pub(crate) struct Supervisor {
    kind: SupervisorKind,
    process: Process,
    dir: PathBuf,
}

/// The supervisor settings that vary between tests.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) kind: SupervisorKind,
    pub(crate) collector_version: CollectorVersion,
    /// The indented content of the section `server`.
    pub(crate) server: String,
    /// Time within which a collector must be healthy after a change.
    pub(crate) apply_timeout: &'static str,
    /// Additional lines of the section `agent`.
    pub(crate) agent: &'static [&'static str],
}

impl Settings {
    pub(crate) fn new(opamp: &str, transport: Transport) -> Self {
        let scheme = match transport {
            Transport::WebSocket => "ws",
            Transport::Http => "http",
        };
        Self {
            kind: SupervisorKind::of_suite(),
            collector_version: CollectorVersion::Newest,
            server: format!("endpoint: {scheme}://{opamp}/v1/opamp"),
            apply_timeout: APPLY_TIMEOUT,
            agent: &[],
        }
    }
}

impl Supervisor {
    /// Starts a supervisor that accepts configurations and restarts.
    pub(crate) fn start(dir: &Path, opamp: &str, transport: Transport) -> Self {
        Self::with(dir, &Settings::new(opamp, transport))
    }

    /// Like [`Self::start`], with an enrollment token.
    pub(crate) fn enrolled(dir: &Path, opamp: &str, transport: Transport, token: &str) -> Self {
        let mut settings = Settings::new(opamp, transport);
        let headers = format!("\n  headers: {{Authorization: [\"Bearer {token}\"]}}");
        settings.server.push_str(&headers);
        Self::with(dir, &settings)
    }

    /// Like [`Self::start`], over TLS and trusting only the certificate authority in the file `authority`.
    pub(crate) fn secure(dir: &Path, opamp: &str, transport: Transport, authority: &Path) -> Self {
        let mut settings = Settings::new(opamp, transport);
        settings.server = settings.server.replacen("://", "s://", 1);
        let tls = format!("\n  tls: {{ca_file: {}}}", authority.display());
        settings.server.push_str(&tls);
        Self::with(dir, &settings)
    }

    /// Starts a supervisor with these settings.
    pub(crate) fn with(dir: &Path, settings: &Settings) -> Self {
        Self::with_collector(dir, &settings.collector_version.build("collector").join("otelcol-quiet"), settings)
    }

    /// Like [`Self::with`], for the collector at this path.
    pub(crate) fn with_collector(dir: &Path, collector: &Path, settings: &Settings) -> Self {
        let Settings { kind, collector_version, server, apply_timeout, agent } = settings;
        let agent: String = agent.iter().map(|line| format!("  {line}\n")).collect();
        let text = format!(
            "server:
  {server}
capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
{capabilities}agent:
  executable: {collector}
  config_apply_timeout: {apply_timeout}
  bootstrap_timeout: 30s
  orphan_detection_interval: 1s
{agent}  description:
    non_identifying_attributes: {{env: interop, team: core}}
storage: {{directory: ./supervisor-store}}
telemetry: {{logs: {{level: debug, output_paths: [stdout]}}}}
",
            capabilities = collector_version.capabilities(),
            collector = collector.display()
        );
        Self::run_as(kind, dir, *collector_version, &text)
    }

    /// Starts a supervisor with a complete settings file.
    pub(crate) fn run(dir: &Path, collector_version: CollectorVersion, settings: &str) -> Self {
        Self::run_as(&SupervisorKind::of_suite(), dir, collector_version, settings)
    }

    /// Like [`Self::run`], for this kind.
    pub(crate) fn run_as(kind: &SupervisorKind, dir: &Path, version: CollectorVersion, settings: &str) -> Self {
        fs::write(dir.join("supervisor.yaml"), settings).unwrap();
        Self::launch_as(kind, dir, version)
    }

    /// Starts a supervisor with the file `supervisor.yaml` in `dir`.
    pub(crate) fn launch(dir: &Path, collector_version: CollectorVersion) -> Self {
        Self::launch_as(&SupervisorKind::of_suite(), dir, collector_version)
    }

    /// Like [`Self::launch`], for this kind.
    pub(crate) fn launch_as(kind: &SupervisorKind, dir: &Path, collector_version: CollectorVersion) -> Self {
        let command = kind.command(collector_version);
        let words: Vec<_> = command.iter().map(String::as_str).chain(["--config", "supervisor.yaml"]).collect();
        Self { kind: kind.clone(), process: Process::with_children(dir, "supervisor", &words), dir: dir.to_owned() }
    }

    pub(crate) fn is_stock(&self) -> bool {
        self.kind == SupervisorKind::Stock
    }

    /// Shuts the supervisor down. It stops its collector and sends a disconnect message.
    pub(crate) fn stop(self) -> PathBuf {
        self.process.signal(Signal::INT);
        self.process.wait_for_exit();
        self.dir
    }

    /// Starts a stopped supervisor again with its stored data.
    pub(crate) fn restart(dir: &Path) -> Self {
        Self::launch(dir, CollectorVersion::Newest)
    }

    /// Returns the process ID of the collector, if it is running.
    pub(crate) fn collector(&self) -> Option<u32> {
        let parent = self.process.pid().to_string();
        let pids = fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let children = pids.filter(|pid: &u32| {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            // `ampora-supervisor` starts a guard beside each collector, as `/proc/self/exe`.
            let is_guard = stat.contains(" (exe) ");
            // the name in parentheses may contain anything
            !is_guard && stat.rsplit(')').next().unwrap_or_default().split_whitespace().nth(1) == Some(&parent)
        });
        // The highest ID normally belongs to the child that started last.
        children.max()
    }

    /// Returns how often the supervisor was offered a configuration, over all its runs.
    pub(crate) fn offers(&self) -> usize {
        self.count_in_output("Received remote config from server", "received a configuration")
    }

    /// Returns how often the supervisor received a command to restart its collector.
    pub(crate) fn restarts(&self) -> usize {
        self.count_in_output("Received restart command", "received the command to restart")
    }

    /// Returns how often the collector exited right after starting.
    pub(crate) fn failed_starts(&self) -> usize {
        self.count_in_output("Agent process exited unexpectedly", "the collector has exited unexpectedly")
    }

    /// Returns how long each shutdown of the collector took a stock supervisor. One that has not ended by itself is left out.
    pub(crate) fn shutdowns(&self) -> Vec<Duration> {
        let log = self.process.log();
        let lines: Vec<Value> = log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let saying = |message| lines.iter().filter(move |line| line["msg"] == message);
        let duration = |end: &Value| {
            let start = saying("sending shutdown signal to agent process").find(|start| start["pid"] == end["pid"])?;
            Duration::try_from_secs_f64(end["ts"].as_f64()? - start["ts"].as_f64()?).ok()
        };
        saying("Agent process successfully stopped.").filter_map(duration).collect()
    }

    /// Returns the configuration that the supervisor has written for its collector, with all secrets.
    pub(crate) fn collector_file(&self) -> String {
        fs::read_to_string(self.dir.join("supervisor-store/effective.yaml")).unwrap()
    }

    /// Sends a signal to the supervisor, but not to its collector.
    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    fn count_in_output(&self, stock: &str, ours: &str) -> usize {
        self.process.log().matches(if self.is_stock() { stock } else { ours }).count()
    }
}

/// An official collector that connects to the server itself, through its opamp extension.
#[derive(Debug)]
pub(crate) struct Collector {
    process: Process,
}

/// A secret in the configuration of a [`Collector`], which the API must redact.
pub(crate) const EXTENSION_SECRET: &str = "swordfish-4711";

impl Collector {
    /// Starts a collector with the extension and one pipeline.
    pub(crate) fn start(dir: &Path, opamp: &str, transport: Transport) -> Self {
        let server = match transport {
            Transport::WebSocket => {
                format!("ws: {{endpoint: \"ws://{opamp}/v1/opamp\", tls: {{insecure: true}}}}")
            }
            Transport::Http => format!(
                "http: {{endpoint: \"http://{opamp}/v1/opamp\", polling_interval: 1s, tls: {{insecure: true}}}}"
            ),
        };
        let settings = format!(
            "extensions:
  opamp:
    server: {{{server}}}
    agent_description: {{non_identifying_attributes: {{env: alone}}}}
receivers: {{nop: }}
exporters: {{nop: }}
service:
  extensions: [opamp]
  telemetry: {{metrics: {{level: none}}, resource: {{interop.api_key: {EXTENSION_SECRET}}}}}
  pipelines: {{traces: {{receivers: [nop], exporters: [nop]}}}}
"
        );
        fs::write(dir.join("collector.yaml"), settings).unwrap();
        Self::run(dir, &["--config", "collector.yaml"])
    }

    /// Starts a collector with files in this directory.
    pub(crate) fn run(dir: &Path, arguments: &[&str]) -> Self {
        let program = build("collector").join("otelcol");
        Self { process: Process::with_children(dir, "collector", &[&[program.to_str().unwrap()], arguments].concat()) }
    }

    /// Returns what the collector has printed.
    pub(crate) fn output(&self) -> String {
        self.process.log()
    }

    /// Kills the collector.
    pub(crate) fn kill(self) {
        drop(self);
    }

    /// Shuts the collector down.
    pub(crate) fn stop(self) {
        self.process.signal(Signal::INT);
        let status = self.process.wait_for_exit();
        assert!(status.success(), "the collector ended with {status}");
    }
}
