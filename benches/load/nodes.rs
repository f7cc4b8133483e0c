//! Measures clusters of different sizes under the same load.
//!
//! All nodes share this machine, so processor time and memory are more representative of real clusters than durations
//! are.

use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::tokens::Role;
use ampora_base::clock::SystemClock;
use ampora_test_kit::requests;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::{Cluster, start_agents};
use super::process::Server;

/// The duration of the idle phase: one heartbeat interval.
const IDLE: Duration = Duration::from_secs(30);

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct ClusterSizes {
    /// The build of Ampora to measure
    program: PathBuf,
    /// Numbers of nodes
    #[arg(long, value_delimiter = ',', default_value = "1,3,5")]
    nodes: Vec<u8>,
    /// Number of agents, each with a connection of its own
    #[arg(long, default_value_t = 10_000)]
    agents: usize,
}

impl ClusterSizes {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut results = Vec::new();
        for size in &self.nodes {
            results.push(self.measure(*size).await?);
        }
        Ok(results.into())
    }

    async fn measure(&self, size: u8) -> anyhow::Result<Value> {
        let cluster = Cluster::create(&self.program, size, Vec::new()).await?;
        let fleet = start_agents(self.agents, 1, 0..size).await?;
        let connect = phase(&cluster, cluster.wait_until_healthy(self.agents)).await?;
        let idle = phase(&cluster, async {
            tokio::time::sleep(IDLE).await;
            Ok(())
        })
        .await?;
        let mut writes_us = Vec::new();
        for number in 0..100 {
            let (create, began_us) =
                (requests::create_token(&format!("t{number}"), Role::Viewer), SystemClock.micros());
            cluster.call(create).await?;
            writes_us.push(SystemClock.micros() - began_us);
        }
        writes_us.sort_unstable();
        let assign = phase(&cluster, cluster.assign(self.agents)).await?;
        Ok(json!({
            "nodes": size,
            "agents": self.agents,
            "connect": connect,
            "idle": idle,
            "assign": assign,
            "write_median_us": writes_us[writes_us.len() / 2],
            "connections_lost": fleet.stop().await.connections_lost,
        }))
    }
}

/// Returns the duration of `work`, and the highest processor time and memory of any node.
async fn phase(cluster: &Cluster, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<Value> {
    let before: anyhow::Result<Vec<f64>> = cluster.nodes.values().map(Server::cpu_seconds).collect();
    let began_us = SystemClock.micros();
    work.await?;
    let (mut cpu, mut memory, mut peak) = (0.0_f64, 0, 0);
    for (node, before) in cluster.nodes.values().zip(before?) {
        cpu = cpu.max(node.cpu_seconds()? - before);
        memory = memory.max(node.memory());
        peak = peak.max(node.peak_memory());
    }
    Ok(json!({
        "ms": SystemClock.elapsed(began_us).as_millis(),
        "processor_seconds": cpu,
        "memory_mib": memory >> 20,
        "peak_memory_mib": peak >> 20,
    }))
}
