//! Finds the agents whose files come from a later state of the fleet, and so may hold secrets that this state lacks.
//!
//! This happens after a restore, which discards everything since the backup, and on a node that lags behind the Raft
//! log.

use std::sync::Arc;

use ampora_ids::ConfigHash;

use crate::records::{AgentRecord, AgentUpdate, ConfigReport, ConfigStatus};
use crate::state::Fleet;

impl Fleet {
    /// Returns `true` if an agent that makes this report may have files that this state of the fleet does not know.
    /// `agent` is the record without the report, if there is one.
    pub fn may_have_unknown_files(&self, agent: Option<&AgentRecord>, report: &ConfigReport) -> bool {
        let Ok(hash) = report.hash.as_slice().try_into().map(ConfigHash) else {
            return false;
        };
        agent.is_none_or(|agent| {
            let had_unknown_files = agent.rollout_history.has_unknown_files;
            if self.knows_files(agent, hash) {
                // The agent keeps its earlier files until it has applied the new ones.
                had_unknown_files && report.status != ConfigStatus::Applied
            } else {
                had_unknown_files || agent.config.reported() != Some(hash)
            }
        })
    }

    /// Returns `true` if this is the hash of the agent's last offer, or of a revision that the agent or its group has.
    fn knows_files(&self, agent: &AgentRecord, hash: ConfigHash) -> bool {
        let group = self.group_of(agent).into_iter();
        let of_group = group.flat_map(|group| group.assigned.iter().chain(&group.settled).chain(&group.previous));
        let own =
            agent.rollout_history.spec.into_iter().chain(agent.attempt().and_then(|attempt| attempt.rollback_target));
        let own = own.filter_map(|id| self.revision_specs.get(&id)).map(|spec| &spec.reference);
        agent.config.sent_hash == Some(hash) || of_group.chain(own).any(|spec| agent.hash_of(spec) == hash)
    }

    /// Notes whether `agent`, which is the record `before` with `update` merged into it, has unknown files.
    pub(super) fn follow_unknown_files(&self, before: &AgentRecord, update: &AgentUpdate, agent: &mut AgentRecord) {
        let has_unknown_files = match &update.config {
            Some(report) if self.is_restored() => {
                let mut unreported = agent.clone();
                Arc::make_mut(&mut unreported.config).reported_hash.clone_from(&before.config.reported_hash);
                self.may_have_unknown_files(Some(&unreported), report)
            }
            // For an agent that cannot report a status, sent counts as applied.
            None if update.sent_hash.is_some() && !agent.reports_status() => false,
            Some(_) | None => return,
        };
        if has_unknown_files != agent.rollout_history.has_unknown_files {
            Arc::make_mut(&mut agent.rollout_history).has_unknown_files = has_unknown_files;
        }
    }
}
