//! Measures how long a single change takes in a cluster of three, and for how long none succeeds after the leader is killed.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_base::clock::SystemClock;
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::{Cluster, WAIT, start_agents};
use super::probe::small_write;

const NODES: u8 = 3;

/// The pause before a refused change is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Commits {
    /// The build of Ampora to measure [default: the one beside this program]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Number of connected agents
    #[arg(long, default_value_t = 300)]
    agents: usize,
    /// Number of changes at the leader, and again at a follower
    #[arg(long, default_value_t = 300)]
    changes: u16,
    /// Number of times that the leader is killed. Election timeouts are random, so a comparison needs many
    #[arg(long, default_value_t = 10)]
    kills: usize,
}

impl Commits {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let program = self.program.clone().map_or_else(|| super::sibling_program("ampora"), Ok)?;
        let mut cluster = Cluster::create(&program, NODES, Vec::new()).await?;
        let fleet = start_agents(self.agents, 1, 0..NODES).await?;
        cluster.wait_until_healthy(self.agents).await?;

        let leader = cluster.leader_slot().await?;
        let at_leader = self.time_changes(&cluster, leader).await?;
        let at_follower = self.time_changes(&cluster, (leader + 1) % NODES).await?;
        let mut failovers_ms = Vec::new();
        for round in 0..self.kills {
            failovers_ms.push(time_failover(&mut cluster, &program, round).await?.as_millis());
            cluster.wait_until_healthy(self.agents).await?;
        }
        failovers_ms.sort_unstable();
        fleet.stop().await;
        Ok(json!({"change_at_leader": at_leader, "change_at_follower": at_follower, "failovers_ms": failovers_ms}))
    }

    /// Sends changes to one node, one after the other.
    async fn time_changes(&self, cluster: &Cluster, slot: u8) -> anyhow::Result<Value> {
        let node = cluster.nodes.get(&slot).context("the slot is empty")?;
        let change = |turn: u16| small_write(&format!("slot-{slot}"), turn.into());
        let [median_us, p95_us, _] = node.time_request(self.changes, change).await?;
        Ok(json!({"median_us": median_us, "p95_us": p95_us}))
    }
}

/// Kills the leader, and returns the time until another node has accepted a change. Then starts the killed node again.
async fn time_failover(cluster: &mut Cluster, program: &Path, round: usize) -> anyhow::Result<Duration> {
    let leader = cluster.leader_slot().await?;
    let home = cluster.nodes.remove(&leader).context("the leader has no slot")?.kill();
    let began_us = SystemClock.micros();
    let change = async || cluster.first()?.call_untyped(small_write("failover", round)).await;
    WAIT.every(RETRY_PAUSE).until_async("a change after the failover", change).await?;
    let took = SystemClock.elapsed(began_us);
    cluster.start(leader, program, home, None).await?;
    Ok(took)
}
