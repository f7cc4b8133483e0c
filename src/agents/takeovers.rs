//! Remembers the sessions that this node recently took from other live nodes.
//!
//! If the previous owner takes a session back within a minute, two agents share the uid, and the
//! agent on this node gets a new uid. The entries also limit how fast a session can bounce between
//! nodes.

use std::collections::{BTreeMap, BTreeSet};

use ampora_proto::identity::{CONTEST_MS, TAKEOVER_MS};
use ampora_raft::ids::{InstanceUid, NodeId};
use parking_lot::Mutex;

/// The maximum number of entries, about 4 MiB. The oldest is evicted first.
const TAKEOVERS_MAX: usize = 65_536;

/// The takeovers of the last minute.
#[derive(Debug, Default)]
pub struct Takeovers(Mutex<TakeoverIndex>);

#[derive(Debug, Default)]
struct TakeoverIndex {
    /// The boot time of each takeover, and the previous owner.
    by_uid: BTreeMap<InstanceUid, (u64, NodeId)>,
    by_time: BTreeSet<(u64, InstanceUid)>,
}

impl Takeovers {
    /// Records that the agent's session was taken from the node `from`.
    pub fn record(&self, uid: InstanceUid, from: NodeId, now_ms: u64) {
        let mut takeovers = self.0.lock();
        takeovers.expire(now_ms);
        takeovers.remove(uid);
        if takeovers.by_uid.len() >= TAKEOVERS_MAX
            && let Some((_, oldest)) = takeovers.by_time.first().copied()
        {
            takeovers.remove(oldest);
        }
        takeovers.by_uid.insert(uid, (now_ms, from));
        takeovers.by_time.insert((now_ms, uid));
    }

    /// Returns the time until the session may be taken over again.
    pub fn wait_ms(&self, uid: InstanceUid, now_ms: u64) -> u64 {
        let takeovers = self.0.lock();
        let at_ms = takeovers.by_uid.get(&uid).map(|(at_ms, _)| *at_ms);
        at_ms.map_or(0, |at_ms| at_ms.saturating_add(TAKEOVER_MS).saturating_sub(now_ms))
    }

    /// Whether the session was taken from any node within the last minute.
    pub fn is_recent(&self, uid: InstanceUid, now_ms: u64) -> bool {
        let mut takeovers = self.0.lock();
        takeovers.expire(now_ms);
        takeovers.by_uid.contains_key(&uid)
    }

    /// Whether the session was taken from `node` within the last minute.
    pub fn was_taken_from(&self, uid: InstanceUid, node: NodeId, now_ms: u64) -> bool {
        let mut takeovers = self.0.lock();
        takeovers.expire(now_ms);
        takeovers.by_uid.get(&uid).is_some_and(|(_, from)| *from == node)
    }
}

impl TakeoverIndex {
    fn remove(&mut self, uid: InstanceUid) {
        if let Some((at_ms, _)) = self.by_uid.remove(&uid) {
            self.by_time.remove(&(at_ms, uid));
        }
    }

    fn expire(&mut self, now_ms: u64) {
        while let Some((at_ms, uid)) = self.by_time.first().copied()
            && now_ms >= at_ms.saturating_add(CONTEST_MS)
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
        assert_eq!(takeovers.wait_ms(uid, 0), 0);
        takeovers.record(uid, NodeId(2), 1_000);
        assert_eq!(takeovers.wait_ms(uid, 3_000), 3_000);
        assert_eq!(takeovers.wait_ms(uid, 6_000), 0);
        assert!(!takeovers.was_taken_from(uid, NodeId(3), 30_000));
        assert!(takeovers.was_taken_from(uid, NodeId(2), 60_999));
        assert!(!takeovers.was_taken_from(uid, NodeId(2), 61_000));
    }

    #[test]
    fn oldest_takeover_is_evicted_at_the_limit() {
        let takeovers = Takeovers::default();
        let uid = |n: usize| InstanceUid::from_u128(n as u128 + 1);
        for n in 0..=TAKEOVERS_MAX {
            takeovers.record(uid(n), NodeId(2), n as u64 / 10_000);
        }
        assert_eq!(takeovers.0.lock().by_uid.len(), TAKEOVERS_MAX);
        assert_eq!(takeovers.0.lock().by_time.len(), TAKEOVERS_MAX);
        assert!(!takeovers.was_taken_from(uid(0), NodeId(2), 10));
    }
}
