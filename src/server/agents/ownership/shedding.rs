//! Closes the sockets of agents while this node has no liveness lease, so that they can reach a node that has one.
//!
//! A node cannot tell whether it is cut off, or the whole quorum is lost. In the second case every reconnect is in vain, so a
//! connection is kept the longer, the later in the outage it was opened. See `docs/adr/2027-01-01-reachability.md`.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::log_limiter::FOR_TEN_SECONDS;
use tokio_util::sync::CancellationToken;

use crate::sessions::Sessions;
use crate::sessions::agent::ConnectionState;

/// The interval between checks.
const PERIOD: Duration = Duration::from_secs(1);

/// The number of checks over which the agents of a large node are spread, so that the other nodes can admit them.
const SPREAD_CHECKS: usize = 60;

/// The number of agents that one check may disconnect however small the node is.
const AGENTS_PER_CHECK_MIN: usize = 100;

/// Watches the lease and closes sockets, until `stop` is cancelled.
pub async fn drive(sessions: Arc<Sessions>, stop: CancellationToken) {
    let mut agents_per_check = AGENTS_PER_CHECK_MIN;
    while stop.run_until_cancelled(tokio::time::sleep(PERIOD)).await.is_some() {
        let node = &sessions.node;
        let now = node.clock.boot_time();
        if node.liveness.note_outage(now).is_none() {
            agents_per_check = AGENTS_PER_CHECK_MIN.max(sessions.registry.count() / SPREAD_CHECKS);
            continue;
        }
        let must_move = |state: &mut ConnectionState| {
            state.socket.as_ref().is_some_and(|socket| node.liveness.should_shed(socket.opened_at, now))
        };
        let mut agents = 0;
        for agent in sessions.registry.select(must_move).take(agents_per_check) {
            agent.with(|state| state.socket.iter().for_each(|socket| socket.shed()));
            agents += 1;
        }
        if agents > 0 {
            tracing::warn!(
                suppressed = FOR_TEN_SECONDS,
                agents,
                "this node has no liveness lease: it disconnects agents, so that they can reach another node"
            );
        }
    }
}
