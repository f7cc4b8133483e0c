//! Runs a large fleet on three nodes with Postgres. The leader is killed in the middle of a rollout, a fourth node
//! joins by snapshot, and a backup is restored.
//!
//! All nodes share this machine, so processor time and memory say more about real clusters than durations do.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use ampora_api_types::cluster::SHOW_CLUSTER;
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_simulate::SimulatedFleet;
use ampora_test_kit::postgres::{self, Listen, Version};
use ampora_test_kit::{Output, Program};
use anyhow::{Context, ensure};
use clap::Args;
use serde_json::{Map, Value, json};
use tokio::process::Command;

use super::cluster::{Cluster, assign_to_all, start_agents};
use super::probe::{Probe, small_write};
use super::process::Server;
use super::scale::{LONG_WAIT, LargeFleet, wait_for_count};

/// The slot of the node that joins.
const FOURTH: u8 = 3;

/// The lag of the export to Postgres, in seconds, below which it has caught up.
const EXPORT_LAG_MAX: f64 = 5.0;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Failover {
    #[command(flatten)]
    fleet: LargeFleet,
}

/// A cluster under test, and the results so far.
struct Run<'a> {
    cluster: Cluster,
    probe: &'a Probe,
    agents: usize,
    /// The leader and its term.
    leadership: (u64, u64),
    fleet: &'a SimulatedFleet,
    /// The elections, lost connections and dropped events that the kill does not explain.
    faults: Vec<String>,
    /// The processor time of each slot at the start of the current phase, in seconds.
    seconds_before: BTreeMap<u8, f64>,
    began_us: u64,
    phases: Map<String, Value>,
}

impl Failover {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (program, agents) = (self.fleet.program()?, self.fleet.agents);
        let postgres = postgres::Server::start(Version::Distribution, Listen::Socket, &[]);
        let database = postgres.database();
        let mut settings = self.fleet.settings();
        settings.extend([
            format!("postgres.url={}", database.url),
            format!("cluster.log_max_entries={}", log_entries(agents)),
        ]);
        let (cluster, probe) = (Cluster::create(&program, 3, settings).await?, Probe::default());
        cluster.nodes.iter().try_for_each(|(slot, node)| probe.add(*slot, node))?;
        let (leadership, began_us) = (leadership(&cluster).await?, SystemClock.micros());
        let fleet = start_agents(agents, self.fleet.per_socket(), 0..3).await?;
        let mut run = Run {
            leadership,
            fleet: &fleet,
            faults: Vec::new(),
            cluster,
            probe: &probe,
            agents,
            seconds_before: BTreeMap::new(),
            began_us,
            phases: Map::new(),
        };
        let folder = tempfile::tempdir()?;
        let backup = folder.path().join("fleet.backup");
        tokio::select! {
            result = run.go_through_phases(&program, &backup) => result?,
            Err(error) = probe.run() => return Err(error.context("the API stopped answering")),
        }
        let Run { cluster, phases, faults, .. } = run;
        let connections_lost = fleet.summary().connections_lost;
        drop(cluster);
        fleet.stop().await;
        let results = json!({
            "agents": agents,
            "phases": phases,
            "slowest_ms": probe.slowest_ms.take(),
            "connections_lost": connections_lost,
            "events_in_postgres": postgres::sql_at(&database.url, "SELECT count(*) FROM agent_status_history")
                .trim()
                .parse::<u64>()?,
            "restore": self.restore(&program, &backup).await?,
        });
        ensure!(faults.is_empty(), "{}; the results are {results}", faults.join("; "));
        Ok(results)
    }

    /// Restores the backup, and starts a node from it that knows all agents.
    async fn restore(&self, program: &Path, backup: &Path) -> anyhow::Result<Value> {
        let (home, began_us) = (tempfile::tempdir()?, SystemClock.micros());
        let mut restore = Command::from(Program::new(program).command(home.path()));
        finish(restore.args(["cluster", "backup", "restore", "--data-dir", "data"]).arg(backup)).await?;
        let restored_after = SystemClock.elapsed(began_us);
        let settings = self.fleet.settings();
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let server = Server::with_program(program, home, None, &settings).await?;
        wait_for_count(&server, "/agents/total", self.fleet.agents).await?;
        Ok(json!({
            "backup_bytes": backup.metadata()?.len(),
            "restored_ms": restored_after.as_millis(),
            "all_listed_ms": SystemClock.elapsed(began_us).as_millis(),
        }))
    }
}

