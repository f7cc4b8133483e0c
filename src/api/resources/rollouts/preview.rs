//! Previews a rollout: lists the agents that each stage would cover.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::outcome::Outcome;
use ampora_raft::records::{AgentRecord, Stage, StagedPlan};
use ampora_rollouts::coverage::{Coverage, UncoveredAgent};
use ampora_view::confirmed::accepts_config;
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use super::plan::{StageAdvance, selector_text};
use crate::http::problem::{Code, Problem};
use crate::http::reject::outcome_error;
use crate::resources::groups::dry_run::DryRun;
use crate::resources::groups::{AgentScan, GroupVersion, WouldChange};

/// The maximum number of uids that a preview lists per stage.
const UIDS_MAX: usize = 1_000;
/// The maximum number of agents that a preview lists by name per stage.
const EXAMPLES_MAX: usize = 10;

/// A rollout as it would be if all its stages opened now.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RolloutPreview {
    dry_run: bool,
    from: Option<GroupVersion>,
    group: Arc<str>,
    stages: Vec<StagePreview>,
    /// The time at which the first stage would open; null if it would open immediately.
    starts_at: Option<String>,
    to: GroupVersion,
    would_change: WouldChange,
}

/// A stage, and the agents that it adds to the earlier ones.
#[derive(Debug, Serialize, ToSchema)]
struct StagePreview {
    advance: StageAdvance,
    name: Option<Arc<str>>,
    percent: Option<u32>,
    selector: Option<Arc<str>>,
    soak_seconds: u32,
    /// The number of connected agents.
    agents: usize,
    /// The number of disconnected agents.
    disconnected: usize,
    /// The first ten of `uids`, with their names.
    examples: Vec<StageExample>,
    /// Up to 1000 agents, connected ones first.
    #[schema(value_type = Vec<String>)]
    uids: Vec<InstanceUid>,
}

/// An agent of a stage.
#[derive(Debug, Serialize, ToSchema)]
struct StageExample {
    name: Arc<str>,
    #[schema(value_type = String)]
    uid: InstanceUid,
}

impl RolloutPreview {
    pub(super) async fn of(dry_run: DryRun) -> Result<Self, Problem> {
        let Outcome::Rollout(record) = dry_run.outcome else {
            return Err(outcome_error(dry_run.outcome));
        };
        let fleet = &dry_run.view.fleet;
        let stages = record.staged_plan().map_or(&[][..], |plan| &plan.stages);
        let mut coverage = Coverage::default();
        visit_members(fleet, &record.group, |agent| {
            coverage.add_uncovered(stages, record.to.hash, agent, fleet.session_valid(agent))
        })
        .await;
        let stages = stages
            .iter()
            .enumerate()
            .map(|(index, stage)| StagePreview::of(fleet, stage, coverage.open(index, stage).1));
        Ok(Self {
            dry_run: true,
            from: record.from.as_ref().map(GroupVersion::of),
            group: Arc::clone(&record.group),
            stages: stages.collect(),
            starts_at: record.held_until_ms.map(rfc3339),
            to: GroupVersion::of(&record.to),
            would_change: WouldChange::of(dry_run.affected),
        })
    }
}

impl StagePreview {
    fn of(fleet: &Fleet, stage: &Stage, mut added_agents: Vec<UncoveredAgent>) -> Self {
        added_agents.sort_unstable_by_key(|agent| (!agent.is_connected, agent.uid));
        let connected_count = added_agents.partition_point(|agent| agent.is_connected);
        let examples = added_agents.iter().take(EXAMPLES_MAX).filter_map(|agent| fleet.agent(agent.uid));
        Self {
            advance: StageAdvance::of(stage),
            name: stage.name.clone(),
            percent: stage.percent(),
            selector: selector_text(stage),
            soak_seconds: stage.soak_seconds,
            agents: connected_count,
            disconnected: added_agents.len() - connected_count,
            examples: examples
                .map(|agent| StageExample { name: redact::shared(&agent.description.name), uid: agent.uid })
                .collect(),
            uids: added_agents.iter().take(UIDS_MAX).map(|agent| agent.uid).collect(),
        }
    }
}

/// Returns 422 `stage_empty` if the group exists and a stage's selector matches none of its members.
pub(super) async fn check_stages_have_members(fleet: &Fleet, group: &str, plan: &StagedPlan) -> Result<(), Problem> {
    let stages = plan.stages.iter().enumerate();
    let mut unmatched: Vec<_> = stages.filter_map(|(index, stage)| Some((index, stage.selector()?))).collect();
    if unmatched.is_empty() || fleet.group(group).is_none() {
        return Ok(());
    }
    visit_members(fleet, group, |agent| unmatched.retain(|(_, selector)| !selector.matches(agent))).await;
    unmatched.first().map_or(Ok(()), |(index, _)| {
        let detail = format!("stage {} matches no agent of group {group}", index + 1);
        Err(Problem::at(Code::StageEmpty, format!("/stages/{index}/selector"), detail))
    })
}

/// Visits the members of a group that accept remote configuration.
pub(super) async fn visit_members(fleet: &Fleet, group: &str, mut visit: impl FnMut(&AgentRecord)) {
    let selector = fleet.group(group).map(|group| &group.selector);
    let mut scan = AgentScan::new(fleet.search(selector));
    while let Some(agents) = scan.next().await {
        for agent in agents {
            if accepts_config(agent) && fleet.group_of(agent).is_some_and(|own| *own.name == *group) {
                visit(agent);
            }
        }
    }
}
