//! Names the last revision of a group in an alert that it may have caused, and offers its rollback.

use std::sync::Arc;

use ampora_fleet::records::{Rollout, RolloutState};
use ampora_fleet::state::Fleet;
use ampora_text::counted;

use super::AlertContext;
use super::rollouts::latest_rollout;
use super::wording::{quoted, revision_name};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Returns the latest rollout of a group, if it is active or has succeeded, and its revision is still assigned.
pub(super) fn rollout_in<'a>(fleet: &'a Fleet, group: &str) -> Option<&'a Arc<Rollout>> {
    let assigned = fleet.group(group)?.assigned.as_ref()?;
    let latest = latest_rollout(fleet, group).filter(|latest| latest.to.id == assigned.id)?;
    (latest.is_active() || latest.state == RolloutState::Succeeded).then_some(latest)
}

/// Names the revision of a rollout, and says when it was rolled out and what it has changed.
pub(super) fn describe(context: &AlertContext<'_>, rollout: &Rollout) -> String {
    let fleet = &context.index.fleet;
    let group = &rollout.group;
    let name = revision_name(fleet, group, &rollout.to);
    // A rollout for agents that have joined the group says nothing about the age of the revision.
    let statement = if rollout.from.as_ref().is_some_and(|from| from.id == rollout.to.id) {
        format!("The last revision of {group} is {name}")
    } else if rollout.is_active() {
        format!("The rollout of {group} {name} is under way")
    } else {
        let age = age(context.fleet_time.ms_since(rollout.changed_at_fleet));
        format!("The last revision of {group} is {name}, rolled out {age} ago")
    };
    match fleet.revision_of(group, rollout.to.id) {
        Some(revision) => format!("{statement}: {}", quoted(&revision.summary)),
        None => statement,
    }
}

fn age(ms: u64) -> String {
    if ms < MINUTE_MS {
        "less than a minute".to_owned()
    } else if ms < 2 * HOUR_MS {
        counted(ms / MINUTE_MS, "minute", "minutes")
    } else if ms < 2 * DAY_MS {
        counted(ms / HOUR_MS, "hour", "hours")
    } else {
        counted(ms / DAY_MS, "day", "days")
    }
}

/// Offers the command that returns a group to the revision before a rollout, if that revision is available. The command
/// is offered for a day after the success, unless an operator has accepted the revision or has rolled back to it.
pub(super) fn rollback_advice(context: &AlertContext<'_>, rollout: &Rollout) -> Option<String> {
    let fleet = &context.index.fleet;
    let from = rollout.from.as_ref().filter(|from| from.id != rollout.to.id)?;
    let previous = fleet.revision_of(&rollout.group, from.id)?;
    let is_recent = rollout.is_active() || context.fleet_time < rollout.changed_at_fleet + DAY_MS;
    let is_chosen = rollout.accepted_at.is_some() || rollout.is_group_rollback;
    let is_last = rollout_in(fleet, &rollout.group).is_some_and(|last| last.id == rollout.id);
    if !is_recent || is_chosen || !is_last || fleet.check_available(previous).is_err() {
        return None;
    }
    let command = format!("ampora rollouts rollback {} --to-revision {}", rollout.group, previous.number);
    Some(format!("If that revision is the cause, go back with `{command}`"))
}

/// Returns `true` if an alert of this team may describe a rollout. The guests of a group do not see its rollouts.
pub(super) fn is_visible_to(team: Option<&Arc<str>>, rollout: &Rollout) -> bool {
    team.is_none() || team == rollout.to.team.as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_has_one_unit() {
        let ages = [59_999, MINUTE_MS, 119 * MINUTE_MS, 47 * HOUR_MS, 2 * DAY_MS].map(age);
        assert_eq!(ages, ["less than a minute", "1 minute", "119 minutes", "47 hours", "2 days"]);
    }
}
