//! Simulates operational accidents, called *drills*: a restored disk, a copied disk, new addresses, and a node whose
//! clock is wrong by weeks.
//!
//! A cluster tolerates one of these at a time, but not all combinations with other faults: restoring an old disk while
//! another node is down can lose entries. Each run therefore has one drill, after it has recovered from the random
//! faults.

use ampora_raft::MemberStep;
use ampora_storage::kv::CrashKv;

use crate::cluster::start_copy;
use crate::handle::{NodeHandle, OperatorRequest};
use crate::invariants::recovery;
use crate::world::{World, retry_until_success, true_wall_time};

pub(crate) const SECOND_US: u64 = 1_000_000;

/// How far the faulty wall clock is ahead: 40 days.
pub(crate) const CLOCK_AHEAD_MS: i64 = 40 * 24 * 3_600_000;

impl World {
    /// Performs the drill that the seed selects. `backups` has an old copy of each node's disk.
    pub(crate) fn run_drill(&mut self, seed: u64, backups: &[CrashKv]) -> anyhow::Result<()> {
        let index = usize::try_from(self.rng.below(u64::try_from(backups.len())?))?;
        match seed % 4 {
            0 => self.restore_disk(index, &backups[index])?,
            1 => self.copy_disk(index),
            2 => self.change_addresses()?,
            _ => self.give_node_wrong_clock(index)?,
        }
        Ok(())
    }

    fn restore_disk(&mut self, index: usize, backup: &CrashKv) -> anyhow::Result<()> {
        self.trace.note("drill", format_args!("n{} gets an old disk", index + 1));
        self.crash(index, 0);
        self.machines[index].disk.restore(backup);
        let downtime_us = self.rng.between(SECOND_US / 10, 7 * SECOND_US);
        self.run_for(downtime_us);
        self.start(index)
    }

    fn copy_disk(&mut self, index: usize) {
        self.trace.note("drill", format_args!("a copy of n{} starts", index + 1));
        let mut environment = self.environment(index);
        environment.disk = environment.disk.after_crash(0);
        self.client_machine.spawn(start_copy(environment));
        self.run_for(10 * SECOND_US);
    }

    /// Restarts the cluster with new addresses for all nodes, or for all but the last one.
    fn change_addresses(&mut self) -> anyhow::Result<()> {
        let members = self.members();
        let moved_count = members.len() - usize::from(self.rng.chance(300));
        self.trace.note("drill", format_args!("{moved_count} nodes get new addresses"));
        for node in &members[..moved_count] {
            self.network.addresses.relocate(*node);
        }
        for index in 0..members.len() {
            self.crash(index, 0);
            self.start(index)?;
        }
        self.run_for(20 * SECOND_US);
        recovery::members_reconnect(&self.trace, &self.network.addresses, &members);
        Ok(())
    }

    /// Lets a node start with a wrong clock, makes it the leader, and then steps its clock the other way and back.
    fn give_node_wrong_clock(&mut self, index: usize) -> anyhow::Result<()> {
        for machine in &mut self.machines {
            machine.wall_offset_ms = 0;
        }
        self.run_for(5 * SECOND_US);
        let error_ms = if self.rng.chance(500) { CLOCK_AHEAD_MS } else { -CLOCK_AHEAD_MS };
        self.trace.note("drill", format_args!("n{} starts with a clock that is {error_ms} ms ahead", index + 1));
        self.crash(index, 0);
        self.machines[index].wall_offset_ms = error_ms;
        self.step();
        self.start(index)?;
        let handle = self.handles[index].clone();
        self.client_machine.spawn(async move {
            let step = || MemberStep::TransferLeadership(Some(handle.node));
            retry_until_success(&handle, |reply_tx| OperatorRequest::Step { step: step(), reply_tx }).await;
        });
        self.watch_time(10 * SECOND_US);
        anyhow::ensure!(!self.is_clean() || self.leader() == Some(index), "leadership was not transferred");
        for error_ms in [-error_ms, 0] {
            self.machines[index].wall_offset_ms = error_ms;
            self.watch_time(3 * SECOND_US);
        }
        Ok(())
    }

    /// Runs for a while, and checks after each step the time of every node that serves agents.
    fn watch_time(&mut self, us: u64) {
        let until_us = self.trace.now_us() + us;
        while self.trace.now_us() < until_us && self.is_clean() {
            self.step();
            let serving = self.handles.iter().filter(|handle| handle.with(|process| process.server.is_some()));
            for consensus in serving.filter_map(NodeHandle::consensus) {
                recovery::one_time(&self.trace, &consensus, true_wall_time(&self.trace));
            }
        }
    }
}
