//! Validates the request for a rollout: its stages, its failure limits (*gates*), and the hours in which it may run.

use std::sync::Arc;

use ampora_api_types::rollout_plans::{self as rest, NewRollout, NewStage, RolloutGates, StagePromotion, Weekday};
use ampora_fleet::proposal::{Assign, PutGroup, Start};
use ampora_fleet::records::{ChangeWindow, GateAction, Gates, PerGate, Stage, StageScope, StagedPlan};
use ampora_rollouts::schedule::is_time_zone;
use ampora_time::WallTime;
use ampora_time::timestamp::parse_rfc3339;

use crate::ChangeError;
use crate::names::{parse_group_selector, validate_name};

/// How far ahead a rollout can be scheduled: 366 days.
const START_AHEAD_MS_MAX: u64 = 366 * 24 * 3_600_000;

const MINUTES_PER_DAY: u16 = 24 * 60;

/// Validates a request for a rollout, and returns the edit that starts it.
///
/// # Errors
/// Fails at the first field that is not valid.
pub fn to_edit(request: &NewRollout, wall_time: WallTime) -> Result<PutGroup, ChangeError> {
    let plan = to_scheduled_plan(request, wall_time)?;
    let name = validate_name(&request.group, "/group")?;
    let configuration = validate_name(&request.configuration.name, "/configuration/name")?;
    Ok(PutGroup {
        name,
        assign: Assign::version(configuration, request.configuration.version),
        start: Some(Start { plan: plan.map(Arc::new) }),
        ..PutGroup::default()
    })
}

fn to_scheduled_plan(request: &NewRollout, wall_time: WallTime) -> Result<Option<StagedPlan>, ChangeError> {
    let NewRollout { stages, gates, on_gate, start_at, window, .. } = request.clone();
    let Some(stages) = stages else {
        if gates.is_some() || on_gate.is_some() || start_at.is_some() || window.is_some() {
            return Err(ChangeError::invalid("/stages", "gates and schedules need stages"));
        }
        return Ok(None);
    };
    let plan = to_plan(&rest::StagedPlan { stages, gates, on_gate, window })?;
    let start_at = start_at.map(|text| {
        let start_at = parse_rfc3339(&text).filter(|at| at.ms_since(wall_time) <= START_AHEAD_MS_MAX);
        start_at.ok_or_else(|| ChangeError::invalid("/start_at", "expected an RFC 3339 time, at most a year ahead"))
    });
    Ok(Some(StagedPlan { start_at: start_at.transpose()?, ..plan }))
}

/// Validates a plan without a start time.
pub(crate) fn to_plan(request: &rest::StagedPlan) -> Result<StagedPlan, ChangeError> {
    StagedPlan::check_stage_count(request.stages.len())?;
    let stages = request.stages.iter().enumerate().map(|(index, stage)| to_stage(stage, index));
    let plan = StagedPlan {
        stages: stages.collect::<Result<_, _>>()?,
        gates: to_gates(request.gates.unwrap_or_default()),
        on_gate: request.on_gate.as_ref().map(to_action).transpose()?.unwrap_or_default(),
        start_at: None,
        window: request.window.as_ref().map(to_window).transpose()?,
    };
    plan.check()?;
    Ok(plan)
}

fn to_stage(stage: &NewStage, index: usize) -> Result<Stage, ChangeError> {
    let scope = match (&stage.selector, stage.percent) {
        (Some(text), None) => StageScope::Selector(parse_group_selector(text, &format!("/stages/{index}/selector"))?),
        (None, Some(percent)) => StageScope::Percent(percent),
        _ => {
            return Err(ChangeError::invalid(
                format!("/stages/{index}"),
                "a stage needs either a selector or a percent",
            ));
        }
    };
    let is_manual = match &stage.promotion {
        None | Some(StagePromotion::Auto) => false,
        Some(StagePromotion::Manual) => true,
        Some(StagePromotion::Other(name)) => {
            let detail = format!("unknown variant `{name}`, expected `auto` or `manual`");
            return Err(ChangeError::invalid(format!("/stages/{index}/promotion"), detail));
        }
    };
    Ok(Stage { name: stage.name.clone(), scope, soak_seconds: stage.soak_seconds.unwrap_or(0), is_manual })
}

fn to_gates(gates: RolloutGates) -> Gates {
    Gates {
        percent: PerGate {
            failed: gates.failed_percent,
            unhealthy: gates.unhealthy_percent,
            disconnected: gates.disconnected_percent,
        },
        min_agents: gates.min_agents,
        requires_data: gates.require_data,
    }
}

fn to_action(on_gate: &rest::GateAction) -> Result<GateAction, ChangeError> {
    match on_gate {
        rest::GateAction::Rollback => Ok(GateAction::RollBack),
        rest::GateAction::Pause => Ok(GateAction::Pause),
        rest::GateAction::Other(name) => {
            Err(ChangeError::invalid("/on_gate", format!("unknown variant `{name}`, expected `rollback` or `pause`")))
        }
    }
}

fn to_window(window: &rest::ChangeWindow) -> Result<ChangeWindow, ChangeError> {
    if window.days.is_empty() || window.days.iter().any(|day| !Weekday::ALL.contains(day)) {
        let names: Vec<_> = Weekday::ALL.iter().map(Weekday::as_str).collect();
        return Err(ChangeError::invalid("/window/days", format!("days must be one or more of {}", names.join(", "))));
    }
    let from_minute = parse_minute_of_day(&window.from).filter(|minute| *minute < MINUTES_PER_DAY);
    let from_minute =
        from_minute.ok_or_else(|| ChangeError::invalid("/window/from", "expected a time from 00:00 to 23:59"))?;
    let to_minute = parse_minute_of_day(&window.to).filter(|minute| *minute <= MINUTES_PER_DAY);
    let to_minute =
        to_minute.ok_or_else(|| ChangeError::invalid("/window/to", "expected a time from 00:00 to 24:00"))?;
    if from_minute == to_minute {
        return Err(ChangeError::invalid("/window/to", "the window never opens; a whole day is 00:00 to 24:00"));
    }
    if !is_time_zone(&window.time_zone) {
        return Err(ChangeError::invalid(
            "/window/time_zone",
            "unknown time zone: expected a name such as Europe/Berlin",
        ));
    }
    Ok(ChangeWindow {
        days: std::array::from_fn(|day| window.days.contains(&Weekday::ALL[day])),
        from_minute,
        to_minute,
        time_zone: Arc::clone(&window.time_zone),
    })
}

/// Parses `HH:MM` to minutes after midnight.
fn parse_minute_of_day(text: &str) -> Option<u16> {
    let (hour, minute) = text.split_once(':').filter(|(_, minute)| minute.len() == 2)?;
    let hour: u8 = hour.parse().ok()?;
    let minute: u8 = minute.parse().ok()?;
    (minute < 60).then(|| u16::from(hour) * 60 + u16::from(minute))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_default_gates_are_those_of_the_fleet() {
        assert_eq!(to_gates(RolloutGates::default()), Gates::default());
    }

    #[test]
    fn unknown_names_are_rejected() {
        let stage = NewStage { percent: Some(100), promotion: Some("later".into()), ..NewStage::default() };
        assert_eq!(
            to_stage(&stage, 0).unwrap_err().to_string(),
            "unknown variant `later`, expected `auto` or `manual`"
        );
        assert_eq!(
            to_action(&"ignore".into()).unwrap_err().to_string(),
            "unknown variant `ignore`, expected `rollback` or `pause`"
        );
    }
}
