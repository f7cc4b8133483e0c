//! Upgrades or replaces three nodes one by one, while agents are connected and an operator sends requests.

use std::cell::Cell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_api_types::audit::VERIFY_AUDIT;
use ampora_api_types::cluster::{NewFeatureLevel, REMOVE_MEMBER, SET_FEATURE_LEVEL};
use ampora_base::clock::SystemClock;
use ampora_simulate::SimulatedFleet;
use anyhow::{Context, ensure};
use clap::Args;
use serde_json::{Value, json};
use tokio::process::Command;

use super::cluster::{ACCEPT_RATE, Cluster, start_agents};
use super::operator::Operator;

/// Options of a rolling upgrade.
#[derive(Debug, Args)]
pub(crate) struct Upgrade {
    /// The build to upgrade from
    old: PathBuf,
    /// The build to upgrade to
    new: PathBuf,
    /// Number of agents, each with a connection of its own
    #[arg(long, default_value_t = 10_000)]
    agents: usize,
}

/// Options of a replacement of all nodes.
#[derive(Debug, Args)]
pub(crate) struct Replace {
    /// The build of Ampora
    program: PathBuf,
    /// Number of agents, each with a connection of its own
    #[arg(long, default_value_t = 10_000)]
    agents: usize,
}

impl Upgrade {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut cluster = Cluster::create(&self.old, 3, Vec::new()).await?;
        let fleet = start_agents(self.agents, 1, 0..3).await?;
        let mut finalized = None;
        let mut result = run_under_load(&mut cluster, fleet, async |cluster, _| {
            // The first node is also downgraded once, which must be possible until the upgrade is finalized.
            for (slot, program) in [(2, &self.new), (2, &self.old), (2, &self.new), (1, &self.new), (0, &self.new)] {
                let home = cluster.stop(slot).await?;
                cluster.start(slot, program, home, None).await?;
                cluster.wait_until_healthy(self.agents).await?;
            }
            finalized = Some(cluster.call(SET_FEATURE_LEVEL.call().body(&NewFeatureLevel { level: None })).await?);
            Ok(())
        })
        .await?;
        // The old build must refuse the data only if finalizing made an irreversible change.
        if finalized.as_ref().is_some_and(|level| !level.irreversible.is_empty()) {
            result["old_build_says"] = refusal_message(&self.old, cluster.stop(2).await?.path()).await?.into();
        }
        result["finalized"] = json!(finalized);
        Ok(result)
    }
}

/// Returns the message with which an old build refuses a data directory.
async fn refusal_message(old: &Path, home: &Path) -> anyhow::Result<String> {
    let serve = Command::new(old).args(["serve", "--data-dir"]).arg(home.join("data")).kill_on_drop(true).output();
    let output = tokio::time::timeout(Duration::from_secs(30), serve)
        .await
        .context("the old build kept running instead of refusing the data directory")??;
    let text = String::from_utf8(output.stderr)?;
    ensure!(text.contains("needs ampora"), "the old build's error does not name the required version: {text}");
    Ok(text)
}

impl Replace {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut cluster = Cluster::create(&self.program, 3, Vec::new()).await?;
        let fleet = start_agents(self.agents, 1, 0..4).await?;
        run_under_load(&mut cluster, fleet, async |cluster, members| {
            for (old, new) in [(0, 3), (1, 0), (2, 1)] {
                cluster.join(new, &self.program).await?;
                cluster.stop(old).await?;
                members.set(members.get().map(|slot| if slot == old { new } else { slot }));
                cluster.call(REMOVE_MEMBER.at([&(old + 1).to_string()])).await?;
                cluster.wait_until_healthy(self.agents).await?;
            }
            Ok(())
        })
        .await
    }
}

/// Runs `change` under load, and fails if it disrupts the agents or the operator.
async fn run_under_load(
    cluster: &mut Cluster,
    fleet: SimulatedFleet,
    change: impl AsyncFnOnce(&mut Cluster, &Cell<[u8; 3]>) -> anyhow::Result<()>,
) -> anyhow::Result<Value> {
    let agents = fleet.summary().agents;
    cluster.wait_until_healthy(agents).await?;
    cluster.assign(agents).await?;
    let (mut operator, members) = (Operator::new(cluster).await?, Cell::new([0, 1, 2]));
    let (before, began_us, mut peak) = (fleet.summary(), SystemClock.micros(), 0);
    tokio::select! {
        result = change(cluster, &members) => result?,
        result = operator.work(&members) => result.context("the operator was disrupted")?,
        () = track_connects(&fleet, &mut peak) => {}
    }
    let took = SystemClock.elapsed(began_us);
    operator.write(members.get()).await?;
    cluster.wait_until_current(agents).await?;
    let audit = cluster.call(VERIFY_AUDIT.call()).await?;
    ensure!(audit.ok, "the audit chain is broken: {audit:?}");
    let after = fleet.stop().await;
    let refused = after.connects_refused - before.connects_refused;
    let offers = after.offers_applied - before.offers_applied;
    let result = json!({
        "agents": agents,
        "ms": took.as_millis(),
        "operator": operator.observations,
        "reconnects": after.connects - before.connects,
        "reconnects_per_second_peak": peak,
        "reconnects_refused": refused,
        "accept_rate_per_node": ACCEPT_RATE,
        "repeated_offers": offers,
        "changed_uids": after.renamed,
    });
    // The agents of a stopped node reconnect to two other nodes, each of which accepts `ACCEPT_RATE` per second.
    ensure!(
        peak < u64::from(2 * ACCEPT_RATE) && refused + offers + after.renamed == 0,
        "agents were disrupted: {result:#}"
    );
    Ok(result)
}

/// Stores the highest number of connects within a second in `peak`. Never returns.
async fn track_connects(fleet: &SimulatedFleet, peak: &mut u64) {
    let mut samples = VecDeque::new();
    loop {
        let (now_us, connects) = (SystemClock.micros(), fleet.summary().connects);
        samples.push_back((now_us, connects));
        while let Some((then_us, before)) = samples.pop_front_if(|(then_us, _)| now_us - *then_us >= 1_000_000) {
            *peak = (*peak).max((connects - before) * 1_000_000 / (now_us - then_us));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
