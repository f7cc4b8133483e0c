//! Whether the data of each agent arrives.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::agents::AgentState;
use ampora_api_types::flow::{FlowState, SilenceCause};
use ampora_fleet::records::{AgentRecord, ReleaseRef};
use ampora_flow::State;
use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

/// A [`FlowState`] with the likely cause of silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Standing {
    /// See [`FlowState::Losing`].
    Losing,
    /// See [`FlowState::Flowing`].
    Flowing,
    /// See [`FlowState::Idle`].
    Idle,
    /// See [`FlowState::NoTelemetry`].
    Silent(SilenceCause),
    /// See [`FlowState::Off`].
    Off,
    /// See [`FlowState::CannotBeJudged`].
    CannotBeJudged,
    /// The agent loses data, and a restart would also discard a stuck queue.
    Stuck,
    /// The agent is stuck, and its owner therefore withholds the offer of a rollout.
    Held,
}

impl Standing {
    /// Returns the state in the API.
    pub fn state(self) -> FlowState {
        match self {
            Self::Losing | Self::Stuck | Self::Held => FlowState::Losing,
            Self::CannotBeJudged => FlowState::CannotBeJudged,
            Self::Flowing => FlowState::Flowing,
            Self::Idle => FlowState::Idle,
            Self::Silent(_) => FlowState::NoTelemetry,
            Self::Off => FlowState::Off,
        }
    }

    /// Returns `true` if the agent has current rates.
    pub fn is_reporting(self) -> bool {
        !matches!(self, Self::Silent(_) | Self::Off)
    }
}

impl From<State> for Standing {
    fn from(state: State) -> Self {
        match state {
            State::Flowing => Self::Flowing,
            State::Idle => Self::Idle,
            State::Losing => Self::Losing,
            State::CannotBeJudged => Self::CannotBeJudged,
        }
    }
}

/// The standings that owners have reported, sorted by uid. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Standings {
    all: Arc<[(InstanceUid, Standing)]>,
    /// The agents that are [`Standing::Stuck`] or [`Standing::Held`].
    pub stuck: Arc<BTreeSet<InstanceUid>>,
}

impl Standings {
    /// Returns the standings in `reported`, which are the same as these if none has changed.
    #[must_use]
    pub fn replaced_by(&self, mut reported: Vec<(InstanceUid, Standing)>) -> Self {
        // Two nodes report an agent that has just moved.
        reported.sort();
        reported.dedup_by_key(|(uid, _)| *uid);
        if *self.all == *reported {
            return self.clone();
        }
        let stuck = reported.iter().filter(|(_, standing)| matches!(standing, Standing::Stuck | Standing::Held));
        Self { stuck: Arc::new(stuck.map(|(uid, _)| *uid).collect()), all: reported.into() }
    }

    /// Returns the agents that are [`Standing::Held`].
    pub fn held(&self) -> BTreeSet<InstanceUid> {
        self.stuck.iter().copied().filter(|uid| self.get(*uid) == Some(Standing::Held)).collect()
    }

    /// Returns `true` if no owner watches any agent.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns `true` if one is a clone of the other, or both are empty.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.all, &other.all) || self.all.is_empty() && other.all.is_empty()
    }

    fn get(&self, uid: InstanceUid) -> Option<Standing> {
        self.all.binary_search_by_key(&uid, |(uid, _)| *uid).ok().map(|index| self.all[index].1)
    }

    /// Returns the agents whose standing differs from that in `old`, some of them twice.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<InstanceUid> {
        if self.is_same(old) {
            return Vec::new();
        }
        let differences = [(self, old), (old, self)].into_iter().flat_map(|(one, other)| {
            one.all.iter().filter(|(uid, standing)| other.get(*uid) != Some(*standing)).map(|(uid, _)| *uid)
        });
        differences.collect()
    }

    /// Returns the standing of an agent that should run the release `desired`.
    pub(crate) fn of(&self, record: &AgentRecord, desired: Option<&ReleaseRef>, state: AgentState) -> Standing {
        if let Some(unasked) = self.get(record.uid)
            && !record.reports_own_metrics()
        {
            unasked
        } else if !record.sent_telemetry() && !desired.is_some_and(|release| release.telemetry) {
            Standing::Off
        } else if !record.reports_own_metrics() {
            Standing::Silent(SilenceCause::NoCapability)
        } else if state == AgentState::Disconnected {
            Standing::Silent(SilenceCause::Offline)
        } else {
            self.get(record.uid).unwrap_or(Standing::Silent(SilenceCause::Starting))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_agents_that_came_went_or_changed_count_as_changed() {
        let [a, b, c, d] = [1, 2, 3, 4].map(InstanceUid::from_u128);
        let first = vec![(c, Standing::Idle), (b, Standing::Flowing), (a, Standing::Flowing)];
        let old = Standings::default().replaced_by(first.clone());
        assert!(old.replaced_by(first).is_same(&old));
        let new = old.replaced_by(vec![(a, Standing::Flowing), (b, Standing::Losing), (d, Standing::Idle)]);
        assert_eq!(new.changed_since(&old), [b, d, b, c]);
    }
}
