//! Creates the fleet of the demo, and starts its three rollouts. The first waits for an operator halfway, the
//! second is rejected by its agents, and the third loses data until the data gate pauses it. Later, a group
//! falls silent.
//!
//! Like a real fleet, the demo fleet is created through OpAMP and the REST API.

use std::io;
use std::time::Duration;

use ampora_api_types::agents::{Agent, AgentListQuery, ConfigStatus};
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::configurations::{CREATE_VERSION, UploadQuery};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::{Assignment, PUT_GROUP, Part, PlanPreset, PutGroup, SHOW_GROUP};
use ampora_api_types::rollout_plans::{GateAction, NewRollout, NewStage, StagePromotion};
use ampora_api_types::rollouts::{LIST_ROLLOUTS, RolloutListQuery, RolloutState, START_ROLLOUT};
use ampora_api_types::samples::{NewSample, TAKE_SAMPLE};
use ampora_simulate::{OwnMetrics, SimulatedFleet, SimulationPlan};

use super::cast::{CONFIGURATIONS, GROUPS, Group, PAYMENTS, PROD_GATEWAYS, PROD_NODES, WAREHOUSE};
use crate::CliError;
use crate::client::http::Client;
use crate::client::naming::list_agents;

/// The time between two exports of own metrics. The data gate needs one export before a change, and three after it.
const EXPORT_INTERVAL: Duration = Duration::from_secs(8);

/// The share by which the traffic rises and falls.
const SWING: f64 = 0.08;

/// The `silence_after_seconds` of the group that falls silent. Its silence is an incident only if it has sent data
/// steadily for six times this long.
const SILENCE_AFTER_SECONDS: u32 = 15;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_MAX: u32 = 600;
const ROLLOUT_POLLS_MAX: u32 = 50;

/// Creates the configurations, agents and groups, and starts the first two rollouts. Returns the handles of the agents.
pub(super) async fn create(client: &Client, endpoint: &str) -> Result<Vec<SimulatedFleet>, CliError> {
    for (name, yaml) in CONFIGURATIONS {
        create_version(client, name, "First version", yaml.to_owned()).await?;
    }
    let agents = start_agents(endpoint).await.map_err(CliError::Simulate)?;
    let total = GROUPS.iter().map(Group::size).sum();
    wait_for_agents(client, total, None, |_| true).await?;
    for group in &GROUPS {
        assign(client, group, PlanPreset::AllAtOnce, "Manage these collectors with Ampora").await?;
    }
    wait_for_agents(client, total, None, |agent| agent.config.reported_status == ConfigStatus::Applied.into()).await?;
    for group in [&PROD_NODES, &PROD_GATEWAYS] {
        wait_for_rollout(client, group).await?;
    }

    edit(client, &PROD_NODES, "Scrape hosts every 15 s", "30s", "15s").await?;
    let stages = vec![
        NewStage { selector: Some("host.name =~ prod-node-eu-west-*1".to_owned()), ..stage("canary") },
        NewStage {
            percent: Some(50),
            soak_seconds: Some(600),
            promotion: Some(StagePromotion::Manual),
            ..stage("half")
        },
    ];
    start_rollout(client, &PROD_NODES, stages, GateAction::Rollback, "The on-call team wants finer CPU charts").await?;

    edit(client, &PROD_GATEWAYS, "Lower the memory limit", "512", "64").await?;
    assign(client, &PROD_GATEWAYS, PlanPreset::SlowStart, "Fit the gateways on smaller machines").await?;
    Ok(agents)
}

/// Starts to take a sample of the payment service's logs.
pub(super) async fn take_sample(client: &Client) -> Result<(), CliError> {
    client.call(TAKE_SAMPLE.at([PAYMENTS.name]).body(&NewSample::default())).await?;
    Ok(())
}

/// Rolls out a version with a wrong endpoint, once the agents have reported metrics that the data gate can use as a
/// baseline.
///
/// The gate only pauses this rollout, so that the loss stays visible until the user rolls it back.
pub(super) async fn lose_data(client: &Client, delay: Duration) -> Result<(), CliError> {
    tokio::time::sleep(delay.max(EXPORT_INTERVAL)).await;
    let filter = format!("group={}, flow=flowing", PAYMENTS.name);
    wait_for_agents(client, PAYMENTS.size(), Some(filter), |_| true).await?;
    edit(client, &PAYMENTS, "Keep audit logs in the EU", "audit.example.com", "audit.eu.invalid").await?;
    let canary = NewStage { percent: Some(20), soak_seconds: Some(600), ..stage("canary") };
    start_rollout(client, &PAYMENTS, vec![canary], GateAction::Pause, "SEC-1182: audit logs must stay in the EU").await
}

/// Stops the last set of `agents`, once they have sent data long enough for their silence to be an incident.
pub(super) async fn fall_silent(agents: &mut Vec<SimulatedFleet>) {
    tokio::time::sleep(Duration::from_secs(SILENCE_AFTER_SECONDS.into()) * 6 + EXPORT_INTERVAL).await;
    if let Some(warehouse) = agents.pop() {
        warehouse.stop().await;
    }
}

