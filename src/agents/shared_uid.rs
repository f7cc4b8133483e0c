//! Explains configuration failures caused by a collector that shares its supervisor's uid.
//!
//! A collector that connects directly to the server does not report to its supervisor, which then
//! fails the configuration with a health timeout.

use ampora_proto::session::Report;
use ampora_proto::wire;

use super::agent::Agent;
use super::server::AgentServer;

/// The time for which a uid conflict is a plausible cause.
const RECENT_MS: u64 = 600_000;

/// The hint appended to the agent's error message.
const CAUSE: &str = " (another connection used the uid of this agent, probably its own collector: remove `server` of the \
    extension `opamp` from the configuration, so that the collector reports to its supervisor)";

/// Appends the hint to a reported failure if there was a recent uid conflict.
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
