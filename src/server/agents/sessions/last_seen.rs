//! Tracks the time of an agent's last message and its message interval.

use std::time::Duration;

use ampora_base::observability::frames::MessageKind;
use ampora_fleet::records::{ReleaseReason, Transport};
use ampora_ids::InstanceUid;
use ampora_proto::capabilities::agent::REPORTS_HEARTBEAT;
use ampora_proto::session::ConnectionKey;
use ampora_time::BootTime;

use super::agent::{Agent, ConnectionState};
use super::source::MessageSource;
use crate::node::LocalNode;

/// Records the arrival of a message.
///
/// `sequence` is the message's sequence number, or `None` if the message must not be used to measure the interval.
pub fn record(
    node: &LocalNode,
    uid: InstanceUid,
    state: &mut ConnectionState,
    source: &MessageSource,
    sequence: Option<u64>,
    now: BootTime,
) {
    let wall_time = node.clock.wall_time();
    // A consecutive sequence number shows that the agent has not restarted, so even a long gap is a real interval.
    let last_sequence = state.session.last_sequence();
    let is_consecutive = sequence.is_some() && last_sequence.and_then(|last| last.checked_add(1)) == sequence;
    let previous_connection = std::mem::replace(&mut state.last_connection, source.connection());
    if is_consecutive && previous_connection == source.connection() {
        let silent_ms = match state.last_seen {
            BootTime::ZERO => estimate_silence_ms(node, uid),
            _ => now.ms_since(state.silent_since()),
        };
        state.intervals.record(silent_ms);
    }
    state.last_seen = now;
    state.seen_at = wall_time;
}

/// Updates whether heartbeats are expected, after a message with these `capabilities`. They are 0 if unchanged.
pub fn update_expectation(state: &mut ConnectionState, source: &MessageSource, kind: MessageKind, capabilities: u64) {
    // The session has not seen the message yet, and it may be the agent's last.
    let capabilities = if capabilities == 0 { state.session.capabilities() } else { capabilities };
    state.heartbeat_count = state.heartbeat_count.saturating_add(u8::from(kind == MessageKind::Heartbeat));
    state.expects_heartbeats =
        source.transport() == Transport::Http || state.heartbeat_count >= 2 || capabilities & REPORTS_HEARTBEAT != 0;
}

/// For an agent whose session was released as lost, estimates how long it has been silent. Returns 0 for other agents.
fn estimate_silence_ms(node: &LocalNode, uid: InstanceUid) -> u64 {
    let view = node.consensus.view();
    let released = view.fleet.agent_record(uid).and_then(|record| record.released());
    let lost = released.filter(|released| released.reason == ReleaseReason::Lost);
    lost.map_or(0, |released| {
        // A silent agent's session is released after two heartbeat windows.
        let before_release_ms = node.settings.heartbeat_window_ms.saturating_mul(2);
        let since_release_ms = node.consensus.fleet_time().ms_since(released.at);
        since_release_ms.saturating_add(before_release_ms)
    })
}

/// Whether an agent no longer uses the socket `connection`, or has missed its heartbeats for two windows.
pub fn has_left_socket(node: &LocalNode, agent: &Agent, connection: ConnectionKey) -> bool {
    let now = node.clock.boot_time();
    agent.with(|state| {
        let window_ms = state.intervals.window_ms(node.settings.heartbeat_window_ms);
        let is_silent = now.ms_since(state.last_seen) > window_ms.saturating_mul(2);
        !state.ownership.uses(connection) || state.expects_heartbeats && is_silent
    })
}

/// Keeps a polling agent from going stale during a retry delay that the server requested
/// (C-306).
pub fn extend_deadline(node: &LocalNode, agent: &Agent, wait: Duration) {
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let until = node.clock.boot_time() + wait_ms;
    agent.with(|state| {
        if state.ownership.is_connected() && state.transport == Transport::Http {
            state.last_seen = state.last_seen.max(until);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestAgent, TestNodes, run};

    #[test]
    fn the_first_message_starts_the_heartbeat_window_and_pongs_count_only_without_heartbeats() {
        run(async {
            let nodes = TestNodes::start(1).await;
            let server = nodes.node(1);
            let (mut beating, mut quiet) = (TestAgent::new(server, 1, 1), TestAgent::new(server, 2, 2));
            beating.capabilities |= REPORTS_HEARTBEAT;
            beating.connect().await;
            quiet.connect().await;
            nodes.freeze_clock();
            nodes.advance(3 * server.node.settings.heartbeat_window_ms);
            for (client, is_dead) in [(beating, true), (quiet, false)] {
                client.wake.record_pong(None, server.node.clock.boot_time());
                let presence = server.sessions.presence(client.uid).unwrap();
                assert_eq!((presence.expects_heartbeats, presence.silent_ms > 0), (is_dead, is_dead));
                let agent = server.sessions.registry.get(client.uid).unwrap();
                assert_eq!(has_left_socket(&server.node, &agent, client.source.connection()), is_dead);
            }
        });
    }
}
