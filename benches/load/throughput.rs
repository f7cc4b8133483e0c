//! Measures replies per second of processor time, with one and with sixteen messages in flight on each connection.
//!
//! Compares Ampora with a plain echo server and a minimal server based on opamp-go. Each server is limited to one
//! processor while the agents use the other one.

use std::path::PathBuf;
use std::time::Duration;

use ampora::simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan};
use clap::Args;
use serde_json::{Value, json};

use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Throughput {
    /// Number of connections
    #[arg(long, default_value_t = 500)]
    connections: usize,
    /// Duration of the measurement in seconds
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Number of rounds. The result is their median
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Path of the server based on opamp-go, built from `benches/peers/opamp-go`
    #[arg(long)]
    opamp_go: Option<PathBuf>,
}

/// The core to which the servers are pinned. The caller must start this program on a different core.
const CORE: u32 = 0;

impl Throughput {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut results = serde_json::Map::new();
        for in_flight in [1, 16] {
            let (mut ours, mut echo, mut go) = (Vec::new(), Vec::new(), Vec::new());
            for _ in 0..self.rounds.max(1) {
                let rate = ["opamp.accept_rate_per_second=100000"];
                ours.push(
                    self.measure(Server::ampora(Some(CORE), &rate).await?, in_flight)
                        .await?,
                );
                let program = super::sibling_program("echo")?;
                echo.push(
                    self.measure(Server::peer(&program, Some(CORE)).await?, in_flight)
                        .await?,
                );
                if let Some(program) = &self.opamp_go {
                    go.push(
                        self.measure(Server::peer(program, Some(CORE)).await?, in_flight)
                            .await?,
                    );
                }
            }
            let (ours, echo) = (median(ours), median(echo));
            let go = (!go.is_empty()).then(|| median(go));
            results.insert(
                format!("in_flight_{in_flight}"),
                json!({
                    "replies_per_processor_second": ours,
                    "bare_echo": echo,
                    "opamp_go": go,
                    "share_of_bare_echo": ours / echo,
                    "times_opamp_go": go.map(|go| ours / go),
                }),
            );
        }
        Ok(Value::Object(results))
    }

    async fn measure(&self, server: Server, in_flight: usize) -> anyhow::Result<f64> {
        let mut fleet = SimulatedFleet::start(SimulationPlan {
            urls: vec![server.agents.clone()],
            agents: self.connections,
            per_socket: 1,
            profile: Profile::FlatOut,
            connects_per_second: 1_000,
            heartbeat: Duration::from_secs(30),
            in_flight,
            effective_bytes: 300,
            resume: false,
            labels: Vec::new(),
            seed: 1,
        })
        .await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (replies, cpu_used) = (fleet.summary().replies, server.cpu_seconds()?);
        tokio::time::sleep(Duration::from_secs(self.seconds)).await;
        let replies = fleet.summary().replies - replies;
        let cpu_used = server.cpu_seconds()? - cpu_used;
        fleet.stop().await;
        Ok(replies as f64 / cpu_used)
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
