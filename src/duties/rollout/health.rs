//! How long agents stay unhealthy. A reboot, a reconnect or a moment of bad health says nothing about a configuration;
//! bad health that lasts does.

use std::collections::BTreeMap;

use ampora_raft::ids::{Fence, InstanceUid};

/// Bad health counts after so long, or after `rollout.confirm_timeout_seconds` if that is shorter.
pub const UNHEALTHY_MS: u64 = 30_000;

/// Names one period of bad health of an agent on one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spell {
    /// Wall time at which it began.
    pub since_ms: u64,
    /// The session: another one begins another period.
    pub fence: Fence,
}

/// The members of a group that are unhealthy, each with the fleet time at which that was seen first.
///
/// A duty that begins on another node begins to count again, which costs half a minute.
#[derive(Debug, Default)]
pub struct HealthWatch {
    seen: BTreeMap<InstanceUid, (Spell, u64)>,
}

impl HealthWatch {
    /// Notes who is unhealthy now. Returns the agents that have been so for `limit_ms`, and the time at which the next
    /// one will have been.
    pub fn observe(
        &mut self,
        unhealthy: &[(InstanceUid, Spell)],
        limit_ms: u64,
        now_ms: u64,
    ) -> (Vec<InstanceUid>, Option<u64>) {
        let before = std::mem::take(&mut self.seen);
        let (mut lasting, mut next_ms) = (Vec::new(), None);
        for (uid, spell) in unhealthy {
            let known = before.get(uid).filter(|(known, _)| known == spell);
            let from_ms = known.map_or(now_ms, |(_, from_ms)| *from_ms);
            self.seen.insert(*uid, (*spell, from_ms));
            let ends_ms = from_ms.saturating_add(limit_ms);
            if now_ms >= ends_ms {
                lasting.push(*uid);
            } else {
                next_ms = Some(next_ms.map_or(ends_ms, |next: u64| next.min(ends_ms)));
            }
        }
        (lasting, next_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bad_health_that_lasts_on_one_session_counts() {
        let uid = InstanceUid::from_u128;
        let spell = |since_ms, fence| Spell {
            since_ms,
            fence: Fence(fence),
        };
        let mut watch = HealthWatch::default();
        let all = [
            (uid(1), spell(5, 1)),
            (uid(2), spell(5, 2)),
            (uid(3), spell(5, 3)),
        ];
        assert_eq!(watch.observe(&all, 30, 100), (vec![], Some(130)));
        // the second reconnected, the third was healthy for a moment
        let later = [
            (uid(1), spell(5, 1)),
            (uid(2), spell(5, 9)),
            (uid(3), spell(8, 3)),
        ];
        assert_eq!(watch.observe(&later, 30, 129), (vec![], Some(130)));
        assert_eq!(watch.observe(&later, 30, 130), (vec![uid(1)], Some(159)));
        assert_eq!(watch.observe(&[], 30, 159), (vec![], None));
        assert_eq!(watch.observe(&later, 30, 160), (vec![], Some(190)));
    }
}
