//! Determines whether enough agents have failed to quarantine a version.
//!
//! Most groups select agents by labels that the agents report themselves. If an enrollment token gives its agents a
//! label that puts them into a group, then agents with other tokens that only report this label are *guests* of the
//! group. All guests with the same token have one vote together. Otherwise three invented agents could take a working
//! version away from the whole group.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::limits::{FAILURES_MAX, SETTLED_FAILURES_SHARE};
use super::{Fleet, SAFETY_LEVEL};
use crate::ids::InstanceUid;
use crate::records::{Candidate, Group, RolloutRules};

impl Fleet {
    /// Returns `true` if enough agents have failed to quarantine the version on trial. `members` is the number of
    /// connected members.
    pub fn has_failed(&self, group: &Group, candidate: &Candidate, members: u32) -> bool {
        let needed = votes_needed(self.rollout_rules(), candidate, members);
        if candidate.failed.len() < needed {
            return false;
        }
        let mut tokens = BTreeSet::new();
        let mut votes = 0;
        for uid in &candidate.failed {
            match self.token_of_guest(group, *uid) {
                Some(token) if !tokens.insert(token) => {}
                Some(_) | None => votes += 1,
            }
        }
        votes >= needed || !self.has_own_token(group)
    }

    /// Returns `true` if the failure of an agent is to be stored. Each agent counts once, and guests can only fill
    /// half of the list.
    pub fn counts_failure(&self, group: &Group, candidate: &Candidate, uid: InstanceUid) -> bool {
        let noted = candidate.failed.len();
        let of_guests = FAILURES_MAX / 2;
        let of_guests = of_guests.max(self.rollout_rules().quarantine_failures as usize);
        noted < FAILURES_MAX
            && !candidate.failed.contains(&uid)
            && (noted < of_guests
                || self.token_of_guest(group, uid).is_none()
                || !self.has_own_token(group))
    }

    /// Returns the enrollment token of a guest: an agent that is in the group only because of what it reports.
    fn token_of_guest(&self, group: &Group, uid: InstanceUid) -> Option<&Arc<str>> {
        if self.meta.feature_level < SAFETY_LEVEL {
            return None;
        }
        let binding = self.enrollments.get(&uid)?;
        let agent = self.agents.get(&uid)?;
        let is_guest = group.selector.depends_on_reports(&agent.server_labels);
        is_guest.then_some(&binding.token)
    }

    /// Returns `true` if an enrollment token has labels that put its agents into the group, whatever they report. If
    /// there is no such token, the failures of all agents count.
    fn has_own_token(&self, group: &Group) -> bool {
        let mut tokens = self.enrollment_tokens(None);
        tokens.any(|token| group.selector.chooses_by_server_labels(&token.labels))
    }
}

/// The number of votes that quarantine a version in a group with this number of connected members.
fn votes_needed(rules: RolloutRules, candidate: &Candidate, members: u32) -> usize {
    let share = candidate
        .settled_at_ms
        .map_or(0, |_| members.div_ceil(SETTLED_FAILURES_SHARE));
    (rules.quarantine_failures.max(share) as usize).clamp(1, FAILURES_MAX)
}
