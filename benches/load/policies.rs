//! Times a change of a group with 256 combinations of parts, with and without policies, and an `apply` that changes nothing.

use std::time::Duration;

use ampora_api_types::apply::{APPLY, ApplyRequest};
use ampora_api_types::groups::{Part, PutGroup, SHOW_GROUP};
use ampora_api_types::policies::{PUT_POLICY, SHOW_POLICY_LIBRARY};
use ampora_base::observability::names::RAFT_LAST_LOG_INDEX;
use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan};
use ampora_test_kit::requests;
use clap::Args;
use serde_json::{Value, json};

use super::cluster::WAIT;
use super::process::Server;

/// The number of parts. Each selects by one bit of an agent's number.
const PARTS: usize = 8;
const COMBINATIONS: usize = 1 << PARTS;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Policies {
    /// Number of policies, which are copies of those in the library
    #[arg(long, default_value_t = 50)]
    policies: usize,
    /// Number of groups in the directory
    #[arg(long, default_value_t = 500)]
    groups: usize,
}

/// Returns a file with one pipeline and its components.
fn pipeline(name: &str, mebibytes: usize) -> String {
    format!(
        "receivers: {{filelog/{name}: {{include: [/var/log/{name}/*.log], start_at: end}}}}\n\
         processors: {{memory_limiter/{name}: {{check_interval: 1s, limit_mib: {mebibytes}}}, batch/{name}: {{}}}}\n\
         exporters: {{otlphttp/{name}: {{endpoint: 'https://{name}.example.com', compression: zstd}}}}\n\
         service: {{pipelines: {{logs/{name}: {{receivers: [filelog/{name}], \
         processors: [memory_limiter/{name}, batch/{name}], exporters: [otlphttp/{name}]}}}}}}\n"
    )
}

impl Policies {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let (without, with) = (self.time_change(0).await?, self.time_change(self.policies).await?);
        let server = Server::ampora(None, &[]).await?;
        let names = (0..self.groups).map(|number| format!("group-{number}"));
        let group =
            |name: String| (name.clone(), json!({"selector": format!("app={name}"), "configuration": {"name": name}}));
        let files = |name: String| (name.clone(), json!({"files": [{"body": pipeline(&name, 100)}]}));
        let (groups, files): (Value, Value) = (names.clone().map(group).collect(), names.map(files).collect());
        let directory: ApplyRequest =
            serde_json::from_value(json!({"source": "git", "prune": true, "groups": groups, "configurations": files}))?;
        install(&server, self.policies).await?;
        server.call(APPLY.call().body(&directory)).await?;
        server.wait_until_quiet().await?;
        let before = server.metric(RAFT_LAST_LOG_INDEX).await?;
        let [median, _, _] = server.time_request(10, |_| APPLY.call().body(&directory).request).await?;
        let entries = server.metric(RAFT_LAST_LOG_INDEX).await? - before;
        Ok(json!({
            "change_us": {"without": without, "with": with, "ratio": with as f64 / without as f64},
            "unchanged_apply": {"us": median, "log_entries": entries},
        }))
    }

    /// Returns the median time of a change of the configuration, in microseconds.
    async fn time_change(&self, policies: usize) -> anyhow::Result<u64> {
        const CHANGES: u16 = 11;
        let server = Server::ampora(None, &[]).await?;
        let mut parts = Vec::new();
        for bit in 0..PARTS {
            let name = format!("part-{bit}");
            server.call(requests::create_version(&name, &pipeline(&name, 100))).await?;
            parts.push(Part { selector: Some(format!("{name}=1")), name, ..Part::default() });
        }
        for number in 0..=CHANGES {
            server
                .call(requests::create_version(&format!("base-{number}"), &pipeline("base", 100 + usize::from(number))))
                .await?;
        }
        let running =
            |number| PutGroup { allow_missing: true, ..requests::assigning_at_once(&format!("base-{number}"), "*") };
        server.call(requests::put_group("all", &PutGroup { parts: Some(parts), ..running(CHANGES) })).await?;
        let mut fleets = Vec::new();
        for number in 0..COMBINATIONS {
            let plan = SimulationPlan {
                urls: vec![server.agents.clone()],
                agents: 1,
                per_socket: 1,
                profile: Profile::default(),
                connects_per_second: 1_000,
                heartbeat: Duration::from_secs(30),
                in_flight: 1,
                effective_bytes: 300,
                resume: false,
                labels: (0..PARTS).map(|bit| (format!("part-{bit}"), (number >> bit & 1).to_string())).collect(),
                own_metrics: None,
                seed: number as u64,
            };
            fleets.push(SimulatedFleet::start(plan).await?);
        }
        let has_all = async || server.call(SHOW_GROUP.at(["all"])).await.is_ok_and(|it| it.up_to_date == COMBINATIONS);
        WAIT.until_async("all agents confirm", has_all).await?;
        install(&server, policies).await?;
        server.wait_until_quiet().await?;
        let times = server.time_request(CHANGES, |number| requests::put_group("all", &running(number)).request).await?;
        drop(fleets);
        Ok(times[0])
    }
}

async fn install(server: &Server, count: usize) -> anyhow::Result<()> {
    let allowed = [".example.com", "file_log", "memory_limiter", "batch", "otlp_http"].map(str::to_owned);
    let library = server.call(SHOW_POLICY_LIBRARY.call()).await?.items;
    for (number, policy) in library.iter().cycle().take(count).enumerate() {
        server.call(PUT_POLICY.at([&format!("policy-{number}")]).body(&policy.with_allowed(&allowed))).await?;
    }
    Ok(())
}
