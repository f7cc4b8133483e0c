//! The symptoms of rollouts that a gate has stopped. They include the failures and the losses that the revision causes.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::incidents::IncidentKind;
use ampora_api_types::sentences::{agents, number};
use ampora_api_types::summary::ConcernCode;
use ampora_fleet::records::{Group, NoticeKind, Quarantined, ReleaseRef, Rollout, RolloutState, Symptom};
use ampora_fleet::state::Fleet;
use ampora_flow::Verdict;
use ampora_ids::ReleaseId;
use ampora_time::WallTime;

use super::words::{self, quoted, quoted_reason, release_name, sentences};
use super::{Observed, Scene, data, symptom};

/// The time after a rollback within which agents report that their loss has ended.
const AFTERMATH_MS: u64 = 180_000;

/// Returns the cause that all symptoms of a release in a group share.
pub(super) fn cause_of(group: &str, release: ReleaseId) -> Arc<str> {
    format!("release/{group}/{:032x}", u128::from_be_bytes(release.0)).into()
}

fn latest<'a>(fleet: &'a Fleet, group: &str) -> Option<&'a Arc<Rollout>> {
    fleet.rollout(fleet.group(group)?.rollout?)
}

/// Returns the latest rollout of a group, if a gate has paused it or has blocked its revision.
pub(super) fn stopped_in<'a>(fleet: &'a Fleet, group: &str) -> Option<&'a Arc<Rollout>> {
    let is_blocked = fleet.group(group).is_some_and(|group| fleet.assigned_quarantine(group).is_some());
    latest(fleet, group).filter(|it| it.gate.is_some() && (it.state == RolloutState::Paused || is_blocked))
}

/// Returns `true` if the symptom of a stopped rollout covers a loss that began at `since`.
pub(super) fn explains_loss(fleet: &Fleet, group: &str, since: WallTime, now: WallTime) -> bool {
    latest(fleet, group).is_some_and(|it| {
        let is_recent = it.is_open() || since <= it.changed_at && now < it.changed_at + AFTERMATH_MS;
        it.gate.is_some() && verdict(it) == Some(Verdict::Losing) && is_recent
    })
}

fn verdict(rollout: &Rollout) -> Option<Verdict> {
    rollout.progress.data.as_ref().map(|check| check.judgment.verdict)
}

pub(super) fn stopped(scene: &Scene<'_>) -> Vec<Observed> {
    let fleet = &scene.index.fleet;
    let symptoms = fleet.groups(None).filter_map(|group| {
        let blocked = fleet.assigned_quarantine(group).map(|quarantine| blocked(fleet, group, quarantine));
        blocked.or_else(|| paused(scene, stopped_in(fleet, &group.name)?)).or_else(|| left_out(fleet, group))
    });
    symptoms.map(|symptom| Observed { symptom, is_ripe: true }).collect()
}

/// Returns what the symptoms of one release have in common.
fn of_release(group: &Arc<str>, release: &ReleaseRef, code: &ConcernCode) -> Symptom {
    Symptom {
        team: release.team.clone(),
        causes: vec![cause_of(group, release.id)],
        groups: vec![Arc::clone(group)],
        ..symptom(&IncidentKind::RolloutStopped, code)
    }
}

/// Says what a revision has changed.
fn change_in(fleet: &Fleet, group: &str, release: &ReleaseRef) -> Option<String> {
    fleet.revision_of(group, release.id).map(|it| format!("Revision {}: {}", it.number, it.summary))
}

