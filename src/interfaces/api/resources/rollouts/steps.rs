//! The API representation of the steps of a rollout: its opened stages, its wait, its reverts and its watch.

use ampora_api_types::rollout_steps::{
    RevertOutcomes, RolloutReverts, RolloutWait, RolloutWatch, StageChoice, StageOpening, WaitKind,
};
use ampora_api_types::rollouts::RolloutState as Phase;
use ampora_fleet::records::{Obstacle, RevertCounts, RevertSummary, Rollout, RolloutPlan, RolloutRules, StageState};
use ampora_fleet::state::Fleet;
use ampora_flow::Verdict;
use ampora_rollouts::data_gate::{PATIENCE_AFTER_REVERT_MS, PATIENCE_MS, STAGE_WAIT_MS};
use ampora_rollouts::phase;
use ampora_time::FleetTime;
use ampora_time::timestamp::rfc3339;

use crate::resources::agents::agent_name;

pub(super) fn opened_stages(record: &Rollout) -> Vec<StageOpening> {
    let openings = record.stages.iter().enumerate().map(|(index, stage)| {
        let choice = if record.staged_plan().is_some() {
            StageChoice::Planned
        } else if index == 0 {
            StageChoice::Kinds
        } else if stage.threshold == u64::MAX {
            StageChoice::Rest
        } else {
            StageChoice::Sample
        };
        StageOpening { agents: stage.size, choice }
    });
    openings.collect()
}

/// Returns what a rollout waits for. `None` if it is paused, has been withdrawn, has ended, or is about to take a step.
pub(super) fn wait(record: &Rollout, rules: RolloutRules, now: FleetTime) -> Option<RolloutWait> {
    let state = phase::state(record);
    if state == Phase::Scheduled || state == Phase::Waiting {
        let is_manual = record.stages.last().is_some_and(|stage| stage.state == StageState::Waiting);
        return Some(unlimited(if is_manual { WaitKind::Promotion } else { WaitKind::Schedule }));
    } else if state != Phase::Running && state != Phase::Soaking {
        return None;
    }
    if let Some(obstacle) = record.progress.obstacle {
        return Some(wait_at(obstacle, record, rules));
    }
    if record.settled_at.is_some() {
        let kind = if state == Phase::Soaking { WaitKind::LateFailures } else { WaitKind::Confirmations };
        return Some(limited(kind, rules.confirm_timeout_ms));
    } else if record.is_between_stages() {
        return None;
    }
    let soak_seconds = record.planned_stage(record.stages.len() - 1).map_or(0, |stage| u64::from(stage.soak_seconds));
    if soak_seconds > 0 && phase::soaks_until(record).is_some_and(|until| now < until) {
        return Some(RolloutWait { min_seconds: Some(soak_seconds), ..unlimited(WaitKind::Soak) });
    }
    Some(limited(WaitKind::Confirmations, rules.confirm_timeout_ms))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "any other obstacle has no limit, and the reason names it")]
fn wait_at(obstacle: Obstacle, record: &Rollout, rules: RolloutRules) -> RolloutWait {
    let is_settled = record.settled_at.is_some();
    match obstacle {
        Obstacle::NoVerdict => {
            let is_first_default_stage = record.plan == RolloutPlan::SlowStart && record.stages.len() == 1;
            // The canary that replaces a reverted agent needs its own time.
            let max_ms = if record.progress.reverts.first.agents > 0 { PATIENCE_AFTER_REVERT_MS } else { PATIENCE_MS };
            RolloutWait {
                min_seconds: is_first_default_stage.then(|| seconds(rules.first_stage_min_ms())),
                stragglers_seconds: Some(seconds(STAGE_WAIT_MS)),
                ..limited(WaitKind::Data, max_ms)
            }
        }
        Obstacle::DataInDoubt => match record.progress.data.as_ref().map(|check| check.judgment.verdict) {
            Some(Verdict::Backend) if is_settled => limited(WaitKind::OutageEnd, PATIENCE_MS),
            Some(Verdict::Backend) => unlimited(WaitKind::OutageEnd),
            _ if record.gates().requires_data && !is_settled => unlimited(WaitKind::ClearVerdict),
            _ => limited(WaitKind::ClearVerdict, PATIENCE_MS),
        },
        Obstacle::Reverted => limited(WaitKind::Reverts, PATIENCE_MS),
        _ => unlimited(WaitKind::Obstacle),
    }
}

fn unlimited(kind: WaitKind) -> RolloutWait {
    RolloutWait { kind, min_seconds: None, stragglers_seconds: None, max_seconds: None }
}

fn limited(kind: WaitKind, max_ms: u64) -> RolloutWait {
    RolloutWait { max_seconds: Some(seconds(max_ms)), ..unlimited(kind) }
}

fn seconds(ms: u64) -> u64 {
    ms.div_ceil(1_000)
}

pub(super) fn reverts(fleet: &Fleet, summary: &RevertSummary) -> Option<RolloutReverts> {
    let latest = summary.latest.as_ref();
    (!summary.is_empty()).then(|| RolloutReverts {
        kept: summary.kept,
        exited: summary.exited,
        first: outcomes(summary.first),
        offered_again: summary.offered_again,
        second: outcomes(summary.second),
        loss: latest.map(|latest| ampora_redact::text(&latest.loss.to_string()).into_owned()),
        example_name: latest.and_then(|latest| agent_name(fleet, latest.agent)),
    })
}

fn outcomes(RevertCounts { agents, recovered, persisted, unknown }: RevertCounts) -> RevertOutcomes {
    RevertOutcomes { agents, recovered, persisted, unknown }
}

/// Returns `true` if the stored verdict is a loss whose reverts have ended. The gate stores no later verdict for a rollout
/// that has succeeded.
pub(super) fn is_verdict_outdated(record: &Rollout) -> bool {
    let progress = &record.progress;
    phase::state(record) == Phase::Succeeded
        && progress.reverts.first.agents > 0
        && progress.data.as_ref().is_some_and(|check| check.indicates_loss())
}

pub(super) fn watch(fleet: &Fleet, record: &Rollout, now: FleetTime) -> Option<RolloutWatch> {
    let remaining = fleet.remaining_watch(record, now)?;
    Some(RolloutWatch { until: rfc3339(remaining.until), covers_data: remaining.covers_data })
}
