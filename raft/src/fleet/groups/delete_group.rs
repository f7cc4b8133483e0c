//! `DeleteGroup`: removes a group. Its agents move to the next group that matches them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::audit::Json;
use crate::fleet::context::Context;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::RolloutState;

/// Removes a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteGroup {
    /// The group.
    pub name: Arc<str>,
    /// The revision from `If-Match`.
    pub revision: Option<u64>,
}

impl Command for DeleteGroup {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    const LEVEL: u16 = 1;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { ref name, revision } = *self;
        let group = fleet.group_at_revision(name, revision)?;
        cx.audit("group.delete", name, Json::from(&*group), Json::Null);
        fleet.remove_group(cx, name);
        fleet.end_rollout(cx, name, RolloutState::Cancelled, "the group was deleted");
        Ok(())
    }
}
