//! Limits the work that one policy causes in one request. The unit is the [size](crate::values::size) of values.
//!
//! Each policy has its own budget, so a costly policy makes no other one fail.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use cel::ExecutionError;

/// The budget of a policy without a team, which may have to judge every group of the cluster.
const CLUSTER_POLICY_UNITS: usize = 16_000_000;
/// The budget of a team's policy.
const TEAM_POLICY_UNITS: usize = 2_000_000;
/// The part of the budget that one evaluation may use. It limits the size of the values that an expression builds.
const EVALUATION_UNITS: usize = 1_000_000;
/// The total size of the entries that may be copied to find the lines of violations.
const SEARCH_UNITS: usize = 500_000;

/// The reason of a violation for which the budget did not suffice.
pub(crate) const TOO_COSTLY: &str = "the expression is too costly";

/// The units that a policy has left. Only one thread uses them, but the interpreter demands `Sync`.
#[derive(Default)]
pub(crate) struct Budget {
    request: AtomicUsize,
    evaluation: AtomicUsize,
    search: AtomicUsize,
    is_exceeded: AtomicBool,
}

/// Subtracts units from a counter, and returns whether any remain.
fn spend(left: &AtomicUsize, units: usize) -> bool {
    let rest = left.load(Relaxed).saturating_sub(units);
    left.store(rest, Relaxed);
    rest > 0
}

impl Budget {
    /// Creates the budget of a policy that belongs to `team`.
    pub(crate) fn new(team: Option<&str>) -> Self {
        let units = if team.is_some() { TEAM_POLICY_UNITS } else { CLUSTER_POLICY_UNITS };
        Self { request: units.into(), search: SEARCH_UNITS.into(), ..Self::default() }
    }

    /// Lets the next group use the rest of the budget, even if an evaluation on the previous group was too large.
    pub(crate) fn begin_group(&self) {
        self.is_exceeded.store(false, Relaxed);
    }

    /// Begins an evaluation that costs `units` before it reads anything. Returns `false` if it must not run.
    pub(crate) fn begin_evaluation(&self, units: usize) -> bool {
        self.evaluation.store(EVALUATION_UNITS, Relaxed);
        self.charge(units).is_ok()
    }

    pub(crate) fn charge(&self, units: usize) -> Result<(), ExecutionError> {
        if !self.is_exceeded() && spend(&self.request, units) && spend(&self.evaluation, units) {
            return Ok(());
        }
        self.is_exceeded.store(true, Relaxed);
        Err(ExecutionError::Interrupted)
    }

    /// Returns `true` if an evaluation on the current group was cut short.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Relaxed)
    }

    /// Charges a step of the search for a line. Returns `false` if the search must end.
    pub(crate) fn charge_search(&self, units: usize) -> bool {
        !self.is_exceeded() && spend(&self.search, units)
    }
}
