//! The API representation of rollouts and their plans.

use std::borrow::Cow;
use std::sync::Arc;

use ampora_api_types::rollout_plans::{self as rest_plans, NewStage, RolloutGates, StagePromotion, Weekday};
use ampora_api_types::rollouts as rest;
use ampora_changes::groups::{group_revision, plan_name};
use ampora_fleet::records::{
    ChangeWindow, GateAction, Gates, Obstacle, PauseCause, Rollout, RolloutFailure, RolloutState, StageState,
    StagedPlan, StoppedTeam,
};
use ampora_fleet::state::Fleet;
use ampora_rollouts::phase;
use ampora_rollouts::schedule::Schedule;
use ampora_time::timestamp::rfc3339;
use ampora_time::{FleetTime, WallTime};

use super::data_gate::{data_body, example_name, expected_drop_body};
use super::{stages, steps};
use crate::http::backend::Now;

/// A rollout stores a limited number of distinct error messages. All other failures are listed under this text.
const OTHER_MESSAGES: &str = "other messages";

/// The `reason` of a rollout whose revision changes nothing for any connected agent, so that no agent has tested it.
const UNTRIED: &str = "no agent has tried the version, because it changes nothing for the connected members";

/// Builds the representation of a rollout at the time `now`.
pub(crate) fn rollout_body(fleet: &Fleet, record: &Rollout, now: Now) -> rest::Rollout {
    let record = &*with_current_schedule(record, now);
    let counts = record.progress.counts;
    let (reason, until) = explain_state(fleet, record, now);
    let mut reasons = if reason.is_empty() { Vec::new() } else { vec![reason] };
    let has_succeeded = record.state == RolloutState::Succeeded;
    // The stored reason of a success names the teams that had been stopped by then.
    let unnamed_teams = record.teams_left_out().filter(|team| !has_succeeded || team.at > record.changed_at_fleet);
    reasons.extend(unnamed_teams.map(|team| ampora_redact::text(&team.sentence()).into_owned()));
    if has_succeeded {
        reasons.extend(record.progress.reverts.sentence());
        reasons.extend(describe_left_behind(fleet, record));
    }
    let data = if steps::is_verdict_outdated(record) { None } else { record.progress.data.as_deref() };
    let plan = record.staged_plan();
    let revision = fleet.revision_of(&record.group, record.to.id);
    rest::Rollout {
        applied_index: None,
        comment: revision
            .map(|revision| Arc::clone(&revision.explanation.comment))
            .filter(|comment| !comment.is_empty()),
        data: data.map(|check| data_body(fleet, check)),
        expected_drop: expected_drop_body(record.expected_drop),
        counts: rest::RolloutCounts {
            agents: counts.agents,
            up_to_date: counts.confirmed,
            failed: counts.failed,
            silent: counts.silent,
            stranded: counts.stranded,
            unhealthy: counts.unhealthy,
        },
        effect: None,
        ended_at: (!record.is_open()).then(|| rfc3339(record.changed_at)),
        failures: record.progress.failures.iter().map(|failure| failure_body(fleet, failure)).collect(),
        from: record.from.as_ref().map(|from| group_revision(fleet, &record.group, from)),
        group: Arc::clone(&record.group),
        id: record.id.to_string(),
        plan: plan_name(&record.plan),
        reason: (!reasons.is_empty()).then(|| reasons.join("; ")),
        pause_cause: record.pause_cause.map(pause_cause_body),
        waits_for_agent: waits_for_agent(record),
        waits_for: steps::wait(record, fleet.rollout_rules(), now.fleet_time),
        opened_stages: steps::opened_stages(record),
        reverts: steps::reverts(fleet, &record.progress.reverts),
        watch: steps::watch(fleet, record, now.fleet_time),
        stages: stages::of(record, future_wall_time(phase::soaks_until(record), now)),
        stage_index: record.current_stage.try_into().ok(),
        gates: plan.map(|plan| gates_body(plan.gates)),
        on_gate: (plan.is_some() || record.is_one_way()).then(|| on_gate_body(record.on_gate())),
        one_way_reason: record.why_no_rollback(),
        gate: record.gate.map(|gate| gate.as_str().into()),
        window: plan.and_then(|plan| plan.window.as_ref()).map(window_body),
        start_at: plan.and_then(|plan| plan.start_at).map(rfc3339),
        started_at: rfc3339(record.started_at),
        started_by: Arc::clone(&record.started_by),
        state: phase::state(record),
        to: group_revision(fleet, &record.group, &record.to),
        renewed_secrets: record.renewed_secrets().into_iter().cloned().collect(),
        stopped_teams: record.teams_left_out().map(stopped_team_body).collect(),
        until: until.map(rfc3339),
        region: None,
    }
}

