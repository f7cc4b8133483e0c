//! Measures this node's resource usage, and collects the measurements of the other members.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::server::AgentServer;
use ampora_api::http::backend::ClusterUsage;
use ampora_base::config::Config;
use ampora_base::tasks::Tasks;
use ampora_cluster::peer::{NodeUsage, PeerAnswer, PeerCall, Reading};
use ampora_fleet::records::Peer;
use ampora_history::reader::HistoryReader;
use ampora_raft::{CLOCK_TOLERANCE_MS, RaftStatus};
use ampora_storage::disk::Disk;
use ampora_time::WallTime;
use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The time limit for measuring one member.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);

/// Limits concurrent measurements, each of which visits all agents.
static MEASUREMENT_PERMITS: Semaphore = Semaphore::const_new(4);

/// The time limit for querying Postgres.
const POSTGRES_TIMEOUT: Duration = Duration::from_secs(2);

/// The threshold of the alert `AmporaReportsDelayed`.
const REPORT_LAG_SECONDS_MAX: u64 = 30;

/// The threshold of the alert `AmporaHistoryDelayed`.
const POSTGRES_LAG_SECONDS_MAX: u64 = 300;

/// Measures the resource usage of a running node.
#[derive(Debug)]
pub(super) struct UsageMeter {
    config: Config,
    server: Arc<AgentServer>,
    history: Arc<HistoryReader>,
    /// The main runtime. Calls from peers arrive on the Raft runtime, which must not run Postgres connections.
    runtime: Handle,
}

impl UsageMeter {
    pub(super) fn new(config: &Config, server: &Arc<AgentServer>, history: &Arc<HistoryReader>) -> Arc<Self> {
        Arc::new(Self {
            config: config.clone(),
            server: server.clone(),
            history: history.clone(),
            runtime: Handle::current(),
        })
    }

    /// Measures all members.
    pub(super) async fn measure_cluster(self: &Arc<Self>) -> ClusterUsage {
        let own_id = self.history.node;
        let view = self.server.node.consensus.view();
        let others: Vec<Peer> =
            view.fleet.peers().filter(|peer| peer.id != own_id).map(|peer| (**peer).clone()).collect();
        let asked_at = self.server.node.clock.wall_time();
        let (local, remote) = tokio::join!(
            tokio::time::timeout(NODE_TIMEOUT, self.measure_local()),
            join_all(others.iter().map(|peer| self.measure_peer(peer)))
        );
        let local = local.ok().flatten().map(|usage| self.with_clock_skew(usage, asked_at));
        let local = local.ok_or_else(|| "it could not be measured".to_owned());
        let remote = others.iter().map(|peer| peer.id).zip(remote);
        remote.chain([(own_id, local)]).collect()
    }

    async fn measure_peer(&self, peer: &Peer) -> Result<Vec<Reading>, String> {
        let sent_at = self.server.node.clock.wall_time();
        let answer = self.history.peers.request(peer.id, &PeerCall::Usage, NODE_TIMEOUT).await;
        let PeerAnswer::Usage(Some(usage)) = answer.map_err(|error| error.to_string())? else {
            return Err("it is starting or overloaded".to_owned());
        };
        Ok(self.with_clock_skew(usage, sent_at))
    }

    /// Returns the readings of a member, and the difference between its machine's clock and cluster time.
    fn with_clock_skew(&self, mut usage: NodeUsage, asked_at: WallTime) -> Vec<Reading> {
        // The member read its clock during the call, so only a time before or after the call counts as skew.
        let ahead_ms = usage.wall_time.ms_since(self.server.node.clock.wall_time());
        let skew_ms = ahead_ms.max(asked_at.ms_since(usage.wall_time));
        usage.readings.push(Reading::new("clock_skew", skew_ms / 1000, CLOCK_TOLERANCE_MS / 1000));
        usage.readings
    }

    /// Measures this node.
    pub(super) async fn measure_local(self: &Arc<Self>) -> Option<NodeUsage> {
        let meter = self.clone();
        let permit = MEASUREMENT_PERMITS.acquire().await.ok()?;
        let task = self.runtime.spawn(async move {
            let connections = meter.postgres_connections().await;
            let _permit = permit;
            Tasks::new().spawn_blocking(move || meter.readings().chain(connections).collect()).await
        });
        let readings = task.await.ok()?.ok()?;
        let node = &self.server.node;
        let wall_time = node.clock.wall_time().offset_by(node.consensus.clock_status().machine_ahead_ms);
        Some(NodeUsage { wall_time, readings })
    }

