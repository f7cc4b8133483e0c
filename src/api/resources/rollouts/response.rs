//! The API representation of rollouts.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_changes::groups::group_version;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{
    ChangeWindow, GateAction, Gates, Rollout, RolloutFailure, RolloutPlan, RolloutState, StageState,
};
use ampora_rest::rollout_plans::{OnGate, RolloutGates, RolloutWindow, Weekday};
use ampora_rest::rollouts::{self as rest, Rollout};
use ampora_rollouts::phase;
use ampora_time::{FleetTime, WallTime};
use ampora_view::redact;

use super::stages;
use crate::http::backend::Now;

/// A rollout stores a limited number of distinct error messages. All other failures are listed under this text.
const OTHER_MESSAGES: &str = "other messages";

/// Builds the representation of a rollout at the time `now`.
pub(crate) fn rollout_body(fleet: &Fleet, record: &Rollout, now: Now) -> Rollout {
    let counts = record.counts;
    let (reason, until) = explain_state(fleet, record, now);
    let plan = record.staged_plan();
    let mut failures: Vec<_> = record.failures.iter().collect();
    failures.sort_by_key(|failure| std::cmp::Reverse(failure.agents));
    Rollout {
        applied_index: None,
        data: None,
        expected_drop: None,
        counts: rest::RolloutCounts {
            agents: counts.agents,
            confirmed: counts.confirmed,
            failed: counts.failed,
            silent: counts.silent,
            unhealthy: counts.unhealthy,
        },
        ended_at: (!record.is_open()).then(|| rfc3339(record.changed_at)),
        failures: failures.into_iter().map(failure_body).collect(),
        from: record.from.as_ref().map(group_version),
        group: Arc::clone(&record.group),
        id: record.id.to_string(),
        plan: match record.plan {
            RolloutPlan::SlowStart => rest::RolloutPlan::SlowStart,
            RolloutPlan::AllAtOnce => rest::RolloutPlan::AllAtOnce,
            RolloutPlan::Staged(_) => rest::RolloutPlan::Staged,
        },
        reason: Some(reason).filter(|reason| !reason.is_empty()),
        stages: stages::of(record, fleet.rollout_rules(), future_wall_time(phase::soaks_until(record), now)),
        stage: record.stages.len().checked_sub(1),
        gates: plan.map(|plan| gates_body(plan.gates)),
        on_gate: plan.map(|plan| match plan.on_gate {
            GateAction::RollBack => OnGate::Rollback,
            GateAction::Pause => OnGate::Pause,
        }),
        gate: record.gate.map(|gate| gate.as_str().into()),
        window: plan.and_then(|plan| plan.window.as_ref()).map(window_body),
        start_at: plan.and_then(|plan| plan.start_at).map(rfc3339),
        started_at: rfc3339(record.started_at),
        started_by: Arc::clone(&record.started_by),
        state: phase::state(fleet, record),
        to: group_version(&record.to),
        until: until.map(rfc3339),
        region: None,
    }
}

fn failure_body(failure: &RolloutFailure) -> rest::RolloutFailure {
    let message = match &*failure.message {
        "" => OTHER_MESSAGES,
        message => message,
    };
    rest::RolloutFailure {
        agents: failure.agents,
        examples: failure.examples.clone(),
        message: redact::text(message).into_owned(),
    }
}

fn gates_body(Gates { percent, min_agents }: Gates) -> RolloutGates {
    RolloutGates {
        disconnected_percent: percent.disconnected,
        failed_percent: percent.failed,
        min_agents,
        require_data: false,
        unhealthy_percent: percent.unhealthy,
    }
}

fn window_body(window: &ChangeWindow) -> RolloutWindow {
    let days = Weekday::ALL.iter().cloned().zip(window.days);
    let format_time = |minute: u16| format!("{:02}:{:02}", minute / 60, minute % 60);
    RolloutWindow {
        days: days.filter_map(|(day, opens)| opens.then_some(day)).collect(),
        from: format_time(window.from_minute),
        time_zone: Arc::clone(&window.time_zone),
        to: format_time(window.to_minute),
    }
}

/// Converts a time on the cluster's replicated clock to wall time. Returns `None` if the time has passed.
fn future_wall_time(fleet_time: Option<FleetTime>, now: Now) -> Option<WallTime> {
    fleet_time.filter(|at| *at >= now.fleet_time).map(|at| now.wall_time + at.ms_since(now.fleet_time))
}

/// Returns the reason for the state of a rollout, and the wall time at which that state ends. An empty reason means
/// that there is none.
fn explain_state(fleet: &Fleet, record: &Rollout, now: Now) -> (String, Option<WallTime>) {
    if record.state != RolloutState::Running {
        let reason = redact::text(&record.reason);
        if record.state == RolloutState::RolledBack && record.from.is_none() {
            let confirmed_count = record.counts.confirmed;
            return (
                format!(
                    "{reason}; there is no earlier version, so agents keep this one ({confirmed_count} confirmed it)"
                ),
                None,
            );
        }
        return (reason.into_owned(), None);
    }
    let current_stage = record.stages.last().map(|stage| (stage.state, stage.counts));
    let (reason, until) = match (current_stage, record.held_until) {
        (Some((StageState::Waiting, _)), _) => ("the stage waits for an operator to advance", None),
        (Some(_), Some(until)) => ("the change window is closed", Some(until)),
        (None, Some(until)) => ("", Some(until)),
        (Some((StageState::Running, counts)), None) if counts.agents == 0 => {
            ("no agent of the stage is connected", None)
        }
        (_, None) => {
            let until = phase::soaks_until(record).or_else(|| phase::watched_until(fleet, record));
            ("", future_wall_time(until, now))
        }
    };
    (reason.to_owned(), until)
}