/// Names the members that an upgrade has not given its collector.
fn describe_left_behind(fleet: &Fleet, record: &Rollout) -> Option<String> {
    let left_behind = record.progress.left_behind.as_ref()?;
    let examples = left_behind.examples.iter().filter_map(|uid| fleet.agent(*uid));
    let mut names = Vec::from_iter(examples.map(|agent| ampora_redact::text(agent.description.name())));
    if names.len() < left_behind.agents as usize {
        names.push("…".into());
    }
    Some(format!(
        "{} ({}) did not get {}: `ampora agents list --filter 'group={}, collector_state!=running' -o wide` says why",
        ampora_text::counted(left_behind.agents, "agent", "agents"),
        names.join(", "),
        record.to.collector()?.package,
        record.group
    ))
}

/// Recomputes `held_until` for a rollout that has not begun. The stored value stays set until the rollout task has
/// evaluated the schedule, so it may be outdated.
fn with_current_schedule(record: &Rollout, now: Now) -> Cow<'_, Rollout> {
    match record.staged_plan() {
        Some(plan) if record.stages.is_empty() && record.held_until.is_some() => {
            Cow::Owned(Rollout { held_until: Schedule::of(plan, now.wall_time).held_until(), ..record.clone() })
        }
        _ => Cow::Borrowed(record),
    }
}

/// Returns the plan that is stored in a group as an operator would write it, without defaults. Its selectors are not
/// redacted.
pub(crate) fn plan_body(plan: &StagedPlan) -> rest_plans::StagedPlan {
    let stages = plan.stages.iter().map(|stage| NewStage {
        name: stage.name.clone(),
        selector: stage.selector().map(|selector| selector.source.to_string()),
        percent: stage.percent(),
        soak_seconds: Some(stage.soak_seconds).filter(|seconds| *seconds > 0),
        promotion: stage.is_manual.then_some(StagePromotion::Manual),
    });
    rest_plans::StagedPlan {
        stages: stages.collect(),
        gates: (plan.gates != Gates::default()).then(|| gates_body(plan.gates)),
        on_gate: (plan.on_gate != GateAction::default()).then(|| on_gate_body(plan.on_gate)),
        window: plan.window.as_ref().map(window_body),
    }
}

fn on_gate_body(action: GateAction) -> rest_plans::GateAction {
    match action {
        GateAction::RollBack => rest_plans::GateAction::Rollback,
        GateAction::Pause => rest_plans::GateAction::Pause,
    }
}

fn pause_cause_body(cause: PauseCause) -> rest::PauseCause {
    match cause {
        PauseCause::Operator => rest::PauseCause::Operator,
        PauseCause::Gate => rest::PauseCause::Gate,
        PauseCause::Restore => rest::PauseCause::Restore,
        PauseCause::StuckQueues => rest::PauseCause::StuckQueues,
    }
}

fn failure_body(fleet: &Fleet, failure: &RolloutFailure) -> rest::RolloutFailure {
    let message = match &*failure.message {
        "" => OTHER_MESSAGES,
        message => message,
    };
    rest::RolloutFailure {
        agents: failure.agents,
        examples: failure.examples.clone(),
        example_name: example_name(fleet, &failure.examples),
        message: ampora_redact::text(message).into_owned(),
    }
}

fn stopped_team_body(stop: &StoppedTeam) -> rest::StoppedTeam {
    rest::StoppedTeam {
        gate: stop.gate.map(|gate| gate.as_str().into()),
        reason: ampora_redact::text(&stop.reason).into_owned(),
        returned: stop.is_returned,
        team: stop.team.clone(),
    }
}

fn gates_body(Gates { percent, min_agents, requires_data }: Gates) -> RolloutGates {
    RolloutGates {
        disconnected_percent: percent.disconnected,
        failed_percent: percent.failed,
        min_agents,
        require_data: requires_data,
        unhealthy_percent: percent.unhealthy,
    }
}

