//! The alerts about rollouts that a gate has stopped. They include the failures and the losses that the revision causes.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::sentences::{agents, number};
use ampora_fleet::records::{
    Alert, AlertCode, BlockedRevision, Cause, GateAction, Group, RevisionSpecRef, Rollout, RolloutState,
};
use ampora_fleet::state::Fleet;
use ampora_flow::Verdict;
use ampora_time::WallTime;

use super::data_loss::{LostShare, lost_share};
use super::wording::{self, quoted, quoted_reason, revision_name, sentences};
use super::{ActiveAlert, AlertContext};

/// The time after a rollback within which agents report that their loss has ended.
const AFTERMATH_MS: u64 = 180_000;

/// Returns the cause that all alerts about the revision of a rollout share.
pub(super) fn cause_of(rollout: &Rollout) -> Cause {
    Cause::RevisionSpec { group: Arc::clone(&rollout.group), spec: rollout.to.id }
}

pub(super) fn latest_rollout<'a>(fleet: &'a Fleet, group: &str) -> Option<&'a Arc<Rollout>> {
    fleet.rollout(fleet.group(group)?.rollout?)
}

/// Returns the latest rollout of a group, if a gate has paused it or has blocked its revision.
pub(super) fn stopped_in<'a>(fleet: &'a Fleet, group: &str) -> Option<&'a Arc<Rollout>> {
    let is_blocked = fleet.group(group).is_some_and(|group| fleet.blocked_assignment(group).is_some());
    latest_rollout(fleet, group)
        .filter(|rollout| rollout.gate.is_some() && (rollout.state == RolloutState::Paused || is_blocked))
}

/// Returns `true` if the alert of a stopped rollout covers a loss that began at `since`.
pub(super) fn explains_loss(fleet: &Fleet, group: &str, since: WallTime, now: WallTime) -> bool {
    latest_rollout(fleet, group).is_some_and(|rollout| {
        let is_recent = rollout.is_open() || since <= rollout.changed_at && now < rollout.changed_at + AFTERMATH_MS;
        rollout.gate.is_some() && verdict(rollout) == Some(Verdict::Losing) && is_recent
    })
}

fn verdict(rollout: &Rollout) -> Option<Verdict> {
    rollout.progress.data.as_ref().map(|check| check.judgment.verdict)
}

pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let fleet = &context.index.fleet;
    let alerts = fleet.groups(None).filter_map(|group| {
        let alert = fleet.blocked_assignment(group).map(|blocked| blocked_alert(fleet, group, blocked));
        alert
            .or_else(|| paused_alert(context, stopped_in(fleet, &group.name)?))
            .or_else(|| teams_left_out_alert(fleet, group))
    });
    alerts.map(ActiveAlert::firing).collect()
}

/// Returns an alert with the fields that all alerts about one revision share.
pub(super) fn of_spec(group: &Arc<str>, spec: &RevisionSpecRef, code: AlertCode) -> Alert {
    Alert {
        team: spec.team.clone(),
        causes: vec![Cause::RevisionSpec { group: Arc::clone(group), spec: spec.id }],
        groups: vec![Arc::clone(group)],
        ..Alert::new(code)
    }
}

/// Says what a revision has changed.
fn change_in(fleet: &Fleet, group: &str, spec: &RevisionSpecRef) -> Option<String> {
    fleet.revision_of(group, spec.id).map(|revision| format!("Revision {}: {}", revision.number, revision.summary))
}

