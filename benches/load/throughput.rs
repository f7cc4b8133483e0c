//! Measures replies per second of processor time, with a fixed number of messages in flight on each connection.
//!
//! Compares Ampora with a plain echo server and a minimal server based on opamp-go. The servers take turns on one
//! processor while the agents use the other one.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use super::heartbeats::HeartbeatFleet;
use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Throughput {
    /// Number of connections
    #[arg(long, default_value_t = 500)]
    connections: usize,
    /// Seconds that each server runs in a round
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Messages in flight on each connection
    #[arg(long, value_delimiter = ',', default_value = "1,16")]
    in_flight: Vec<usize>,
    /// Number of rounds. Each result is the median of the rounds
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Path of the server based on opamp-go, built from `benches/peers/opamp-go`
    #[arg(long)]
    opamp_go: Option<PathBuf>,
}

/// The core to which the servers are pinned. The caller must start this program on a different core.
const CORE: u32 = 0;

/// How long a server runs before it is the next one's turn. The speed of a shared machine drifts by a third within
/// seconds, so the servers must take turns much more often than that.
const TURN: Duration = Duration::from_millis(200);

/// How long a server runs before it is measured.
const WARM_UP: Duration = Duration::from_secs(2);

impl Throughput {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut results = serde_json::Map::new();
        for &in_flight in &self.in_flight {
            let mut rounds = Vec::new();
            for _ in 0..self.rounds.max(1) {
                rounds.push(self.measure_round(in_flight).await?);
            }
            let rate = |server: usize| median(rounds.iter().filter_map(|rates| rates.get(server).copied()).collect());
            let ratios = |server: usize| {
                let ratio = |rates: &Vec<f64>| Some(rates.first()? / rates.get(server)?);
                Vec::from_iter(rounds.iter().filter_map(ratio))
            };
            results.insert(
                format!("in_flight_{in_flight}"),
                json!({
                    "replies_per_processor_second": rate(0),
                    "bare_echo": rate(1),
                    "opamp_go": rate(2),
                    "share_of_bare_echo": median(ratios(1)),
                    "times_opamp_go": median(ratios(2)),
                    "times_opamp_go_by_round": ratios(2),
                }),
            );
        }
        Ok(Value::Object(results))
    }

    /// Returns the replies per processor second of Ampora, the echo server and, if given, opamp-go, in that order.
    async fn measure_round(&self, in_flight: usize) -> anyhow::Result<Vec<f64>> {
        let ampora = Server::ampora(Some(CORE), &["opamp.accept_rate_per_second=100000"]).await?;
        let mut contestants = vec![self.warm_up(ampora, in_flight).await?];
        let echo = super::sibling_program("echo")?;
        for program in [&echo].into_iter().chain(&self.opamp_go) {
            let server = Server::peer(program, Some(CORE)).await?;
            contestants.push(self.warm_up(server, in_flight).await?);
        }
        for _ in 0..Duration::from_secs(self.seconds).as_millis() / TURN.as_millis() {
            for Contestant { server, .. } in &contestants {
                server.run_for(TURN).await;
            }
        }
        let mut rates = Vec::new();
        for contestant in contestants {
            let replies = contestant.fleet.replies()? - contestant.replies_before;
            let cpu_used = contestant.server.cpu_seconds()? - contestant.cpu_before;
            rates.push(replies as f64 / cpu_used);
        }
        Ok(rates)
    }

    /// Connects the agents, lets the server warm up, and leaves it suspended.
    async fn warm_up(&self, server: Server, in_flight: usize) -> anyhow::Result<Contestant> {
        let fleet = HeartbeatFleet::connect(&server, self.connections, in_flight).await?;
        server.run_for(WARM_UP).await;
        Ok(Contestant { replies_before: fleet.replies()?, cpu_before: server.cpu_seconds()?, server, fleet })
    }
}

/// A server and its agents, with their counters at the end of the warm-up.
struct Contestant {
    server: Server,
    fleet: HeartbeatFleet,
    replies_before: u64,
    cpu_before: f64,
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
