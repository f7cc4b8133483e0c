//! Counts the agents that a rollback has yet to restore, or cannot restore.

use ampora_fleet::records::{AgentRecord, Attempt, ConfigStatus, RevisionSpecRef, Rollout};
use ampora_fleet::state::{Basis, Fleet, Reason};

/// The agents of a rollback that have not been restored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RollbackCounts {
    /// Connected agents that have yet to confirm their rollback target.
    pub(crate) pending: u32,
    /// Connected agents on which the rollback target has failed.
    pub(crate) failed: u32,
    /// Agents that have no rollback target.
    pub(crate) stranded: u32,
}

impl RollbackCounts {
    /// Counts an agent to which a rollout sent its revision, before it was rolled back.
    pub(super) fn add(&mut self, fleet: &Fleet, rollout: &Rollout, agent: &AgentRecord, attempt: &Attempt) {
        let desired = fleet.desired(agent);
        let is_withdrawn = |spec: &RevisionSpecRef| agent.offer_of(spec) == agent.offer_of(&rollout.to);
        let target = desired.version.as_ref().filter(|spec| !is_withdrawn(spec) || desired.basis != Basis::Kept);
        let Some(target) = target else {
            // The agent has refused the revision, or has gone back by itself.
            let has_restored_itself = attempt.failure.is_some() && agent.runs_other_than(&rollout.to);
            if !has_restored_itself && !agent.has_left() && desired.reason != Some(Reason::Unverified) {
                self.stranded += 1;
            }
            return;
        };
        let is_given_by_other_group = is_withdrawn(target);
        let is_reachable = fleet.session_valid(agent) && fleet.silence(agent).is_none();
        if is_given_by_other_group || !is_reachable || agent.runs(target) || runs_during_outage(agent, target) {
            return;
        }
        if agent.has_failed_to_apply(target) && !agent.has_failed_to_apply(&rollout.to) {
            self.failed += 1;
        } else {
            self.pending += 1;
        }
    }
}

/// Returns `true` if a collector runs a revision while one of its components is unhealthy. Its supervisor then reports
/// every revision as failed.
fn runs_during_outage(agent: &AgentRecord, spec: &RevisionSpecRef) -> bool {
    agent.config.status == ConfigStatus::Failed
        && agent.config.reported() == Some(agent.hash_of(spec))
        && agent.health.as_ref().is_some_and(|health| health.components.names_components())
}
