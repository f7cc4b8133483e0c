//! Counts the members that take the collector of a release. Only they can tell whether it works.

use ampora_fleet::records::{AgentRecord, Obstacle, Rollout};

use crate::standing::Standing;

/// The members of a group with `ampora-supervisor`, if the release of its rollout has a collector.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Takers {
    /// Whether the collector is new, and any member takes collectors, even one that is away or has no file.
    needs_evidence: bool,
    /// The number of those that are not gone, and have a file.
    present: u32,
    /// The number of those that have failed to store it.
    pub(crate) failed: u32,
    /// The number of the others that the rollout has reached.
    reached: u32,
    works: u32,
}

impl Takers {
    /// Counts a member. Returns `true` if it has yet to switch to the collector.
    pub(crate) fn add(&mut self, rollout: &Rollout, agent: &AgentRecord, standing: Standing, is_covered: bool) -> bool {
        if rollout.to.collector().is_none() || agent.package_platform().is_none() || agent.has_left() {
            return false;
        }
        self.needs_evidence = rollout.changes_collector() && !rollout.is_group_rollback;
        if agent.package_in(&rollout.to).is_none() || Standing::GONE.contains(&standing) {
            return false;
        }
        let has_failed = agent.download_error(&rollout.to).is_some();
        self.present += 1;
        self.failed += u32::from(has_failed);
        self.reached += u32::from(is_covered && !has_failed);
        self.works += u32::from(standing == Standing::Works);
        standing == Standing::Unsent && (rollout.changes_collector() || agent.missing_package(&rollout.to).is_some())
    }

    /// Returns `true` if the stages so far have no member that could try the new collector.
    pub(crate) fn lacks_canary(&self) -> bool {
        self.needs_evidence && self.works + self.reached == 0
    }

    /// Returns the reason why the rollout must not move on, or, with `ends`, must not call the release done.
    pub(crate) fn obstacle(&self, ends: bool) -> Option<Obstacle> {
        let leaves_many = ends && self.failed.saturating_mul(10) > self.present;
        if leaves_many || self.failed > 0 && self.failed == self.present {
            return Some(Obstacle::DownloadFailed);
        }
        (self.needs_evidence && self.works == 0).then_some(Obstacle::CollectorUntried)
    }
}
