//! Measures the recovery after the server was killed and lost state that the agents do not resend on their own.
//!
//! It reports how fast the server requests the full state of all agents, how many bytes it receives per second, and how
//! much memory it needs.

use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan};
use clap::Args;
use serde_json::{Value, json};

use super::process::Server;

/// Options for measuring agents that return to a restarted server.
#[derive(Debug, Args)]
pub(crate) struct Returning {
    /// Number of agents, each with a connection of its own
    #[arg(long, default_value_t = 10_000)]
    agents: usize,
    /// New connections per second at the start
    #[arg(long, default_value_t = 1_500)]
    rate: u32,
    /// Size of the effective configuration of each agent, in bytes
    #[arg(long, default_value_t = 300)]
    effective_bytes: usize,
    /// Start the server with an empty data directory after the kill
    #[arg(long)]
    lost: bool,
}

/// Time limit for the server to request the full state of every agent.
const DEADLINE: Duration = Duration::from_secs(900);

const REQUESTED: &str = "ampora_opamp_full_states_asked_total";
const BYTES: &str = "ampora_opamp_full_state_bytes_total";

impl Returning {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let server = Server::ampora(None, &[]).await?;
        let mut fleet = SimulatedFleet::start(SimulationPlan {
            urls: vec![server.agents.clone()],
            agents: self.agents,
            per_socket: 1,
            profile: Profile::Idle,
            connects_per_second: self.rate,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: self.effective_bytes,
            resume: true,
            labels: Vec::new(),
            own_metrics: None,
            seed: 1,
        })
        .await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        // wait until the reports are in the log and every agent has sent a heartbeat
        tokio::time::sleep(Duration::from_secs(35)).await;
        let before = (server.memory(), fleet.summary());
        let server = server.kill_and_start(self.lost).await?;
        server.reset_peak_memory()?;
        let began_us = SystemClock.micros();
        let cpu_before = server.cpu_seconds()?;
        let (mut asked, mut bytes) = (0.0, 0.0);
        let (mut asked_peak, mut bytes_peak) = (0.0_f64, 0.0_f64);
        let (mut all_back_ms, mut all_asked_ms) = (None, None);
        let mut tick = tokio::time::interval(Duration::from_secs(1));
        while all_asked_ms.is_none() && SystemClock.elapsed(began_us) < DEADLINE {
            tick.tick().await;
            let now = (server.metric(REQUESTED).await?, server.metric(BYTES).await?);
            asked_peak = asked_peak.max(now.0 - asked);
            bytes_peak = bytes_peak.max(now.1 - bytes);
            (asked, bytes) = now;
            let elapsed = SystemClock.elapsed(began_us);
            if all_back_ms.is_none() && fleet.summary().sockets_connected == self.agents as u64 {
                all_back_ms = Some(elapsed.as_millis());
            }
            if asked >= self.agents as f64 && all_back_ms.is_some() {
                all_asked_ms = Some(elapsed.as_millis());
            }
        }
        let deferred = server.metric("ampora_opamp_full_states_deferred_total").await?;
        let cpu_used = server.cpu_seconds()? - cpu_before;
        let (peak, after) = (server.peak_memory(), server.memory());
        let summary = fleet.stop().await;
        Ok(json!({
            "agents": self.agents,
            "effective_bytes": self.effective_bytes,
            "directory_lost": self.lost,
            "all_back_ms": all_back_ms,
            "all_asked_ms": all_asked_ms,
            "asked": asked,
            "asked_most_in_a_second": asked_peak,
            "full_state_bytes": bytes,
            "full_state_bytes_most_in_a_second": bytes_peak,
            "deferred": deferred,
            "memory_bytes_before_kill": before.0,
            "memory_bytes_peak": peak,
            "memory_bytes_after": after,
            "processor_seconds": cpu_used,
            "connections_lost_again": summary.connections_lost - self.agents as u64,
            "connects_refused": summary.connects_refused - before.1.connects_refused,
            "renamed": summary.renamed,
        }))
    }
}
