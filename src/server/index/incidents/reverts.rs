//! The alerts about agents that have gone back from a revision by themselves.
//!
//! An alert lasts while agents are kept on the old revision. So it ends without a person if the revision turns out to be
//! innocent, and the alert of the block takes its place if the revision is to blame.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::flow::FlowState;
use ampora_api_types::sentences::{agents, number};
use ampora_fleet::records::{Alert, AlertCode, RevertOutcome, Rollout};
use ampora_fleet::state::Fleet;
use ampora_text::pluralize;

use super::rollouts::of_spec;
use super::wording::{describe_affected, quoted, revision_name, sentences};
use super::{ActiveAlert, AlertContext, agent_count, last_revision};
use crate::index::IndexedAgent;
use crate::state::revert_of_attempt;

/// The agents of one team that one rollout has sent back.
struct Reverted<'a> {
    rollout: &'a Rollout,
    agents: Vec<&'a IndexedAgent>,
}

/// Returns the rollout that has sent an agent back, unless the agent has also failed to apply the old revision.
pub(super) fn rollout_that_reverted<'a>(fleet: &'a Fleet, agent: &IndexedAgent) -> Option<&'a Arc<Rollout>> {
    let has_failed_to_return =
        agent.assignment.desired.as_ref().is_some_and(|spec| agent.record.has_failed_to_apply(spec));
    if !agent.assignment.has_failed || has_failed_to_return {
        return None;
    }
    let attempt = agent.record.attempt()?;
    fleet.rollout_of(attempt).filter(|rollout| rollout.has_sent_back(attempt))
}

/// Returns one alert for each team and rollout.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let mut all = BTreeMap::<_, Reverted<'_>>::new();
    for &agent in &context.survey.troubled {
        if let Some(rollout) = rollout_that_reverted(&context.index.fleet, agent) {
            let key = (agent.record.team(), rollout.id);
            all.entry(key).or_insert_with(|| Reverted { rollout, agents: Vec::new() }).agents.push(agent);
        }
    }
    all.values().filter_map(|reverted| alert_for(context, reverted)).map(ActiveAlert::firing).collect()
}

/// Returns `true` if an agent has lost data on both revisions twice. The rollout restarts it no more.
fn is_out_of_restarts(agent: &IndexedAgent) -> bool {
    let has_not_recovered = revert_of_attempt(&agent.record).is_some_and(|revert| {
        revert.first_outcome.is_some() && revert.outcome.is_some_and(|outcome| outcome != RevertOutcome::Recovered)
    });
    has_not_recovered && agent.flow.state() == FlowState::Losing
}

fn alert_for(context: &AlertContext<'_>, reverted: &Reverted<'_>) -> Option<Alert> {
    let fleet = &context.index.fleet;
    let rollout = reverted.rollout;
    let affected = &reverted.agents;
    let group = &rollout.group;
    let failed_at = |agent: &IndexedAgent| Some(agent.record.attempt()?.failure.as_ref()?.at);
    let first = *affected.iter().min_by_key(|agent| failed_at(agent))?;
    let team = first.record.team();

    let first_revert = revert_of_attempt(&first.record);
    let cause = match first_revert {
        Some(revert) => Some(format!("Data was lost: {}", quoted(&revert.loss.loss.to_string()))),
        None => first.error().map(|error| format!("The collector kept exiting: {}", quoted(error))),
    };
    let still_losing = affected.iter().filter(|agent| is_out_of_restarts(agent)).count();
    let restarts = (still_losing > 0).then(|| {
        let verb = pluralize(still_losing, "loses", "lose");
        format!("{} still {verb} data after four restarts, and no further restart follows", agents(still_losing))
    });
    let mut detail = vec![cause, describe_affected(context.index, affected), restarts];
    if last_revision::is_visible_to(team, rollout) {
        detail.push(last_revision::rollback_advice(context, rollout));
        if first_revert.is_some() && fleet.can_accept(rollout, context.fleet_time) {
            detail.push(Some(format!(
                "To accept the revision for all agents, run `ampora rollouts resume {}`",
                rollout.id
            )));
        }
    }

    let subject = agents(affected.len());
    let verb = pluralize(affected.len(), "was", "were");
    let members = context.survey.of_team(team, Some(&**group)).members;
    Some(Alert {
        is_error: still_losing > 0,
        team: team.cloned(),
        title: format!("{subject} of {group} {verb} reverted from {}", revision_name(fleet, group, &rollout.to)).into(),
        detail: sentences(detail),
        message: first.error().cloned(),
        figure: subject.into(),
        baseline: if members >= affected.len() { format!("of {}", number(members)).into() } else { Arc::default() },
        agents: agent_count(affected.len()),
        filter: Some(format!("failed_in={}", rollout.id).into()),
        rollout: Some(rollout.id),
        since: context.wall_time_of(failed_at(first)?),
        ..of_spec(group, &rollout.to, AlertCode::AgentsReverted)
    })
}
