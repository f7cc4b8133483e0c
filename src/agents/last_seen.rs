//! Tracks the time of an agent's last message and its message interval.

use std::time::Duration;

use ampora_base::telemetry::frames::MessageKind;
use ampora_proto::capabilities::agent::REPORTS_HEARTBEAT;
use ampora_proto::session::ConnectionKey;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{ReleaseReason, Transport};
use ampora_time::BootTime;

use super::agent::{Agent, ConnectionState};
use super::server::AgentServer;
use super::source::MessageSource;

/// Records the arrival of a message and updates whether heartbeats are expected.
///
/// `sequence` is the message's sequence number, or `None` if the message must not be used to measure the interval.
pub fn record(
    server: &AgentServer,
    uid: InstanceUid,
    state: &mut ConnectionState,
    source: &MessageSource,
    kind: MessageKind,
    sequence: Option<u64>,
    now: BootTime,
) {
    let wall_time = server.clock.wall_time();
    // A consecutive sequence number shows that the agent has not restarted, so even a long gap is a real interval.
    let last_sequence = state.session.last_sequence();
    let is_consecutive = sequence.is_some() && last_sequence.and_then(|last| last.checked_add(1)) == sequence;
    let previous_connection = std::mem::replace(&mut state.last_connection, source.connection());
    if is_consecutive && previous_connection == source.connection() {
        let silent_ms = match state.last_seen {
            BootTime::ZERO => estimate_silence_ms(server, uid),
            last_seen => now.ms_since(last_seen),
        };
        state.intervals.record(silent_ms);
    }
    state.last_seen = now;
    state.alive_at = now;
    state.seen_at = wall_time;
    state.heartbeat_count = state.heartbeat_count.saturating_add(u8::from(kind == MessageKind::Heartbeat));
    state.expects_heartbeats = source.transport() == Transport::Http
        || state.heartbeat_count >= 2
        || state.session.capabilities() & REPORTS_HEARTBEAT != 0;
}

/// For an agent whose session was released as lost, estimates how long it has been silent. Returns 0 for other agents.
fn estimate_silence_ms(server: &AgentServer, uid: InstanceUid) -> u64 {
    let view = server.consensus.view();
    let released = view.fleet.agent_record(uid).and_then(|record| record.released());
    let lost = released.filter(|released| released.reason == ReleaseReason::Lost);
    lost.map_or(0, |released| {
        // A silent agent's session is released after two heartbeat windows.
        let before_release_ms = server.settings.heartbeat_window_ms.saturating_mul(2);
        let since_release_ms = server.consensus.fleet_time().ms_since(released.at);
        since_release_ms.saturating_add(before_release_ms)
    })
}

/// Records a pong on the agent's socket.
pub fn record_pong(server: &AgentServer, agent: &Agent, connection: ConnectionKey) {
    let now = server.clock.boot_time();
    agent.with(|state| {
        let is_linked = state.ownership.uses(connection);
        if is_linked {
            state.alive_at = now;
        }
        // Pongs keep an agent from going stale only if no heartbeats are expected.
        if is_linked && !state.expects_heartbeats {
            state.last_seen = now;
        }
    });
}

/// Keeps a polling agent from going stale during a retry delay that the server requested
/// (C-306).
pub fn extend_deadline(server: &AgentServer, agent: &Agent, wait: Duration) {
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let until = server.clock.boot_time() + wait_ms;
    agent.with(|state| {
        if state.ownership.is_connected() && state.transport == Transport::Http {
            state.last_seen = state.last_seen.max(until);
        }
    });
}
