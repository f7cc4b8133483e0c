//! The invariant `bounded`: every queue, buffer and collection has a limit.
//!
//! Each component has tests for its own limits. This check detects leaks that stay below those limits: data left over
//! from finished connections, calls, delivery state changes (marks) and log entries. Its thresholds are the sizes
//! expected for this small fleet under faults, because a one-minute run would never reach the much larger production
//! limits.

use ampora_ids::NodeId;

use crate::trace::Trace;

/// Calls between nodes that wait for a response. Each node waits for a few responses from every other node.
const CALLS_MAX: usize = 2_000;

/// Agents in a registry: those of the run, and a few extra while agents change their instance UID.
const AGENTS_MAX: usize = 64;

/// Timers: one for each agent, and outdated ones until they fire.
const TIMERS_MAX: usize = 1_000;

/// Agents that must still be asked for their full state, each once.
const DEFERRED_MAX: usize = AGENTS_MAX;

/// Delivery marks that wait for the log: one or two dispatches to all agents.
const MARKS_MAX: usize = 500;

/// Session changes that wait for the log while there is no leader.
const CHANGES_MAX: usize = 500;

/// Messages that a process has not read yet. The inbox fills up while the process is paused, and further messages are
/// lost.
const INBOX_MAX: usize = 4_096;

/// Tasks: singleton tasks, connections and calls.
const TASKS_MAX: usize = 1_000;

/// Unflushed batches of the store during the longest stall of the disk.
const UNFLUSHED_MAX: usize = 2_000;

/// Log entries: 100 (the log's limit) found at startup, 100 appended since then, and 300 that arrive while a snapshot
/// waits for a stalled disk.
const ENTRIES_MAX: usize = 100 + 100 + 300;

/// The sizes of all collections of a node.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// The node.
    pub node: NodeId,
    /// Calls that wait for a response, in the whole network.
    pub calls: usize,
    /// Agents in the registry.
    pub agents: usize,
    /// Timers of sessions.
    pub timers: usize,
    /// Agents that must be asked for their full state.
    pub deferred: usize,
    /// Delivery marks that wait for the log.
    pub marks: usize,
    /// Session changes that wait for the log.
    pub changes: usize,
    /// Unread messages from other nodes.
    pub inbox: usize,
    /// Tasks of the machine.
    pub tasks: usize,
    /// Batches that a crash could lose.
    pub unflushed: usize,
    /// Entries in the log.
    pub entries: usize,
}

pub(super) fn check(trace: &Trace, sizes: &Sizes) {
    let limits = [
        ("calls", sizes.calls, CALLS_MAX),
        ("agents", sizes.agents, AGENTS_MAX),
        ("timers", sizes.timers, TIMERS_MAX),
        ("agents to ask", sizes.deferred, DEFERRED_MAX),
        ("marks", sizes.marks, MARKS_MAX),
        ("session changes", sizes.changes, CHANGES_MAX),
        ("messages", sizes.inbox, INBOX_MAX),
        ("tasks", sizes.tasks, TASKS_MAX),
        ("unflushed batches", sizes.unflushed, UNFLUSHED_MAX),
        ("entries", sizes.entries, ENTRIES_MAX),
    ];
    for (name, count, limit) in limits {
        if count > limit {
            trace.violation("bounded", format_args!("{count} {name} exceed the limit of {limit}: {sizes:?}"));
        }
    }
}
