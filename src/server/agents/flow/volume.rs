//! The counts and the sizes of records that have reached this node. See [`ampora_flow::volume`].

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_fleet::records::{AgentRecord, Group};
use ampora_fleet::state::Fleet;
use ampora_flow::volume::{Ledger, Place, ResourceNames, Size, Window};
use ampora_flow::{TapPoint, decode_counts};
use ampora_ids::InstanceUid;
use ampora_index::flow::{Answer, Coverage};
use ampora_opamp::{BadExport, ExportOrigin, ExportSender};
use ampora_samples::Batch;
use ampora_time::WallTime;
use parking_lot::Mutex;

use super::{Flow, taps};
use crate::reports::scrub::Scrub;

#[derive(Debug)]
pub(super) struct Volume {
    ledger: Mutex<Ledger>,
    /// The start of this node, before which it has no counts.
    since: WallTime,
}

impl Volume {
    pub(super) fn new(now: WallTime) -> Self {
        Self { ledger: Mutex::default(), since: now }
    }

    pub(super) fn sweep(&self, fleet: &Fleet, now: WallTime) {
        self.ledger.lock().sweep(now, |name| fleet.group(name).is_some_and(|group| group.volume));
    }

    /// Sums the counts in each group's window. `asker_now` is the time on the asking node's clock, by which the windows
    /// are shifted.
    pub(super) fn answer(&self, mut windows: BTreeMap<Arc<str>, Window>, asker_now: WallTime, now: WallTime) -> Answer {
        windows.values_mut().for_each(|window| *window = window.shifted(asker_now, now));
        let is_complete = windows.values().all(|window| window.is_covered(self.since, now));
        Answer::Volume(self.ledger.lock().tallies(&windows), Coverage { is_complete })
    }

    pub(super) fn lacks_sizes(&self, fleet: &Fleet, agent: &AgentRecord, point: &TapPoint, now: WallTime) -> bool {
        places(counting_group(fleet, agent), agent, point).any(|place| self.ledger.lock().lacks_sizes(place, now))
    }

    /// Records the sizes of the records in a batch from a pipeline exit. Their content is not kept.
    pub(super) fn measure(&self, fleet: &Fleet, agent: &AgentRecord, point: &TapPoint, batch: Batch, now: WallTime) {
        let places: Vec<_> = places(counting_group(fleet, agent), agent, point).collect();
        let records = if places.is_empty() { Vec::new() } else { batch.into_records() };
        for place in places {
            let sizes = records
                .iter()
                .map(|record| (ResourceNames::of(record.resource_texts()), Size { records: 1, bytes: record.bytes }));
            self.ledger.lock().measure(place, sizes, now);
        }
    }
}

/// Returns the group of an agent, if it has volume on.
fn counting_group<'a>(fleet: &'a Fleet, agent: &'a AgentRecord) -> Option<&'a Group> {
    fleet.group_of(agent).filter(|group| group.volume).map(|group| &**group)
}

/// Returns one place (team, group, signal and destination) for each destination of a tap point. Returns none without a
/// group.
fn places<'a>(
    group: Option<&'a Group>,
    agent: &'a AgentRecord,
    point: &'a TapPoint,
) -> impl Iterator<Item = Place<'a>> {
    let place =
        move |destination| Some(Place { team: agent.team(), group: &group?.name, signal: point.signal, destination });
    point.destinations.iter().filter_map(place)
}

/// Notes that an export of counts was dropped or refused, so that the figures of its group say that they are too low.
pub(crate) fn note_dropped_counts(flow: &Flow, sender: &ExportSender) {
    let fleet = &flow.node.consensus.view().fleet;
    if let ExportOrigin::OfferedCredential(uid) = sender.origin
        && let Some(group) = fleet.agent(uid).and_then(|agent| counting_group(fleet, agent))
    {
        flow.volume.ledger.lock().note_dropped(&group.name, flow.node.clock.wall_time());
    }
}

/// Adds an export of counts.
pub(super) fn receive_export(
    flow: &Flow,
    sender: &ExportSender,
    uid: InstanceUid,
    body: &[u8],
) -> Result<(), BadExport> {
    let points = taps::points(sender).ok_or(BadExport::Malformed)?;
    let fleet = &flow.node.consensus.view().fleet;
    let now = flow.node.clock.wall_time();
    let Some((agent, group)) = fleet.agent(uid).and_then(|agent| Some((agent, counting_group(fleet, agent)?))) else {
        count_exports(ExportOutcome::Unwanted, 1);
        return Ok(());
    };
    let mut counts = decode_counts(body).map_err(|_| BadExport::Malformed)?;
    if let Some(scrub) = Scrub::of(&flow.sessions, uid) {
        counts.iter_mut().for_each(|count| count.names.hide(|name| scrub.must_hide(name)));
    }
    for (index, point) in points.iter().enumerate() {
        for place in places(Some(group), agent, point) {
            let at_point = counts.iter().filter(|count| count.point == index);
            let by_producer = at_point.map(|count| (count.names, count.records));
            flow.volume.ledger.lock().count(place, by_producer, now);
        }
    }
    count_exports(ExportOutcome::Used, 1);
    Ok(())
}
