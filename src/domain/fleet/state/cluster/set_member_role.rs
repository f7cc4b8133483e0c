//! `SetMemberRole`: stores the role (voter or learner) that an operator wants a member to have.
//!
//! The leader changes the membership accordingly, with separate Raft membership entries. Because the role is stored,
//! later leaders respect it too.

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{AuditAction, MemberNote, NodeRole};
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Sets the desired role of a member. The leader carries it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMemberRole {
    pub node: NodeId,
    /// The role that the proposer read, for the audit record.
    pub before: NodeRole,
    /// The new role.
    pub role: NodeRole,
}

impl Command for SetMemberRole {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let Self { node, before, role } = *self;
        if fleet.nodes.get(&node).is_none() && fleet.peers.get(&node).is_none() {
            return Err(Rejection::UnknownNode(node));
        }
        let was_demoted = fleet.is_demoted(node);
        let is_demoted = role == NodeRole::Learner;
        let to_json = |is_demoted: bool, role: NodeRole| {
            Json::object([("demoted", Json::from(is_demoted)), ("role", Json::from(role.as_str()))])
        };
        if before != role || was_demoted != is_demoted {
            let action = match role {
                NodeRole::Voter => AuditAction::NodePromote,
                NodeRole::Learner => AuditAction::NodeDemote,
            };
            cx.audit(action, &node, to_json(was_demoted, before), to_json(is_demoted, role));
        }
        if !is_demoted {
            fleet.member_notes.remove(cx, &node);
        } else if !was_demoted {
            fleet.member_notes.put(cx, node, MemberNote::Demoted);
        }
        Ok(())
    }
}