fn window_body(window: &ChangeWindow) -> rest_plans::ChangeWindow {
    let days = Weekday::ALL.iter().cloned().zip(window.days);
    let format_time = |minute: u16| format!("{:02}:{:02}", minute / 60, minute % 60);
    rest_plans::ChangeWindow {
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
    let is_complete = record.state == RolloutState::Succeeded && record.teams_left_out().next().is_none();
    if is_complete && record.progress.is_untried {
        return (UNTRIED.to_owned(), None);
    }
    if is_complete && record.progress.obstacle == Some(Obstacle::NoConfirmation) {
        return (explain_obstacle(record, Obstacle::NoConfirmation).to_owned(), None);
    }
    if record.state != RolloutState::Running {
        let stranded = match record.progress.counts.stranded {
            0 => String::new(),
            1 => "1 agent could not return and keeps the version".to_owned(),
            agents => format!("{agents} agents could not return and keep the version"),
        };
        let parts = [ampora_redact::text(&record.reason).into_owned(), stranded];
        return (parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("; "), None);
    }
    let (reason, until) = match (record.stages.last().map(|stage| stage.state), record.held_until) {
        (Some(StageState::Waiting), _) => ("the stage waits for an operator to promote it", None),
        (Some(_), Some(until)) if record.settled_at.is_none() => ("the change window is closed", Some(until)),
        (None, Some(until)) => ("", Some(until)),
        _ => {
            let until = record.late_failures_until(fleet.rollout_rules()).or_else(|| phase::soaks_until(record));
            let untried = if record.progress.is_untried { UNTRIED } else { "" };
            let reason = record.progress.obstacle.map_or(untried, |obstacle| explain_obstacle(record, obstacle));
            (reason, future_wall_time(until, now))
        }
    };
    (reason.to_owned(), until)
}

/// Returns `true` from the first stage of an operator's plan until the revision settles.
fn is_in_planned_stage(record: &Rollout) -> bool {
    record.staged_plan().is_some() && !record.stages.is_empty() && record.settled_at.is_none()
}

fn waits_for_agent(record: &Rollout) -> bool {
    record.may_offer() && record.progress.obstacle == Some(Obstacle::NoAgent) && !is_in_planned_stage(record)
}

fn explain_obstacle(record: &Rollout, obstacle: Obstacle) -> &'static str {
    let is_in_stage = is_in_planned_stage(record);
    match obstacle {
        Obstacle::NoAgent if is_in_stage => "no agent of the stage is connected",
        Obstacle::NoAgent => "no agent that can run the version is connected",
        Obstacle::CannotRender => {
            "the version cannot be rendered for the agents that are next (config_reason=cannot_render)"
        }
        Obstacle::NoWorkingAgent if is_in_stage => "no agent of the stage runs the version in good health",
        Obstacle::NoWorkingAgent => "no agent runs the version in good health",
        Obstacle::Outnumbered => {
            "the agents that work do not outnumber those that failed, are unhealthy, stale or lost"
        }
        Obstacle::GateAtRisk => "a gate reaches its limit unless unhealthy or lost agents recover",
        Obstacle::NoVerdict => "the data gate waits for the own metrics of the agents",
        Obstacle::DataInDoubt => "the data gate has found that data may be lost",
        Obstacle::NoData => "the data gate has no evidence, so the stage waits for an operator to promote it",
        Obstacle::Outage => "agents are unhealthy in a way that may be an outage, which could hide a fault",
        Obstacle::Departures => {
            "agents have left the new revision more often than the old one, so the stage watches longer"
        }
        Obstacle::Updating => "the stage waits until all pods of the bridges' collectors are ready",
        Obstacle::Downloading => "agents are downloading the collector",
        Obstacle::DownloadFailed => {
            "agents cannot store the collector, and keep trying: \
             `ampora agents list --filter collector_state=failed -o wide` says why"
        }
        Obstacle::CollectorUntried => {
            "no agent runs the new collector yet, because those that the rollout has reached keep their own or are away: \
             `ampora agents show NAME` says why"
        }
        Obstacle::Reverted => {
            "agents were reverted because they lost data, and it is not yet known whether the revision is the cause"
        }
        Obstacle::NoConfirmation => {
            "the version cannot be judged, because the members end before they confirm any version"
        }
    }
}
