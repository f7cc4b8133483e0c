//! Runs a server as a child process and reads its resource usage.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use url::Url;

/// Clock ticks per second, in which `/proc` reports processor time.
const TICKS_PER_SECOND: f64 = 100.0;

/// Time limit for the start of a server.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A server is quiet if it uses less than this share of a processor for [`QUIET_PERIOD`]. Heartbeats stay below it.
const QUIET_SHARE: f64 = 0.15;
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// Time limit for a server to become quiet.
const QUIET_TIMEOUT: Duration = Duration::from_secs(300);

/// How long an idle HTTP connection stays in the pool. Must be shorter than a node's idle timeout of ten seconds.
pub(crate) const POOL_IDLE: Duration = Duration::from_secs(5);

/// A server that runs until it is dropped.
pub(crate) struct Server {
    child: Child,
    /// The URL for agents.
    pub(crate) agents: Url,
    /// The URL and the token for operators. Servers other than Ampora have none.
    pub(crate) admin: Option<(String, String)>,
    data: Option<TempDir>,
    /// Reused for API requests, because creating a client loads the system's CA certificates.
    client: reqwest::Client,
}

impl Server {
    /// Starts Ampora with an empty data directory, limited to one processor if `core` is given.
    pub(crate) async fn ampora(core: Option<u32>, settings: &[&str]) -> anyhow::Result<Self> {
        Self::with_data(tempfile::tempdir()?, core, settings).await
    }

    /// Starts Ampora with an existing data directory.
    pub(crate) async fn with_data(data: TempDir, core: Option<u32>, settings: &[&str]) -> anyhow::Result<Self> {
        Self::with_program(&super::sibling_program("ampora")?, data, core, settings).await
    }

    /// Like [`Self::with_data`], with any build of Ampora.
    pub(crate) async fn with_program(
        program: &Path,
        data: TempDir,
        core: Option<u32>,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let file = data.path().join("node.json");
        // a killed process leaves this file behind
        drop(std::fs::remove_file(&file));
        let mut command = command(program, core);
        command.arg("serve").arg("--data-dir").arg(data.path());
        for key in ["admin.listen=127.0.0.1:0", "log.level=warn"].iter().chain(settings) {
            command.arg("--set").arg(key);
        }
        if !settings.iter().any(|key| key.starts_with("opamp.listen=")) {
            command.arg("--set").arg("opamp.listen=127.0.0.1:0");
        }
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let node = tokio::time::timeout(START_TIMEOUT, async {
            loop {
                if let Ok(text) = tokio::fs::read_to_string(&file).await {
                    return Ok(text);
                }
                if let Some(status) = child.try_wait()? {
                    bail!("the server ended with {status}");
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        let node: Value = serde_json::from_str(&node.await.context("the server did not start")??)?;
        let address = |key: &str| node[key].as_str().unwrap_or_default().to_owned();
        let token = tokio::fs::read_to_string(data.path().join("admin.token")).await?;
        let admin = format!("http://{}", address("admin_address"));
        Ok(Self {
            child,
            client: reqwest::Client::builder().pool_idle_timeout(POOL_IDLE).build()?,
            agents: Url::parse(&format!("ws://{}/v1/opamp", address("opamp_address")))?,
            admin: Some((admin, token.trim().to_owned())),
            data: Some(data),
        })
    }

    /// Kills the server and restarts it on the same OpAMP address. If `lose_data` is true, it starts with an empty
    /// directory.
    pub(crate) async fn kill_and_start(&mut self, lose_data: bool) -> anyhow::Result<()> {
        self.child.kill().await?;
        let old_data = self.data.take().filter(|_| !lose_data);
        let data = old_data.map_or_else(tempfile::tempdir, Ok)?;
        let listen = format!("opamp.listen={}", self.agents_address()?);
        *self = Self::with_data(data, None, &[&listen]).await?;
        Ok(())
    }

    /// Returns the socket address to which agents connect.
    pub(crate) fn agents_address(&self) -> anyhow::Result<SocketAddr> {
        let addresses = self.agents.socket_addrs(|| None)?;
        addresses.first().copied().context("the URL has no address")
    }

    /// Stops the process and returns its data directory.
    pub(crate) async fn stop(mut self) -> anyhow::Result<TempDir> {
        self.signal(Signal::SIGTERM)?;
        self.child.wait().await?;
        let data = self.data.take().context("this server has no data directory")?;
        // the next start waits for this file to appear, so the old file must not remain
        let node = data.path().join("node.json");
        if std::fs::exists(&node)? {
            std::fs::remove_file(node)?;
        }
        Ok(data)
    }

    /// Starts a server other than Ampora, for comparison. The program must print its address on its first line of
    /// output.
    pub(crate) async fn peer(program: &Path, core: Option<u32>) -> anyhow::Result<Self> {
        let mut child = command(program, core).stdout(Stdio::piped()).spawn()?;
        let Some(out) = child.stdout.take() else {
            bail!("{} has no output", program.display());
        };
        let mut lines = BufReader::new(out).lines();
        let address = tokio::time::timeout(START_TIMEOUT, lines.next_line()).await??;
        let address = address.context("the server did not print its address")?;
        Ok(Self {
            child,
            agents: Url::parse(&format!("ws://{address}/v1/opamp"))?,
            admin: None,
            data: None,
            client: reqwest::Client::new(),
        })
    }

    /// Sends a signal to the process.
    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(self.pid()?.try_into()?), signal)?)
    }

    /// Lets the process run for `duration`, and then suspends it.
    pub(crate) async fn run_for(&self, duration: Duration) -> anyhow::Result<()> {
        self.signal(Signal::SIGCONT)?;
        tokio::time::sleep(duration).await;
        self.signal(Signal::SIGSTOP)
    }

    /// Returns the resident memory in bytes.
    pub(crate) fn memory(&self) -> anyhow::Result<u64> {
        resident_bytes(self.pid()?)
    }

    /// Returns the peak of the resident memory since [`Self::reset_peak_memory`], in bytes.
    pub(crate) fn peak_memory(&self) -> anyhow::Result<u64> {
        read_status_bytes(self.pid()?, "VmHWM:")
    }

    /// Resets the peak of the resident memory.
    pub(crate) fn reset_peak_memory(&self) -> anyhow::Result<()> {
        Ok(std::fs::write(format!("/proc/{}/clear_refs", self.pid()?), "5")?)
    }

    /// Returns the value of a metric, or 0 if it is missing. `name` includes the labels.
    pub(crate) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let text = self.metrics().await?;
        let value = text.lines().find_map(|line| {
            let rest = line.strip_prefix(name)?;
            rest.strip_prefix(' ')?.parse().ok()
        });
        Ok(value.unwrap_or(0.0))
    }

