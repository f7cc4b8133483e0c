//! Runs a staged rollout under a second series of faults, after the cluster has recovered from the first.

use ampora_duties::leases;
use ampora_ids::ConfigHash;
use tokio::sync::oneshot;

use crate::clients::{assign_blocked, roll_out_by_percent, roll_out_to_canaries};
use crate::drills::CLOCK_AHEAD_MS;
use crate::invariants::describe;
use crate::rng::Rng;
use crate::world::{RECOVERY_US, World, true_wall_time};

/// The length of the period with faults.
const FAULTS_US: u64 = 12_000_000;

/// The largest error of the agreed wall time at which a rollout is scheduled.
const AGREED_ERROR_MS: u64 = 1_500;

impl World {
    /// Rolls out a version that a gate stops, or a good one, as the seed selects.
    pub(crate) fn roll_out_in_stages(&mut self, seed: u64) -> anyhow::Result<()> {
        let (clients, rng, (ready, is_ready)) = (self.clients.clone(), Rng::new(seed, 3), oneshot::channel());
        if seed % 8 == 1 {
            let settled =
                self.operate(roll_out_to_canaries(clients, rng, ready), Some((seed, is_ready)), "liveness")?;
            self.expect_everywhere(settled, "rollback_reaches_all");
            self.operate(assign_blocked(self.clients.clone(), Rng::new(seed, 5)), None, "liveness")?;
        } else {
            self.set_planner_clock_ahead();
            let invariant = "good_revision_completes";
            let good = self.operate(roll_out_by_percent(clients, rng, ready), Some((seed, is_ready)), invariant)?;
            self.expect_everywhere(good, invariant);
        }
        Ok(())
    }

    /// Runs an operator to its end. With `faults`, injects the faults of that seed once the operator signals it.
    /// An operator that waits in vain violates `invariant`. Returns `None` if any invariant was violated.
    fn operate<T: Send + 'static>(
        &mut self,
        operator: impl Future<Output = anyhow::Result<T>> + Send + 'static,
        mut faults: Option<(u64, oneshot::Receiver<()>)>,
        invariant: &'static str,
    ) -> anyhow::Result<Option<T>> {
        let (ended, mut result) = oneshot::channel();
        self.client_machine.spawn(async move { drop(ended.send(operator.await)) });
        let until_us = self.trace.now_us() + RECOVERY_US;
        while result.is_empty() && self.trace.now_us() < until_us && self.is_clean() {
            if let Some((seed, _)) = faults.take_if(|(_, is_ready)| !is_ready.is_empty()) {
                self.inject_faults(Rng::new(seed, 4), self.trace.now_us() + FAULTS_US)?;
            }
            self.step();
        }
        if self.is_clean() && result.is_empty() {
            let open: Vec<_> = self.oracle.fleet().open_rollouts().map(|open| describe(open)).collect();
            self.trace.violation(invariant, format_args!("the operator waits in vain: {}", open.join("; ")));
        }
        self.is_clean().then(|| result.try_recv()?).transpose()
    }

    /// Checks that all agents run a version once the cluster has recovered.
    fn expect_everywhere(&mut self, hash: Option<ConfigHash>, invariant: &'static str) {
        self.recover();
        let Some(hash) = hash.filter(|_| self.is_clean()) else {
            return;
        };
        if let Some(number) = self.clients.agents.lock().iter().position(|agent| agent.applied != hash.0) {
            self.trace.violation(invariant, format_args!("a{number} does not run the expected version"));
        }
    }

    /// Makes the clock of the node that plans rollouts the only wrong one, and waits until the nodes agree on the time.
    fn set_planner_clock_ahead(&mut self) {
        let planner = self.oracle.fleet().lease(leases::ROLLOUT).map(|lease| lease.node);
        for machine in &mut self.machines {
            machine.wall_offset_ms = if Some(machine.node) == planner { CLOCK_AHEAD_MS } else { 0 };
        }
        let until_us = self.trace.now_us() + RECOVERY_US;
        while self.trace.now_us() < until_us && self.agreed_error_ms().is_none_or(|error| error > AGREED_ERROR_MS) {
            self.step();
        }
    }

    fn agreed_error_ms(&self) -> Option<u64> {
        let consensus = self.handles[self.leader()?].consensus()?;
        let agreed = consensus.view().fleet.agreed_wall_time(consensus.fleet_time())?;
        Some(agreed.abs_diff(true_wall_time(&self.trace)))
    }
}