fn query_with_comment(comment: &str) -> ChangeQuery {
    ChangeQuery { comment: Some(comment.to_owned()), ..ChangeQuery::default() }
}

fn stage(name: &str) -> NewStage {
    NewStage { name: Some(name.into()), ..NewStage::default() }
}

/// Rolls out the newest version in these stages, and then everywhere.
async fn start_rollout(
    client: &Client,
    group: &Group,
    mut stages: Vec<NewStage>,
    on_gate: GateAction,
    comment: &str,
) -> Result<(), CliError> {
    stages.push(NewStage { percent: Some(100), ..stage("everywhere") });
    let replaces = client.call(SHOW_GROUP.at([group.name])).await?.body.rollout;
    let request = NewRollout {
        stages: Some(stages),
        on_gate: Some(on_gate),
        replaces,
        ..NewRollout::new(group.name.to_owned(), newest(group))
    };
    client.call(START_ROLLOUT.call().query(&query_with_comment(comment)).body(&request)).await?;
    Ok(())
}

fn newest(group: &Group) -> Assignment {
    let (name, _) = group.configuration;
    Assignment { name: name.to_owned(), version: None }
}

async fn start_agents(endpoint: &str) -> io::Result<Vec<SimulatedFleet>> {
    let mut fleets = Vec::new();
    let sets = GROUPS.iter().flat_map(|group| group.agents.iter().map(move |set| (group, *set)));
    for ((&Group { env, role, traffic, .. }, (region, agents, version, profile)), seed) in sets.zip(1..) {
        let host_name = format!("{env}-{role}-{region}-{{#}}");
        let labels = [
            ("role", role),
            ("env", env),
            ("region", region),
            ("host.name", &host_name),
            ("service.name", "otelcol-contrib"),
            ("service.version", version),
        ];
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
            // Agents without flow have traffic too, in case a user switches it on.
            own_metrics: Some(OwnMetrics {
                interval: EXPORT_INTERVAL,
                items_per_second: traffic.unwrap_or([20; 3]),
                swing: SWING,
            }),
            seed,
        };
        fleets.push(SimulatedFleet::start(plan).await?);
    }
    Ok(fleets)
}

/// Creates a version of a group's configuration in which `new` replaces `old`.
async fn edit(client: &Client, group: &Group, comment: &str, old: &str, new: &str) -> Result<(), CliError> {
    let (name, yaml) = group.configuration;
    create_version(client, name, comment, yaml.replace(old, new)).await
}

async fn create_version(client: &Client, name: &str, comment: &str, yaml: String) -> Result<(), CliError> {
    let query = UploadQuery { allow_empty: None, comment: Some(comment.to_owned()), team: None };
    client.call(CREATE_VERSION.at([name]).query(&query).raw_body("text/yaml", yaml.into())).await?;
    Ok(())
}

/// Creates or updates a group, and assigns it the newest versions of its configuration and parts.
async fn assign(client: &Client, group: &Group, plan: PlanPreset, comment: &str) -> Result<(), CliError> {
    let observed = (group.name == PAYMENTS.name).then_some(Switch::On);
    let request = PutGroup {
        selector: Some(format!("env={}, role={}", group.env, group.role)),
        configuration: Some(Some(newest(group))),
        parts: Some(group.parts.iter().map(|&(name, _)| Part { name: name.to_owned(), ..Part::default() }).collect()),
        plan: Some(Some(plan.into())),
        flow: Some(if group.traffic.is_some() { Switch::On } else { Switch::Off }),
        volume: observed,
        samples: observed,
        addresses: Some(group.addresses.iter().map(|&address| address.into()).collect()),
        silence_after_seconds: (group.name == WAREHOUSE.name).then_some(SILENCE_AFTER_SECONDS),
        ..PutGroup::default()
    };
    client.call(PUT_GROUP.at([group.name]).query(&query_with_comment(comment)).body(&request)).await?;
    Ok(())
}

/// Waits until all agents have confirmed the group's first rollout, so that it ends as succeeded when the next rollout
/// starts.
///
/// A rollout that takes too long ends as replaced, which is no reason to stop the demo.
async fn wait_for_rollout(client: &Client, group: &Group) -> Result<(), CliError> {
    let query = RolloutListQuery { group: Some(group.name.to_owned()), ..RolloutListQuery::default() };
    for _ in 0..ROLLOUT_POLLS_MAX {
        let list = client.list(LIST_ROLLOUTS.call().query(&query), None).await?.body;
        if list.items.iter().any(|rollout| matches!(rollout.state, RolloutState::Soaking | RolloutState::Succeeded)) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until `count` agents match a filter and meet a condition.
async fn wait_for_agents(
    client: &Client,
    count: usize,
    filter: Option<String>,
    is_ready: fn(&Agent) -> bool,
) -> Result<(), CliError> {
    let query = AgentListQuery { filter, ..AgentListQuery::default() };
    for _ in 0..POLLS_MAX {
        let list = client.list(list_agents(&query), None).await?.body;
        if list.items.iter().filter(|agent| is_ready(agent)).count() >= count {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(CliError::Simulate(io::Error::other("the agents were not ready in time")))
}
