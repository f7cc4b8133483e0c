//! Compares the ill health of agents on the new release with that of the control.
//!
//! `apply` times the bad health of each agent, and leaves out what the agent had before the offer. An agent whose time
//! is up fails only if the control does not have the same illness. Otherwise there is an *outage*.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_comparison::{Answer, OUTVOTING_AGENTS, Rate, Sign, compare};
use ampora_fleet::records::{AgentRecord, Attempt, ErrorFingerprint, Health};
use ampora_fleet::state::limits::FAILED_STEP;
use ampora_ids::InstanceUid;
use ampora_time::FleetTime;

/// The number of different illnesses that are compared on each side.
const ILLNESSES_MAX: usize = 64;

/// The unhealthy agents of one rollout.
#[derive(Clone, Debug, Default)]
pub(crate) struct Illnesses {
    new: BTreeMap<ErrorFingerprint, Patients>,
    control: BTreeMap<ErrorFingerprint, u32>,
    /// The longest outage among the agents that were ill in the same way before the offer.
    as_before: Option<Outage>,
    /// The number of those with ill components. Their past is part of the control.
    ill_before: u32,
    /// The number of all agents that were ill in the same way before the offer.
    chronic: u32,
    /// The agents that are starting.
    pub(crate) starting: u32,
    /// Agents whose time is up, and that have no illness to compare.
    due: Vec<InstanceUid>,
}

/// The agents on the new release that have one illness.
#[derive(Clone, Debug)]
struct Patients {
    agents: u32,
    first: Outage,
    /// Whether one of them had worked with the release before.
    has_worked: bool,
    /// Those whose time is up.
    due: Vec<InstanceUid>,
}

/// Ill health that is not the fault of the release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Outage {
    /// The fleet time since which an agent has had it with the new release.
    pub(crate) since: FleetTime,
    /// That agent's error or status.
    pub(crate) text: Arc<str>,
}

impl Outage {
    fn of(health: &Health, since: FleetTime) -> Self {
        Self { since, text: Arc::clone(if health.last_error.is_empty() { &health.status } else { &health.last_error }) }
    }
}

impl Illnesses {
    /// Counts a connected member that is still on the old release.
    pub(crate) fn add_control(&mut self, agent: &AgentRecord) {
        if let Some(illness) = agent.health.as_ref().and_then(Health::error_fingerprint)
            && (self.control.len() < ILLNESSES_MAX || self.control.contains_key(&illness))
        {
            *self.control.entry(illness).or_default() += 1;
        }
    }

    /// Counts an agent that is as ill as before the offer.
    pub(crate) fn add_as_before(&mut self, agent: &AgentRecord, health: &Health, attempt: &Attempt) {
        self.chronic += 1;
        if health.components.names_components() {
            self.add_control(agent);
            self.ill_before += 1;
        }
        self.as_before = self.as_before.take().into_iter().chain([Outage::of(health, attempt.offered_at)]).min();
    }

    /// Counts an agent whose bad health is being timed.
    pub(crate) fn add_new(&mut self, agent: &AgentRecord, attempt: &Attempt, is_due: bool) {
        let has_room = |illness: &ErrorFingerprint| self.new.len() < ILLNESSES_MAX || self.new.contains_key(illness);
        let ill = agent.health.as_ref().and_then(|health| Some((health, health.error_fingerprint().filter(has_room)?)));
        let due = match ill {
            None => {
                self.starting += 1;
                &mut self.due
            }
            Some((health, illness)) => {
                let own = Outage::of(health, attempt.bad_health.since.unwrap_or(attempt.offered_at));
                let first = || Patients { agents: 0, first: own.clone(), has_worked: false, due: Vec::new() };
                let patients = self.new.entry(illness).or_insert_with(first);
                patients.agents += 1;
                patients.has_worked |= attempt.bad_health.has_worked;
                patients.first.since = patients.first.since.min(own.since);
                &mut patients.due
            }
        };
        due.extend((is_due && due.len() < FAILED_STEP).then_some(agent.uid));
    }

    /// Returns the number of agents on the new release that are ill.
    pub(crate) fn agents(&self) -> u32 {
        self.new.values().map(|patients| patients.agents).sum::<u32>() + self.chronic
    }

    /// Returns the agents that fail now, at most [`FAILED_STEP`], and the longest outage. The arguments are the numbers
    /// of agents on each side.
    pub(crate) fn judge(&self, new: u32, control: u32) -> (Vec<InstanceUid>, Option<Outage>) {
        let (mut due, mut outage) = (self.due.clone(), self.as_before.clone());
        let control = control + self.ill_before;
        for (illness, patients) in &self.new {
            let others = self.control.iter().filter(|(other, _)| other.includes(*illness)).map(|(_, agents)| agents);
            let answer = compare(Sign::Fault, Rate::among(patients.agents, new), Rate::among(others.sum(), control));
            let is_blamed = match answer {
                Answer::Worse => true,
                Answer::Same if control > 1 || patients.agents < OUTVOTING_AGENTS => false,
                // A component that has worked with the release may have lost its backend since.
                Answer::Same | Answer::Unproven | Answer::NoControl => {
                    !(illness.names_components() && patients.has_worked)
                }
            };
            if is_blamed {
                due.extend(&patients.due);
            } else {
                outage = outage.into_iter().chain([patients.first.clone()]).min();
            }
        }
        due.truncate(FAILED_STEP);
        (due, outage)
    }
}
