//! The `rollout` task: counts the agents of each open rollout by their state (the *census*), and proposes the steps
//! that the planner derives from the counts.
//!
//! A rollout that has succeeded gets a census only if one of its agents has failed or may lose data.
//!
//! The task also gives agents their temporary parts and taps (their *overlay*), and takes them away.
//!
//! The task is level-triggered, and its proposals are compare-and-set operations. Extra or concurrent rounds are
//! harmless, so the lease only avoids duplicate work.

mod blocked_log;
mod data_readings;
mod drained_queues;
mod redaction;
mod temporary_parts;
mod transitions;

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::Flow;
use ampora_changes::returns::target_to_refuse;
use ampora_changes::scan::AgentScan;
use ampora_fleet::proposal::{MoveRollouts, RolloutMove, Step};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::ROLLOUT_MOVES_MAX;
use ampora_rollouts::census::{Census, Censuses, OwnerReports};
use ampora_rollouts::data_gate::{DataSample, Readings};
use ampora_rollouts::overlays::{self, OverlayPlanner};
use ampora_rollouts::planner::{Now, plan};
use ampora_rollouts::watch::Watch;
use ampora_time::FleetTime;
use tokio::sync::watch;

use self::blocked_log::BlockedRevisionTracker;
use self::drained_queues::DrainedQueues;
use self::transitions::Transitions;
use crate::leases::LeaseGuard;

/// The minimum pause between rounds, during which changes accumulate.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// The maximum pause. The census of a large fleet takes seconds on a busy node, and a rollback must not wait for minutes.
const ROUND_PAUSE_MAX: Duration = Duration::from_secs(10);

/// The pause after a round, as a multiple of the time that its census took. It aims at 5% of a core.
const PAUSE_FACTOR: u32 = 20;

/// The minimum interval between entries that only record progress, and the delay before a step is proposed again.
const INTERVAL_MS: u64 = 1_000;

/// The state carried from one round to the next.
struct RolloutTask {
    lease: LeaseGuard,
    started_at: FleetTime,
    /// The earliest fleet time at which a move that only records progress is proposed.
    progress_due_at: FleetTime,
    watch: Watch,
    drained_queues: DrainedQueues,
}

/// Runs the task while the lease is held.
pub async fn perform(lease: LeaseGuard, flow: Arc<Flow>) {
    let (samples, samples_seen) = watch::channel(Vec::new());
    let (readings, readings_seen) = watch::channel(Readings::new());
    let rounds = run_rounds(lease, &flow, samples, readings_seen);
    tokio::join!(rounds, data_readings::keep_current(&flow, samples_seen, readings));
}

/// Plans whenever the fleet or the suspects of the owners change, a deadline passes, or the data gate has a new reading.
async fn run_rounds(
    lease: LeaseGuard,
    flow: &Flow,
    samples: watch::Sender<Vec<DataSample>>,
    mut readings: watch::Receiver<Readings>,
) {
    let node = lease.node().clone();
    let mut task = RolloutTask {
        lease,
        started_at: node.consensus.fleet_time(),
        progress_due_at: FleetTime::ZERO,
        watch: Watch::default(),
        drained_queues: DrainedQueues::default(),
    };
    let mut blocked_log = BlockedRevisionTracker::default();
    let mut overlay_planner = OverlayPlanner::default();
    let mut transitions = Transitions::new(&node.consensus.view().fleet);
    loop {
        let view = node.consensus.view();
        transitions.update_metrics(&view.fleet);
        blocked_log.log_new(&view.fleet, node.clock.wall_time());
        let now = node.consensus.fleet_time();
        let began_at = node.clock.boot_time();
        let reports = owner_reports(flow);
        let watched = task.watch.due(&view.fleet, &reports.suspects, now);
        let mut censuses = take_census(&view.fleet, Censuses::new(&view.fleet, now, reports, &watched)).await;
        readings.mark_unchanged();
        samples.send_replace(
            censuses.iter_mut().flat_map(|census| census.exchange_readings(&readings.borrow())).collect(),
        );
        let has_overlays = overlays::are_in_use(&view.fleet);
        let outdated = if has_overlays { temporary_parts::find_outdated(&view.fleet).await } else { Vec::new() };
        // Exclude the wait for commits. The pause is a multiple of this time, so one commit that a leader failure
        // delays would pause the task for minutes.
        let census_time = Duration::from_millis(node.clock.boot_time().ms_since(began_at));
        let mut check_at = task.move_rollouts(&view.fleet, censuses, now).await;
        // Poll while queues are stuck: the fleet does not record when a node starts or stops withholding an offer
        // because of one.
        if view.fleet.open_rollouts().next().is_some() && !flow.cluster_flow().statuses.stuck.is_empty() {
            check_at = check_at.into_iter().chain([now + INTERVAL_MS]).min();
        }
        if has_overlays {
            temporary_parts::move_overlays(&task.lease, &mut overlay_planner, &view.fleet, &outdated, now).await;
            check_at = check_at.into_iter().chain([now + INTERVAL_MS]).min();
        } else {
            overlay_planner = OverlayPlanner::default();
        }
        drop(outdated);
        drop(view);
        tokio::time::sleep(census_time.saturating_mul(PAUSE_FACTOR).clamp(ROUND_PAUSE, ROUND_PAUSE_MAX)).await;
        let remaining = check_at.map(|at| Duration::from_millis(at.ms_since(node.consensus.fleet_time())));
        tokio::select! {
            () = node.changes.next_rollout() => {}
            Ok(()) = readings.changed() => {}
            () = tokio::time::sleep(remaining.unwrap_or(Duration::MAX)), if remaining.is_some() => {}
        }
    }
}

