//! Injects faults of a minority that do not end by themselves, and checks what works while they last.
//!
//! The other invariants ask for progress only after all faults have ended. These two ask for it during a fault:
//!
//! - `majority_works`: within 30 s, every other node holds a liveness lease, and accepts a change.
//! - `minority_yields`: by then, the faulty nodes have stopped acting for their agents.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ampora_cluster::origin;
use ampora_fleet::proposal::SetMemberRole;
use ampora_fleet::records::NodeRole;
use anyhow::Context;

use crate::drills::SECOND_US;
use crate::handle::OperatorRequest;
use crate::world::{World, retry_until_success};

/// The time after the start of a fault within which the majority must work.
const ADAPTATION_US: u64 = 30 * SECOND_US;

/// The time after which no lease from before a fault is valid, whatever the rate of the clocks.
const LEASES_END_US: u64 = 7 * SECOND_US;

/// The interval between checks.
const CHECK_US: u64 = SECOND_US / 4;

impl World {
    /// Injects each lasting fault in turn. The cluster must have recovered from all earlier faults.
    pub(crate) fn run_lasting_faults(&mut self) -> anyhow::Result<()> {
        self.demote_after_crashes()?;
        if self.is_clean() {
            self.block_calls_to_leader()?;
        }
        Ok(())
    }

    /// Crashes as many followers as the cluster tolerates, and asks it at once to demote another one. It must wait, because
    /// the remaining voters would have no majority.
    fn demote_after_crashes(&mut self) -> anyhow::Result<()> {
        let leader = self.leader().context("there is no leader")?;
        let mut followers: Vec<_> = (0..self.machines.len()).filter(|index| *index != leader).collect();
        let demoted = followers.pop().context("there is no follower")?;
        followers.truncate(self.machines.len() / 2);
        self.trace.note("fault", format_args!("{} followers crash, and n{} is demoted", followers.len(), demoted + 1));
        for index in &followers {
            self.crash(*index, 0);
        }
        self.request_role(leader, demoted, NodeRole::Learner, &Arc::default());
        // The changes with which the check tests the nodes also withdraw the demotion.
        self.check_while_fault_lasts(&followers, demoted);
        for index in followers {
            self.start(index)?;
        }
        self.recover();
        Ok(())
    }

    /// Lets no node connect to the leader, whose own connections still work.
    fn block_calls_to_leader(&mut self) -> anyhow::Result<()> {
        let leader = self.leader().context("there is no leader")?;
        self.trace.note("fault", format_args!("nobody can connect to n{}", leader + 1));
        self.network.block_inbound(self.machines[leader].node);
        self.check_while_fault_lasts(&[leader], leader);
        self.network.heal();
        self.recover();
        Ok(())
    }

    /// Runs until the cluster has adapted to a fault of the `faulty` machines, which has just begun. Each other node must
    /// accept a change, which is the request that the machine `voter` keeps its vote.
    fn check_while_fault_lasts(&mut self, faulty: &[usize], voter: usize) {
        let until_us = self.trace.now_us() + ADAPTATION_US;
        let majority: Vec<_> = (0..self.machines.len()).filter(|index| !faulty.contains(index)).collect();
        self.run_for(LEASES_END_US);
        let accepted = Arc::new(AtomicUsize::new(0));
        for index in &majority {
            self.request_role(*index, voter, NodeRole::Voter, &accepted);
        }
        while self.is_clean() {
            self.run_for(CHECK_US);
            let accepted = accepted.load(Ordering::Relaxed);
            let acting = majority.iter().filter(|index| self.may_act(**index)).count();
            let (invariant, problem) = if accepted.min(acting) < majority.len() {
                ("majority_works", format!("of {} nodes, {accepted} accept a change and {acting} act", majority.len()))
            } else if let Some(index) = faulty.iter().find(|index| self.may_act(**index)) {
                ("minority_yields", format!("n{} still acts for its agents", index + 1))
            } else {
                return;
            };
            if self.trace.now_us() >= until_us {
                self.trace.violation(invariant, format_args!("30 s after the fault began, {problem}"));
            }
        }
    }

    /// Asks the node on the machine `asked` to give the one on `member` a role, until it succeeds. Counts the success.
    fn request_role(&mut self, asked: usize, member: usize, role: NodeRole, successes: &Arc<AtomicUsize>) {
        let handle = self.handles[asked].clone();
        let successes = Arc::clone(successes);
        let proposal = SetMemberRole { node: self.machines[member].node, before: NodeRole::Voter, role };
        self.client_machine.spawn(async move {
            let request = |reply_tx| OperatorRequest::Propose {
                origin: origin::of_node(handle.node),
                proposal: Box::new(proposal.clone().into()),
                reply_tx,
            };
            retry_until_success(&handle, request).await;
            successes.fetch_add(1, Ordering::Relaxed);
        });
    }

    /// Returns `true` if the node on a machine holds its liveness lease.
    fn may_act(&self, index: usize) -> bool {
        self.handles[index].with(|process| process.server.clone()).is_some_and(|server| server.node.may_act())
    }
}
