//! Why a configuration failed on an agent whose uid another connection uses.
//!
//! A collector that connects here by itself, with the uid of its supervisor, tells that supervisor nothing, which then
//! reports that the collector was not healthy in time.

use ampora_proto::session::Report;
use ampora_proto::wire;

use super::agent::Agent;
use super::server::AgentServer;

/// What was seen longer ago does not explain a failure.
const RECENT_MS: u64 = 600_000;

/// Is added to what the agent reports.
const CAUSE: &str = " (another connection used the uid of this agent, probably its own collector: remove `server` of the \
    extension `opamp` from the configuration, so that the collector reports to its supervisor)";

/// Adds the cause to a failure that is reported, if it was seen here.
pub fn explain(server: &AgentServer, agent: &Agent, report: &mut Report) {
    let Some(status) = &mut report.remote_config_status else {
        return;
    };
    if status.status() != wire::RemoteConfigStatuses::Failed {
        return;
    }
    let now_ms = server.clock.boot_ms();
    let is_recent = |at_ms: u64| now_ms.saturating_sub(at_ms) < RECENT_MS;
    if agent.with(|state| state.shared_ms.is_some_and(is_recent)) {
        status.error_message.push_str(CAUSE);
    }
}
