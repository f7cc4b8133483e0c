//! `DeleteGroup`: removes a group. Its agents move to the next group that matches them.

use std::sync::Arc;

use super::Fleet;
use super::audit::Json;
use super::context::Context;
use crate::outcome::{Outcome, Rejection};
use crate::records::RolloutState;

impl Fleet {
    pub(super) fn delete_group(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        revision: Option<u64>,
    ) -> Result<Outcome, Rejection> {
        let group = self.group_at_revision(name, revision)?;
        cx.audit("group.delete", name, Json::from(&*group), Json::Null);
        self.remove_group(cx, name);
        self.end_rollout(cx, name, RolloutState::Cancelled, "the group was deleted");
        Ok(Outcome::Done)
    }
}
