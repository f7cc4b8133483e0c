//! The alerts about agents that fail, or that do not get their revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::agents::{Condition, ConfigCondition};
use ampora_api_types::flow::FlowState;
use ampora_api_types::sentences::{agents, number};
use ampora_fleet::records::{self, Alert, AlertCode, Cause};
use ampora_time::WallTime;

use super::wording::{describe_affected, quoted, sentences};
use super::{ActiveAlert, AlertContext, agent_count, exits, reverts, rollouts, sorted_groups};
use crate::index::{IndexedAgent, error_filter, message_pattern};

/// The maximum number of these alerts in one team. Further agents get one alert for each rule, whatever their errors.
const TEAM_ALERTS_MAX: usize = 20;

/// The pending time is divided by this for all rules except bad health, which is the only problem that often clears up
/// by itself.
const LASTING_TROUBLE_DIVISOR: u64 = 6;

/// A rule that raises an alert for the agents that have one kind of problem.
struct AgentAlertRule {
    code: AlertCode,
    applies: fn(&IndexedAgent) -> bool,
    /// A filter for the agents to which this rule applies, and no earlier rule does.
    filter: &'static str,
    /// The end of the alert's title for one agent.
    singular: &'static str,
    /// The end of the alert's title for several agents.
    plural: &'static str,
}

/// An agent counts for the first rule that applies to it.
static RULES: [AgentAlertRule; 8] = [
    AgentAlertRule {
        code: AlertCode::Stranded,
        applies: |agent| agent.assignment.is_stranded && agent.config != ConfigCondition::Failed,
        filter: "config_reason=stranded, config_reason!=failed, state!=disconnected",
        singular: "keeps a withdrawn revision and cannot go back",
        plural: "keep a withdrawn revision and cannot go back",
    },
    AgentAlertRule {
        code: AlertCode::ExpiredPartRunning,
        applies: |agent| agent.assignment.runs_expired_part,
        filter: "config_reason=expired_part_running, state!=disconnected",
        singular: "keeps a temporary part that has ended",
        plural: "keep a temporary part that has ended",
    },
    AgentAlertRule {
        code: AlertCode::ConfigFailed,
        applies: |agent| agent.config == ConfigCondition::Failed,
        filter: "config_reason=failed, state!=disconnected",
        singular: "failed to apply its configuration",
        plural: "failed to apply their configuration",
    },
    AgentAlertRule {
        code: AlertCode::Unhealthy,
        applies: |agent| agent.condition == Condition::Unhealthy,
        filter: "state=unhealthy, config_reason!=failed",
        singular: "is unhealthy",
        plural: "are unhealthy",
    },
    AgentAlertRule {
        code: AlertCode::Diverged,
        applies: |agent| agent.config == ConfigCondition::Diverged,
        filter: "config_reason=diverged, state in (healthy, unknown, stale)",
        singular: "lacks pipelines of its configuration",
        plural: "lack pipelines of their configuration",
    },
    AgentAlertRule {
        code: AlertCode::RemoteConfigUnsupported,
        applies: |agent| agent.config == ConfigCondition::RemoteConfigUnsupported,
        filter: "config_reason=remote_config_unsupported, state in (healthy, unknown, stale)",
        singular: "does not accept remote configuration",
        plural: "do not accept remote configuration",
    },
    AgentAlertRule {
        code: AlertCode::Held,
        applies: |agent| agent.config == ConfigCondition::Held,
        filter: "config_reason=held, state in (healthy, unknown, stale)",
        singular: "keeps its configuration until a rollout is started",
        plural: "keep their configuration until a rollout is started",
    },
    AgentAlertRule {
        code: AlertCode::CannotRender,
        applies: |agent| agent.config == ConfigCondition::CannotRender,
        filter: "config_reason=cannot_render, state in (healthy, unknown, stale)",
        singular: "keeps its configuration, because its files cannot be rendered",
        plural: "keep their configuration, because their files cannot be rendered",
    },
];

impl AgentAlertRule {
    /// Returns `true` if the agent itself reports the trouble, with an error.
    fn is_reported(&self) -> bool {
        matches!(self.code, AlertCode::ConfigFailed | AlertCode::Unhealthy)
    }

    /// Returns the time at which an agent's trouble began.
    fn began_at(&self, agent: &IndexedAgent) -> WallTime {
        match &agent.record.health {
            // The `since` of a collector that starts may be that of the shutdown before it.
            Some(health) if self.code == AlertCode::Unhealthy && health.condition() != records::Condition::Starting => {
                health.since
            }
            Some(_) | None => agent.record.last_change,
        }
    }

