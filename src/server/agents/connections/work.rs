//! Prices the work that agents cause, so that teams share the processors fairly.

use ampora_base::net::limits::QuotaKey;

use crate::server::AgentServer;

/// The work that a message causes beside its content, as an amount of input; see [`SharedWork`]. These prices come from
/// `load shares --attacks`, and include the work of the log, the index and the history.
///
/// [`SharedWork`]: ampora_base::net::limits::SharedWork
pub(super) const MESSAGE_WORK_BYTES: usize = 768;

/// The same for a poll.
pub(super) const POLL_WORK_BYTES: usize = 2 * 1024;

/// The same for opening and closing a socket.
pub(super) const SOCKET_WORK_BYTES: usize = 16 * 1024;

/// The same for the first message of an agent on a socket, which causes a claim.
pub(super) const ARRIVAL_WORK_BYTES: usize = 24 * 1024;

/// A socket is charged for its work in steps of this size, so that nearly no heartbeat takes a lock for it.
pub(super) const WORK_STEP_BYTES: usize = 16 * 1024;

/// Charges work, and waits while its team is beyond its share of the processors.
pub(super) async fn wait_for_turn(server: &AgentServer, quota_key: QuotaKey, bytes: usize) {
    let pause = server.sessions.work.charge(&quota_key, bytes, server.node.clock.boot_time());
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}
