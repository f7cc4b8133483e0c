//! Measures how the latency of API requests and the memory of a node grow with the number of agents.
//!
//! The agents are written as rows into the data directory of a stopped node, which then starts with them. The node
//! treats them as registered agents that are not connected.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_api_types::agents::{
    AgentListQuery, AgentRowList, COUNT_AGENTS, CountsQuery, PUT_LABELS, SUGGEST_FILTERS, SuggestionsQuery,
};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::groups::{LIST_GROUPS, PlanPreset, PutGroup, SHOW_GROUP};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_fleet::records::{
    AgentRecord, ConfigState, ConfigStatus, DescriptionFields, FleetMeta, Health, LabelFields, Profile, TEAM_LABEL,
};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::Interner;
use ampora_ids::{BodyHash, InstanceUid, NodeId};
use ampora_raft::RowStore;
use ampora_storage::store::{Store, StoreOptions};
use ampora_test_kit::memory_bytes;
use ampora_test_kit::requests::{self, list_agents, list_rows, put_group, select_agents};
use ampora_time::WallTime;
use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::process::Server;
use super::teams::team_name;

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct FleetSizes {
    /// Sizes of the fleet. The results are compared with those of the first size
    #[arg(long, value_delimiter = ',', default_values_t = [2_000, 20_000, 200_000])]
    agents: Vec<usize>,
    /// Number of requests of each kind
    #[arg(long, default_value_t = 200)]
    requests: u16,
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
        let fleet_bytes = fill_in_subprocess(&home.path().join("data"), agents, 0).await?;
        let server = Server::with_home(home, None, &[]).await?;
        // The first list request blocks until the node has built its index of agents.
        let first_page = server.call(sorted_page()).await?;
        let memory = server.memory();
        let mut latencies = Vec::new();
        for (name, request) in OPERATOR_REQUESTS.iter().chain(DASHBOARD_REQUESTS) {
            latencies.push((*name, server.time_request(self.requests, request).await?));
        }
        if let Some(token) = first_page.r#continue {
            let next_page = |_| sorted_page().after(&token).request;
            latencies.push(("next_sorted_page", server.time_request(self.requests, next_page).await?));
        }
        Ok(FleetCost { memory, fleet_bytes, latencies })
    }
}

/// Creates ten groups by team, and a configuration for the first of them.
async fn create_groups(server: &Server) -> anyhow::Result<()> {
    server.call(requests::create_version("edge", "receivers: {nop: }\n")).await?;
    for team in 0..10 {
        let group = PutGroup {
            configuration: Some((team == 0).then(|| requests::version("edge", None))),
            plan: Some(Some(PlanPreset::AllAtOnce.into())),
            ..requests::selecting(&format!("team=t{team}"))
        };
        server.call(put_group(&format!("g{team}"), &group)).await?;
    }
    Ok(())
}

/// A request's name in the results, and the request for each turn. The number of the turn makes requests differ.
type TimedRequest = (&'static str, fn(u16) -> Request);

/// The requests of operators and scripts. The selectors match one agent in a hundred.
const OPERATOR_REQUESTS: &[TimedRequest] = &[
    ("page_by_indexed_selector", |_| select_agents("team=t7,env=e1").limit(100).request),
    ("page_of_all", |_| list_agents().limit(100).request),
    ("page_by_pattern", |_| select_agents("team =~ t7,env=e1").limit(100).request),
    ("page_by_text", |turn| {
        let query = AgentListQuery { text: Some(format!("host-{turn}1")), ..AgentListQuery::default() };
        list_agents().query(&query).limit(100).request
    }),
    ("counts_of_a_group", |_| SHOW_GROUP.at(["g1"]).request),
    ("dry_run", |_| {
        let dry_run = ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() };
        put_group("g1", &requests::assigning("edge", None)).query(&dry_run).request
    }),
    ("write_of_a_group", |turn| {
        put_group("g2", &PutGroup { priority: Some(turn.into()), ..PutGroup::default() }).request
    }),
    ("write_of_labels", |turn| {
        let labels = [("team".to_owned(), "t7".to_owned()), ("round".to_owned(), format!("r-{turn}"))];
        PUT_LABELS.at([&agent_record(7).uid.to_string()]).body(&labels.into()).request
    }),
];

/// The requests that the dashboard sends.
const DASHBOARD_REQUESTS: &[TimedRequest] = &[
    ("sort_by_name", |_| sorted_page().request),
    ("sort_by_state", |_| rows(None, "state").request),
    ("filter_and_sort_by_label", |_| rows(Some("state!=healthy,env!=e1"), "-team").request),
    ("filter_by_text", |turn| rows(Some(&format!("text=host-{turn}1")), "name").request),
    ("counts_with_facets", |_| {
        let (filter, by) = (Some("env=e1,config_reason=offline".to_owned()), Some("state,config_reason".to_owned()));
        COUNT_AGENTS.call().query(&CountsQuery { filter, by, facets: Some(true) }).request
    }),
    ("suggested_keys", |_| suggestions("e")),
    ("suggested_values", |_| suggestions("team=t")),
    ("summary", |_| SHOW_SUMMARY.call().request),
    ("groups", |_| LIST_GROUPS.call().request),
];

