//! Previews a rollout: lists the agents that each stage would cover.

use std::sync::Arc;

use ampora_api_types::rollout_plans::StagePromotion;
use ampora_api_types::rollouts::{RolloutPreview, StageExample, StagePreview};
use ampora_fleet::records::{Rollout, Stage};
use ampora_fleet::state::Fleet;
use ampora_rollouts::census::is_unchanged;
use ampora_rollouts::coverage::{Coverage, UncoveredAgent};
use futures_util::future::BoxFuture;

use crate::groups::group_revision;
use crate::members::visit_members;
use crate::{ChangeError, Planned};

/// The maximum number of uids that a preview lists per stage.
const UIDS_MAX: usize = 1_000;

/// The maximum number of agents that a preview lists by name per stage.
const EXAMPLES_MAX: usize = 10;

/// Previews the rollout that a planned change starts.
///
/// # Errors
/// Fails if the change starts none.
pub fn of(planned: Planned) -> BoxFuture<'static, Result<RolloutPreview, ChangeError>> {
    Box::pin(async move {
        let fleet = &planned.after.fleet;
        let record = planned.outcome.rollout.and_then(|id| fleet.rollout(id));
        let record = record.ok_or(ChangeError::Internal("the change starts no rollout"))?;
        let stages = record.staged_plan().map_or(&[][..], |plan| &plan.stages);
        let added = agents_by_stage(fleet, record).await;
        let stages = stages.iter().zip(added).map(|(stage, agents)| stage_preview(fleet, stage, agents));
        let started = planned.effect.starts.iter().find(|started| started.group == record.group);
        Ok(RolloutPreview {
            dry_run: true,
            from: record.from.as_ref().map(|from| group_revision(fleet, &record.group, from)),
            group: Arc::clone(&record.group),
            stages: stages.collect(),
            starts_at: started.and_then(|started| started.starts_at.clone()),
            to: group_revision(fleet, &record.group, &record.to),
            effect: planned.effect,
            region: None,
        })
    })
}

/// Returns the agents that each stage of a new rollout would add.
pub(crate) async fn agents_by_stage(fleet: &Fleet, record: &Rollout) -> Vec<Vec<UncoveredAgent>> {
    let stages = record.staged_plan().map_or(&[][..], |plan| &plan.stages);
    let mut coverage = Coverage::default();
    visit_members(fleet, &record.group, |agent| {
        if agent.can_join_rollout(&record.to) && !is_unchanged(fleet, record, agent) {
            coverage.add_uncovered(stages, record.to.hash, agent, fleet.session_valid(agent));
        }
    })
    .await;
    coverage.divide_among_teams(fleet, record);
    stages.iter().enumerate().map(|(index, stage)| coverage.open(index, stage).added).collect()
}

fn stage_preview(fleet: &Fleet, stage: &Stage, mut added_agents: Vec<UncoveredAgent>) -> StagePreview {
    added_agents.retain(|agent| fleet.agent(agent.uid).is_some_and(|record| !record.has_left()));
    added_agents.sort_unstable_by_key(|agent| (!agent.is_connected, agent.uid));
    let connected_count = added_agents.partition_point(|agent| agent.is_connected);
    let examples = added_agents.iter().take(EXAMPLES_MAX).filter_map(|agent| fleet.agent(agent.uid));
    StagePreview {
        promotion: stage_promotion(stage),
        name: stage.name.clone(),
        percent: stage.percent(),
        selector: selector_text(stage),
        soak_seconds: stage.soak_seconds,
        agents: connected_count,
        disconnected: added_agents.len() - connected_count,
        examples: examples
            .map(|agent| StageExample { name: ampora_redact::text(agent.description.name()).into(), uid: agent.uid })
            .collect(),
        uids: added_agents.iter().take(UIDS_MAX).map(|agent| agent.uid).collect(),
    }
}

/// Returns whether a stage ends by itself or waits for an operator, in the form of the API.
pub fn stage_promotion(stage: &Stage) -> StagePromotion {
    if stage.is_manual { StagePromotion::Manual } else { StagePromotion::Auto }
}

/// Returns the selector of a stage, with secrets redacted.
pub fn selector_text(stage: &Stage) -> Option<Arc<str>> {
    stage.selector().map(|selector| ampora_redact::selector(&selector.source))
}
