//! Compares two rollouts to all agents: one of eight conditional parts with the value of a label, and one of a plain
//! file of the same size. Each has a node of its own.

use std::time::Duration;

use ampora_api_types::groups::{Part, PutGroup, SHOW_GROUP};
use ampora_base::observability::names::RAFT_LAST_LOG_INDEX;
use ampora_simulate::{Profile, ProgressCallback, SimulatedFleet, SimulationPlan};
use ampora_test_kit::requests;
use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::WAIT;
use super::process::Server;

/// The number of parts. Each agent gets exactly one, by the last digit of its number.
const PARTS: usize = 8;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Parts {
    /// Behaviour of the agents
    #[arg(long, value_enum, default_value_t)]
    profile: Profile,
    /// Number of agents
    #[arg(long, default_value_t = 100_000)]
    agents: usize,
    /// Agents that share one connection
    #[arg(long, default_value_t = 10)]
    per_socket: usize,
    /// Size of the file that an agent gets, in bytes
    #[arg(long, default_value_t = 4_000)]
    bytes: usize,
}

/// The cost of one rollout to its node.
struct Cost {
    processor_seconds: f64,
    log_entries: f64,
    /// The growth of the store, which holds the log and the fleet.
    store_bytes: f64,
    /// The growth of the whole data directory, with effective configurations and history.
    disk_bytes: f64,
}

impl Parts {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (plain, parts) = (self.measure(false).await?, self.measure(true).await?);
        let compare = |cost: fn(&Cost) -> f64| json!({"plain": cost(&plain), "parts": cost(&parts), "ratio": cost(&parts) / cost(&plain)});
        Ok(json!({
            "agents": self.agents,
            "processor_seconds": compare(|cost| cost.processor_seconds),
            "log_entries": compare(|cost| cost.log_entries),
            "store_bytes": compare(|cost| cost.store_bytes),
            "disk_bytes": compare(|cost| cost.disk_bytes),
        }))
    }

    async fn measure(&self, has_parts: bool) -> anyhow::Result<Cost> {
        let server = Server::ampora(None, &[]).await?;
        server.call(requests::put_group("all", &requests::selecting("*"))).await?;
        let plan = SimulationPlan {
            urls: vec![server.agents.clone()],
            agents: self.agents,
            per_socket: self.per_socket,
            profile: self.profile,
            connects_per_second: 1_800,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: 300,
            resume: false,
            labels: vec![("number".to_owned(), "{#}".to_owned())],
            own_metrics: None,
            seed: 1,
        };
        plan.check()?;
        let mut fleet = SimulatedFleet::start(plan).await?;
        let no_progress: ProgressCallback = Box::new(|_| {});
        fleet.run(None, &no_progress).await;
        let group = async || server.call(SHOW_GROUP.at(["all"])).await;
        let slow = WAIT.every(Duration::from_secs(2));
        slow.until_async("all agents are known", async || group().await.is_ok_and(|it| it.agents == self.agents))
            .await?;
        let change = self.upload(&server, has_parts).await?;
        let before = totals(&server).await?;
        server.call(requests::put_group("all", &change)).await?;
        slow.until_async("all agents confirm", async || group().await.is_ok_and(|it| it.up_to_date == self.agents))
            .await?;
        let after = totals(&server).await?;
        ensure!(fleet.stop().await.offers_applied == u64::try_from(self.agents)?, "an agent had more than one offer");
        Ok(Cost {
            processor_seconds: after.processor_seconds - before.processor_seconds,
            log_entries: after.log_entries - before.log_entries,
            store_bytes: after.store_bytes - before.store_bytes,
            disk_bytes: after.disk_bytes - before.disk_bytes,
        })
    }

    /// Creates the versions, and returns the change that assigns them.
    async fn upload(&self, server: &Server, has_parts: bool) -> anyhow::Result<PutGroup> {
        let half = |section: &str| -> String {
            let settings = (0..self.bytes / 2 / 20).map(|index| format!("    key{index:05}: value\n"));
            format!("{section}:\n  nop:\n{}", settings.collect::<String>())
        };
        let rest = if has_parts { "    host: ${ampora:label.number}\n".to_owned() } else { half("exporters") };
        server.call(requests::create_version("load", &(half("receivers") + &rest))).await?;
        let mut parts = Vec::new();
        for digit in (0..PARTS).filter(|_| has_parts) {
            let name = format!("part-{digit}");
            server.call(requests::create_version(&name, &format!("{}    part: {digit}\n", half("exporters")))).await?;
            let patterns: Vec<_> = (digit..10).step_by(PARTS).map(|last| format!("number =~ *{last}")).collect();
            parts.push(Part { name, selector: Some(patterns.join(" || ")), ..Part::default() });
        }
        Ok(PutGroup { parts: Some(parts), allow_missing: true, ..requests::assigning_at_once("load", "*") })
    }
}

/// Waits until a node is quiet, and returns its cost since its start.
async fn totals(server: &Server) -> anyhow::Result<Cost> {
    server.wait_until_quiet().await?;
    let log_entries = server.metric(RAFT_LAST_LOG_INDEX).await?;
    let (store_bytes, disk_bytes) = (server.store_bytes()? as f64, server.disk()? as f64);
    Ok(Cost { processor_seconds: server.cpu_seconds()?, log_entries, store_bytes, disk_bytes })
}
