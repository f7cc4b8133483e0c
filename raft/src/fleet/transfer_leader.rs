//! `TransferLeader`: records an operator's request to transfer leadership.
//!
//! The fleet does not change. The node that made the proposal carries out the transfer, unless the Raft term has
//! advanced past the term in the outcome.

use super::Fleet;
use super::audit::Json;
use super::context::Context;
use crate::ids::NodeId;
use crate::outcome::{Outcome, Rejection};

impl Fleet {
    /// Records a request to transfer leadership from the node `from` to the node `to`, or to any node if `to` is
    /// `None`.
    pub(super) fn transfer(
        &mut self,
        cx: &mut Context<'_>,
        from: Option<NodeId>,
        to: Option<NodeId>,
        term: u64,
    ) -> Result<Outcome, Rejection> {
        let is_unknown =
            |node: &NodeId| self.nodes.get(node).is_none() && self.peers.get(node).is_none();
        if let Some(unknown) = to.filter(is_unknown) {
            return Err(Rejection::UnknownNode(unknown));
        }
        if to.is_none() || to != from {
            let to_json = |node: Option<NodeId>| {
                let node = node.map_or(Json::Null, |node| Json::from(node.0));
                Json::object([("leader", node)])
            };
            let target = to.map_or_else(|| "any".to_owned(), |node| node.to_string());
            cx.audit("leader.transfer", &target, to_json(from), to_json(to));
        }
        Ok(Outcome::LeaderAsked { term })
    }
}
