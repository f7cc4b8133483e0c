//! Whether the data of each agent arrives.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::agents::AgentState;
use ampora_api_types::flow::{FlowState, NotReportingCause};
use ampora_fleet::records::{AgentRecord, RevisionSpecRef};
use ampora_flow::State;
use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

/// A [`FlowState`] with the likely cause of silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FlowStatus {
    /// See [`FlowState::Losing`].
    Losing,
    /// See [`FlowState::Flowing`].
    Flowing,
    /// See [`FlowState::Idle`].
    Idle,
    /// See [`FlowState::NotReporting`].
    Silent(NotReportingCause),
    /// See [`FlowState::Off`].
    Off,
    /// See [`FlowState::CannotBeJudged`].
    CannotBeJudged,
    /// The agent loses data, and a restart would also discard a stuck queue.
    Stuck,
    /// The agent is stuck, and its node therefore withholds the offer of a rollout.
    Held,
}

impl FlowStatus {
    /// Returns the state in the API.
    pub fn state(self) -> FlowState {
        match self {
            Self::Losing | Self::Stuck | Self::Held => FlowState::Losing,
            Self::CannotBeJudged => FlowState::CannotBeJudged,
            Self::Flowing => FlowState::Flowing,
            Self::Idle => FlowState::Idle,
            Self::Silent(_) => FlowState::NotReporting,
            Self::Off => FlowState::Off,
        }
    }

    /// Returns `true` if the agent has current rates.
    pub fn is_reporting(self) -> bool {
        !matches!(self, Self::Silent(_) | Self::Off)
    }
}

impl From<State> for FlowStatus {
    fn from(state: State) -> Self {
        match state {
            State::Flowing => Self::Flowing,
            State::Idle => Self::Idle,
            State::Losing => Self::Losing,
            State::CannotBeJudged => Self::CannotBeJudged,
        }
    }
}

/// The statuses that owners have reported, sorted by uid. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct FlowStatuses {
    all: Arc<[(InstanceUid, FlowStatus)]>,
    /// The agents that are [`FlowStatus::Stuck`] or [`FlowStatus::Held`].
    pub stuck: Arc<BTreeSet<InstanceUid>>,
}

impl FlowStatuses {
    /// Returns the statuses in `reported`. If none has changed, the result is a clone of `self`.
    #[must_use]
    pub fn replaced_by(&self, mut reported: Vec<(InstanceUid, FlowStatus)>) -> Self {
        // Two nodes report an agent that has just moved.
        reported.sort();
        reported.dedup_by_key(|(uid, _)| *uid);
        if *self.all == *reported {
            return self.clone();
        }
        let stuck = reported.iter().filter(|(_, status)| matches!(status, FlowStatus::Stuck | FlowStatus::Held));
        Self { stuck: Arc::new(stuck.map(|(uid, _)| *uid).collect()), all: reported.into() }
    }

    /// Returns the agents that are [`FlowStatus::Held`].
    pub fn held(&self) -> BTreeSet<InstanceUid> {
        self.stuck.iter().copied().filter(|uid| self.get(*uid) == Some(FlowStatus::Held)).collect()
    }

    /// Returns `true` if no node has reported the status of any agent.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns `true` if one is a clone of the other, or both are empty.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.all, &other.all) || self.all.is_empty() && other.all.is_empty()
    }

    fn get(&self, uid: InstanceUid) -> Option<FlowStatus> {
        self.all.binary_search_by_key(&uid, |(uid, _)| *uid).ok().map(|index| self.all[index].1)
    }

    /// Returns the agents whose status differs from that in `old`, some of them twice.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<InstanceUid> {
        if self.is_same(old) {
            return Vec::new();
        }
        let differences = [(self, old), (old, self)].into_iter().flat_map(|(one, other)| {
            one.all.iter().filter(|(uid, status)| other.get(*uid) != Some(*status)).map(|(uid, _)| *uid)
        });
        differences.collect()
    }

    /// Returns the status of an agent that should run the revision `desired`.
    pub(crate) fn of(&self, record: &AgentRecord, desired: Option<&RevisionSpecRef>, state: AgentState) -> FlowStatus {
        if let Some(reported_status) = self.get(record.uid)
            && !record.reports_own_metrics()
        {
            reported_status
        } else if !record.sent_telemetry() && !desired.is_some_and(|spec| spec.flow) {
            FlowStatus::Off
        } else if !record.reports_own_metrics() {
            FlowStatus::Silent(NotReportingCause::OwnMetricsUnsupported)
        } else if state == AgentState::Disconnected {
            FlowStatus::Silent(NotReportingCause::Disconnected)
        } else {
            self.get(record.uid).unwrap_or(FlowStatus::Silent(NotReportingCause::Starting))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_agents_that_came_went_or_changed_count_as_changed() {
        let [a, b, c, d] = [1, 2, 3, 4].map(InstanceUid::from_u128);
        let first = vec![(c, FlowStatus::Idle), (b, FlowStatus::Flowing), (a, FlowStatus::Flowing)];
        let old = FlowStatuses::default().replaced_by(first.clone());
        assert!(old.replaced_by(first).is_same(&old));
        let new = old.replaced_by(vec![(a, FlowStatus::Flowing), (b, FlowStatus::Losing), (d, FlowStatus::Idle)]);
        assert_eq!(new.changed_since(&old), [b, d, b, c]);
    }
}