fn blocked(fleet: &Fleet, group: &Group, quarantine: &Quarantined) -> Symptom {
    let (name, release) = (&group.name, group.assigned.as_ref().unwrap_or(&quarantine.release));
    // A group can inherit a quarantine, so the rollout that caused it may be that of another group.
    let is_cause = |rollout: &&Arc<Rollout>| rollout.to.id == quarantine.release.id && rollout.gate.is_some();
    let cause = latest(fleet, name).filter(is_cause).or_else(|| fleet.rollouts(None).find(is_cause));
    let counts = cause.map(|rollout| rollout.progress.counts).unwrap_or_default();
    let settled = group.settled.as_ref().map(|settled| release_name(fleet, name, settled));
    let aftermath = match (cause.map(|rollout| rollout.state), settled) {
        _ if counts.stranded > 0 => Some(format!("{} could not go back", agents(counts.stranded as usize))),
        (Some(RolloutState::RollingBack), Some(settled)) => Some(format!("Agents are going back to {settled}")),
        (_, settled) => settled.map(|settled| format!("The group is back on {settled}")),
    };
    let summary = change_in(fleet, name, release);
    Symptom {
        is_error: counts.stranded > 0,
        title: format!("{name} could not roll out {}", release_name(fleet, name, release)).into(),
        detail: sentences([Some(quoted_reason(&quarantine.reason())), aftermath, summary]),
        message: Some(ampora_redact::shared(&quarantine.message)),
        figure: if quarantine.failures > 0 { agents(quarantine.failures as usize).into() } else { Arc::default() },
        baseline: if counts.agents > 0 {
            format!("of {}", number(counts.agents as usize)).into()
        } else {
            Arc::default()
        },
        agents: quarantine.failures,
        filter: cause.filter(|_| counts.hurt() > 0).map(|rollout| format!("failed_in={}", rollout.id).into()),
        rollout: cause.map(|rollout| rollout.id),
        since: quarantine.since,
        twin: Some(NoticeKind::RolloutRollingBack),
        ..of_release(name, release, &ConcernCode::Quarantined)
    }
}

/// Returns the symptom of a pause, unless the pause only waits for the end of an outage that has a symptom of its own.
fn paused(scene: &Scene<'_>, rollout: &Rollout) -> Option<Symptom> {
    let (fleet, group) = (&scene.index.fleet, &rollout.group);
    let is_losing = scene.figures.losses.keys().any(|place| place.group == *group);
    if is_losing && verdict(rollout) == Some(Verdict::Backend) {
        return None;
    }
    let (name, counts) = (release_name(fleet, group, &rollout.to), rollout.progress.counts);
    let summary = change_in(fleet, group, &rollout.to);
    let paused = Symptom {
        title: format!("A gate has paused {group} {name}").into(),
        detail: sentences([Some(quoted_reason(&rollout.reason)), summary.clone()]),
        message: Some(ampora_redact::shared(&rollout.reason)),
        figure: agents(counts.confirmed as usize).into(),
        baseline: format!("of {} have it", number(counts.agents as usize)).into(),
        agents: counts.hurt(),
        filter: Some(format!("offered_in={}", rollout.id).into()),
        rollout: Some(rollout.id),
        since: rollout.changed_at,
        twin: Some(NoticeKind::RolloutPaused),
        ..of_release(group, &rollout.to, &ConcernCode::RolloutPaused)
    };
    // The agents that have the revision keep it during a pause, and so go on losing data.
    let judgment = rollout.progress.data.as_ref().map(|check| &check.judgment);
    let Some((judgment, loss)) =
        judgment.filter(|it| it.verdict == Verdict::Losing).and_then(|it| Some((it, it.loss.as_ref()?)))
    else {
        return Some(paused);
    };
    let signals = BTreeSet::from([loss.signal]);
    let figures = is_losing.then(|| data::lost_share(scene, &BTreeSet::from([group]), &signals)).flatten();
    let (figure, baseline) = figures.unwrap_or_else(|| (Arc::clone(&paused.figure), Arc::clone(&paused.baseline)));
    Some(Symptom {
        is_error: true,
        title: format!("{group} loses {} on {name}", words::signals(&signals)).into(),
        detail: sentences([Some(quoted_reason(&rollout.reason)), Some("The rollout is paused".to_owned()), summary]),
        agents: judgment.new.losing,
        figure,
        baseline,
        signals,
        ..paused
    })
}

/// Returns a symptom if a group of several teams has left some of them out of its revision.
fn left_out(fleet: &Fleet, group: &Group) -> Option<Symptom> {
    let (rollout, first) = (latest(fleet, &group.name)?, fleet.teams_left_out(group).next()?);
    let (name, teams) = (release_name(fleet, &group.name, &rollout.to), fleet.teams_left_out(group).count());
    let teams = if teams == 1 { "a team".to_owned() } else { format!("{teams} teams") };
    Some(Symptom {
        title: format!("{} could not roll out {name} to {teams}", group.name).into(),
        detail: sentences([Some(format!("For example, {}", quoted(&first.sentence())))]),
        rollout: Some(rollout.id),
        since: fleet.agreed_wall_time(first.at).unwrap_or(rollout.started_at).max(rollout.started_at),
        ..of_release(&group.name, &rollout.to, &ConcernCode::Quarantined)
    })
}
