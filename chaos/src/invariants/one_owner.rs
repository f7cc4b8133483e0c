//! The invariant `one_owner`: at most one live node acts for an agent, and an operation with an outdated fence never
//! takes effect.
//!
//! A *fence* is a number that increases with each new owner of an agent. An *epoch* is a number that increases each
//! time a node registers.
//!
//! In the log, the fence of an agent never decreases. A node's batch of operations takes effect only if the node's
//! epoch is still live when the batch is applied.
//!
//! For messages to agents, the check runs at the moment of sending. The node must have a session and a valid
//! lease, and must not have applied an entry that ends the session. It does not matter whether another node has
//! claimed the agent in an entry that this node has not applied yet. A stale owner may act for the rest of its lease,
//! and the fence rejects its results. Once the end of an epoch is committed, the node's lease must have expired, even
//! if the node has not applied that entry yet. This holds only if clocks are within the drift bound.
use std::collections::BTreeMap;

use ampora_agents::server::AgentServer;
use ampora_fleet::rows::Row;
use ampora_fleet::state::Fleet;
use ampora_ids::{Fence, InstanceUid};

use super::RowChange;
use crate::trace::Trace;

/// The newest fence of each agent.
#[derive(Debug, Default)]
pub(super) struct Check {
    newest: BTreeMap<InstanceUid, Fence>,
}

impl Check {
    pub(super) fn on_row_changed(&mut self, changed: &RowChange<'_>) {
        if let Some(Row::Agent(agent)) = &changed.after
            && let Some(session) = agent.session
        {
            let newest = self.newest.entry(agent.uid).or_insert(session.fence);
            if session.fence < *newest {
                changed
                    .trace
                    .violation("one_owner", format_args!("{} goes back from {newest} to {}", agent.uid, session.fence));
            }
            *newest = session.fence.max(*newest);
        }
        if let (Some(Row::Node(before)), Some(Row::Node(after))) = (&changed.before, &changed.after)
            && before.batch != after.batch
            && before.epoch == after.epoch
            && !before.live
        {
            changed.trace.violation(
                "one_owner",
                format_args!("a batch of n{} in epoch {} that is over took effect", after.id, after.epoch),
            );
        }
    }
}

/// Checks a request that a node sends to an agent. `newest` is the fleet of the node that has applied most entries.
pub(super) fn check_instruction(
    trace: &Trace,
    server: &AgentServer,
    uid: InstanceUid,
    newest: &Fleet,
    drift_in_bound: bool,
) {
    let (node, epoch) = (server.node.id, server.node.liveness.epoch());
    let agent = server.sessions.registry.get(uid);
    let Some(fence) = agent.and_then(|agent| agent.fence()) else {
        let message = format_args!("n{node} acts for {uid} without a session");
        return trace.violation("one_owner", message);
    };
    if !server.node.may_act() {
        let message = format_args!("n{node} acts for {uid} past its lease");
        return trace.violation("one_owner", message);
    }
    let local_view = server.node.consensus.view();
    let session = local_view.fleet.agent_record(uid).and_then(|record| local_view.fleet.valid_session(record));
    let has_valid_session =
        session.is_some_and(|session| (session.node, session.epoch, session.fence) == (node, epoch, fence));
    if !has_valid_session {
        trace.violation(
            "one_owner",
            format_args!(
                "n{node} acts for {uid} under {fence}, although it knows that the session has ended: {session:?}"
            ),
        );
    }
    let live = newest.node(node).is_some_and(|record| record.live && record.epoch == epoch);
    if drift_in_bound && !live {
        trace.violation("one_owner", format_args!("n{node} acts for {uid} in epoch {epoch}, whose end is committed"));
    }
}
