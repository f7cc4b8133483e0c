//! Runs a server as a child process and reads its resource usage.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use ampora_api_types::client::Client;
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::events::{EventsQuery, STREAM_EVENTS};
use ampora_api_types::probes::METRICS;
use ampora_base::clock::SystemClock;
use ampora_test_kit::{Node, Process, Program, Signal, TIMEOUT, client, memory_bytes, sample, within};
use anyhow::Context;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tempfile::TempDir;
use url::Url;

/// Clock ticks per second, in which `/proc` reports processor time.
const TICKS_PER_SECOND: f64 = 100.0;

/// A server is quiet if it uses less than this share of a processor for [`QUIET_PERIOD`]. Heartbeats stay below it.
const QUIET_SHARE: f64 = 0.15;
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// Time limit for a server to become quiet.
const QUIET_TIMEOUT: Duration = Duration::from_secs(300);

/// Time limit for a node to start, which may include the download of a snapshot.
const START_TIMEOUT: Duration = Duration::from_secs(1_200);

/// How long an idle HTTP connection stays in the pool. Must be shorter than a node's idle timeout of ten seconds.
const POOL_IDLE: Duration = Duration::from_secs(5);

/// A server that runs until it is dropped.
pub(crate) struct Server {
    running: Running,
    /// The URL for agents.
    pub(crate) agents: Url,
    home: TempDir,
    /// Reads the metrics and event streams. It is reused, because creating it loads the system's CA certificates.
    http: reqwest::Client,
}

/// The program that runs as a server.
enum Running {
    Ampora(Box<Node>, Box<Client>),
    Peer(Process),
}

impl Server {
    /// Starts Ampora with an empty data directory, limited to one processor if `core` is given.
    pub(crate) async fn ampora(core: Option<u32>, settings: &[&str]) -> anyhow::Result<Self> {
        Self::with_home(tempfile::tempdir()?, core, settings).await
    }

    /// Starts Ampora in an existing home, whose folder `data` is the data directory.
    pub(crate) async fn with_home(home: TempDir, core: Option<u32>, settings: &[&str]) -> anyhow::Result<Self> {
        Self::with_program(&super::sibling_program("ampora")?, home, core, settings).await
    }

    /// Like [`Self::with_home`], with any build of Ampora.
    pub(crate) async fn with_program(
        program: &Path,
        home: TempDir,
        core: Option<u32>,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let starting = pinned(program, core).spawn(home.path(), &[&["log.level=warn"], settings].concat());
        let node = tokio::task::spawn_blocking(|| starting.ready_within(START_TIMEOUT)).await?;
        let client = client(&node.admin_url(), &node.token);
        Ok(Self {
            agents: node.opamp_url().parse()?,
            running: Running::Ampora(Box::new(node), Box::new(client)),
            home,
            http: reqwest::Client::builder().pool_idle_timeout(POOL_IDLE).build()?,
        })
    }

    /// Kills the server and restarts it on the same OpAMP address. If `lose_data` is true, it starts with an empty
    /// directory.
    pub(crate) async fn kill_and_start(self, lose_data: bool) -> anyhow::Result<Self> {
        let listen = format!("opamp.listen={}", self.agents_address()?);
        let home = self.kill();
        Self::with_home(if lose_data { tempfile::tempdir()? } else { home }, None, &[&listen]).await
    }

    /// Kills the process and returns its home.
    pub(crate) fn kill(self) -> TempDir {
        self.process().kill();
        self.home
    }

    /// Returns the socket address to which agents connect.
    pub(crate) fn agents_address(&self) -> anyhow::Result<SocketAddr> {
        let addresses = self.agents.socket_addrs(|| None)?;
        addresses.first().copied().context("the URL has no address")
    }

    /// Stops the process and returns its home.
    pub(crate) async fn stop(self) -> anyhow::Result<TempDir> {
        self.process().signal(Signal::TERM);
        within(TIMEOUT).until_async("the end of the server", async || self.process().exit_status()).await?;
        Ok(self.home)
    }

    /// Starts a server other than Ampora, for comparison. The program must print its address on its first line of
    /// output.
    pub(crate) async fn peer(program: &Path, core: Option<u32>) -> anyhow::Result<Self> {
        let home = tempfile::tempdir()?;
        let process = Process::with_log(&mut pinned(program, core).command(home.path()), &home.path().join("log"));
        let first_line = async || Some(process.log().split_once('\n')?.0.to_owned());
        let address = within(TIMEOUT).until_async("the address of the server", first_line).await?;
        Ok(Self {
            running: Running::Peer(process),
            agents: format!("ws://{address}/v1/opamp").parse()?,
            home,
            http: reqwest::Client::new(),
        })
    }

    /// Returns the node, unless this is a server other than Ampora.
    pub(crate) fn node(&self) -> anyhow::Result<&Node> {
        Ok(self.node_and_client()?.0)
    }

    fn node_and_client(&self) -> anyhow::Result<(&Node, &Client)> {
        match &self.running {
            Running::Ampora(node, client) => Ok((node, client)),
            Running::Peer(_) => anyhow::bail!("this server is not Ampora"),
        }
    }

    fn process(&self) -> &Process {
        match &self.running {
            Running::Ampora(node, _) => &node.process,
            Running::Peer(process) => process,
        }
    }

    /// Lets the process run for `duration`, and then suspends it.
    pub(crate) async fn run_for(&self, duration: Duration) {
        self.process().signal(Signal::CONT);
        tokio::time::sleep(duration).await;
        self.process().signal(Signal::STOP);
    }