fn owner_reports(flow: &Flow) -> OwnerReports {
    let cluster_flow = flow.cluster_flow();
    OwnerReports { held: cluster_flow.statuses.held(), suspects: cluster_flow.suspects.clone() }
}

async fn take_census(fleet: &Fleet, mut censuses: Censuses<'_>) -> Vec<Census> {
    if !censuses.is_empty() {
        let mut scan = AgentScan::in_uid_order(fleet.search(None));
        while let Some(agents) = scan.next().await {
            agents.into_iter().for_each(|agent| censuses.add(agent));
        }
    }
    censuses.finish().collect()
}

impl RolloutTask {
    /// Plans all rollouts and proposes their moves. Returns the fleet time of the next check.
    async fn move_rollouts(&mut self, fleet: &Fleet, censuses: Vec<Census>, now: FleetTime) -> Option<FleetTime> {
        let time = Now { fleet_time: now, wall_time: fleet.agreed_wall_time(now), planning_since: self.started_at };
        let mut moves = Vec::<RolloutMove>::new();
        let mut checks = Vec::new();
        self.drained_queues.retain_open(fleet);
        for census in censuses {
            let mut decision = plan(&census, fleet.rollout_rules(), time);
            self.drained_queues.delay(census.rollout.id, &census.rollout.progress, &mut decision, now);
            self.watch.note(&census, &decision);
            checks.extend(decision.check_at);
            let Some(mut rollout_move) = decision.rollout_move else { continue };
            let bodies = &self.lease.node().consensus;
            if let Some(step) = &mut rollout_move.step
                && let Some(refused) = target_to_refuse(bodies, fleet, &census.rollout, step).await
            {
                *step = Step::RefuseTarget(refused);
            }
            redaction::redact(&mut rollout_move);
            moves.push(rollout_move);
        }
        if moves.iter().any(|rollout_move| rollout_move.step.is_none()) {
            if now < self.progress_due_at {
                moves.retain(|rollout_move| rollout_move.step.is_some());
                checks.push(self.progress_due_at);
            } else {
                self.progress_due_at = now + INTERVAL_MS;
            }
        }
        // A move that takes effect wakes the task. Check again later in case none does.
        checks.extend((!moves.is_empty()).then_some(now + INTERVAL_MS));
        for moves in moves.chunks(ROLLOUT_MOVES_MAX) {
            match self.lease.propose(MoveRollouts { moves: moves.to_vec() }).await {
                Ok(Ok(())) => {}
                Ok(Err(rejection)) => tracing::error!(%rejection, "the steps of rollouts were rejected"),
                Err(error) => {
                    tracing::debug!(%error, "cannot commit the steps of rollouts");
                    break;
                }
            }
        }
        checks.into_iter().min()
    }
}

/// Initializes the counters of the gates to 0, so that alerts detect their first increase.
pub fn register_metrics() {
    for gate in ampora_fleet::records::Gate::ALL {
        metrics::counter!(ampora_base::observability::names::ROLLOUT_GATE_FIRED, "gate" => gate.as_str()).absolute(0);
    }
}
