//! `LiftQuarantine`: allows a version that was blocked after too many failures to be offered again.
//!
//! The new rollout starts with a small first batch of agents, even if the group normally updates all agents at once.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::outcome::{Rejection, StoredGroup};
use crate::proposal::{Command, ProposerKind};
use crate::records::{Candidate, Group};

/// Offers the quarantined version of a group again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiftQuarantine {
    /// The group.
    pub name: Arc<str>,
    /// The revision from `If-Match`.
    pub revision: Option<u64>,
}

impl Command for LiftQuarantine {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = StoredGroup;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<StoredGroup, Rejection> {
        let Self { ref name, revision } = *self;
        let stored = fleet.group_at_revision(name, revision)?;
        let old_target = fleet.target_version(&stored).cloned();
        let mut rollout = fleet.rollout_of(name);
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
        let group = fleet.record_operator_change(cx, "group.lift", &stored, (*stored).clone());
        fleet.put_rollout(cx, rollout);
        fleet.record_target_change(cx, Some(&stored), old_target, &group);
        Ok(StoredGroup::new(&group, false))
    }
}

impl Fleet {
    /// Stores a group that an operator changed, gives it a new revision, and writes the audit record.
    pub(in crate::fleet) fn record_operator_change(
        &mut self,
        cx: &mut Context<'_>,
        action: &'static str,
        before: &Group,
        group: Group,
    ) -> Arc<Group> {
        let group =
            Arc::new(Group { revision: cx.index, changed_at: cx.wall_time, changed_by: Arc::clone(cx.actor), ..group });
        cx.audit(action, &group.name, Json::from(before), Json::from(&*group));
        self.put_group_record(cx, Arc::clone(&group));
        group
    }
}
