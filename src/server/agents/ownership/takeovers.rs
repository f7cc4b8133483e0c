//! Remembers the sessions that this node recently took from other live nodes.
//!
//! The entries limit how fast a session can bounce between nodes.

use std::collections::{BTreeMap, BTreeSet};

use ampora_ids::InstanceUid;
use ampora_proto::identity::{CONTEST_MS, TAKEOVER_MS};
use ampora_time::BootTime;
use parking_lot::Mutex;

/// The maximum number of entries, about 4 MiB. The oldest is evicted first.
const TAKEOVERS_MAX: usize = 65_536;

/// The takeovers of the last minute.
#[derive(Debug, Default)]
pub struct Takeovers(Mutex<TakeoverIndex>);

#[derive(Debug, Default)]
struct TakeoverIndex {
    /// The boot time of each takeover.
    by_uid: BTreeMap<InstanceUid, BootTime>,
    by_time: BTreeSet<(BootTime, InstanceUid)>,
}

impl Takeovers {
    /// Records that the agent's session was taken from another node.
    pub fn record(&self, uid: InstanceUid, now: BootTime) {
        let mut takeovers = self.0.lock();
        takeovers.expire(now);
        takeovers.remove(uid);
        if takeovers.by_uid.len() >= TAKEOVERS_MAX
            && let Some((_, oldest)) = takeovers.by_time.first().copied()
        {
            takeovers.remove(oldest);
        }
        takeovers.by_uid.insert(uid, now);
        takeovers.by_time.insert((now, uid));
    }

    /// Returns the time until the session may be taken over again.
    pub fn wait_ms(&self, uid: InstanceUid, now: BootTime) -> u64 {
        let takeovers = self.0.lock();
        let at = takeovers.by_uid.get(&uid).copied();
        at.map_or(0, |at| (at + TAKEOVER_MS).ms_since(now))
    }

    /// Whether the session was taken from any node within the last minute.
    pub fn is_recent(&self, uid: InstanceUid, now: BootTime) -> bool {
        let mut takeovers = self.0.lock();
        takeovers.expire(now);
        takeovers.by_uid.contains_key(&uid)
    }
}

impl TakeoverIndex {
    fn remove(&mut self, uid: InstanceUid) {
        if let Some(at) = self.by_uid.remove(&uid) {
            self.by_time.remove(&(at, uid));
        }
    }

    fn expire(&mut self, now: BootTime) {
        while let Some((at, uid)) = self.by_time.first().copied()
            && now >= at + CONTEST_MS
        {
            self.remove(uid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takeover_blocks_the_next_for_five_seconds_and_expires_after_a_minute() {
        let takeovers = Takeovers::default();
        let uid = InstanceUid::from_u128(1);
        assert_eq!(takeovers.wait_ms(uid, BootTime::ZERO), 0);
        takeovers.record(uid, BootTime::from_ms(1_000));
        assert_eq!(takeovers.wait_ms(uid, BootTime::from_ms(3_000)), 3_000);
        assert_eq!(takeovers.wait_ms(uid, BootTime::from_ms(6_000)), 0);
        assert!(takeovers.is_recent(uid, BootTime::from_ms(60_999)));
        assert!(!takeovers.is_recent(uid, BootTime::from_ms(61_000)));
    }

    #[test]
    fn oldest_takeover_is_evicted_at_the_limit() {
        let takeovers = Takeovers::default();
        let uid = |n: usize| InstanceUid::from_u128(n as u128 + 1);
        for n in 0..=TAKEOVERS_MAX {
            takeovers.record(uid(n), BootTime::from_ms(n as u64 / 10_000));
        }
        assert_eq!(takeovers.0.lock().by_uid.len(), TAKEOVERS_MAX);
        assert_eq!(takeovers.0.lock().by_time.len(), TAKEOVERS_MAX);
        assert!(!takeovers.is_recent(uid(0), BootTime::from_ms(10)));
    }
}