    /// Returns `true` if another alert already covers this agent's problem.
    fn is_explained(&self, context: &AlertContext<'_>, agent: &IndexedAgent) -> bool {
        let fleet = &context.index.fleet;
        if self.code == AlertCode::ConfigFailed && reverts::rollout_that_reverted(fleet, agent).is_some() {
            return true;
        }
        if self.code == AlertCode::Unhealthy && exits::exiting_since(agent, context.fleet_time).is_some() {
            return true;
        }
        // A collector that cannot deliver says so in its health too.
        if self.code == AlertCode::Unhealthy && agent.flow.state() == FlowState::Losing {
            return true;
        }
        let stopped = agent.assignment.group.as_deref().and_then(|group| rollouts::stopped_in(fleet, group));
        self.is_reported()
            && stopped.is_some_and(|rollout| {
                agent.assignment.offered_in == Some(rollout.id)
                    && rollout.to.team.as_ref() == agent.record.team()
                    && (agent.assignment.has_failed || rollout.is_open())
            })
    }
}

/// The rule and the error pattern that the agents of one alert share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Trouble {
    /// The position in [`RULES`].
    rule: usize,
    error_pattern: Option<Arc<str>>,
}

/// Returns one alert for each team, rule and kind of error.
pub(super) fn alerts(context: &AlertContext<'_>) -> Vec<ActiveAlert> {
    let mut teams = BTreeMap::<_, BTreeMap<Trouble, Vec<&IndexedAgent>>>::new();
    // Many agents have the same error, and finding its pattern is slow.
    let mut patterns = BTreeMap::<_, Arc<str>>::new();
    for &agent in &context.survey.troubled {
        let Some(position) = RULES.iter().position(|rule| (rule.applies)(agent)) else { continue };
        let rule = &RULES[position];
        if rule.is_explained(context, agent) {
            continue;
        }
        let error = if rule.is_reported() { agent.error() } else { None };
        let error_pattern =
            error.map(|error| Arc::clone(patterns.entry(error).or_insert_with(|| message_pattern(error).into())));
        let trouble = Trouble { rule: position, error_pattern };
        teams.entry(agent.record.team()).or_default().entry(trouble).or_default().push(agent);
    }
    let mut alerts = Vec::new();
    for troubles in teams.into_values() {
        let mut troubles = Vec::from_iter(troubles);
        troubles.sort_by_key(|(trouble, affected)| Reverse((RULES[trouble.rule].is_reported(), affected.len())));
        let further = troubles.split_off(troubles.len().min(TEAM_ALERTS_MAX));
        for (Trouble { rule, .. }, affected) in further {
            let any_error = Trouble { rule, error_pattern: None };
            match troubles.iter_mut().find(|(trouble, _)| *trouble == any_error) {
                Some((_, known)) => known.extend(affected),
                None => troubles.push((any_error, affected)),
            }
        }
        alerts.extend(troubles.into_iter().filter_map(|(trouble, affected)| alert_for(context, trouble, &affected)));
    }
    alerts
}

fn alert_for(context: &AlertContext<'_>, trouble: Trouble, affected: &[&IndexedAgent]) -> Option<ActiveAlert> {
    let rule = &RULES[trouble.rule];
    let first = affected.iter().min_by_key(|agent| rule.began_at(agent))?;
    let team = first.record.team();
    let message = if trouble.error_pattern.is_some() { first.error() } else { None };
    let groups = sorted_groups(affected.iter().filter_map(|agent| agent.assignment.group.as_ref()));
    let filter = match message {
        Some(message) => format!("{}, {}", rule.filter, error_filter(message)),
        None if rule.is_reported() && affected.iter().all(|agent| agent.error().is_none()) => {
            format!("{}, !error", rule.filter)
        }
        None => rule.filter.to_owned(),
    };

    let mut causes = vec![Cause::Agents { code: rule.code, error_pattern: trouble.error_pattern }];
    if rule.is_reported() {
        // A gate may yet stop the rollout that has reached these agents.
        let open = groups.iter().filter_map(|group| context.index.fleet.open_rollout(group));
        let suspects = open.filter(|rollout| first.assignment.offered_in == Some(rollout.id));
        causes.extend(suspects.map(|rollout| rollouts::cause_of(rollout)));
    }

    let members: usize = groups.iter().map(|group| context.survey.of_team(team, Some(&**group)).members).sum();
    let subject = agents(affected.len());
    let predicate = if affected.len() > 1 { rule.plural } else { rule.singular };
    let title = match groups.first() {
        Some(only) if affected.iter().all(|agent| agent.assignment.group.as_ref() == Some(only)) => {
            format!("{subject} of {only} {predicate}")
        }
        Some(_) | None => format!("{subject} {predicate}"),
    };
    let alert = Alert {
        is_error: rule.is_reported(),
        team: team.cloned(),
        causes,
        title: title.into(),
        detail: sentences([
            describe_affected(context.index, affected),
            message.map(|message| format!("The error is: {}", quoted(message))),
        ]),
        message: message.cloned(),
        figure: subject.into(),
        baseline: if members >= affected.len() { format!("of {}", number(members)).into() } else { "".into() },
        agents: agent_count(affected.len()),
        filter: Some(filter.into()),
        since: rule.began_at(first),
        groups,
        ..Alert::new(rule.code)
    };
    let divisor = if rule.code == AlertCode::Unhealthy { 1 } else { LASTING_TROUBLE_DIVISOR };
    Some(context.firing_after(alert, context.pending_ms / divisor))
}