fn rows(filter: Option<&str>, sort: &str) -> Call<AgentRowList, AgentListQuery> {
    let (filter, sort) = (filter.map(str::to_owned), Some(sort.to_owned()));
    list_rows().query(&AgentListQuery { filter, sort, ..AgentListQuery::default() })
}

/// Asks for the first page of agents, sorted by name.
pub(super) fn sorted_page() -> Call<AgentRowList, AgentListQuery> {
    rows(None, "name").query(&AgentListQuery { labels: Some("env,team".to_owned()), ..AgentListQuery::default() })
}

fn suggestions(text: &str) -> Request {
    SUGGEST_FILTERS
        .call()
        .query(&SuggestionsQuery { text: Some(text.to_owned()), ..SuggestionsQuery::default() })
        .request
}

/// Options for writing agents into the data directory of a stopped node.
#[derive(Debug, Args)]
pub(crate) struct Fill {
    path: PathBuf,
    agents: usize,
    /// The number of teams among which the agents are divided; 0 for none.
    teams: usize,
}

impl Fill {
    pub(crate) fn run(&self) -> anyhow::Result<Value> {
        let fleet_bytes = fleet_memory(self.agents)?;
        write_agents(&self.path, self.agents, self.teams)?;
        Ok(json!({"fleet_bytes": fleet_bytes}))
    }
}

/// Returns the memory usage, in bytes, of a fleet with this number of agents.
fn fleet_memory(agents: usize) -> anyhow::Result<u64> {
    let before = memory_bytes(std::process::id(), "VmRSS");
    let mut interner = Interner::default();
    let meta = Row::Meta(Arc::new(FleetMeta::default()));
    let records = (0..agents).map(|n| {
        let record = agent_record(n as u128);
        let (key, mut row) = (RowKey::Agent(record.uid), Row::Agent(Arc::new(record)));
        interner.intern_row(&mut row);
        (key, row)
    });
    let fleet = Fleet::load(std::iter::once((RowKey::Meta, meta)).chain(records))?;
    let after = memory_bytes(std::process::id(), "VmRSS");
    drop(fleet);
    Ok(after.saturating_sub(before))
}

/// Writes agents into a data directory. Returns the memory usage, in bytes, of a fleet of this size.
///
/// This runs in a subprocess, because the threads of a store hold its lock for some time after the store is dropped.
pub(super) async fn fill_in_subprocess(path: &Path, agents: usize, teams: usize) -> anyhow::Result<u64> {
    let mut command = tokio::process::Command::new(std::env::current_exe()?);
    command.arg("fill").arg(path).args([agents, teams].map(|number| number.to_string()));
    let output = command.output().await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let response: Value = serde_json::from_slice(&output.stdout)?;
    response["fleet_bytes"].as_u64().context("the result has no size")
}

/// Adds rows for this number of agents to the store at `path`.
fn write_agents(path: &Path, agents: usize, teams: usize) -> anyhow::Result<()> {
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
        let mut record = agent_record(n as u128);
        Arc::make_mut(&mut record.profile)
            .server_labels
            .extend(n.checked_rem(teams).map(|team| (TEAM_LABEL.into(), team_name(team).into())));
        (RowKey::Agent(record.uid), Row::Agent(Arc::new(record)))
    }));
    rows.install(&loaded.state, &all_rows)?;
    Ok(())
}

/// Returns a typical collector: eleven attributes, health, an applied configuration and an effective configuration.
pub(super) fn agent_record(n: u128) -> AgentRecord {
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
        attributes.into_iter().map(|(key, value)| LabelFields { key: key.into(), value: value.into(), scalar: true });
    AgentRecord {
        uid,
        description: Arc::new(
            DescriptionFields {
                name: format!("host-{n}.fleet.example").into(),
                agent_type: "io.opentelemetry.collector".into(),
                agent_version: "0.149.0".into(),
                labels: labels.collect(),
                truncated: false,
            }
            .pack(),
        ),
        profile: Arc::new(Profile {
            components_hash: Some([3; 32].into()),
            components: Some(BodyHash([3; 32])),
            ..Profile::default()
        }),
        capabilities: 0xffff,
        health: Some(Health {
            since: WallTime::from_ms(1),
            body: Some(BodyHash([1; 32])),
            ..Health::new(true, "StatusOK", "")
        }),
        config: Arc::new(ConfigState {
            reported_hash: Some([7; 32].into()),
            status: ConfigStatus::Applied,
            ..ConfigState::default()
        }),
        rollout_history: Arc::default(),
        effective: Some(BodyHash([2; 32])),
        body_node: NodeId(1),
        session: None,
        released: None,
        first_seen: WallTime::from_ms(1),
        last_change: WallTime::from_ms(1),
        first_seen_fleet: Default::default(),
    }
}