impl Run<'_> {
    async fn go_through_phases(&mut self, program: &Path, backup: &Path) -> anyhow::Result<()> {
        wait_for_count(self.cluster.first()?, "/agents/healthy", self.agents).await?;
        self.end_phase("cold_start").await?;

        assign_to_all(self.cluster.first()?).await?;
        wait_for_count(self.cluster.first()?, "/config_reasons/current", self.agents / 2).await?;
        self.end_phase("rollout_until_kill").await?;
        let lost = self.fleet.summary().connections_lost;
        self.faults.extend((lost > 0).then(|| format!("{lost} connections were lost before the kill")));

        self.kill_leader().await?;
        for pointer in ["/config_reasons/current", "/agents/healthy"] {
            wait_for_count(self.cluster.first()?, pointer, self.agents).await?;
        }
        let has_ended = async || {
            let rollouts = self.cluster.call(SHOW_SUMMARY.call()).await?.rollouts;
            ensure!(rollouts.running + rollouts.paused == 0, "{rollouts:?}");
            Ok(())
        };
        LONG_WAIT.until_async("the end of the rollout", has_ended).await?;
        self.end_phase("rollout_after_kill").await?;

        self.join_by_snapshot(program).await?;
        self.end_phase("join").await?;

        let node = self.cluster.first()?.node()?;
        let mut save = Command::from(node.command());
        finish(
            save.args(["cluster", "backup", "save", "--url", &node.admin_url(), "--token", &node.token]).arg(backup),
        )
        .await?;
        self.end_phase("backup").await?;

        for node in self.cluster.nodes.values() {
            wait_for_export(node).await?;
        }
        self.end_phase("export").await
    }

    /// Kills the leader, and waits until the cluster has another one and has noticed the loss.
    async fn kill_leader(&mut self) -> anyhow::Result<()> {
        let (killed, _) = self.leadership;
        // Nodes are numbered from 1 in the order in which they have joined.
        let slot = u8::try_from(killed - 1)?;
        self.probe.remove(slot);
        self.cluster.nodes.remove(&slot).context("the leader has no slot")?.kill();
        let successor = async || leadership(&self.cluster).await.ok().filter(|(leader, _)| *leader != killed);
        self.leadership = LONG_WAIT.until_async("another leader", successor).await?;
        // Until then, the agents of the killed node still count as connected.
        let is_noticed = async || self.cluster.call(SHOW_SUMMARY.call()).await.is_ok_and(|it| it.cluster.live == 2);
        Ok(LONG_WAIT.until_async("the end of the killed node's lease", is_noticed).await?)
    }

    /// Adds a node once the leader has purged the start of its log.
    async fn join_by_snapshot(&mut self, program: &Path) -> anyhow::Result<()> {
        // A small fleet has written too few entries.
        let written = usize::try_from(self.cluster.call(SHOW_CLUSTER.call()).await?.applied_index)?;
        for number in written..=log_entries(self.agents) {
            self.cluster.first()?.call_untyped(small_write("filler", number)).await?;
        }
        for node in self.cluster.nodes.values() {
            let has_snapshot = async || node.call(SHOW_CLUSTER.call()).await.is_ok_and(|it| it.snapshot_index > 0);
            LONG_WAIT.until_async("a snapshot", has_snapshot).await?;
        }
        self.cluster.join(FOURTH, program).await?;
        let node = self.cluster.nodes.get(&FOURTH).context("the slot is empty")?;
        wait_for_count(node, "/agents/total", self.agents).await?;
        self.probe.add(FOURTH, node)
    }

    /// Records and prints the cost of a phase for each node. A fault fails the run only at its end.
    async fn end_phase(&mut self, name: &str) -> anyhow::Result<()> {
        let found = LONG_WAIT.until_async("a leader", async || leadership(&self.cluster).await).await?;
        let expected = std::mem::replace(&mut self.leadership, found);
        if found != expected {
            self.faults.push(format!("in the phase {name}, leader and term changed from {expected:?} to {found:?}"));
        }
        let mut nodes = Map::new();
        for (slot, node) in &self.cluster.nodes {
            let (seconds, dropped) = (node.cpu_seconds()?, node.dropped_events().await?);
            if !dropped.is_empty() {
                self.faults.push(format!("by the end of {name}, node {} had dropped events: {dropped:?}", slot + 1));
            }
            let cost = json!({
                "is_leader": u64::from(slot + 1) == found.0,
                "processor_seconds": seconds - self.seconds_before.insert(*slot, seconds).unwrap_or_default(),
                "memory_bytes": node.memory(),
                "peak_memory_bytes": node.peak_memory(),
                "history_events_dropped": dropped,
            });
            nodes.insert((slot + 1).to_string(), cost);
        }
        let began_us = std::mem::replace(&mut self.began_us, SystemClock.micros());
        let phase = json!({"ms": SystemClock.elapsed(began_us).as_millis(), "term": found.1, "nodes": nodes});
        // A run is long, so its first phases should not be lost if a later one fails.
        writeln!(std::io::stderr(), "{name}: {phase}")?;
        self.phases.insert(name.to_owned(), phase);
        Ok(())
    }
}

/// Waits until a node has exported its history to Postgres.
pub(super) async fn wait_for_export(node: &Server) -> anyhow::Result<()> {
    let has_caught_up = async || node.metric(names::HISTORY_LAG).await.is_ok_and(|lag| lag < EXPORT_LAG_MAX);
    Ok(LONG_WAIT.until_async("the export to Postgres", has_caught_up).await?)
}

/// Returns the number of log entries that nodes keep. It is so low that a new node needs a snapshot.
fn log_entries(agents: usize) -> usize {
    (agents / 200).max(1_000)
}

/// Returns the leader and its term.
async fn leadership(cluster: &Cluster) -> anyhow::Result<(u64, u64)> {
    let view = cluster.call(SHOW_CLUSTER.call()).await?;
    Ok((view.leader_id.context("there is no leader")?, view.term))
}

/// Runs a command, which must succeed.
async fn finish(command: &mut Command) -> anyhow::Result<()> {
    let output = Output::from(command.output().await?);
    ensure!(output.code == Some(0), "{}", output.printed());
    Ok(())
}