    /// Returns the resident memory in bytes.
    pub(crate) fn memory(&self) -> u64 {
        memory_bytes(self.process().pid(), "VmRSS")
    }

    /// Returns the peak of the resident memory since [`Self::reset_peak_memory`], in bytes.
    pub(crate) fn peak_memory(&self) -> u64 {
        memory_bytes(self.process().pid(), "VmHWM")
    }

    /// Resets the peak of the resident memory.
    pub(crate) fn reset_peak_memory(&self) -> anyhow::Result<()> {
        Ok(std::fs::write(format!("/proc/{}/clear_refs", self.process().pid()), "5")?)
    }

    /// Returns the value of a metric, or 0 if it is missing. `name` includes the labels.
    pub(crate) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        Ok(sample(&self.metrics().await?, name).unwrap_or(0.0))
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
        Ok(self.open(&self.node()?.token, &METRICS.call().request).await?.text().await?)
    }

    /// Returns the disk space that the data directory takes, in bytes.
    pub(crate) fn disk(&self) -> anyhow::Result<u64> {
        Ok(allocated_bytes(&self.node()?.data_dir())?)
    }

    /// Returns the part of [`Self::disk`] that the log and the fleet take.
    pub(crate) fn store_bytes(&self) -> anyhow::Result<u64> {
        Ok(allocated_bytes(&self.node()?.data_dir().join("store"))?)
    }

    /// Waits until the server has worked off its queues, so that its processor time includes all the work of a phase.
    pub(crate) async fn wait_until_quiet(&self) -> anyhow::Result<()> {
        let is_quiet = async || {
            let before = self.cpu_seconds()?;
            tokio::time::sleep(QUIET_PERIOD).await;
            let used = self.cpu_seconds()? - before;
            anyhow::ensure!(used < QUIET_SHARE * QUIET_PERIOD.as_secs_f64(), "{used} processor seconds");
            Ok(())
        };
        Ok(within(QUIET_TIMEOUT).until_async("a quiet server", is_quiet).await?)
    }

    /// Returns the processor time so far, in seconds.
    pub(crate) fn cpu_seconds(&self) -> anyhow::Result<f64> {
        cpu_seconds(self.process().pid())
    }

    /// Returns how often the present threads of the server have gone to sleep, and so have had to be woken.
    pub(crate) fn wakeups(&self) -> anyhow::Result<u64> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.process().pid()))?;
        let counts = threads.filter_map(|thread| {
            let status = std::fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
            status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?.trim().parse::<u64>().ok()
        });
        Ok(counts.sum())
    }

    /// Makes a call once, without an idempotency key, so that its duration is that of one plain request.
    pub(crate) async fn call<R: DeserializeOwned, Q, B>(&self, mut call: Call<R, Q, B>) -> anyhow::Result<R> {
        super::old_api::translate_request(&mut call.request)?;
        Ok(self.node_and_client()?.1.call_once(call, None).await?.body)
    }

    /// Like [`Self::call`], but returns the JSON of the response, whose fields may differ in another build.
    pub(crate) async fn call_untyped(&self, request: Request) -> anyhow::Result<Value> {
        let mut response = self.call(Call::<Value>::from(request)).await?;
        super::old_api::translate_response(&mut response);
        Ok(response)
    }

    /// Repeats a request and returns the median, 95th and 99th percentile of its latency in microseconds.
    pub(crate) async fn time_request(&self, turns: u16, request: impl Fn(u16) -> Request) -> anyhow::Result<[u64; 3]> {
        let mut latencies_us = Vec::new();
        for turn in 0..turns {
            let (request, target) = (request(turn), request(turn).target());
            let began = SystemClock.micros();
            self.call(Call::<IgnoredAny>::from(request)).await.context(target)?;
            latencies_us.push(SystemClock.micros().saturating_sub(began));
        }
        latencies_us.sort_unstable();
        let percentile = |percent: usize| latencies_us.get(latencies_us.len().saturating_sub(1) * percent / 100);
        let micros = |percent| percentile(percent).copied().unwrap_or_default();
        Ok([50, 95, 99].map(micros))
    }

    /// Opens an event stream.
    pub(crate) async fn subscribe(&self, kinds: &str) -> anyhow::Result<reqwest::Response> {
        self.subscribe_as(&self.node()?.token, kinds).await
    }

    /// Like [`Self::subscribe`], with any API token.
    pub(crate) async fn subscribe_as(&self, token: &str, kinds: &str) -> anyhow::Result<reqwest::Response> {
        let query = EventsQuery { kinds: Some(kinds.to_owned()), ..EventsQuery::default() };
        self.open(token, &STREAM_EVENTS.call().query(&query).request).await
    }

    /// Sends a `GET` whose response is not JSON.
    async fn open(&self, token: &str, request: &Request) -> anyhow::Result<reqwest::Response> {
        let (_, client) = self.node_and_client()?;
        let url = format!("{}{}", client.base_url(), request.target());
        Ok(self.http.get(url).bearer_auth(token).send().await?.error_for_status()?)
    }
}

/// Returns the processor time of a process so far, in seconds.
pub(crate) fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let ticks =
        |index: usize| -> anyhow::Result<f64> { Ok(fields.get(index).context("too few fields in stat")?.parse()?) };
    // utime and stime are fields 14 and 15, which are the 12th and 13th fields after the process name
    Ok((ticks(11)? + ticks(12)?) / TICKS_PER_SECOND)
}

/// Returns a program that is limited to one processor if `core` is given.
fn pinned(path: &Path, core: Option<u32>) -> Program {
    let program = Program::new(path);
    match core {
        Some(core) => program.under(&["taskset", "-c", &core.to_string()]),
        None => program,
    }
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
