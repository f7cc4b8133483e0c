//! Keeps the standing taps (see `ampora_changes::taps`) on working agents, closes and deletes samples, and records the
//! data volume before and after each rollout.
//!
//! The task runs on every node, and acts on the one that has the `rollout` task. Its steps are harmless if two nodes
//! make them, so it needs no lease of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::{self, Flow};
use ampora_changes::Bodies;
use ampora_changes::taps::TapSearch;
use ampora_cluster::origin;
use ampora_fleet::proposal::{MoveSamples, SampleStep};
use ampora_fleet::records::{Group, RevisionVolume, TapShape, VolumeFigure};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{SAMPLE_LIFETIME_MS, SAMPLE_STEPS_MAX};
use ampora_flow::volume::Window;
use ampora_ids::RolloutId;
use ampora_index::flow::volume;
use ampora_time::{FleetTime, WallTime};
use tokio_util::sync::CancellationToken;

use crate::leases;

/// The shortest and the longest pause between two rounds.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// The pause after a round, as a multiple of its time. A round can be slow, because it scans all members of a group if
/// none can be tapped.
const PAUSE_FACTOR: u32 = 50;

/// The time between two checks of the volume.
const VOLUME_PERIOD_MS: u64 = 5_000;

/// The time after the start of a rollout within which the nodes still have the volume from before.
const VOLUME_BEFORE_KEPT_MS: u64 = 120_000;

/// The time after a rollout within which its volume can still be recorded. Without standing taps, the size in bytes is
/// only known once a sample has been taken.
const VOLUME_AFTER_AWAITED_MS: u64 = 3_600_000;

/// The restarts of collectors that this node has seen. A window with a restart has too many or too few counts.
#[derive(Default)]
struct Restarts {
    /// The time from which all agents have run the revision of a rollout.
    arrivals: BTreeMap<RolloutId, WallTime>,
    /// The time by which the last temporary taps of a group were gone.
    untapped: BTreeMap<Arc<str>, WallTime>,
}

impl Restarts {
    fn update(&mut self, fleet: &Fleet, now: WallTime) {
        self.arrivals.retain(|id, _| fleet.rollout(*id).is_some());
        self.untapped.retain(|group, _| fleet.group(group).is_some());
        for sample in fleet.samples().filter(|sample| sample.is_open) {
            if sample.taps.iter().any(|tap| tap.shape != TapShape::Standing) {
                self.untapped.insert(Arc::clone(&sample.group), now + volume::RESTART_MS);
            }
        }
    }

    /// Returns the part of a window in which no temporary tap came or went.
    fn calm_part(&self, group: &Group, window: Window) -> Option<Window> {
        self.untapped.get(&group.name).map_or(Some(window), |since| window.after(*since))
    }
}

/// Runs until `stop` is cancelled.
pub async fn watch(flow: Arc<Flow>, bodies: impl Bodies, stop: CancellationToken) {
    let node = &flow.node;
    let mut pause = PAUSE_MIN;
    let mut volume_due_at = node.clock.boot_time();
    let mut restarts = Restarts::default();
    while stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
        let fleet = node.consensus.view().fleet.clone();
        let began_at = node.clock.boot_time();
        if fleet.lease(leases::ROLLOUT).is_none_or(|lease| lease.node != node.id) {
            continue;
        }
        restarts.update(&fleet, node.clock.wall_time());
        let is_volume_due = began_at >= volume_due_at;
        volume_due_at = if is_volume_due { began_at + VOLUME_PERIOD_MS } else { volume_due_at };
        let Some(steps) =
            stop.run_until_cancelled(due_steps(&flow, &bodies, &fleet, is_volume_due.then_some(&mut restarts))).await
        else {
            return;
        };
        let took = Duration::from_millis(node.clock.boot_time().ms_since(began_at));
        pause = took.saturating_mul(PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        for steps in steps.chunks(SAMPLE_STEPS_MAX) {
            let proposing = node.consensus.propose(origin::of_node(node.id), MoveSamples { steps: steps.to_vec() });
            match stop.run_until_cancelled(proposing).await {
                Some(Ok(Err(rejection))) => tracing::error!(%rejection, "the steps of samples were rejected"),
                Some(Err(error)) => tracing::debug!(%error, "cannot commit the steps of samples"),
                Some(Ok(Ok(()))) | None => {}
            }
        }
    }
}

