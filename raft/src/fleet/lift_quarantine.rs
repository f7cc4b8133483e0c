//! `LiftQuarantine`: allows a version that was blocked after too many failures to be offered again.
//!
//! The new rollout starts with a small first batch of agents, even if the group normally updates all agents at once.

use std::sync::Arc;

use super::Fleet;
use super::audit::Json;
use super::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::records::{Candidate, Group};

impl Fleet {
    pub(super) fn lift_quarantine(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        revision: Option<u64>,
    ) -> Result<Outcome, Rejection> {
        let stored = self.group_at_revision(name, revision)?;
        let old_target = self.target_version(&stored).cloned();
        let mut rollout = self.rollout_of(name);
        if rollout.quarantined.is_empty() {
            return Err(Rejection::NothingQuarantined(Arc::clone(name)));
        }
        let assignment = stored.assignment.as_ref();
        let next = assignment.and_then(|assignment| assignment.next.as_ref());
        let retried = next.filter(|next| {
            let mut quarantined = rollout.quarantined.iter();
            quarantined.any(|entry| entry.version.hash == next.hash)
        });
        if let Some(version) = retried {
            rollout.candidate = Some(Candidate::new(version.hash));
        }
        rollout.quarantined.clear();
        let group = self.record_operator_change(cx, "group.lift", &stored, (*stored).clone());
        self.put_rollout(cx, rollout);
        self.record_target_change(cx, Some(&stored), old_target, &group);
        Ok(Outcome::Group {
            group,
            created: false,
        })
    }

    /// Stores a group that an operator changed, gives it a new revision, and writes the audit record.
    pub(super) fn record_operator_change(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        before: &Group,
        group: Group,
    ) -> Arc<Group> {
        let group = Arc::new(Group {
            revision: cx.index,
            changed_ms: cx.wall_ms,
            changed_by: Arc::clone(cx.actor),
            ..group
        });
        cx.audit(action, &group.name, Json::from(before), Json::from(&*group));
        self.put_group_record(cx, Arc::clone(&group));
        group
    }
}
