//! `GET /summary`: an overview of the fleet. The handler reads precomputed counts from the agent index, and never scans
//! the agents.

mod attention;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_live::index::AgentIndex;
use ampora_live::state::{Condition, ConfigCondition};
use ampora_live::trend::{Trend, TrendPoint};
use ampora_raft::records::RolloutState;
use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use self::attention::Concern;
use crate::Api;
use crate::http::backend::{RaftStatus, View};
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::resources::backup_age::BackupAge;
use crate::resources::cluster::{self, NoQuery};
use crate::router::legacy::Operation;

/// The state of the fleet.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FleetSummary {
    agents: AgentTotals,
    /// Numbers of agents by the values of the filter key `config`.
    config: BTreeMap<&'static str, usize>,
    rollouts: RolloutTotals,
    cluster: ClusterSummary,
    /// At most 50 problems that an operator has to solve, the most severe first.
    attention: Vec<Concern>,
    /// Data points for the last 24 hours, or since this node started if that is shorter. Empty in the event stream.
    trend: Vec<TrendPoint>,
    applied_index: u64,
}

/// Numbers of agents by the values of the filter key `state`.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
struct AgentTotals {
    total: usize,
    healthy: usize,
    unhealthy: usize,
    unknown: usize,
    stale: usize,
    disconnected: usize,
}

/// Numbers of open rollouts.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
struct RolloutTotals {
    running: usize,
    paused: usize,
}

/// The state of the cluster, as seen from this node.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
struct ClusterSummary {
    /// Null while the cluster has no name.
    name: Option<Arc<str>>,
    quorum: bool,
    nodes: usize,
    live: usize,
    /// The name of the leader.
    leader: Option<Arc<str>>,
}

impl FleetSummary {
    /// Returns the summary without a trend.
    pub(crate) fn of(api: &Api, index: &AgentIndex, status: &RaftStatus) -> Self {
        let fleet = &index.fleet;
        let nodes = cluster::member_ids(&View::from(index), status);
        let unreachable = api.backend.unreachable();
        // Without a quorum, the log cannot record that a node is down, so also treat unreachable nodes as down.
        let is_down =
            |id: &_| fleet.node(*id).is_none_or(|node| !node.live) || !status.quorum && unreachable.contains(id);
        let down_nodes: Vec<_> = nodes.iter().copied().filter(is_down).collect();
        let backup_overdue = BackupAge::of(api).and_then(BackupAge::overdue);
        let paused_count = fleet.open_rollouts().filter(|rollout| rollout.state == RolloutState::Paused).count();
        let leader = status.leader.filter(|_| status.quorum).and_then(|id| fleet.node(id));
        Self {
            agents: AgentTotals {
                total: index.total(),
                healthy: index.count(Condition::Healthy),
                unhealthy: index.count(Condition::Unhealthy),
                unknown: index.count(Condition::Unknown),
                stale: index.count(Condition::Stale),
                disconnected: index.count(Condition::Disconnected),
            },
            config: ConfigCondition::ALL
                .iter()
                .map(|condition| (condition.as_str(), index.count_config(*condition)))
                .collect(),
            rollouts: RolloutTotals { running: fleet.open_rollouts().count() - paused_count, paused: paused_count },
            cluster: ClusterSummary {
                name: api.cluster_name(fleet),
                quorum: status.quorum,
                nodes: nodes.len(),
                live: nodes.len() - down_nodes.len(),
                leader: leader.map(|node| Arc::clone(&node.name)),
            },
            attention: attention::concerns(index, status, &down_nodes, backup_overdue, api.backend.now()),
            trend: Vec::new(),
            applied_index: index.applied_index,
        }
    }

    /// Returns `true` if the summaries differ in anything other than timestamps, the trend and the log index.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let [own_totals, other_totals] =
            [self, other].map(|summary| (&summary.agents, &summary.config, &summary.rollouts, &summary.cluster));
        let [own_concerns, other_concerns] =
            [self, other].map(|summary| summary.attention.iter().map(Concern::compared_fields));
        own_totals != other_totals || own_concerns.ne(other_concerns)
    }
}

/// `GET /summary`.
pub(crate) async fn show(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<FleetSummary>, Problem> {
    let index = api.index().await?;
    let mut summary = FleetSummary::of(&api, &index, &api.backend.status());
    summary.trend = api.state::<parking_lot::Mutex<Trend>>().lock().points();
    Ok(Json(summary))
}

/// Returns the OpenAPI operation of this module.
pub(crate) fn operation() -> Operation {
    Operation::get("/api/v1/summary", "show_summary", "Show counts, problems and the trend of the fleet")
        .tag("agents")
        .description("The cost does not depend on the number of agents. The call works without a leader.")
        .query::<NoQuery>()
        .response::<FleetSummary>(200, "The summary")
}
