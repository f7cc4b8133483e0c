//! Tracks how long agents stay unhealthy, so that brief problems do not count against a rollout.

use std::collections::BTreeMap;

use ampora_raft::ids::{Fence, InstanceUid};
use ampora_time::{FleetTime, WallTime};

/// The time after which an unhealthy agent counts as failed, unless
/// `rollout.confirm_timeout_seconds` is shorter.
pub const UNHEALTHY_MS: u64 = 30_000;

/// Identifies an uninterrupted unhealthy period of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnhealthyPeriod {
    /// Wall time at which the period began.
    pub since: WallTime,
    /// The fence, a number that identifies the agent's session. A new session starts a new period.
    pub fence: Fence,
}

/// The unhealthy members of a group, with the fleet time at which each was first observed.
///
/// The timers restart when the duty moves to another node.
#[derive(Debug, Default)]
pub struct HealthWatch {
    unhealthy_since: BTreeMap<InstanceUid, (UnhealthyPeriod, FleetTime)>,
}

impl HealthWatch {
    /// Updates the set of unhealthy agents. Returns those that have been unhealthy for `limit_ms`,
    /// and the time at which the next agent reaches that limit.
    pub fn observe(
        &mut self,
        unhealthy: &[(InstanceUid, UnhealthyPeriod)],
        limit_ms: u64,
        now: FleetTime,
    ) -> (Vec<InstanceUid>, Option<FleetTime>) {
        let previous = std::mem::take(&mut self.unhealthy_since);
        let (mut past_limit, mut next_deadline) = (Vec::new(), None);
        for (uid, period) in unhealthy {
            let tracked = previous.get(uid).filter(|(tracked, _)| tracked == period);
            let from = tracked.map_or(now, |(_, from)| *from);
            self.unhealthy_since.insert(*uid, (*period, from));
            let deadline = from + limit_ms;
            if now >= deadline {
                past_limit.push(*uid);
            } else {
                next_deadline = Some(next_deadline.map_or(deadline, |next: FleetTime| next.min(deadline)));
            }
        }
        (past_limit, next_deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_uninterrupted_unhealthy_period_reaches_the_limit() {
        let uid = InstanceUid::from_u128;
        let period = |since_ms, fence| UnhealthyPeriod { since: WallTime::from_ms(since_ms), fence: Fence(fence) };
        let mut watch = HealthWatch::default();
        let initial = [(uid(1), period(5, 1)), (uid(2), period(5, 2)), (uid(3), period(5, 3))];
        assert_eq!(watch.observe(&initial, 30, FleetTime::from_ms(100)), (vec![], Some(FleetTime::from_ms(130))));
        // The second agent reconnected, and the third was briefly healthy.
        let later = [(uid(1), period(5, 1)), (uid(2), period(5, 9)), (uid(3), period(8, 3))];
        assert_eq!(watch.observe(&later, 30, FleetTime::from_ms(129)), (vec![], Some(FleetTime::from_ms(130))));
        assert_eq!(watch.observe(&later, 30, FleetTime::from_ms(130)), (vec![uid(1)], Some(FleetTime::from_ms(159))));
        assert_eq!(watch.observe(&[], 30, FleetTime::from_ms(159)), (vec![], None));
        assert_eq!(watch.observe(&later, 30, FleetTime::from_ms(160)), (vec![], Some(FleetTime::from_ms(190))));
    }
}
