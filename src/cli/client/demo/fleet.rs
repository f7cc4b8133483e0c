//! Creates the simulated agents and the three groups of the demo. One group has a staged rollout in progress, and one
//! has a version that is quarantined because its agents reject it.
//!
//! Like a real fleet, the demo fleet is created through OpAMP and the REST API.

use std::io;
use std::time::Duration;

use ampora_rest::agents::{Agent, AgentListQuery, ConfigStatus};
use ampora_rest::configurations::{CREATE_VERSION, UploadQuery};
use ampora_rest::groups::{Assignment, PUT_GROUP, Pace, PutGroup, SHOW_GROUP};
use ampora_rest::rollout_plans::{NewRollout, NewStage, StageAdvance};
use ampora_rest::rollouts::START_ROLLOUT;
use ampora_simulate::{BAD_MARKER, Profile, SimulatedFleet, SimulationPlan};

use crate::CliError;
use crate::client::http::Client;
use crate::client::naming::list_agents;

const COLLECTOR_YAML: &str = include_str!("collector.yaml");

/// The sets of simulated agents, as (`role` label, `env` label, `region` label, number of agents, behavior).
const AGENT_SETS: [(&str, &str, &str, usize, Profile); 7] = [
    ("node", "prod", "eu-west", 64, Profile::Idle),
    ("node", "prod", "us-east", 48, Profile::Idle),
    ("node", "prod", "ap-south", 8, Profile::Silent),
    ("gateway", "prod", "eu-west", 12, Profile::Refusing),
    ("gateway", "prod", "us-east", 12, Profile::Refusing),
    ("node", "staging", "eu-west", 22, Profile::Idle),
    ("node", "staging", "us-east", 2, Profile::CrashLooping),
];

/// The name, selector and configuration of each group.
const GROUPS: [(&str, &str, &str); 3] = [
    ("prod-nodes", "env=prod, role=node", "node-agent"),
    ("prod-gateways", "env=prod, role=gateway", "gateway"),
    ("staging", "env=staging", "node-agent"),
];

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_MAX: u32 = 600;

/// Creates the configurations, agents and groups, and starts the rollouts. Returns a handle for each set of agents.
pub(super) async fn create(client: &Client, endpoint: &str) -> Result<Vec<SimulatedFleet>, CliError> {
    for name in ["node-agent", "gateway"] {
        create_version(client, name, "First version", COLLECTOR_YAML.to_owned()).await?;
    }
    let agents = start_agents(endpoint).await.map_err(CliError::Simulate)?;
    wait_for_agents(client, |_| true).await?;
    for group in GROUPS {
        assign(client, group, Pace::AllAtOnce).await?;
    }
    wait_for_agents(client, |agent| agent.config.status == ConfigStatus::Applied.into()).await?;
    // A second version for each of the first two groups, as (comment, text to replace, replacement).
    let changes = [
        ("Scrape hosts every 15 s", "30s", format!("15s # {BAD_MARKER}: agents in ap-south never confirm this")),
        ("Lower the memory limit", "512", format!("16 # {BAD_MARKER}: gateways refuse this")),
    ];
    for ((_, _, configuration), (comment, old, new)) in GROUPS.into_iter().zip(changes) {
        let yaml = COLLECTOR_YAML.replace(old, &new);
        create_version(client, configuration, comment, yaml).await?;
    }
    let [prod_nodes, prod_gateways, _] = GROUPS;
    start_staged_rollout(client, prod_nodes).await?;
    assign(client, prod_gateways, Pace::SlowStart).await?;
    Ok(agents)
}

/// Starts a rollout that stays in its second stage until an operator advances it.
async fn start_staged_rollout(client: &Client, (group, _, configuration): (&str, &str, &str)) -> Result<(), CliError> {
    let stage = |name: &str| NewStage { name: Some(name.into()), ..NewStage::default() };
    let stages = vec![
        NewStage { selector: Some("host.name =~ prod-node-eu-west-*1".to_owned()), ..stage("canary") },
        NewStage { percent: Some(50), soak_seconds: Some(600), advance: Some(StageAdvance::Manual), ..stage("half") },
        NewStage { percent: Some(100), ..stage("everywhere") },
    ];
    let replaces = client.call(SHOW_GROUP.at([group])).await?.body.rollout;
    let request =
        NewRollout { stages: Some(stages), replaces, ..NewRollout::new(group.to_owned(), newest(configuration)) };
    client.call(START_ROLLOUT.call().body(&request)).await?;
    Ok(())
}

fn newest(configuration: &str) -> Assignment {
    Assignment { name: configuration.to_owned(), version: None }
}

async fn start_agents(endpoint: &str) -> io::Result<Vec<SimulatedFleet>> {
    let mut fleets = Vec::new();
    for ((role, env, region, agents, profile), seed) in AGENT_SETS.into_iter().zip(1..) {
        let host_name = format!("{env}-{role}-{region}-{{#}}");
        let labels = [("role", role), ("env", env), ("region", region), ("host.name", &host_name)];
        let plan = SimulationPlan {
            urls: vec![endpoint.parse().map_err(io::Error::other)?],
            agents,
            per_socket: 1,
            profile,
            connects_per_second: 100,
            heartbeat: Duration::from_secs(30),
            in_flight: 1,
            effective_bytes: 0,
            resume: false,
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            own_metrics: None,
            seed,
        };
        fleets.push(SimulatedFleet::start(plan).await?);
    }
    Ok(fleets)
}

async fn create_version(client: &Client, name: &str, comment: &str, yaml: String) -> Result<(), CliError> {
    let query = UploadQuery { allow_empty: None, comment: Some(comment.to_owned()) };
    client.call(CREATE_VERSION.at([name]).query(&query).raw_body("text/yaml", yaml.into())).await?;
    Ok(())
}

/// Creates or updates a group, and assigns it the newest version of `configuration`.
async fn assign(
    client: &Client,
    (name, selector, configuration): (&str, &str, &str),
    pace: Pace,
) -> Result<(), CliError> {
    let request = PutGroup {
        selector: Some(selector.to_owned()),
        configuration: Some(Some(newest(configuration))),
        pace: Some(pace),
        ..PutGroup::default()
    };
    client.call(PUT_GROUP.at([name]).body(&request)).await?;
    Ok(())
}

/// Waits until all agents are listed and meet a condition.
async fn wait_for_agents(client: &Client, is_ready: fn(&Agent) -> bool) -> Result<(), CliError> {
    let total: usize = AGENT_SETS.iter().map(|(.., agents, _)| agents).sum();
    for _ in 0..POLLS_MAX {
        let list = client.list(list_agents(&AgentListQuery::default()), None).await?.body;
        if list.items.iter().filter(|agent| is_ready(agent)).count() >= total {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Simulate(io::Error::other("the agents were not ready in time")))
}
