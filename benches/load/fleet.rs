//! Measures how the latency of API requests and the memory of a node grow with the number of agents.
//!
//! The agents are written as rows into the data directory of a stopped node, which then starts with them. The node
//! treats them as registered agents that are not connected.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_base::clock::SystemClock;
use ampora_raft::consensus::RowStore;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::records::{
    AgentRecord, ConfigState, ConfigStatus, Description, FleetMeta, Health, Label, StringInterner,
};
use ampora_raft::rows::{Row, RowKey};
use ampora_storage::store::{Store, StoreOptions};
use ampora_test_kit::memory_bytes;
use anyhow::Context;
use clap::Args;
use reqwest::Method;
use serde_json::{Value, json};

use super::process::Server;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct FleetSizes {
    /// Sizes of the fleet. The results are compared with those of the first size
    #[arg(long, value_delimiter = ',', default_values_t = [2_000, 20_000, 200_000])]
    agents: Vec<usize>,
    /// Number of requests of each kind
    #[arg(long, default_value_t = 200)]
    requests: usize,
}

/// The results for one fleet.
struct FleetCost {
    /// Resident memory of the node, in bytes.
    memory: u64,
    /// Memory of the `Fleet` value alone, measured in a separate process.
    fleet_bytes: u64,
    /// Name of each request, with its median, 95th and 99th percentile in microseconds.
    latencies: Vec<(&'static str, [u64; 3])>,
}

impl FleetSizes {
    pub(crate) async fn run(&self) -> anyhow::Result<Value> {
        let mut costs = Vec::new();
        for agents in &self.agents {
            costs.push((*agents, self.measure_fleet(*agents).await?));
        }
        let (base_agents, base) = costs.first().context("at least one size is required")?;
        let fleets = costs.iter().map(|(agents, cost)| {
            let latencies = cost.latencies.iter().zip(&base.latencies);
            let requests = latencies.map(|((name, [median, p95, p99]), (_, [_, _, base_p99]))| {
                let ratio = *p99 as f64 / (*base_p99).max(1) as f64;
                let value = json!({"median_us": median, "p95_us": p95, "p99_us": p99, "p99_ratio": ratio});
                ((*name).to_owned(), value)
            });
            let extra_agents = agents.saturating_sub(*base_agents);
            let per_agent = |bytes: u64, base_bytes: u64| {
                (extra_agents > 0).then(|| bytes.saturating_sub(base_bytes) / extra_agents as u64)
            };
            json!({
                "agents": agents,
                "memory_bytes": cost.memory,
                "process_bytes_per_agent": per_agent(cost.memory, base.memory),
                "fleet_bytes_per_agent": per_agent(cost.fleet_bytes, base.fleet_bytes),
                "questions": requests.collect::<serde_json::Map<_, _>>(),
            })
        });
        Ok(json!({"fleets": fleets.collect::<Vec<_>>()}))
    }

    /// Starts a node with this number of agents and times every request against it.
    async fn measure_fleet(&self, agents: usize) -> anyhow::Result<FleetCost> {
        let server = Server::ampora(None, &[]).await?;
        create_groups(&server).await?;
        let home = server.stop().await?;
        let fleet_bytes = fill_in_subprocess(&home.path().join("data"), agents).await?;
        let server = Server::with_home(home, None, &[]).await?;
        // The first list request blocks until the node has built its index of agents.
        let first_page = server.request(Method::GET, SORTED_PAGE, None).await?;
        let memory = server.memory();
        let mut requests = timed_requests();
        requests.extend(DASHBOARD_REQUESTS.map(|(name, path)| (name, Method::GET, path, None)));
        let mut latencies = Vec::new();
        for (name, method, path, body) in &requests {
            let percentiles = self.time_request(&server, method, path, body.as_ref()).await?;
            latencies.push((*name, percentiles));
        }
        if let Some(token) = first_page["continue"].as_str() {
            let path = format!("{SORTED_PAGE}&continue={token}");
            latencies.push(("next_sorted_page", self.time_request(&server, &Method::GET, &path, None).await?));
        }
        Ok(FleetCost { memory, fleet_bytes, latencies })
    }

