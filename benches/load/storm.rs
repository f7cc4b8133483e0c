//! Measures the cost of misbehaving clients: the memory of the server before, during and after each flood, the
//! counted rejections, and how well normal agents are served meanwhile.

use std::time::Duration;

use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan};
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::flood::{Flood, FloodKind};
use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Storm {
    /// Number of normal agents, with a heartbeat every second
    #[arg(long, default_value_t = 500)]
    agents: usize,
    /// Duration of each flood in seconds
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Run only floods whose name contains this text
    #[arg(long, default_value = "")]
    only: String,
}

/// Time between the end of a flood and the last measurement of memory.
const COOLDOWN: Duration = Duration::from_secs(12);

/// The counters to report: the key in the JSON result, and the name of the metric.
const COUNTERS: [(&str, &str); 8] = [
    ("cut_silent", "ampora_connections_cut_total{listener=\"opamp\",reason=\"silent\"}"),
    ("cut_crowded", "ampora_connections_cut_total{listener=\"opamp\",reason=\"overloaded\"}"),
    ("cut_unread", "ampora_connections_cut_total{listener=\"opamp\",reason=\"unread\"}"),
    ("overload", "ampora_opamp_frames_rejected_total{reason=\"overload\"}"),
    ("malformed", "ampora_opamp_frames_rejected_total{reason=\"malformed\"}"),
    ("oversize", "ampora_opamp_frames_rejected_total{reason=\"oversize\"}"),
    ("slow_readers", "ampora_opamp_sockets_closed_total{reason=\"slow_reader\"}"),
    ("accept_errors", "ampora_opamp_accept_errors_total"),
];

impl Storm {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut results = serde_json::Map::new();
        for (kind, name, sockets) in FloodKind::ALL {
            if name.contains(&self.only) {
                let cost = self.measure(kind, sockets).await;
                results.insert(name.to_owned(), cost.with_context(|| name)?);
            }
        }
        Ok(Value::Object(results))
    }

    async fn measure(&self, kind: FloodKind, sockets: usize) -> anyhow::Result<Value> {
        let server = Server::ampora(None, &[]).await?;
        let mut fleet = SimulatedFleet::start(SimulationPlan {
            urls: vec![server.agents.clone()],
            agents: self.agents,
            per_socket: 1,
            profile: Profile::Idle,
            connects_per_second: 500,
            heartbeat: Duration::from_secs(1),
            in_flight: 1,
            effective_bytes: 300,
            resume: true,
            labels: Vec::new(),
            own_metrics: None,
            seed: 1,
        })
        .await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        tokio::time::sleep(Duration::from_secs(8)).await;
        let (before, replies_before) = (server.memory(), fleet.summary().replies);
        server.reset_peak_memory()?;
        let cpu_before = server.cpu_seconds()?;
        let flood = Flood::start(kind, sockets, server.agents_address()?);
        tokio::time::sleep(Duration::from_secs(self.seconds)).await;
        let (peak, cpu_used) = (server.peak_memory(), server.cpu_seconds()? - cpu_before);
        let (opened, summary) = (flood.opened(), fleet.summary());
        let mut counted = serde_json::Map::new();
        for (name, metric) in COUNTERS {
            let value = server.metric(metric).await?;
            if value > 0.0 {
                counted.insert(name.to_owned(), json!(value));
            }
        }
        drop(flood);
        tokio::time::sleep(COOLDOWN).await;
        let after = server.memory();
        fleet.stop().await;
        Ok(json!({
            "sockets": sockets,
            "opened": opened,
            "bytes_before": before,
            "bytes_peak": peak,
            "bytes_after": after,
            "processor_share": cpu_used / self.seconds as f64,
            "counted": counted,
            "agents_lost": summary.connections_lost,
            "agents_replies": summary.replies - replies_before,
            "agents_reply_p99_us": summary.reply_p99_us,
            "agents_reply_max_us": summary.reply_max_us,
        }))
    }
}