/// Returns the steps that are due for samples and taps. If `restarts` is given, also returns those that record volume.
async fn due_steps(
    flow: &Arc<Flow>,
    bodies: &dyn Bodies,
    fleet: &Fleet,
    mut restarts: Option<&mut Restarts>,
) -> Vec<SampleStep> {
    let now = flow.node.consensus.fleet_time();
    let stuck = Arc::clone(&flow.cluster_flow().statuses.stuck);
    let mut steps = Vec::new();
    for sample in fleet.samples() {
        if now >= sample.opened_at + SAMPLE_LIFETIME_MS {
            steps.push(SampleStep::Remove(Arc::clone(&sample.id)));
        } else if sample.is_open && !sample.takes_records(now) {
            steps.push(SampleStep::Close(Arc::clone(&sample.id)));
        }
    }
    for group in fleet.groups(None).filter(|group| group.samples || group.volume).collect::<Vec<_>>() {
        if group.samples {
            let row = TapSearch { bodies, fleet, group, stuck: &stuck }.standing(now).await;
            let is_new = fleet.group_taps(&group.name).map_or(!row.taps.is_empty(), |stored| **stored != row);
            steps.extend(is_new.then_some(SampleStep::SetTaps(row)));
        }
        if group.volume
            && let Some(restarts) = restarts.as_deref_mut()
        {
            steps.extend(volume_step(flow, fleet, group, now, restarts).await);
        }
    }
    steps
}

/// Returns the step that records the volume of a group before its latest rollout, or after it. The figure after the
/// rollout is refined with each further minute of data.
async fn volume_step(
    flow: &Arc<Flow>,
    fleet: &Fleet,
    group: &Group,
    now: FleetTime,
    restarts: &mut Restarts,
) -> Option<SampleStep> {
    let rollout =
        fleet.rollout(group.rollout?).filter(|rollout| !rollout.is_withdrawn() && !rollout.is_group_rollback)?;
    let revision = fleet.revision_of(&group.name, rollout.to.id)?;
    let wall_time = flow.node.clock.wall_time();
    let noted = match revision.volume.filter(|noted| noted.rollout == rollout.id) {
        None if wall_time.ms_since(rollout.started_at) < VOLUME_BEFORE_KEPT_MS => {
            // An earlier window would belong to an earlier revision.
            let window =
                volume::window(fleet, group, rollout.started_at).filter(|window| window.ends_at(rollout.started_at))?;
            let before = figure(flow, fleet, group, restarts.calm_part(group, window).unwrap_or(window)).await?;
            RevisionVolume { rollout: rollout.id, before, after: None }
        }
        None => return None,
        Some(noted) => {
            // An all-at-once rollout counts as settled before the first collector restarts, so check the counts too.
            let counts = rollout.progress.counts;
            let has_arrived =
                !rollout.is_open() || counts.confirmed >= counts.agents.saturating_sub(counts.silent).max(1);
            (has_arrived && now.ms_since(rollout.settled_at?) < VOLUME_AFTER_AWAITED_MS).then_some(())?;
            let window = Window::between(*restarts.arrivals.entry(rollout.id).or_insert(wall_time), wall_time)?;
            let window = restarts.calm_part(group, window)?;
            let known = noted.after.map(quality);
            let has_bytes = noted.before.bytes.is_some() || known.is_some_and(|known| known.has_bytes);
            let best = Quality { has_bytes, minutes: window.minutes };
            known.is_none_or(|known| known < best).then_some(())?;
            let after = figure(flow, fleet, group, window)
                .await
                .filter(|after| noted.after.is_none_or(|earlier| refines(*after, earlier)))?;
            RevisionVolume { after: Some(after), ..noted }
        }
    };
    Some(SampleStep::NoteVolume(Arc::clone(&group.name), revision.number, noted))
}

/// The rank of a figure: one with a size in bytes is better than one without, and then a longer window is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Quality {
    has_bytes: bool,
    minutes: u32,
}

fn quality(figure: VolumeFigure) -> Quality {
    Quality { has_bytes: figure.bytes.is_some(), minutes: figure.minutes }
}

/// Returns `true` if a figure should replace an earlier one of the same revision.
///
/// If further minutes lower the records by more than a tenth, the traffic itself has fallen. That must not count as a
/// saving of the revision.
fn refines(new: VolumeFigure, known: VolumeFigure) -> bool {
    let adds_bytes = new.bytes.is_some() && known.bytes.is_none();
    adds_bytes || quality(new) > quality(known) && new.records >= known.records - known.records / 10
}

/// Returns the volume of a group, unless some counts are missing.
async fn figure(flow: &Arc<Flow>, fleet: &Fleet, group: &Group, window: Window) -> Option<VolumeFigure> {
    let windows = [(Arc::clone(&group.name), window)].into();
    let now = flow.node.clock.wall_time();
    let gathered = volume::gather(fleet, &windows, now, |node, question| flow::ask(flow, node, question)).await;
    if gathered.missing.is_empty() { volume::figure(gathered.groups.get(&group.name)?) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_after_the_first_minute_adds_nothing_to_a_saving() {
        let figure = |records, minutes| VolumeFigure { records, bytes: Some(100 * records), minutes };
        let known = figure(1_000, 1);
        let later = [figure(500, 2), figure(800, 5), figure(1_000, 1), figure(950, 2), figure(2_000, 2)];
        assert_eq!(later.map(|new| refines(new, known)), [false, false, false, true, true]);
        assert!(refines(figure(800, 1), VolumeFigure { bytes: None, ..known }));
    }
}
