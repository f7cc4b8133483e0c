//! Rate-limits the bodies (large reports) of each agent, and tracks which files are still referenced.
//!
//! For each agent and kind of body, the tracker keeps up to three bodies: the one that the agent's record refers to,
//! and the two newest, whose reports may not be committed yet. Files from before this process started are left to the
//! periodic sweep, because other records may refer to them. So are the bodies with which a new agent is claimed. Most
//! agents rarely change them, and tracking them would take more than 200 bytes per agent. This module does no I/O.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::AgentRecord;
use ampora_ids::{BodyHash, InstanceUid};
use ampora_time::BootTime;

/// The maximum number of new bodies per agent and minute.
const FILES_PER_MINUTE: u64 = 120;

/// The maximum total size of new bodies per agent and minute.
const BYTES_PER_MINUTE: u64 = 16 * 1024 * 1024;

const MINUTE_MS: u64 = 60_000;

/// Bodies kept per agent and kind, in addition to the one in the agent's record.
const NEWEST_KEPT: usize = 2;

/// The kind of a reported body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// An effective configuration.
    Effective,
    /// A health tree.
    Health,
    /// Available components.
    Components,
}

/// The agent that reports a body, and the bodies that its record refers to.
#[derive(Clone, Debug)]
pub struct BodyReporter {
    pub uid: InstanceUid,
    /// The quota key to which the bodies are charged.
    pub quota_key: QuotaKey,
    /// Whether this is the first message of an agent that is new to the fleet. Its bodies are not tracked.
    pub is_new_agent: bool,
    now: BootTime,
    effective: Option<BodyHash>,
    health: Option<BodyHash>,
    components: Option<BodyHash>,
}

impl BodyReporter {
    /// Creates a reporter from the agent's record, if it has one.
    pub fn new(uid: InstanceUid, quota_key: QuotaKey, record: Option<&AgentRecord>, now: BootTime) -> Self {
        Self {
            uid,
            quota_key,
            is_new_agent: false,
            now,
            effective: record.and_then(|record| record.effective),
            health: record.and_then(|record| record.health.as_ref()?.body),
            components: record.and_then(|record| record.profile.components),
        }
    }

    /// Returns the body of this kind that the agent's record refers to.
    fn recorded_body(&self, kind: BodyKind) -> Option<BodyHash> {
        match kind {
            BodyKind::Effective => self.effective,
            BodyKind::Health => self.health,
            BodyKind::Components => self.components,
        }
    }
}

/// The bodies of each agent, and the files that this process created for them.
#[derive(Debug, Default)]
pub(super) struct BodyTracker {
    agents: HashMap<InstanceUid, AgentBodies>,
    bodies: HashMap<BodyHash, TrackedBody>,
}

/// A body that an agent refers to, or that this process stored and has not deleted yet.
#[derive(Debug, Default)]
struct TrackedBody {
    references: u32,
    /// Whether the file may be deleted once it is unreferenced. This is the case if this process created it, and no
    /// agent that has left this node referred to it.
    is_deletable: bool,
}

/// The bodies of one agent.
#[derive(Debug, Default)]
struct AgentBodies {
    /// The time until which the accepted bodies have used up the agent's allowance. Each new body moves it forward.
    charged_until: BootTime,
    /// Oldest first.
    bodies: Vec<(BodyKind, BodyHash)>,
}

impl BodyTracker {
    /// Adds a body. Returns the replaced bodies that are now unreferenced, or `None` if the agent
    /// exceeds its rate limit.
    pub(super) fn add(
        &mut self,
        reporter: &BodyReporter,
        body: (BodyKind, BodyHash),
        bytes: usize,
    ) -> Option<Vec<BodyHash>> {
        let agent_bodies = self.agents.entry(reporter.uid).or_default();
        if let Some(at) = agent_bodies.bodies.iter().position(|tracked| *tracked == body) {
            agent_bodies.bodies[at..].rotate_left(1);
            return Some(Vec::new());
        }
        if !agent_bodies.try_charge(bytes as u64, reporter.now) {
            return None;
        }
        let (kind, hash) = body;
        agent_bodies.bodies.reserve_exact(1);
        agent_bodies.bodies.push(body);
        self.bodies.entry(hash).or_default().references += 1;
        let replaced = agent_bodies.take_superseded(kind, reporter.recorded_body(kind));
        Some(self.release(replaced))
    }

    /// Records that this process created the file for `hash`.
    pub(super) fn mark_created(&mut self, hash: BodyHash) {
        self.bodies.entry(hash).or_default().is_deletable = true;
    }

    /// Records that an untracked report refers to `hash`, so that only a sweep may delete its file.
    pub(super) fn mark_shared(&mut self, hash: BodyHash) {
        if let Some(body) = self.bodies.get_mut(&hash) {
            body.is_deletable = false;
        }
    }

    /// Returns whether an agent is tracked.
    pub(super) fn has(&self, uid: InstanceUid) -> bool {
        self.agents.contains_key(&uid)
    }

    /// Stops tracking a body if it is unreferenced, and returns whether its file may be deleted. Returns `None`
    /// otherwise.
    pub(super) fn take_unreferenced(&mut self, hash: BodyHash) -> Option<bool> {
        match self.bodies.entry(hash) {
            Entry::Occupied(body) if body.get().references == 0 => Some(body.remove().is_deletable),
            Entry::Occupied(_) | Entry::Vacant(_) => None,
        }
    }

    /// Stops tracking agents that left this node. Their files are left to the sweep, because their
    /// records may refer to them.
    pub(super) fn retain(&mut self, is_here: impl Fn(InstanceUid) -> bool) {
        let mut departed = Vec::new();
        self.agents.retain(|uid, agent_bodies| {
            let keep = is_here(*uid);
            if !keep {
                departed.append(&mut agent_bodies.bodies);
            }
            keep
        });
        for (_, hash) in &departed {
            self.bodies.entry(*hash).or_default().is_deletable = false;
        }
        self.release(departed);
        self.bodies.retain(|_, body| body.references > 0);
    }