    /// Takes the local readings. Blocks, because it visits all agents and reads files.
    fn readings(&self) -> impl Iterator<Item = Reading> + use<> {
        let config = &self.config;
        let server = &self.server;
        let fleet = &server.node.consensus.view().fleet;
        let status = server.node.consensus.status();
        let process = metrics_process::collector::collect();
        let memory_max = memory_limits(Path::new("/")).into_iter().chain(config.node.memory_limit_bytes).min();
        let disk = Disk::new(&config.node.data_dir, None).state().ok().map(|disk| {
            let size = disk.used_bytes + disk.free_bytes;
            (disk.used_bytes, size.saturating_sub(disk.watermark_bytes))
        });
        let report_lag_seconds = server.reports.batches.lag_ms(server.node.clock.boot_time()) / 1000;
        let entries_max = config.cluster.log_max_entries;
        // Each reading has a name and, if available, the amount used and its limit.
        let readings = [
            (
                "sessions",
                Some((server.sessions.registry.connection_count() as u64, config.opamp.max_connections.into())),
            ),
            ("agents", Some((fleet.agents_len() as u64, config.agents.max.into()))),
            ("memory", process.resident_memory_bytes.zip(memory_max)),
            ("files", process.open_fds.zip(process.max_fds)),
            ("log", entries_needed_by_slowest(&status, entries_max).zip(Some(entries_max))),
            ("disk", disk),
            ("report_lag", Some((report_lag_seconds, REPORT_LAG_SECONDS_MAX))),
            ("postgres_lag", self.postgres_lag_seconds().zip(Some(POSTGRES_LAG_SECONDS_MAX))),
        ];
        readings.into_iter().filter_map(|(name, reading)| reading.map(|(used, limit)| Reading::new(name, used, limit)))
    }

    fn postgres_lag_seconds(&self) -> Option<u64> {
        self.config.postgres.url.as_ref()?;
        let now = self.server.node.clock.wall_time();
        let oldest_at = self.history.spool.oldest_at();
        Some(now.ms_since(oldest_at.unwrap_or(now)) / 1000)
    }

    async fn postgres_connections(&self) -> Option<Reading> {
        let query = self.history.postgres.as_ref()?.servers.max_connections();
        let limit = tokio::time::timeout(POSTGRES_TIMEOUT, query).await.ok()?.ok()?;
        let status = self.server.node.consensus.status();
        let nodes = (status.voters.len() + status.learners.len()) as u64;
        let used = nodes * u64::from(self.config.postgres.max_pool_size);
        Some(Reading::new("postgres_connections", used, limit))
    }
}

/// Returns the number of entries that the slowest member still needs. Returns `None` unless this node is the leader.
fn entries_needed_by_slowest(status: &RaftStatus, entries_max: u64) -> Option<u64> {
    let slowest = status.matched.iter().map(|(_, index)| *index).min()?;
    let needed = status.last_log_index.saturating_sub(slowest);
    // The Raft log's size limit can cause a purge before `entries_max` is reached. If the slowest member needs a purged
    // entry, report the limit as reached.
    Some(if slowest < status.purged_index { needed.max(entries_max) } else { needed })
}

/// Returns every limit on this process's memory, in bytes: the machine's total memory, and the limits of the process's
/// cgroups and their ancestors.
fn memory_limits(root: &Path) -> Vec<u64> {
    let read = |path: &Path| fs::read_to_string(root.join(path)).unwrap_or_default();
    let parse_number = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    let machine_kib = read("proc/meminfo".as_ref()).strip_prefix("MemTotal:").and_then(parse_number);
    let mut limits = Vec::from_iter(machine_kib.map(|kib| kib * 1024));
    for line in read("proc/self/cgroup".as_ref()).lines() {
        let (mount, file, group) = match line.split_once(":/") {
            // The first arm is for cgroup v2, the second for v1.
            Some(("0:", group)) => ("sys/fs/cgroup", "memory.max", group),
            Some((head, group)) if head.ends_with(":memory") => {
                ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group)
            }
            Some(_) | None => continue,
        };
        let groups = Path::new(group).ancestors();
        limits.extend(groups.filter_map(|group| parse_number(&read(&Path::new(mount).join(group).join(file)))));
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_limited_by_the_machine_and_by_every_enclosing_control_group() {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n"),
            ("proc/self/cgroup", "3:cpu:/a\n2:memory:/pod\n0::/a/b\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "700\n"),
            ("sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("sys/fs/cgroup/a/memory.max", "500\n"),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        assert_eq!(memory_limits(root.path()), [8192, 700, 500]);
    }
}
