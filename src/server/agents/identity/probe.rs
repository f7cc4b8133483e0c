//! Finds out whether an agent that has taken a uid to another node is alive.
//!
//! A lost session does not show that two agents share the uid, because the other node may have claimed it for a socket
//! that the same agent has already left. An agent therefore gets a new uid only after the other socket has answered a
//! ping that was sent after the takeover.

use std::sync::Arc;
use std::time::Duration;

use ampora_cluster::peer::ProbeResult;
use ampora_ids::{InstanceUid, NodeId};
use ampora_proto::identity::GRACE_MS;
use ampora_time::BootTime;

use crate::node::LocalNode;
use crate::sessions::Sessions;
use crate::sessions::source::MessageSource;

/// The pause before each call to the owner. The first pause lets an agent that is moving between nodes close its old
/// socket. The others add up to the time that the owner's socket has to answer a ping.
const PAUSES_MS: [u64; 4] = [GRACE_MS, 100, 400, 2_500];

/// The time that the owner has to answer one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the new owner of `uid`, in the background, whether its agent is alive. The agent on `source` lost the session
/// to that owner at `since`.
pub(crate) fn start(sessions: &Arc<Sessions>, source: &MessageSource, uid: InstanceUid, since: BootTime) {
    sessions.node.tasks.spawn(run(sessions.clone(), source.clone(), uid, since));
}

async fn run(sessions: Arc<Sessions>, source: MessageSource, uid: InstanceUid, since: BootTime) {
    let owner = || sessions.node.owned_elsewhere(uid).map(|session| session.node);
    let is_alive = match owner() {
        Some(node) => {
            let answer = ask(&sessions.node, node, uid, since).await;
            // The answer of an earlier owner says nothing about the agent that holds the uid now.
            if owner().is_none_or(|owner| owner == node) { answer } else { None }
        }
        None => Some(false),
    };
    if let Some(agent) = sessions.registry.get(uid) {
        agent.lock().holder.record_probe(source.connection(), is_alive, sessions.node.clock.boot_time());
    }
    if is_alive.is_some() {
        // The result takes effect with the next message or pong on this socket, so provoke one.
        source.ping();
    }
}

/// Returns whether the agent of `owner` is alive, or `None` if only its next message can tell. The agent of an
/// unreachable node does not count as alive.
async fn ask(node: &LocalNode, owner: NodeId, uid: InstanceUid, since: BootTime) -> Option<bool> {
    for pause_ms in PAUSES_MS {
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        let Some(remote_nodes) = node.remote_nodes.get() else {
            break;
        };
        let within_ms = node.clock.boot_time().ms_since(since);
        match remote_nodes.probe(owner, uid, within_ms, CALL_TIMEOUT).await {
            Ok(ProbeResult::Alive) => return Some(true),
            Ok(ProbeResult::Undecided) => return None,
            Ok(ProbeResult::Silent) => {}
            Err(error) => tracing::debug!(peer.id = owner.0, %error, "the owner did not answer a probe"),
        }
    }
    Some(false)
}

/// Tells another node whether an agent has proven to be alive in the last `within_ms`. If it has not, pings its socket.
pub fn answer(sessions: &Sessions, uid: InstanceUid, within_ms: u64) -> ProbeResult {
    let Some(agent) = sessions.registry.get(uid) else {
        return ProbeResult::Silent;
    };
    let now = sessions.node.clock.boot_time();
    let is_recent = |at: BootTime| at != BootTime::ZERO && now.ms_since(at) <= within_ms;
    let state = agent.lock();
    if !state.ownership.is_connected() {
        ProbeResult::Silent
    } else if is_recent(state.proven_at) {
        ProbeResult::Alive
    } else if state.socket.as_ref().is_none_or(|socket| is_recent(socket.answered_ping())) {
        ProbeResult::Undecided
    } else {
        state.ping();
        ProbeResult::Silent
    }
}

#[cfg(test)]
mod tests;
