//! Connected agents that have missed their heartbeats. Heartbeats are not replicated, so the node that holds an agent's
//! session reports when they stop.

use ampora_ids::Fence;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// Records that an agent has sent nothing for longer than its heartbeat window.
///
/// This only applies to agents that poll or normally send heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// The fence of the session in which the agent fell silent. The row has no meaning after this session has ended.
    pub fence: Fence,
    /// Wall time of the agent's last message, for display.
    pub since: WallTime,
    /// Whether the silence has lasted two heartbeat windows, so that the agent counts as disconnected instead of stale.
    pub is_long: bool,
}