    /// Returns the number of history events that the node has dropped, for each reason that has occurred.
    pub(crate) async fn dropped_events(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        let text = self.metrics().await?;
        let counts = text.lines().filter_map(|line| {
            let (reason, count) = line.strip_prefix("ampora_history_dropped_total{reason=\"")?.split_once("\"} ")?;
            Some((reason.to_owned(), count.parse().ok().filter(|count| *count > 0)?))
        });
        Ok(counts.collect())
    }

    async fn metrics(&self) -> anyhow::Result<String> {
        let (admin, _) = self.admin.as_ref().context("this server has no metrics")?;
        Ok(self.client.get(format!("{admin}/metrics")).send().await?.text().await?)
    }

    /// Returns the disk space that the data directory takes, in bytes.
    pub(crate) fn disk(&self) -> anyhow::Result<u64> {
        Ok(allocated_bytes(self.data.as_ref().context("this server has no data directory")?.path())?)
    }

    /// Waits until the server has worked off its queues, so that its processor time includes all the work of a phase.
    pub(crate) async fn wait_until_quiet(&self) -> anyhow::Result<()> {
        let quiet = async {
            loop {
                let before = self.cpu_seconds()?;
                tokio::time::sleep(QUIET_PERIOD).await;
                if self.cpu_seconds()? - before < QUIET_SHARE * QUIET_PERIOD.as_secs_f64() {
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(QUIET_TIMEOUT, quiet).await.context("the server stayed busy")?
    }

    /// Returns the processor time so far, in seconds.
    pub(crate) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        let after_name = stat.rsplit(')').next().unwrap_or_default();
        let fields: Vec<&str> = after_name.split_whitespace().collect();
        let ticks =
            |index: usize| -> anyhow::Result<f64> { Ok(fields.get(index).context("too few fields in stat")?.parse()?) };
        // utime and stime are fields 14 and 15, which are the 12th and 13th fields after the process name
        Ok((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
    }

    /// Sends a request to the REST API and returns the response.
    pub(crate) async fn request(
        &self,
        method: reqwest::Method,
        path: &str,
        body: Option<(&str, String)>,
    ) -> anyhow::Result<Value> {
        let (admin, token) = self.admin.as_ref().context("this server has no REST API")?;
        let mut request = self.client.request(method, format!("{admin}/api/v1{path}")).bearer_auth(token);
        if let Some((content_type, body)) = body {
            request = request.header("content-type", content_type).body(body);
        }
        let response = request.send().await?.error_for_status()?;
        Ok(response.json().await?)
    }

    /// Opens an event stream.
    pub(crate) async fn subscribe(&self, kinds: &str) -> anyhow::Result<reqwest::Response> {
        let (admin, token) = self.admin.as_ref().context("this server has no REST API")?;
        let request = self.client.get(format!("{admin}/api/v1/events?kinds={kinds}"));
        Ok(request.bearer_auth(token).send().await?.error_for_status()?)
    }

    fn pid(&self) -> anyhow::Result<u32> {
        self.child.id().context("the server has ended")
    }
}

/// Returns the resident memory of a process in bytes.
pub(crate) fn resident_bytes(pid: u32) -> anyhow::Result<u64> {
    read_status_bytes(pid, "VmRSS:")
}

/// Returns the size of the blocks that a file or a directory takes, as `du` does. The node may delete files meanwhile.
fn allocated_bytes(path: &Path) -> std::io::Result<u64> {
    let metadata = match path.symlink_metadata() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(0),
        metadata => metadata?,
    };
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in path.read_dir()? {
            bytes += allocated_bytes(&entry?.path())?;
        }
    }
    Ok(bytes)
}

fn read_status_bytes(pid: u32, name: &'static str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find(|line| line.starts_with(name));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)).context(name)?;
    Ok(kib.parse::<u64>()? * 1024)
}

fn command(program: &Path, core: Option<u32>) -> Command {
    let mut command = match core {
        Some(core) => {
            let mut command = Command::new("taskset");
            command.arg("-c").arg(core.to_string()).arg(program);
            command
        }
        None => Command::new(program),
    };
    command.kill_on_drop(true);
    command
}
