//! Finds and logs newly blocked revisions, on the node that runs the rollout task.
//!
//! A version is blocked when it has failed on too many agents of a group, or loses their data. It is then no longer
//! offered to that group.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::BlockedRevision;
use ampora_fleet::state::Fleet;
use ampora_ids::RevisionSpecId;
use ampora_time::WallTime;

/// The age below which a blocked revision counts as new in the first check after the task starts on this node.
///
/// Older ones are assumed to have been reported by the node that ran the task before.
const RECENT_MS: u64 = 60_000;

/// Detects newly blocked revisions. It only remembers those that the fleet still has, so its size is bounded.
#[derive(Debug, Default)]
pub(super) struct BlockedRevisionTracker {
    /// The revision and the start time of each known one; `None` before the first check.
    seen: Option<BTreeSet<(RevisionSpecId, WallTime)>>,
}

impl BlockedRevisionTracker {
    /// Returns the revisions that were blocked since the previous call, with their groups.
    fn take_new(&mut self, fleet: &Fleet, wall_time: WallTime) -> Vec<(Arc<str>, BlockedRevision)> {
        let previously_seen = self.seen.take();
        let mut seen = BTreeSet::new();
        let mut new = Vec::new();
        for group in fleet.groups(None) {
            for blocked in fleet.blocked_revisions(&group.name) {
                // A blocked revision that another group has inherited is not new.
                let key = (blocked.spec.id, blocked.since);
                let is_new = match &previously_seen {
                    Some(previously_seen) => !previously_seen.contains(&key),
                    None => blocked.since + RECENT_MS > wall_time,
                };
                seen.insert(key);
                if is_new {
                    new.push((group.name.clone(), blocked.clone()));
                }
            }
        }
        self.seen = Some(seen);
        new
    }

    /// Logs a warning for each newly blocked revision.
    pub(super) fn log_new(&mut self, fleet: &Fleet, wall_time: WallTime) {
        for (group, blocked) in self.take_new(fleet, wall_time) {
            tracing::warn!(
                group = &*group,
                version = %format_args!("{}@{}", blocked.spec.configuration, blocked.spec.version),
                reason = &*ampora_redact::text(&blocked.reason()),
                "a revision is blocked: too many agents of the group failed with it"
            );
        }
    }
}