    /// Repeats a request and returns the median, 95th and 99th percentile of its latency in microseconds.
    ///
    /// The placeholders `{turn}` and `"turn"` become the number of the iteration, so that requests differ. `{uid}`
    /// becomes the UID of an existing agent.
    async fn time_request(
        &self,
        server: &Server,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> anyhow::Result<[u64; 3]> {
        let mut latencies_us = Vec::new();
        for iteration in 0..self.requests {
            let path = path.replace("{turn}", &iteration.to_string());
            let path = path.replace("{uid}", &agent_record(7).uid.to_string());
            let body = body.map(|body| {
                let text = body.to_string().replace("\"turn\"", &iteration.to_string());
                text.replace("{turn}", &iteration.to_string())
            });
            let began = SystemClock.micros();
            server
                .request(method.clone(), &path, body.map(|body| ("application/json", body)))
                .await
                .with_context(|| path.clone())?;
            latencies_us.push(SystemClock.micros().saturating_sub(began));
        }
        latencies_us.sort_unstable();
        let percentile = |percent: usize| latencies_us.get(latencies_us.len().saturating_sub(1) * percent / 100);
        let micros = |percent| percentile(percent).copied().unwrap_or_default();
        Ok([50, 95, 99].map(micros))
    }
}

/// Creates ten groups by team, and a configuration for the first of them.
async fn create_groups(server: &Server) -> anyhow::Result<()> {
    let yaml = Some(("text/yaml", "receivers: {nop: }\n".to_owned()));
    server.request(Method::POST, "/configurations/edge/versions", yaml).await?;
    for team in 0..10 {
        let body = json!({
            "selector": format!("team=t{team}"),
            "pace": "all-at-once",
            "configuration": if team == 0 { json!({"name": "edge"}) } else { Value::Null },
        });
        let body = Some(("application/json", body.to_string()));
        server.request(Method::PUT, &format!("/groups/g{team}"), body).await?;
    }
    Ok(())
}

/// The first page of agents, sorted by name.
const SORTED_PAGE: &str = "/agents?fields=row&labels=env,team&sort=name";

/// The names and paths of the requests that the dashboard sends.
const DASHBOARD_REQUESTS: [(&str, &str); 9] = [
    ("sort_by_name", SORTED_PAGE),
    ("sort_by_state", "/agents?fields=row&sort=state"),
    ("filter_and_sort_by_label", "/agents?fields=row&filter=state!=healthy,env!=e1&sort=-team"),
    ("filter_by_text", "/agents?fields=row&filter=text=host-{turn}1&sort=name"),
    ("counts_with_facets", "/agents/counts?filter=env=e1,config=offline&by=state,config&facets=true"),
    ("suggested_keys", "/agents/suggestions?text=e"),
    ("suggested_values", "/agents/suggestions?text=team=t"),
    ("summary", "/summary"),
    ("groups", "/groups"),
];

/// A request's name in the results, its method, its path and its body.
type TimedRequest = (&'static str, Method, &'static str, Option<Value>);

/// Returns the requests to measure. The selectors match one agent in a hundred.
fn timed_requests() -> Vec<TimedRequest> {
    vec![
        ("page_by_indexed_selector", Method::GET, "/agents?selector=team%3Dt7,env%3De1&limit=100", None),
        ("page_of_all", Method::GET, "/agents?limit=100", None),
        ("page_by_pattern", Method::GET, "/agents?selector=team%20%3D~%20t7,env%3De1&limit=100", None),
        ("page_by_text", Method::GET, "/agents?q=host-{turn}1&limit=100", None),
        ("preview_of_a_group", Method::GET, "/groups/g1/preview?limit=100", None),
        ("dry_run", Method::PUT, "/groups/g1?dry_run=true", Some(json!({"configuration": {"name": "edge"}}))),
        ("write_of_a_group", Method::PUT, "/groups/g2", Some(json!({"priority": "turn"}))),
        ("write_of_labels", Method::PUT, "/agents/{uid}/labels", Some(json!({"team": "t7", "round": "r-{turn}"}))),
    ]
}

/// Options for writing agents into the data directory of a stopped node.
#[derive(Debug, Args)]
pub(crate) struct Fill {
    path: PathBuf,
    agents: usize,
}

impl Fill {
    pub(crate) fn run(&self) -> anyhow::Result<Value> {
        let fleet_bytes = fleet_memory(self.agents)?;
        write_agents(&self.path, self.agents)?;
        Ok(json!({"fleet_bytes": fleet_bytes}))
    }
}

/// Returns the memory usage, in bytes, of a fleet with this number of agents.
fn fleet_memory(agents: usize) -> anyhow::Result<u64> {
    let before = memory_bytes(std::process::id(), "VmRSS");
    let mut interner = StringInterner::default();
    let meta = Row::Meta(Arc::new(FleetMeta::default()));
    let records = (0..agents).map(|n| {
        let mut record = agent_record(n as u128);
        interner.intern_record(&mut record);
        (RowKey::Agent(record.uid), Row::Agent(Arc::new(record)))
    });
    let fleet = Fleet::load(std::iter::once((RowKey::Meta, meta)).chain(records))?;
    let after = memory_bytes(std::process::id(), "VmRSS");
    drop(fleet);
    Ok(after.saturating_sub(before))
}

/// Writes agents into a data directory. Returns the memory usage, in bytes, of a fleet of this size.
///
/// This runs in a subprocess, because the threads of a store hold its lock for some time after the store is dropped.
async fn fill_in_subprocess(path: &Path, agents: usize) -> anyhow::Result<u64> {
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    command.arg("fill").arg(path).arg(agents.to_string());
    let output = command.output().await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let response: Value = serde_json::from_slice(&output.stdout)?;
    response["fleet_bytes"].as_u64().context("the result has no size")
}

/// Adds rows for this number of agents to the store at `path`.
fn write_agents(path: &Path, agents: usize) -> anyhow::Result<()> {
    let store = Store::open(path, &StoreOptions::default())?;
    let rows = store.rows();
    let loaded = rows.load()?;
    let mut all_rows = loaded.rows;
    // `install` replaces all rows, so the body parts, which `load` omits, must be read and included.
    let mut body_parts = Vec::new();
    for (key, row) in &all_rows {
        if let (RowKey::BodyMeta(hash), Row::BodyMeta(meta)) = (key, row) {
            for part in 0..meta.parts {
                let key = RowKey::BodyPart(*hash, part);
                body_parts.extend(rows.read(&key)?.map(|row| (key, row)));
            }
        }
    }
    all_rows.extend(body_parts);
    all_rows.extend((0..agents).map(|n| {
        let record = agent_record(n as u128);
        (RowKey::Agent(record.uid), Row::Agent(Arc::new(record)))
    }));
    rows.install(&loaded.state, &all_rows)?;
    Ok(())
}

/// Returns a typical collector: eleven attributes, health, an applied configuration and an effective configuration.
fn agent_record(n: u128) -> AgentRecord {
    // spread over the whole range of UIDs, like random ones
    let uid = InstanceUid::from_u128(n.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
    let attributes = [
        ("env", format!("e{}", n % 4)),
        ("host.arch", "amd64".to_owned()),
        ("host.id", format!("{:032x}", n.wrapping_mul(0x2545_f491))),
        ("host.name", format!("host-{n}.fleet.example")),
        ("k8s.cluster.name", format!("cluster-{}", n % 20)),
        ("os.description", "Debian GNU/Linux 13".to_owned()),
        ("os.type", "linux".to_owned()),
        ("service.instance.id", uid.to_string()),
        ("service.name", "io.opentelemetry.collector".to_owned()),
        ("service.version", "0.149.0".to_owned()),
        ("team", format!("t{}", n % 50)),
    ];
    let labels =
        attributes.into_iter().map(|(key, value)| Label { key: key.into(), value: value.into(), scalar: true });
    AgentRecord {
        uid,
        description: Arc::new(Description {
            name: format!("host-{n}.fleet.example").into(),
            agent_type: "io.opentelemetry.collector".into(),
            agent_version: "0.149.0".into(),
            labels: labels.collect(),
            truncated: false,
        }),
        server_labels: Vec::new(),
        capabilities: 0xffff,
        health: Some(Health {
            healthy: true,
            precedes_offer: false,
            status: "StatusOK".into(),
            last_error: "".into(),
            since_ms: 1,
            body: Some(BodyHash([1; 32])),
        }),
        config: ConfigState {
            reported_hash: Some(vec![7; 32]),
            status: ConfigStatus::Applied,
            ..ConfigState::default()
        },
        effective: Some(BodyHash([2; 32])),
        components_hash: Some([3; 32].into()),
        components: Some(BodyHash([3; 32])),
        packages: None,
        home: NodeId(1),
        session: None,
        released: None,
        first_seen_ms: 1,
        last_change_ms: 1,
        custom_capabilities: Vec::new(),
    }
}
