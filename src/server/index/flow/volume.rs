//! Sums the volume that all nodes have counted. See [`ampora_flow::volume`].

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_fleet::records::{Group, Rollout, VolumeFigure};
use ampora_fleet::state::Fleet;
use ampora_flow::volume::{GroupIdentity, Tallies, Usage, Window};
use ampora_ids::NodeId;
use ampora_time::WallTime;
use futures_util::future::join_all;

use super::{Answer, Coverage, Question};

/// The time within which collectors have usually restarted after an offer.
pub const RESTART_MS: u64 = 10_000;

/// Returns the latest window before `now` in which all members of a group counted their volume, and no rollout started.
///
/// A collector that restarts sends its counts early and then late, which would distort the rate.
pub fn window(fleet: &Fleet, group: &Group, now: WallTime) -> Option<Window> {
    let mut to = now;
    for rollout in fleet.rollouts(None).filter(|rollout| rollout.group == group.name && rollout.started_at < now) {
        if !rollout.to.counts_volume() {
            return if rollout.is_withdrawn() { Window::between(rollout.changed_at, to) } else { None };
        } else if let Some(window) = Window::between(all_count_since(rollout)? + RESTART_MS, to) {
            return Some(window);
        }
        to = rollout.started_at;
    }
    if to == now { Window::between(group.created_at, to) } else { None }
}

/// Returns the time from which all members count their volume under a rollout; `None` while it is still switching the
/// counting on.
fn all_count_since(rollout: &Rollout) -> Option<WallTime> {
    if rollout.from.as_ref().is_some_and(|from| from.counts_volume()) {
        return Some(rollout.started_at);
    }
    let settled_at = rollout.settled_at?;
    let changed_at = rollout.changed_at_fleet;
    Some(rollout.changed_at + settled_at.ms_since(changed_at) - changed_at.ms_since(settled_at))
}

/// Returns the key of a group in the history of volume.
pub fn identity(group: &Group) -> GroupIdentity {
    GroupIdentity { name: Arc::clone(&group.name), created_at: group.created_at }
}

/// The counts of all nodes.
#[derive(Debug)]
pub struct Gathered {
    /// The usage of each group in its window.
    pub groups: BTreeMap<Arc<str>, Usage>,
    /// The nodes that lack some counts, or that do not answer.
    pub missing: Vec<NodeId>,
}

/// Asks all nodes for their counts.
pub async fn gather<F: Future<Output = Option<Answer>>>(
    fleet: &Fleet,
    windows: &BTreeMap<Arc<str>, Window>,
    now: WallTime,
    ask: impl Fn(NodeId, Question) -> F,
) -> Gathered {
    let (live, dead): (Vec<_>, Vec<_>) =
        fleet.nodes().map(|node| (node.id, node.live)).partition(|(_, is_live)| *is_live);
    let calls: Vec<_> =
        live.iter().map(|(node, _)| ask(*node, Question::Volume { windows: windows.clone(), now })).collect();
    let mut sum = Tallies::default();
    let mut missing = Vec::from_iter(dead.into_iter().map(|(node, _)| node));
    for ((node, _), answer) in live.into_iter().zip(join_all(calls).await) {
        missing.extend((!matches!(answer, Some(Answer::Volume(_, Coverage { is_complete: true })))).then_some(node));
        if let Some(Answer::Volume(tallies, _)) = answer {
            sum.merge(tallies);
        }
    }
    Gathered { groups: sum.into_usage(windows), missing }
}

/// Returns the volume of a group for the record of a revision. Returns `None` if counts were dropped or none have
/// arrived, because either would look like a saving.
#[expect(clippy::cast_possible_truncation, reason = "the conversion saturates")]
pub fn figure(usage: &Usage) -> Option<VolumeFigure> {
    if usage.dropped_exports > 0 || usage.streams.is_empty() {
        return None;
    }
    let hourly = |total: f64| (total * 60.0 / f64::from(usage.minutes)).round() as u64;
    let records = usage.streams.iter().map(|(_, amount)| amount.records as f64).sum();
    let bytes: Option<f64> = usage.streams.iter().map(|(_, amount)| amount.bytes().value()).sum();
    Some(VolumeFigure { records: hourly(records), bytes: bytes.map(hourly), minutes: usage.minutes })
}
