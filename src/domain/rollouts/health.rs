//! Compares the bad health of agents on the new revision with that of the control.
//!
//! The fleet measures how long each agent has been unhealthy, and ignores errors that the agent had before the offer.
//! An agent that has been unhealthy for too long is *due* to fail. It fails only if the control does not report the same
//! error. Otherwise there is an *outage*, for which the revision is not blamed.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_comparison::{Answer, OUTVOTING_AGENTS, Rate, Sign, compare};
use ampora_fleet::records::{AgentRecord, Attempt, ErrorFingerprint, Health};
use ampora_fleet::state::limits::FAILED_STEP;
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

/// The number of different errors that are compared on each side.
const ERRORS_MAX: usize = 64;

/// The unhealthy agents of one rollout.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnhealthyAgents {
    /// The agents that have become unhealthy on the new revision, by their error.
    new: BTreeMap<ErrorFingerprint, AffectedAgents>,
    /// The number of agents in the control with each error.
    control: BTreeMap<ErrorFingerprint, u32>,
    /// The number of agents on the new revision that have the same error as before the offer.
    preexisting: u32,
    /// The number of those whose error names components. They are added to the control, because they had the error on
    /// the old revision.
    preexisting_in_control: u32,
    /// The earliest of the preexisting errors.
    preexisting_outage: Option<Outage>,
    /// The number of agents that have no error to compare, usually because they are starting.
    pub(crate) starting: u32,
    /// The agents counted in `starting` that are due to fail.
    due: Vec<InstanceUid>,
}

/// The agents on the new revision that report one error.
#[derive(Clone, Debug)]
struct AffectedAgents {
    count: u32,
    /// The outage to report if the revision is not blamed for the error.
    outage: Outage,
    /// Whether one of them had worked with the revision before.
    has_worked: bool,
    /// Those that are due to fail.
    due: Vec<InstanceUid>,
}

/// Bad health that is not the fault of the revision. Earlier outages sort first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Outage {
    /// The fleet time since which an agent on the new revision has been unhealthy.
    pub(crate) since: FleetTime,
    /// The error or the status that an agent reports.
    pub(crate) text: Arc<str>,
}

/// The result of the comparison.
#[derive(Clone, Debug)]
pub(crate) struct HealthVerdict {
    /// The agents that fail now, at most [`FAILED_STEP`].
    pub(crate) failing: Vec<InstanceUid>,
    /// The outage that has lasted longest.
    pub(crate) outage: Option<Outage>,
}

impl Outage {
    fn of(health: &Health, since: FleetTime) -> Self {
        let text = if health.last_error.is_empty() { &health.status } else { &health.last_error };
        Self { since, text: Arc::clone(text) }
    }

    /// Stores this outage in `earliest`, unless that holds an earlier one.
    fn keep_if_earlier(self, earliest: &mut Option<Self>) {
        if earliest.as_ref().is_none_or(|known| self < *known) {
            *earliest = Some(self);
        }
    }
}

impl UnhealthyAgents {
    /// Counts a connected member that is unhealthy on the old revision.
    pub(crate) fn add_control(&mut self, health: &Health) {
        if let Some(error) = health.error_fingerprint()
            && has_room(&self.control, error)
        {
            *self.control.entry(error).or_default() += 1;
        }
    }

    /// Counts an agent on the new revision that has the same bad health as before the offer.
    pub(crate) fn add_preexisting(&mut self, health: &Health, attempt: &Attempt) {
        self.preexisting += 1;
        if health.components.names_components() {
            self.add_control(health);
            self.preexisting_in_control += 1;
        }
        Outage::of(health, attempt.offered_at).keep_if_earlier(&mut self.preexisting_outage);
    }

    /// Counts an agent that has become unhealthy on the new revision.
    pub(crate) fn add_new(&mut self, agent: &AgentRecord, health: &Health, attempt: &Attempt, is_due: bool) {
        let due = if let Some(error) = health.error_fingerprint()
            && has_room(&self.new, error)
        {
            let since = attempt.bad_health.since.unwrap_or(attempt.offered_at);
            let affected = self.new.entry(error).or_insert_with(|| AffectedAgents {
                count: 0,
                outage: Outage::of(health, since),
                has_worked: false,
                due: Vec::new(),
            });
            affected.count += 1;
            affected.has_worked |= attempt.bad_health.has_worked;
            affected.outage.since = affected.outage.since.min(since);
            &mut affected.due
        } else {
            self.starting += 1;
            &mut self.due
        };
        if is_due && due.len() < FAILED_STEP {
            due.push(agent.uid);
        }
    }

    /// Returns the number of agents on the new revision that report an error.
    pub(crate) fn with_errors(&self) -> u32 {
        self.new.values().map(|affected| affected.count).sum::<u32>() + self.preexisting
    }

    /// Compares each error with the control. The arguments are the numbers of all agents on each side.
    pub(crate) fn judge(&self, new_agents: u32, control_agents: u32) -> HealthVerdict {
        let mut verdict = HealthVerdict { failing: self.due.clone(), outage: self.preexisting_outage.clone() };
        let control_agents = control_agents + self.preexisting_in_control;
        for (error, affected) in &self.new {
            let same_in_control = self.control.iter().filter(|(other, _)| other.includes(*error));
            let control = Rate::among(same_in_control.map(|(_, count)| count).sum(), control_agents);
            let answer = compare(Sign::Fault, Rate::among(affected.count, new_agents), control);
            // A control of one agent cannot excuse the errors of many.
            let is_shared = answer == Answer::Same && (control_agents > 1 || affected.count < OUTVOTING_AGENTS);
            // A component that has worked with the revision may have lost its backend since.
            let may_be_backend = error.names_components() && affected.has_worked;
            if answer != Answer::Worse && (is_shared || may_be_backend) {
                affected.outage.clone().keep_if_earlier(&mut verdict.outage);
            } else {
                verdict.failing.extend(&affected.due);
            }
        }
        verdict.failing.truncate(FAILED_STEP);
        verdict
    }
}

/// Returns `true` if a map has the error already, or may get another one.
fn has_room<T>(errors: &BTreeMap<ErrorFingerprint, T>, error: ErrorFingerprint) -> bool {
    errors.len() < ERRORS_MAX || errors.contains_key(&error)
}