    /// Decrements reference counts and returns the bodies that reach zero.
    fn release(&mut self, bodies: Vec<(BodyKind, BodyHash)>) -> Vec<BodyHash> {
        let mut released = Vec::new();
        for (_, hash) in bodies {
            let body = self.bodies.entry(hash).or_default();
            body.references = body.references.saturating_sub(1);
            if body.references == 0 {
                released.push(hash);
            }
        }
        released
    }
}

impl AgentBodies {
    /// Charges a body to the rate limit and returns whether it is allowed. A body larger than a
    /// minute's allowance is accepted, but delays later ones.
    fn try_charge(&mut self, bytes: u64, now: BootTime) -> bool {
        let from = self.charged_until.max(now);
        if from.ms_since(now) >= MINUTE_MS {
            return false;
        }
        let cost_ms = bytes.saturating_mul(MINUTE_MS) / BYTES_PER_MINUTE;
        self.charged_until = from + cost_ms.max(MINUTE_MS / FILES_PER_MINUTE);
        true
    }

    /// Removes and returns the superseded bodies of this kind.
    fn take_superseded(&mut self, kind: BodyKind, recorded: Option<BodyHash>) -> Vec<(BodyKind, BodyHash)> {
        let of_kind = self.bodies.iter().filter(|(body_kind, _)| *body_kind == kind);
        let mut older_count = of_kind.count().saturating_sub(NEWEST_KEPT);
        let replaced = self.bodies.extract_if(.., |(body_kind, hash)| {
            if *body_kind != kind || older_count == 0 {
                return false;
            }
            older_count -= 1;
            Some(*hash) != recorded
        });
        replaced.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(n: u8) -> BodyHash {
        BodyHash([n; 32])
    }

    fn agent(n: u128, recorded: Option<u8>) -> BodyReporter {
        BodyReporter {
            effective: recorded.map(hash),
            ..BodyReporter::new(InstanceUid::from_u128(n), QuotaKey::default(), None, BootTime::ZERO)
        }
    }

    /// Reports a new body and returns the files that may be deleted.
    fn add(tracker: &mut BodyTracker, reporter: &BodyReporter, n: u8) -> Vec<BodyHash> {
        let replaced = tracker.add(reporter, (BodyKind::Effective, hash(n)), 1_000);
        tracker.mark_created(hash(n));
        let mut replaced = replaced.unwrap();
        replaced.retain(|hash| tracker.take_unreferenced(*hash) == Some(true));
        replaced
    }

    #[test]
    fn replaced_files_are_deleted_unless_referenced() {
        let mut tracker = BodyTracker::default();
        for n in 1..=3 {
            assert_eq!(add(&mut tracker, &agent(1, Some(1)), n), [], "{n}");
        }
        assert_eq!(add(&mut tracker, &agent(1, Some(1)), 4), [hash(2)]);
        assert_eq!(add(&mut tracker, &agent(2, None), 4), [], "a shared body");
        let deletable = add(&mut tracker, &agent(1, Some(4)), 5);
        assert_eq!(deletable, [hash(1), hash(3)]);
        assert_eq!(add(&mut tracker, &agent(1, None), 6), [], "agent 2 has 4");
        assert_eq!(add(&mut tracker, &agent(1, None), 5), [], "nothing new");
        assert_eq!(add(&mut tracker, &agent(1, None), 7), [hash(6)]);
        let other = (BodyKind::Health, hash(8));
        assert_eq!(tracker.add(&agent(1, None), other, 9), Some(vec![]));
    }

    #[test]
    fn files_that_other_records_may_reference_are_kept() {
        let mut tracker = BodyTracker::default();
        // These files predate this process.
        for n in 100..=110 {
            let body = (BodyKind::Effective, hash(n));
            let replaced = tracker.add(&agent(1, None), body, 1_000);
            let replaced = replaced.unwrap();
            assert!(replaced.iter().all(|hash| tracker.take_unreferenced(*hash) != Some(true)));
        }
        for n in 1..=2 {
            add(&mut tracker, &agent(1, None), n);
            add(&mut tracker, &agent(2, None), n);
        }
        tracker.retain(|uid| uid == InstanceUid::from_u128(1));
        let deletable: Vec<_> = (3..=10).flat_map(|n| add(&mut tracker, &agent(1, None), n)).collect();
        assert_eq!(deletable, [3, 4, 5, 6, 7, 8].map(hash), "the record of agent 2 may still refer to body 1 or 2");
        assert_eq!((tracker.agents.len(), tracker.bodies.len()), (1, 2));
        tracker.retain(|_| false);
        assert!(tracker.bodies.is_empty());
    }

    #[test]
    fn files_and_bytes_are_rate_limited_per_agent() {
        let count_accepted = |bytes: u64, minutes: u64| {
            let mut agent_bodies = AgentBodies::default();
            let times = (0..minutes * 60).flat_map(|second| [second * 1_000; 100]);
            times.filter(|ms| agent_bodies.try_charge(bytes, BootTime::from_ms(*ms))).count() as u64
        };
        // Ten minutes allow 1 200 files or 160 MiB. The initial burst adds up to one minute's allowance.
        let files = count_accepted(10, 10);
        assert!((1_200..=1_320).contains(&files), "{files}");
        let large = 10 * 1024 * 1024;
        let files = count_accepted(large, 10);
        assert!((16..=18).contains(&files), "{files}");
        assert!(AgentBodies::default().try_charge(u64::from(u32::MAX), BootTime::ZERO));
    }
}
