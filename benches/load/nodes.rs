//! Measures clusters of different sizes under the same load.
//!
//! All nodes share this machine, so processor time and memory are more representative of real clusters than durations
//! are.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ampora_api_types::flow::Switch;
use ampora_api_types::incidents::LIST_INCIDENTS;
use ampora_api_types::tokens::Role;
use ampora_base::clock::SystemClock;
use ampora_base::net::trust::ServerTrust;
use ampora_base::observability::names::RAFT_LAST_LOG_INDEX;
use ampora_simulate::{OwnMetrics, Profile, SimulationPlan};
use ampora_test_kit::postgres::{self, Listen, Version};
use ampora_test_kit::requests;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::{Cluster, NO_PIPELINES, assign_padded, host, idle_plan, start_plan, urls_of};
use super::process::Server;

/// The time after a change in which the nodes still record its throttled reports.
const SETTLING_TIME: Duration = Duration::from_secs(10);

/// The configuration of a run with `--production`.
const PIPELINES: &str = "
receivers: {otlp: {protocols: {grpc: }}}
exporters: {otlphttp: {endpoint: 'https://backend.example.com'}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlphttp]}
    metrics: {receivers: [otlp], exporters: [otlphttp]}
    logs: {receivers: [otlp], exporters: [otlphttp]}
";

const OWN_METRICS: OwnMetrics =
    OwnMetrics { interval: Duration::from_secs(60), items_per_second: [100; 3], swing: 0.1 };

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
    /// Behaviour of the agents. With `degraded`, one incident covers all of them
    #[arg(long, value_enum, default_value_t)]
    profile: Profile,
    /// Duration of each phase without a change. The default is one heartbeat interval
    #[arg(long, default_value_t = 30)]
    idle_seconds: u64,
    /// Switch flow off, to compare builds whose defaults differ
    #[arg(long)]
    no_flow: bool,
    /// Use TLS, Postgres and a configuration with pipelines, and let the agents export their own metrics
    #[arg(long, conflicts_with = "no_flow")]
    production: bool,
}

impl ClusterSizes {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut results = Vec::new();
        for &size in &self.nodes {
            results.push(if self.production {
                self.measure_production(size).await?
            } else {
                let cluster = Cluster::create(&self.program, size, Vec::new()).await?;
                self.measure(&cluster, self.plan("ws", size)?, ServerTrust::System, NO_PIPELINES).await?
            });
        }
        Ok(results.into())
    }

    fn plan(&self, scheme: &str, size: u8) -> anyhow::Result<SimulationPlan> {
        Ok(SimulationPlan { profile: self.profile, ..idle_plan(urls_of(scheme, 0..size)?, self.agents, 1) })
    }

    async fn measure_production(&self, size: u8) -> anyhow::Result<Value> {
        let folder = tempfile::tempdir()?;
        let postgres = postgres::Server::start(Version::Distribution, Listen::Socket, &[]);
        let database = postgres.database();
        let (mut settings, trust) = set_up_tls(folder.path(), size)?;
        settings.push(format!("postgres.url={}", database.url));
        let cluster = Cluster::create(&self.program, size, settings).await?;
        let plan = SimulationPlan { own_metrics: Some(OWN_METRICS), ..self.plan("wss", size)? };
        self.measure(&cluster, plan, trust, PIPELINES).await
    }

    async fn measure(
        &self,
        cluster: &Cluster,
        plan: SimulationPlan,
        trust: ServerTrust,
        yaml: &str,
    ) -> anyhow::Result<Value> {
        let idle_time = Duration::from_secs(self.idle_seconds);
        let rest_time = plan.own_metrics.map_or(idle_time, |own| own.interval);
        let fleet = start_plan(plan, trust).await?;
        let node = cluster.first()?;
        let connect = if self.profile == Profile::Degraded {
            phase(cluster, cluster.wait_until_unhealthy(self.agents)).await?
        } else {
            phase(cluster, cluster.wait_until_healthy(self.agents)).await?
        };
        let idle = phase(cluster, pause(idle_time)).await?;
        let create_token = |number| requests::create_token(&format!("t{number}"), Role::Viewer).request;
        let [write_median_us, ..] = node.time_request(100, create_token).await?;
        let assign = phase(cluster, async {
            assign_padded(node, yaml, self.no_flow.then_some(Switch::Off)).await?;
            cluster.wait_until_current(self.agents).await
        })
        .await?;
        let settle = phase(cluster, pause(SETTLING_TIME)).await?;
        let rest = phase(cluster, pause(rest_time)).await?;
        let incidents = node.call_untyped(LIST_INCIDENTS.call().request).await?;
        let titles = incidents["items"].as_array().into_iter().flatten().map(|incident| &incident["title"]);
        let mut dropped_events = 0;
        let mut used_exports = 0.0;
        for node in cluster.nodes.values() {
            used_exports += node.metric(r#"ampora_flow_exports_total{outcome="used"}"#).await?;
            dropped_events += node.dropped_events().await?.values().sum::<u64>();
        }
        Ok(json!({
            "nodes": cluster.nodes.len(),
            "agents": self.agents,
            "connect": connect,
            "idle": idle,
            "assign": assign,
            "settle": settle,
            "rest": rest,
            "incidents": Vec::from_iter(titles),
            "write_median_us": write_median_us,
            "exports_used": used_exports,
            "history_events_dropped": dropped_events,
            "connections_lost": fleet.stop().await.connections_lost,
        }))
    }
}

/// Writes a certificate for all nodes. Returns their settings, and what agents must trust.
fn set_up_tls(folder: &Path, size: u8) -> anyhow::Result<(Vec<String>, ServerTrust)> {
    let pair = rcgen::generate_simple_self_signed(Vec::from_iter((0..size).map(host)))?;
    let certificate = folder.join("cert.pem");
    let key = folder.join("key.pem");
    std::fs::write(&certificate, pair.cert.pem())?;
    std::fs::write(&key, pair.signing_key.serialize_pem())?;
    let settings =
        vec![format!("opamp.tls.cert_file={}", certificate.display()), format!("opamp.tls.key_file={}", key.display())];
    Ok((settings, ServerTrust::Pinned(certificate)))
}

async fn pause(duration: Duration) -> anyhow::Result<()> {
    tokio::time::sleep(duration).await;
    Ok(())
}

/// Returns the duration of `work`, the processor time and the wakeups of each node, and the highest memory of any.
async fn phase(cluster: &Cluster, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<Value> {
    let nodes = || cluster.nodes.values();
    let entries_before = cluster.first()?.metric(RAFT_LAST_LOG_INDEX).await?;
    let mut seconds = nodes().map(Server::cpu_seconds).collect::<anyhow::Result<Vec<_>>>()?;
    let mut wakeups = nodes().map(Server::wakeups).collect::<anyhow::Result<Vec<_>>>()?;
    let began_us = SystemClock.micros();
    work.await?;
    for (index, node) in nodes().enumerate() {
        seconds[index] = node.cpu_seconds()? - seconds[index];
        wakeups[index] = node.wakeups()?.saturating_sub(wakeups[index]);
    }
    Ok(json!({
        "ms": SystemClock.elapsed(began_us).as_millis(),
        "processor_seconds": seconds,
        "wakeups": wakeups,
        "log_entries": cluster.first()?.metric(RAFT_LAST_LOG_INDEX).await? - entries_before,
        "memory_mib": nodes().map(|node| node.memory() >> 20).max(),
        "peak_memory_mib": nodes().map(|node| node.peak_memory() >> 20).max(),
    }))
}
