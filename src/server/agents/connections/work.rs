//! Estimates the CPU cost of what agents do, so that teams share the processors fairly.

use ampora_base::net::limits::QuotaKey;

use crate::server::AgentServer;

/// The fixed cost of a message, expressed as the number of input bytes that take as long to process; see
/// [`SharedWork`]. These costs were measured with `load shares --attacks`, and include the work of the Raft log, the
/// index and the history.
///
/// [`SharedWork`]: ampora_base::net::limits::SharedWork
pub(super) const MESSAGE_WORK_BYTES: usize = 768;

/// The fixed cost of a poll.
pub(super) const POLL_WORK_BYTES: usize = 2 * 1024;

/// The cost of opening and closing a socket.
pub(super) const SOCKET_WORK_BYTES: usize = 16 * 1024;

/// The cost of an agent's first message on a socket, which causes a claim.
pub(super) const ARRIVAL_WORK_BYTES: usize = 24 * 1024;

/// A socket's work is charged in steps of this size, so that most heartbeats take no lock for it.
pub(super) const WORK_STEP_BYTES: usize = 16 * 1024;

/// Charges work to `quota_key`, and sleeps if its team has exceeded its share of the processors.
pub(super) async fn wait_for_turn(server: &AgentServer, quota_key: QuotaKey, bytes: usize) {
    let pause = server.sessions.work.charge(&quota_key, bytes, server.node.clock.boot_time());
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}
