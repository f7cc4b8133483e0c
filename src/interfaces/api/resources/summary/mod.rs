//! `GET /summary`: an overview of the fleet. The handler reads precomputed counts from the agent index, and never scans
//! the agents.

mod secrets;
mod warnings;

use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition, ConfigState};
use ampora_api_types::incidents::Incident;
use ampora_api_types::paging::NoQuery;
use ampora_api_types::summary::{AgentTotals, ClusterSummary, FleetSummary, RolloutTotals, SHOW_SUMMARY, Warning};
use ampora_fleet::records::RolloutState;
use ampora_fleet::state::Fleet;
use ampora_index::index::AgentIndex;
use ampora_index::trend::Trend;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::backend::{RaftStatus, View};
use crate::http::extract::QueryParams;
use crate::http::problem::Problem;
use crate::http::route::{AcrossRegions, Route, VIEWER};
use crate::resources::backup_age::BackupAge;
use crate::resources::{cluster, incidents};

/// The maximum number of incidents in the summary of one cluster.
const INCIDENTS_MAX: usize = 40;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_SUMMARY, VIEWER, show)
            .across_regions(AcrossRegions::Summary)
            .description("The cost does not depend on the number of agents. The call works without a leader.")
            .returns(200, "The summary"),
    ]
}

/// Returns the summary without a trend.
pub(crate) fn summarize(api: &Api, index: &AgentIndex, status: &RaftStatus) -> FleetSummary {
    let fleet = &index.fleet;
    let nodes = cluster::member_ids(&View::from(index), status);
    let unreachable = api.backend.unreachable_members();
    // Without a quorum, the Raft log cannot record that a node is down, so also treat unreachable nodes as down.
    let is_down = |id: &_| fleet.node(*id).is_none_or(|node| !node.live) || !status.quorum && unreachable.contains(id);
    let backup_overdue = if api.team().is_none() { BackupAge::of(api).and_then(BackupAge::overdue) } else { None };
    let paused_count = fleet.open_rollouts().filter(|rollout| rollout.state == RolloutState::Paused).count();
    let leader = if status.quorum { status.leader.and_then(|id| fleet.node(id)) } else { None };
    FleetSummary {
        agents: AgentTotals {
            total: index.total(),
            healthy: index.count(Condition::Healthy),
            unhealthy: index.count(Condition::Unhealthy),
            unknown: index.count(Condition::Unknown),
            stale: index.count(Condition::Stale),
            disconnected: index.count(Condition::Disconnected),
            left: index.count(Condition::Left),
        },
        config_reasons: ConfigCondition::ALL
            .iter()
            .map(|condition| (condition.to_string(), index.count_config(*condition)))
            .collect(),
        config_states: ConfigState::ALL
            .iter()
            .map(|state| (state.to_string(), index.count_config_state(*state)))
            .collect(),
        rollouts: RolloutTotals { running: fleet.open_rollouts().count() - paused_count, paused: paused_count },
        change_requests: fleet.open_requests(api.deadline_time()).count(),
        cluster: ClusterSummary {
            name: api.cluster_name(fleet),
            quorum: status.quorum,
            nodes: nodes.len(),
            live: nodes.iter().filter(|id| !is_down(id)).count(),
            leader: leader.map(|node| Arc::clone(&node.name)),
        },
        incidents: open_incidents(api, fleet, status),
        warnings: warnings::list(api, fleet, backup_overdue),
        trend: Vec::new(),
        applied_index: index.applied_index,
        incomplete: None,
    }
}

/// Lists the open incidents, errors first.
fn open_incidents(api: &Api, fleet: &Fleet, status: &RaftStatus) -> Vec<Incident> {
    let mut open = incidents::open(api, fleet, status, INCIDENTS_MAX);
    // An incident may have become an error, or ceased to be one, since it was recorded.
    open.sort_by_key(|incident| !incident.alert.is_error);
    open.iter().map(incidents::IncidentView::body).collect()
}

/// Returns `true` if the summaries differ in anything other than timestamps, the trend and the log index.
pub(crate) fn differ(one: &FleetSummary, other: &FleetSummary) -> bool {
    let [own_totals, other_totals] = [one, other].map(|summary| {
        (&summary.agents, &summary.config_reasons, &summary.rollouts, summary.change_requests, &summary.cluster)
    });
    let [own_incidents, other_incidents] =
        [one, other].map(|summary| summary.incidents.iter().map(compared_fields_of_incident));
    let [own_warnings, other_warnings] =
        [one, other].map(|summary| summary.warnings.iter().map(compared_fields_of_warning));
    own_totals != other_totals || own_incidents.ne(other_incidents) || own_warnings.ne(other_warnings)
}

fn compared_fields_of_incident(incident: &Incident) -> impl PartialEq {
    (&incident.title, &incident.message, incident.agents, &incident.groups, &incident.figure)
}

fn compared_fields_of_warning(warning: &Warning) -> impl PartialEq {
    (&warning.text, &warning.message, &warning.groups)
}

/// `GET /summary`.
async fn show(
    State(api): State<Api>,
    QueryParams(NoQuery {}): QueryParams<NoQuery>,
) -> Result<Json<FleetSummary>, Problem> {
    let index = api.index().await?;
    let mut summary = summarize(&api, &index, &api.backend.status());
    summary.trend = api.state::<parking_lot::Mutex<Trend>>().lock().points();
    Ok(Json(summary))
}
