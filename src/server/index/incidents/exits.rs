//! The alerts about collectors that keep exiting on a revision from which their agents do not go back.
//!
//! Such a collector is healthy between its exits, so the alert about bad health never fires. These alerts need no flow.

use std::collections::BTreeMap;

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::sentences::agents;
use ampora_fleet::records::{Alert, AlertCode};
use ampora_fleet::state::limits::EXITS_MAX;
use ampora_time::FleetTime;

use super::rollouts::of_spec;
use super::wording::{describe_affected, quoted, revision_name, sentences};
use super::{ActiveAlert, AlertContext, agent_count, last_revision};
use crate::index::IndexedAgent;

/// The time within which [`EXITS_MAX`] exits raise an alert.
const EXITS_WINDOW_MS: u64 = 3_600_000;

/// Returns the fleet time of the first of an agent's recent exits, if its collector keeps exiting on the revision that
/// the agent is meant to keep.
pub(super) fn exiting_since(agent: &IndexedAgent, now: FleetTime) -> Option<FleetTime> {
    let assignment = &agent.assignment;
    if !assignment.has_exited || assignment.group.is_none() || agent.config == ConfigCondition::Failed {
        return None;
    }
    let history = &agent.record.rollout_history;
    let since = *history.exits.get(EXITS_MAX - 1)?;
    let keeps_revision = history.spec == Some(assignment.desired.as_ref()?.id);
    (keeps_revision && now < since + EXITS_WINDOW_MS).then_some(since)
}

/// Returns one alert for each team, group and revision.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let mut all = BTreeMap::<_, Vec<&IndexedAgent>>::new();
    for &agent in &context.survey.exiting {
        let key = (agent.record.team(), agent.assignment.group.as_ref(), agent.record.rollout_history.spec);
        all.entry(key).or_default().push(agent);
    }
    all.values().filter_map(|affected| alert_for(context, affected)).map(ActiveAlert::firing).collect()
}

fn alert_for(context: &AlertContext<'_>, affected: &[&IndexedAgent]) -> Option<Alert> {
    let fleet = &context.index.fleet;
    let first = affected.first()?;
    let team = first.record.team();
    let group = first.assignment.group.as_ref()?;
    let spec = first.assignment.desired.as_ref()?;
    let since = affected.iter().filter_map(|agent| exiting_since(agent, context.fleet_time)).min()?;
    let rollout = last_revision::rollout_in(fleet, group)
        .filter(|rollout| rollout.to.id == spec.id && last_revision::is_visible_to(team, rollout));
    // Only an agent whose collector is down at this moment has an error.
    let message = affected.iter().find_map(|agent| agent.error());
    let subject = agents(affected.len());
    Some(Alert {
        is_error: true,
        team: team.cloned(),
        title: format!("Collectors of {group} keep exiting on {}", revision_name(fleet, group, spec)).into(),
        detail: sentences([
            Some(format!("{subject} had at least {EXITS_MAX} exits within an hour")),
            describe_affected(context.index, affected),
            message.map(|message| format!("The error is: {}", quoted(message))),
            rollout.map(|rollout| last_revision::describe(context, rollout)),
            rollout.and_then(|rollout| last_revision::rollback_advice(context, rollout)),
        ]),
        message: message.cloned(),
        figure: subject.into(),
        agents: agent_count(affected.len()),
        rollout: rollout.map(|rollout| rollout.id),
        since: context.wall_time_of(since),
        ..of_spec(group, spec, AlertCode::CollectorExits)
    })
}
