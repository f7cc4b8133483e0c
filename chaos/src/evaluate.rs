//! Evaluates a run: checks the sizes of the nodes' collections every half second, determines whether everything has
//! recovered, and checks the result at the end.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::NodeId;
use ampora_raft::{RowStore, View};
use ampora_time::Clock;

use crate::handle::NodeHandle;
use crate::invariants::Sizes;
use crate::invariants::liveness::{self, ClusterState};
use crate::machine::Machine;
use crate::world::World;

impl World {
    /// Records the state of each node and checks the sizes of its collections.
    pub(crate) fn inspect(&self) {
        for (handle, machine) in self.handles.iter().zip(&self.machines) {
            self.inspect_node(handle, machine);
        }
    }

    fn inspect_node(&self, handle: &NodeHandle, machine: &Machine) {
        let Some(consensus) = handle.consensus() else {
            return;
        };
        let status = consensus.status();
        let (rows, server) = handle.with(|process| (process.rows.clone(), process.server.clone()));
        if let Some(rows) = rows {
            let durable = rows.durable_index();
            self.oracle.check_purge(handle.node, status.purged_index, durable);
        }
        let Some(server) = server else {
            return;
        };
        self.trace.note(
            &handle.name(),
            format_args!(
                "term {} leader {:?} log {} committed {} applied {} boot {}",
                status.term,
                status.leader.map(|leader| leader.0),
                status.last_log_index,
                status.committed_index,
                status.applied_index,
                handle.clocks().boot_time().as_ms(),
            ),
        );
        let inbox = handle.with(|process| process.inbox.clone());
        let entries = status.last_log_index.saturating_sub(status.purged_index);
        let sizes = Sizes {
            node: handle.node,
            calls: self.network.calls(),
            agents: server.sessions.registry.uids().len(),
            timers: server.sessions.timers.lock().len(),
            deferred: server.sessions.full_states.deferred_len(),
            marks: server.offers.pending_marks.backlog_len(),
            changes: server.reports.batches.backlog_len(),
            inbox: inbox.map_or(0, |inbox| inbox.max_capacity() - inbox.capacity()),
            tasks: machine.tasks(),
            unflushed: machine.disk.unflushed(),
            entries: usize::try_from(entries).unwrap_or(usize::MAX),
        };
        self.oracle.check_sizes(&sizes);
    }

    fn views(&self) -> Vec<(NodeId, Arc<View>)> {
        let views = self.handles.iter().map(|handle| {
            let consensus = handle.consensus()?;
            Some((handle.node, consensus.view()))
        });
        views.flatten().collect()
    }

    fn first_problem(&self) -> Option<String> {
        if !self.clients.have_faults_ended() {
            return Some("faults are still being injected".to_owned());
        }
        for consensus in self.handles.iter().filter_map(NodeHandle::consensus) {
            let status = consensus.status();
            if status.voters.len() < self.machines.len() {
                return Some(format!("n{} has the voters {:?}", status.node, status.voters));
            }
        }
        let leaders: BTreeSet<_> =
            self.handles.iter().filter_map(|handle| Some(handle.consensus()?.status().leader)).collect();
        liveness::first_problem(&ClusterState {
            nodes: self.machines.len(),
            views: &self.views(),
            leaders: &leaders,
            agents: &self.clients.agents.lock(),
            bad: &self.oracle.bad_hashes(),
        })
    }

    /// Returns whether everything has recovered.
    pub(crate) fn has_recovered(&self) -> bool {
        self.first_problem().is_none()
    }

    /// Checks the result of a finished run.
    pub(crate) fn evaluate(&self) {
        if let Some(first_problem) = self.first_problem() {
            self.trace.violation("liveness", format_args!("{first_problem}"));
        }
        self.oracle.check_at_end(&self.views());
        let (lines, hash) = self.trace.summary();
        let index = self.views().first().map_or(0, |(_, view)| view.applied_index);
        self.trace.note("world", format_args!("ends at {index} after {lines} lines, {hash:016x}"));
    }
}
