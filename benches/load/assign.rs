//! Connects many agents to a new node (a *cold start*), and then assigns a configuration to all of them at once.
//!
//! For both phases, it reports the time, and the node's processor time, memory, disk space and dropped history events.
//! It reads answers without their types, so that it can measure older builds too.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{PutGroup, SHOW_GROUP};
use ampora_api_types::tokens::LIST_TOKENS;
use ampora_base::clock::SystemClock;
use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan};
use ampora_test_kit::postgres::{self, Listen, Version};
use ampora_test_kit::requests;
use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::WAIT;
use super::failover::wait_for_export;
use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Assign {
    /// The build of Ampora to measure [default: the one beside this program]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Behaviour of the agents
    #[arg(long, value_enum, default_value_t)]
    profile: Profile,
    /// Number of agents
    #[arg(long, default_value_t = 18_000)]
    agents: usize,
    /// Agents that share one connection
    #[arg(long, default_value_t = 1)]
    per_socket: usize,
    /// New connections per second
    #[arg(long, default_value_t = 1_800)]
    rate: u32,
    /// Size of the configuration in bytes
    #[arg(long, default_value_t = 4_000)]
    bytes: usize,
    /// Export the history to a Postgres of its own, and report the size of the database
    #[arg(long)]
    postgres: bool,
}

const CLAIMS_METRIC: &str = r#"ampora_session_ownership_acquires_total{outcome="granted"}"#;

impl Assign {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let program = self.program.clone().map_or_else(|| super::sibling_program("ampora"), Ok)?;
        let postgres = self.postgres.then(|| postgres::Server::start(Version::Distribution, Listen::Socket, &[]));
        let database = postgres.as_ref().map(postgres::Server::database);
        let database_url = database.as_ref().map(|database| database.url.as_str());
        let setting = database_url.map(|url| format!("postgres.url={url}"));
        let server = Server::with_program(&program, tempfile::tempdir()?, None, setting.as_deref().as_slice()).await?;
        let (empty_bytes, started_us) = (server.memory(), SystemClock.micros());
        let plan = SimulationPlan {
            urls: vec![server.agents.clone()],
            agents: self.agents,
            per_socket: self.per_socket,
            profile: self.profile,
            connects_per_second: self.rate,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: 300,
            resume: false,
            labels: Vec::new(),
            own_metrics: None,
            seed: 1,
        };
        plan.check()?;
        let mut fleet = SimulatedFleet::start(plan).await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        let known_after = self.wait_until_known(&server, started_us).await?;
        tokio::time::sleep(Duration::from_secs(15)).await;
        let cold_start = self.cost(&server, database_url, 0.0).await?;
        let mut body = "receivers: {nop: }\n".to_owned();
        body.push_str(&"# filler\n".repeat(self.bytes / 9));
        server.call_untyped(requests::create_version("load", &body).request).await?;
        let (began_us, cpu_before) = (SystemClock.micros(), server.cpu_seconds()?);
        let mut slowest_probe = Duration::ZERO;
        let (answered_after, applied_after) = tokio::select! {
            durations = self.assign(&server) => durations?,
            Err(error) = probe(&server, &mut slowest_probe) => return Err(error),
        };
        let offered_us = fleet.summary().last_offer_boot_us.saturating_sub(began_us);
        let assignment = self.cost(&server, database_url, cpu_before).await?;
        let summary = fleet.stop().await;
        ensure!(summary.offers_applied == u64::try_from(self.agents)?, "an agent was offered the configuration twice");
        Ok(json!({
            "agents": self.agents,
            "empty_bytes": empty_bytes,
            "all_known_ms": known_after.as_millis(),
            "cold_start": cold_start,
            "configuration_bytes": self.bytes,
            "assignment_answered_ms": answered_after.as_millis(),
            "slowest_probe_ms": slowest_probe.as_millis(),
            "last_offer_ms": offered_us / 1000,
            "all_shown_applied_ms": applied_after.as_millis(),
            "assignment": assignment,
            "messages_sent": summary.messages_sent,
            "connections_lost": summary.connections_lost,
        }))
    }

    /// Waits for the end of a phase that began at the processor time `cpu_before`. Returns the processor time of the
    /// phase, and the other costs since the start of the node.
    async fn cost(&self, server: &Server, database_url: Option<&str>, cpu_before: f64) -> anyhow::Result<Value> {
        server.wait_until_quiet().await?;
        let (mut postgres_bytes, mut latest_bytes) = (None, None);
        if let Some(url) = database_url {
            wait_for_export(server).await?;
            let per_agent = |sql| postgres::sql_at(url, sql).trim().parse().map(|bytes: usize| bytes / self.agents);
            postgres_bytes = Some(per_agent("SELECT pg_database_size(current_database())")?);
            // This table has one row for each agent. A vacuum makes the space of replaced rows usable again.
            latest_bytes = Some(per_agent("SELECT pg_total_relation_size('agent_latest')")?);
        }
        Ok(json!({
            "processor_seconds": server.cpu_seconds()? - cpu_before,
            "memory_bytes": server.memory(),
            "peak_memory_bytes": server.peak_memory(),
            "disk_bytes_per_agent": server.disk()? / u64::try_from(self.agents)?,
            "postgres_bytes_per_agent": postgres_bytes,
            "of_which_latest_state": latest_bytes,
            "history_events_dropped": server.dropped_events().await?,
        }))
    }

    /// Waits until all agents are in the fleet.
    async fn wait_until_known(&self, server: &Server, began_us: u64) -> anyhow::Result<Duration> {
        let check = async || server.metric(CLAIMS_METRIC).await.is_ok_and(|claims| claims >= self.agents as f64);
        WAIT.every(Duration::from_millis(500)).until_async("all agents are claimed", check).await?;
        Ok(SystemClock.elapsed(began_us))
    }

    /// Assigns the configuration. Returns the time until the API answers, and the time until it reports that all agents
    /// have applied the configuration.
    async fn assign(&self, server: &Server) -> anyhow::Result<(Duration, Duration)> {
        let group = PutGroup { flow: Some(Switch::Off), ..requests::assigning_at_once("load", "*") };
        let assign = requests::put_group("all", &group);
        let began_us = SystemClock.micros();
        server.call_untyped(assign.request).await?;
        let answered_after = SystemClock.elapsed(began_us);
        let show = async || server.call_untyped(SHOW_GROUP.at(["all"]).request).await;
        let check = async || show().await.is_ok_and(|group| group["up_to_date"] == self.agents);
        WAIT.until_async("all agents have applied the configuration", check).await?;
        Ok((answered_after, SystemClock.elapsed(began_us)))
    }
}

/// Sends a cheap API request ten times a second, until one fails, and records the longest response time.
async fn probe(server: &Server, slowest: &mut Duration) -> anyhow::Result<Infallible> {
    loop {
        let began_us = SystemClock.micros();
        server.call_untyped(LIST_TOKENS.call().request).await?;
        *slowest = SystemClock.elapsed(began_us).max(*slowest);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
