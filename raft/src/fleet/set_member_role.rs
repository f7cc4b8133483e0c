//! `SetMemberRole`: stores the role (voter or learner) that an operator wants a member to have.
//!
//! The leader changes the membership accordingly, with separate Raft membership entries. Because the role is stored,
//! later leaders respect it too.

use super::Fleet;
use super::audit::Json;
use super::context::Context;
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};
use crate::records::{MemberNote, MemberRole};

impl Fleet {
    /// Sets the role. `old_role` is the role that the proposer read; it is only used for the audit record.
    pub(super) fn set_member_role(
        &mut self,
        cx: &mut Context<'_>,
        node: NodeId,
        old_role: MemberRole,
        role: MemberRole,
    ) -> Result<Outcome, Rejection> {
        if self.nodes.get(&node).is_none() && self.peers.get(&node).is_none() {
            return Err(Rejection::UnknownNode(node));
        }
        let (was_demoted, is_demoted) = (self.is_demoted(node), role == MemberRole::Learner);
        let to_json = |is_demoted: bool, role: MemberRole| {
            Json::object([
                ("held", Json::from(is_demoted)),
                ("role", Json::from(role.as_str())),
            ])
        };
        if old_role != role || was_demoted != is_demoted {
            let action = match role {
                MemberRole::Voter => "node.promote",
                MemberRole::Learner => "node.demote",
            };
            cx.audit(
                action,
                &node,
                to_json(was_demoted, old_role),
                to_json(is_demoted, role),
            );
        }
        if !is_demoted {
            self.drop_member_note(cx, node);
        } else if !was_demoted {
            self.put_member_note(cx, node, MemberNote::Held);
        }
        Ok(Outcome::Done)
    }
}
