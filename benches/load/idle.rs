//! Measures the server's memory and processor time for idle agents, and the time to connect them all.
//!
//! The memory per agent is derived from the difference between two fleet sizes.

use std::time::Duration;

use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan, SimulationSummary};
use clap::Args;
use serde_json::{Value, json};

use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Idle {
    /// Behaviour of the agents
    #[arg(long, value_enum, default_value_t)]
    profile: Profile,
    /// Number of agents in the smaller crowd
    #[arg(long, default_value_t = 2_000)]
    few: usize,
    /// Number of agents in the larger crowd
    #[arg(long, default_value_t = 18_000)]
    many: usize,
    /// New connections per second
    #[arg(long, default_value_t = 1_800)]
    rate: u32,
    /// How long the agents are idle before the measurement, with heartbeats every 30 s
    #[arg(long, default_value_t = 60)]
    rest_seconds: u64,
    /// Size of the effective configuration that each agent reports first, in bytes
    #[arg(long, default_value_t = 300)]
    effective_bytes: usize,
}

/// The results for one fleet size.
struct IdleCost {
    bytes: u64,
    processor_share: f64,
    summary: SimulationSummary,
}

impl Idle {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let few = self.measure(self.few).await?;
        let many = self.measure(self.many).await?;
        let agents = self.many.saturating_sub(self.few).max(1) as f64;
        let bytes = many.bytes.saturating_sub(few.bytes) as f64;
        Ok(json!({
            "few": {"agents": self.few, "bytes": few.bytes},
            "many": {"agents": self.many, "bytes": many.bytes},
            "bytes_per_agent": bytes / agents,
            "effective_bytes": self.effective_bytes,
            "processor_share_at_rest": many.processor_share,
            "connected_after_ms": many.summary.connected_after_ms,
            "connections_lost": many.summary.connections_lost,
            "connects_refused": many.summary.connects_refused,
            "full_states_asked": many.summary.full_states_asked,
            "reply_p99_us": many.summary.reply_p99_us,
        }))
    }

    async fn measure(&self, agents: usize) -> anyhow::Result<IdleCost> {
        let server = Server::ampora(None, &[]).await?;
        let mut fleet = SimulatedFleet::start(SimulationPlan {
            urls: vec![server.agents.clone()],
            agents,
            per_socket: 1,
            profile: self.profile,
            connects_per_second: self.rate,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: self.effective_bytes,
            resume: false,
            labels: Vec::new(),
            own_metrics: None,
            seed: 1,
        })
        .await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        let rest = Duration::from_secs(self.rest_seconds);
        // let the server finish handling the new connections before measuring
        tokio::time::sleep(rest / 2).await;
        let before = server.cpu_seconds()?;
        tokio::time::sleep(rest).await;
        let processor_share = (server.cpu_seconds()? - before) / rest.as_secs_f64();
        let bytes = server.memory();
        let summary = fleet.stop().await;
        Ok(IdleCost { bytes, processor_share, summary })
    }
}
