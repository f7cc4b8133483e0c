//! Tracks how long agents stay unhealthy, so that brief problems do not count against a rollout.

use std::collections::BTreeMap;

use ampora_raft::ids::{Fence, InstanceUid};

/// The time after which an unhealthy agent counts as failed, unless
/// `rollout.confirm_timeout_seconds` is shorter.
pub const UNHEALTHY_MS: u64 = 30_000;

/// Identifies an uninterrupted unhealthy period of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnhealthyPeriod {
    /// Wall time at which the period began.
    pub since_ms: u64,
    /// The fence, a number that identifies the agent's session. A new session starts a new period.
    pub fence: Fence,
}

/// The unhealthy members of a group, with the fleet time at which each was first observed.
///
/// The timers restart when the duty moves to another node.
#[derive(Debug, Default)]
pub struct HealthWatch {
    unhealthy_since: BTreeMap<InstanceUid, (UnhealthyPeriod, u64)>,
}

impl HealthWatch {
    /// Updates the set of unhealthy agents. Returns those that have been unhealthy for `limit_ms`,
    /// and the time at which the next agent reaches that limit.
    pub fn observe(
        &mut self,
        unhealthy: &[(InstanceUid, UnhealthyPeriod)],
        limit_ms: u64,
        now_ms: u64,
    ) -> (Vec<InstanceUid>, Option<u64>) {
        let previous = std::mem::take(&mut self.unhealthy_since);
        let (mut past_limit, mut next_deadline_ms) = (Vec::new(), None);
        for (uid, period) in unhealthy {
            let tracked = previous.get(uid).filter(|(tracked, _)| tracked == period);
            let from_ms = tracked.map_or(now_ms, |(_, from_ms)| *from_ms);
            self.unhealthy_since.insert(*uid, (*period, from_ms));
            let deadline_ms = from_ms.saturating_add(limit_ms);
            if now_ms >= deadline_ms {
                past_limit.push(*uid);
            } else {
                next_deadline_ms = Some(next_deadline_ms.map_or(deadline_ms, |next: u64| next.min(deadline_ms)));
            }
        }
        (past_limit, next_deadline_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_uninterrupted_unhealthy_period_reaches_the_limit() {
        let uid = InstanceUid::from_u128;
        let period = |since_ms, fence| UnhealthyPeriod { since_ms, fence: Fence(fence) };
        let mut watch = HealthWatch::default();
        let initial = [(uid(1), period(5, 1)), (uid(2), period(5, 2)), (uid(3), period(5, 3))];
        assert_eq!(watch.observe(&initial, 30, 100), (vec![], Some(130)));
        // The second agent reconnected, and the third was briefly healthy.
        let later = [(uid(1), period(5, 1)), (uid(2), period(5, 9)), (uid(3), period(8, 3))];
        assert_eq!(watch.observe(&later, 30, 129), (vec![], Some(130)));
        assert_eq!(watch.observe(&later, 30, 130), (vec![uid(1)], Some(159)));
        assert_eq!(watch.observe(&[], 30, 159), (vec![], None));
        assert_eq!(watch.observe(&later, 30, 160), (vec![], Some(190)));
    }
}
