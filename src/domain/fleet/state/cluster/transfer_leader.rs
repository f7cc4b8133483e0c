//! `TransferLeader`: records an operator's request to transfer leadership.
//!
//! The fleet does not change. The node that made the proposal carries out the transfer, unless the Raft term has
//! advanced past the term in the outcome.

use ampora_ids::NodeId;
use serde::{Deserialize, Serialize};

use crate::outcome::{Rejection, RequestedTransfer};
use crate::proposal::{Command, ProposerKind};
use crate::records::AuditAction;
use crate::state::Fleet;
use crate::state::audit::Json;
use crate::state::context::Context;

/// Records a transfer of leadership. The node that proposed it carries it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferLeader {
    /// The previous leader, for the audit record.
    pub before: Option<NodeId>,
    /// The new leader; `None` for the member with the most complete Raft log.
    pub to: Option<NodeId>,
    /// The term that the proposer read. The transfer is not carried out in a later term.
    pub term: u64,
}

impl Command for TransferLeader {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = RequestedTransfer;

    /// Records a request to transfer leadership from the node `before` to the node `to`, or to any node if `to` is
    /// `None`.
    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<RequestedTransfer, Rejection> {
        let Self { before: from, to, term } = *self;
        let is_unknown = |node: &NodeId| fleet.nodes.get(node).is_none() && fleet.peers.get(node).is_none();
        if let Some(unknown) = to.filter(is_unknown) {
            return Err(Rejection::UnknownNode(unknown));
        }
        if to.is_none() || to != from {
            let to_json = |node: Option<NodeId>| {
                let node = node.map_or(Json::Null, |node| Json::from(node.0));
                Json::object([("leader", node)])
            };
            let target = to.map_or_else(|| "any".to_owned(), |node| node.to_string());
            cx.audit(AuditAction::LeaderTransfer, &target, to_json(from), to_json(to));
        }
        Ok(RequestedTransfer { term })
    }
}
