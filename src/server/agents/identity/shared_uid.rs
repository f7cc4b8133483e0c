//! Reports agents that share an instance UID, both in the node's log and in the error message of a failed
//! configuration.
//!
//! A common cause is a collector that connects directly to the server with its supervisor's uid. The collector then
//! sends no health reports to the supervisor, which times out and reports the configuration as failed.

use ampora_ids::InstanceUid;
use ampora_proto::session::Report;
use ampora_proto::wire;
use ampora_time::BootTime;

use crate::node::LocalNode;
use crate::reports::convert;
use crate::sessions::agent::ConnectionState;
use crate::sessions::source::MessageSource;

/// How long after a uid conflict a failed configuration is attributed to that conflict.
const RECENT_CONFLICT_MS: u64 = 600_000;

/// The hint appended to the agent's error message.
const CONFLICT_HINT: &str = " (another connection used the uid of this agent, probably its own collector: remove `server` of the \
    extension `opamp` from the configuration, so that the collector reports to its supervisor)";

/// Appends the hint to a reported failure if there was a recent uid conflict.
pub fn append_conflict_hint(node: &LocalNode, state: &ConnectionState, report: &mut Report) {
    let Some(status) = &mut report.remote_config_status else {
        return;
    };
    if status.status() != wire::RemoteConfigStatuses::Failed {
        return;
    }
    let now = node.clock.boot_time();
    let is_recent = |at: BootTime| now.ms_since(at) < RECENT_CONFLICT_MS;
    let conflict = state.conflict.as_ref();
    if conflict.is_some_and(|conflict| conflict.shared_at.is_some_and(is_recent)) {
        status.error_message.push_str(CONFLICT_HINT);
    }
}

/// Logs the name and address of an agent whose duplicate uid was replaced, once its description arrives.
pub fn log_uid_replaced(
    uid: InstanceUid,
    state: &mut ConnectionState,
    source: &MessageSource,
    description: &wire::AgentDescription,
) {
    let conflict = state.conflict.as_mut();
    let Some(shared_uid) = conflict.and_then(|conflict| conflict.former_uid.take()) else {
        return;
    };
    tracing::warn!(
        agent.id = %uid,
        agent.name = convert::description(uid, description).name(),
        client = source.client.map(tracing::field::display),
        shared.id = %shared_uid,
        "an agent used the uid of another one and now has its own: remove the stored uid from their image"
    );
}

/// Logs that polling agents share a uid and cannot be told apart.
pub fn log_indistinguishable_agents(node: &LocalNode, uid: InstanceUid) {
    tracing::warn!(
        agent.id = %uid,
        agent.name = &*agent_name(node, uid),
        "several processes with equal descriptions seem to poll with one uid, so changes may not reach all of them: \
         give each its own instance uid or host.name"
    );
}

fn agent_name(node: &LocalNode, uid: InstanceUid) -> std::sync::Arc<str> {
    let view = node.consensus.view();
    let record = view.fleet.agent(uid);
    record.map(|record| record.description.name().into()).unwrap_or_default()
}