fn blocked_alert(fleet: &Fleet, group: &Group, blocked: &BlockedRevision) -> Alert {
    let name = &group.name;
    let spec = group.assigned.as_ref().unwrap_or(&blocked.spec);
    // A group can inherit a blocked revision, so the rollout that caused it may be that of another group.
    let is_cause = |rollout: &&Arc<Rollout>| rollout.to.id == blocked.spec.id && rollout.gate.is_some();
    let cause = latest_rollout(fleet, name).filter(is_cause).or_else(|| fleet.rollouts(None).find(is_cause));
    let counts = cause.map(|rollout| rollout.progress.counts).unwrap_or_default();
    let settled = group.settled.as_ref().map(|settled| revision_name(fleet, name, settled));
    let aftermath = match (cause.map(|rollout| rollout.state), settled) {
        _ if counts.stranded > 0 => Some(format!("{} could not go back", agents(counts.stranded as usize))),
        (Some(RolloutState::RollingBack), Some(settled)) => Some(format!("Agents are going back to {settled}")),
        (_, settled) => settled.map(|settled| format!("The group is back on {settled}")),
    };
    let summary = change_in(fleet, name, spec);
    Alert {
        is_error: counts.stranded > 0,
        title: format!("{name} could not roll out {}", revision_name(fleet, name, spec)).into(),
        detail: sentences([Some(quoted_reason(&blocked.reason())), aftermath, summary]),
        message: Some(ampora_redact::arc_str(&blocked.message)),
        figure: if blocked.failures > 0 { agents(blocked.failures as usize).into() } else { Arc::default() },
        baseline: if counts.agents > 0 {
            format!("of {}", number(counts.agents as usize)).into()
        } else {
            Arc::default()
        },
        agents: blocked.failures,
        filter: if counts.failed_or_unhealthy() > 0 {
            cause.map(|rollout| format!("failed_in={}", rollout.id).into())
        } else {
            None
        },
        rollout: cause.map(|rollout| rollout.id),
        since: blocked.since,
        ..of_spec(name, spec, AlertCode::RevisionBlocked)
    }
}

/// Returns the alert of a pause, unless the pause only waits for the end of an outage that has an alert of its own.
fn paused_alert(context: &AlertContext<'_>, rollout: &Rollout) -> Option<Alert> {
    let fleet = &context.index.fleet;
    let group = &rollout.group;
    let is_losing = context.figures.losses.keys().any(|place| place.group.as_ref() == Some(group));
    if is_losing && verdict(rollout) == Some(Verdict::Backend) {
        return None;
    }
    let name = revision_name(fleet, group, &rollout.to);
    let counts = rollout.progress.counts;
    let summary = change_in(fleet, group, &rollout.to);
    let paused = Alert {
        title: format!("A gate has paused {group} {name}").into(),
        detail: sentences([Some(quoted_reason(&rollout.reason)), summary.clone()]),
        message: Some(ampora_redact::arc_str(&rollout.reason)),
        figure: agents(counts.confirmed as usize).into(),
        baseline: format!("of {} have it", number(counts.agents as usize)).into(),
        agents: counts.failed_or_unhealthy(),
        filter: Some(format!("offered_in={}", rollout.id).into()),
        rollout: Some(rollout.id),
        since: rollout.changed_at,
        ..of_spec(group, &rollout.to, AlertCode::RolloutPaused)
    };
    // Unless they were reverted, the agents that have the revision keep it during a pause, and so go on losing data.
    let Some(judgment) = rollout.progress.data.as_ref().map(|check| &check.judgment) else { return Some(paused) };
    let are_reverted =
        rollout.on_gate() == GateAction::RollBack && !is_losing && counts.failed >= judgment.new.losing.max(1);
    if judgment.verdict != Verdict::Losing || are_reverted {
        return Some(paused);
    }
    let Some(loss) = &judgment.loss else { return Some(paused) };
    let signals = BTreeSet::from([loss.signal]);
    let share = if is_losing { lost_share(context, &BTreeSet::from([Some(group)]), &signals) } else { None };
    let LostShare { figure, baseline } = share
        .unwrap_or_else(|| LostShare { figure: Arc::clone(&paused.figure), baseline: Arc::clone(&paused.baseline) });
    Some(Alert {
        is_error: true,
        title: format!("{group} loses {} on {name}", wording::signals(&signals)).into(),
        detail: sentences([Some(quoted_reason(&rollout.reason)), Some("The rollout is paused".to_owned()), summary]),
        agents: judgment.new.losing,
        figure,
        baseline,
        signals,
        ..paused
    })
}

/// Returns an alert if a group of several teams has left some of them out of its revision.
fn teams_left_out_alert(fleet: &Fleet, group: &Group) -> Option<Alert> {
    let rollout = latest_rollout(fleet, &group.name)?;
    let first = fleet.teams_left_out(group).next()?;
    let name = revision_name(fleet, &group.name, &rollout.to);
    let teams = fleet.teams_left_out(group).count();
    let teams = if teams == 1 { "a team".to_owned() } else { format!("{teams} teams") };
    Some(Alert {
        title: format!("{} could not roll out {name} to {teams}", group.name).into(),
        detail: sentences([Some(format!("For example, {}", quoted(&first.sentence())))]),
        rollout: Some(rollout.id),
        since: fleet.agreed_wall_time(first.at).unwrap_or(rollout.started_at).max(rollout.started_at),
        ..of_spec(&group.name, &rollout.to, AlertCode::TeamsLeftOut)
    })
}
