//! Follows the upgrade of collectors, if the revision of a rollout has a collector.
//!
//! Only agents with `ampora-supervisor` are *upgradable*. The others keep their own collector, so they cannot show
//! whether the new one works.

use ampora_fleet::records::{AgentRecord, LeftBehind, Obstacle, Rollout};
use ampora_fleet::state::limits::FAILURE_EXAMPLES_MAX;

use crate::status::AgentStatus;

/// The counts of the upgradable members of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpgradableAgents {
    /// Whether the collector is new, and any member is upgradable, even one that is away or whose platform has no file.
    needs_evidence: bool,
    /// The members that are not gone, and for whose platform the package has a file.
    present: u32,
    /// The present ones that have failed to store the file.
    pub(crate) failed: u32,
    /// The present ones that work with the revision.
    working: u32,
    /// The members, upgradable or not, that have not stored the new collector.
    left_behind: LeftBehind,
}

impl UpgradableAgents {
    /// Counts a member. Returns `true` if it has yet to switch to the collector.
    pub(crate) fn add(&mut self, rollout: &Rollout, agent: &AgentRecord, status: AgentStatus) -> bool {
        self.note_if_left_behind(rollout, agent);
        if rollout.to.collector().is_none() || agent.package_platform().is_none() || agent.has_left() {
            return false;
        }
        self.needs_evidence = rollout.changes_collector() && !rollout.is_group_rollback;
        if agent.package_in(&rollout.to).is_none() || AgentStatus::GONE.contains(&status) {
            return false;
        }
        let has_failed = agent.download_error(&rollout.to).is_some();
        self.present += 1;
        self.failed += u32::from(has_failed);
        self.working += u32::from(status == AgentStatus::Works);
        status == AgentStatus::Unsent && (rollout.changes_collector() || agent.missing_package(&rollout.to).is_some())
    }

    /// Notes a member if the rollout brings a collector that the member does not have.
    pub(crate) fn note_if_left_behind(&mut self, rollout: &Rollout, agent: &AgentRecord) {
        let lacks_collector =
            || agent.package_in(&rollout.to).is_none() || agent.missing_package(&rollout.to).is_some();
        if rollout.is_upgrade() && lacks_collector() && !agent.has_left() && agent.has_kind_for(&rollout.to) {
            self.left_behind.agents += 1;
            if self.left_behind.examples.len() < FAILURE_EXAMPLES_MAX {
                self.left_behind.examples.push(agent.uid);
            }
        }
    }

    /// Returns the members that lack the new collector, if there are any.
    pub(crate) fn left_behind(&self) -> Option<Box<LeftBehind>> {
        (self.left_behind.agents > 0).then(|| Box::new(self.left_behind.clone()))
    }

    /// Returns `true` if members lack the new collector, and none runs it.
    pub(crate) fn is_taken_by_none(&self) -> bool {
        self.left_behind.agents > 0 && self.working == 0
    }

    /// Returns `true` if the revision has a new collector, and no agent works with it yet.
    pub(crate) fn is_untried(&self) -> bool {
        self.needs_evidence && self.working == 0
    }

    /// Returns the reason why the rollout must not take a step forward. `is_final` says whether that step would settle
    /// the revision or end the rollout.
    pub(crate) fn obstacle(&self, is_final: bool) -> Option<Obstacle> {
        let have_all_failed = self.failed > 0 && self.failed == self.present;
        let have_many_failed = self.failed.saturating_mul(10) > self.present;
        if have_all_failed || is_final && have_many_failed {
            return Some(Obstacle::DownloadFailed);
        }
        self.is_untried().then_some(Obstacle::CollectorUntried)
    }
}
