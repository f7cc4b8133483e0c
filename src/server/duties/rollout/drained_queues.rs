//! Delays the end of a pause for stuck queues, until it is certain that the queues have drained.
//!
//! No owner reports the queue of an agent that is reconnecting, and a new owner needs two exports to find it. Without
//! the delay, either would end the pause, and the next restart would discard the queue without an operator's consent.

use std::collections::BTreeMap;

use ampora_fleet::proposal::Step;
use ampora_fleet::records::Progress;
use ampora_fleet::state::Fleet;
use ampora_ids::RolloutId;
use ampora_rollouts::planner::Decision;
use ampora_time::FleetTime;

/// The time for a reconnect and two exports at the usual interval.
const DELAY_MS: u64 = 150_000;

/// The paused rollouts for which no stuck queue is reported, each with the fleet time since which that is so.
#[derive(Debug, Default)]
pub(super) struct DrainedQueues(BTreeMap<RolloutId, FleetTime>);

impl DrainedQueues {
    /// Forgets the rollouts that have ended.
    pub(super) fn retain_open(&mut self, fleet: &Fleet) {
        self.0.retain(|id, _| fleet.rollout(*id).is_some_and(|rollout| rollout.is_open()));
    }

    /// Removes [`Step::Continue`] from the decision about a rollout, unless the planner has asked for it without a break
    /// for [`DELAY_MS`]. `stored` is the progress in the fleet.
    pub(super) fn delay(&mut self, id: RolloutId, stored: &Progress, decision: &mut Decision, now: FleetTime) {
        let continuing = decision.rollout_move.as_mut().filter(|planned| planned.step == Some(Step::Continue));
        let Some(planned) = continuing else {
            self.0.remove(&id);
            return;
        };
        let due_at = *self.0.entry(id).or_insert(now) + DELAY_MS;
        if now < due_at {
            planned.step = None;
            if planned.progress == *stored {
                decision.rollout_move = None;
            }
            decision.check_at = Some(decision.check_at.map_or(due_at, |at| at.min(due_at)));
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::RolloutMove;

    use super::*;

    #[test]
    fn a_pause_ends_only_after_no_queue_has_been_stuck_for_the_whole_delay() {
        let mut drained = DrainedQueues::default();
        let mut decide = |step: Option<Step>, now_ms: u64| {
            let rollout = RolloutId(1);
            let planned =
                RolloutMove { rollout, resource_version: 1, failures_seen: 0, progress: Progress::default(), step };
            let mut decision = Decision { rollout_move: Some(planned), check_at: None };
            drained.delay(rollout, &Progress::default(), &mut decision, FleetTime::from_ms(now_ms));
            decision
        };
        let waits_until = |at_ms| Decision { rollout_move: None, check_at: Some(FleetTime::from_ms(at_ms)) };
        assert_eq!(decide(Some(Step::Continue), 0), waits_until(DELAY_MS));
        decide(None, 1_000);
        assert_eq!(decide(Some(Step::Continue), DELAY_MS), waits_until(2 * DELAY_MS));
        assert_eq!(decide(Some(Step::Continue), 2 * DELAY_MS).rollout_move.unwrap().step, Some(Step::Continue));
    }
}
