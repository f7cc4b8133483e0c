//! Tracks the time of an agent's last message and its message interval.

use ampora_proto::capabilities::agent::REPORTS_HEARTBEAT;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{ReleaseReason, Transport};

use super::agent::Agent;
use super::exchange::MessageSource;
use super::server::AgentServer;
use crate::telemetry::frames::MessageKind;

/// Records the arrival of a message and updates whether heartbeats are expected.
pub fn record(
    server: &AgentServer,
    agent: &Agent,
    source: &MessageSource,
    kind: MessageKind,
    sequence: u64,
) {
    let now_ms = server.clock.boot_ms();
    let wall_ms = server.clock.wall_ms();
    agent.with(|state| {
        // A consecutive sequence number shows that the process kept running, however long the gap.
        let last = state.session.last_sequence();
        let is_consecutive = last.is_some_and(|last| last.checked_add(1) == Some(sequence));
        let before = std::mem::replace(&mut state.last_connection, source.connection);
        if is_consecutive && before == source.connection {
            let silent_ms = match state.last_seen_ms {
                0 => away_ms(server, agent.uid),
                last_seen_ms => now_ms.saturating_sub(last_seen_ms),
            };
            state.intervals.record(silent_ms);
        }
        state.last_seen_ms = now_ms;
        state.alive_ms = now_ms;
        state.seen_wall_ms = wall_ms;
        state.empty_messages = state
            .empty_messages
            .saturating_add(u8::from(kind == MessageKind::Heartbeat));
        state.heartbeats = source.transport == Transport::Http
            || state.empty_messages >= 2
            || state.session.capabilities() & REPORTS_HEARTBEAT != 0;
    });
}

/// Estimates the silence of an agent whose session was released as lost; 0 for other agents.
fn away_ms(server: &AgentServer, uid: InstanceUid) -> u64 {
    let view = server.consensus.view();
    let released = view
        .fleet
        .agent_record(uid)
        .and_then(|record| record.released);
    let lost = released.filter(|released| released.reason == ReleaseReason::Lost);
    lost.map_or(0, |released| {
        let waited_ms = server.settings.heartbeat_window_ms.saturating_mul(2);
        let since_ms = server
            .consensus
            .fleet_time_ms()
            .saturating_sub(released.at_ms);
        since_ms.saturating_add(waited_ms)
    })
}
