//! Decides when a rollout ends: after its revision has settled, or after a rollback.

use ampora_fleet::mutants::{self, Mutant};
use ampora_fleet::proposal::Step;
use ampora_fleet::records::{Obstacle, RolloutCounts, RolloutPlan};
use ampora_time::FleetTime;

use super::current_stage::Balance;
use super::{Next, Planner};
use crate::status::AgentStatus::{Failed, Suspect, Unhealthy, Updating, Works};

/// The time that a rollback leaves for offers that were on their way to reach the log.
const IN_FLIGHT_MS: u64 = 1_000;

/// The time after which an agent that has not confirmed its rollback target counts as stranded, unless the confirmation
/// timeout is longer.
const ROLLBACK_TIMEOUT_MS: u64 = 300_000;

/// The rollback of very many agents gets this time for each of them instead, because nodes pace their offers.
const ROLLBACK_MS_PER_AGENT: u64 = 3;

impl Planner<'_> {
    /// Ends a rollout whose revision has settled. The gates usually count late failures until `usual_end`.
    pub(super) fn finish_settled(&self, usual_end: FleetTime) -> Next {
        let reached = self.census.reached();
        let unchanged = &self.census.unchanged;
        let until = self.counts_failures_until(usual_end);
        let working = reached[Works] + unchanged[Works] + u32::from(self.passes_by_time());
        if reached.awaits_downloads() {
            Next::Blocked(Obstacle::Downloading)
        } else if reached[Updating] > 0 {
            Next::Blocked(Obstacle::Updating)
        } else if working == 0 && reached.present() + unchanged.present() == 0 {
            Next::Blocked(Obstacle::NoAgent)
        } else if self.now <= until {
            Next::Until(until + 1)
        } else if self.is_offering(&reached) {
            Next::Idle
        } else if working == 0 {
            Next::Blocked(Obstacle::NoWorkingAgent)
        } else {
            self.conclude(Balance { working, against: reached.sum(&[Failed, Unhealthy, Suspect]) }, Step::End)
        }
    }

    /// Returns the fleet time until which a settled revision waits for late failures, before its rollout succeeds.
    fn counts_failures_until(&self, usual_end: FleetTime) -> FleetTime {
        let Some(offers_end_at) = self.offers_end_at else {
            return usual_end;
        };
        let has_waited_for_data = self.rollout.plan == RolloutPlan::SlowStart && self.data_gate.check().is_some();
        if has_waited_for_data && !self.passes_by_time() {
            // The time for which the last stage has waited for its data counts too.
            offers_end_at
        } else if self.rollout.changes_collector() {
            // Downloads may take longer than the usual wait, which then begins with the last offer.
            offers_end_at.max(usual_end)
        } else {
            usual_end
        }
    }

    /// Ends a rollback once no connected agent can be expected to return any more, and counts the stranded ones.
    pub(super) fn finish_rollback(&self, counts: &mut RolloutCounts) -> Next {
        let rollback = self.census.rollback;
        counts.stranded = rollback.stranded;
        if mutants::is_active(Mutant::RollbackEndsEarly) {
            return Next::Take(Step::End);
        }
        let timeout_ms = self.rules.confirm_timeout_ms;
        let wait_ms = if rollback.pending > 0 {
            let paced_ms = ROLLBACK_MS_PER_AGENT * u64::from(self.census.reached().members());
            timeout_ms.max(ROLLBACK_TIMEOUT_MS).max(paced_ms)
        } else if rollback.failed > 0 {
            // A supervisor may report a failure because the bad revision is slow to shut down, and then recover.
            timeout_ms
        } else {
            IN_FLIGHT_MS
        };
        let until = self.rollout.changed_at_fleet + wait_ms;
        if self.now < until {
            return Next::Until(until);
        }
        counts.stranded += rollback.pending + rollback.failed;
        Next::Take(Step::End)
    }
}
