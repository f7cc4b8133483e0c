//! The invariant `bad_change_contained`: with slow start (a rollout in growing stages), a version that fails on every
//! agent reaches at most the first stage.
//!
//! The check counts the configurations that agents actually receive, not those that the replicated state records. The
//! first stage has three agents, and replaces those that leave. The rollout continues only when agents confirm the
//! version, and no agent confirms a version that fails everywhere.

use std::collections::BTreeSet;

use ampora_ids::InstanceUid;

use super::Instruction;
use crate::trace::Trace;

/// The most agents that the first stage of slow start may reach, with its replacements.
const FIRST_STAGE_MAX: usize = 10;

/// Failing versions, and the agents that received them.
#[derive(Debug, Default)]
pub(super) struct Check {
    bad: BTreeSet<Vec<u8>>,
    reached: BTreeSet<(Vec<u8>, InstanceUid)>,
}

impl Check {
    pub(super) fn mark_as_bad(&mut self, hash: [u8; 32]) {
        self.bad.insert(hash.to_vec());
    }

    pub(super) fn bad_hashes(&self) -> &BTreeSet<Vec<u8>> {
        &self.bad
    }

    pub(super) fn on_received(&mut self, trace: &Trace, uid: InstanceUid, instruction: &Instruction) {
        let Instruction::Offer(hash) = instruction else {
            return;
        };
        if !self.bad.contains(hash) || !self.reached.insert((hash.clone(), uid)) {
            return;
        }
        let reached = self.reached.iter().filter(|(bad, _)| bad == hash).count();
        if reached > FIRST_STAGE_MAX {
            trace.violation(
                "bad_change_contained",
                format_args!("{reached} agents received a version that fails everywhere"),
            );
        }
    }
}
