//! The records of the samples that this node keeps. They are only in its memory, and nothing here logs them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_cluster::origin;
use ampora_fleet::proposal::{MoveSamples, SampleStep};
use ampora_fleet::records::Sample;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::SAMPLE_LIFETIME_MS;
use ampora_flow::{MAX_POINTS, TapPoint};
use ampora_index::flow::PointFigures;
use ampora_samples::Batch;
use ampora_time::BootTime;
use bytes::Bytes;
use parking_lot::Mutex;

use super::Flow;
use crate::node::LocalNode;

/// The memory for the records that a sample takes from the entrances of pipelines. The fleet limits the number of
/// samples.
const ENTRANCE_BYTES_MAX: usize = 3 * 1024 * 1024;

/// The memory for the records that a sample takes from the exits of pipelines.
const EXIT_BYTES_MAX: usize = 1024 * 1024;

/// The overhead that is counted for each batch, in addition to its records.
const BATCH_BYTES: usize = 512;

/// The samples by id.
#[derive(Default)]
pub(super) struct Samples(Mutex<BTreeMap<Arc<str>, HeldSample>>);

struct HeldSample {
    since: BootTime,
    batches: Vec<(TapPoint, Bytes)>,
    figures: BTreeMap<TapPoint, PointFigures>,
}

/// How much more a sample can take.
struct Room {
    records: usize,
    bytes: usize,
}

impl std::fmt::Debug for Samples {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

impl HeldSample {
    /// Returns the records and the bytes that still fit at the entrances, or at the exits.
    fn room(&self, sample: &Sample, is_exit: bool) -> Room {
        let records: u64 =
            self.figures.iter().filter(|(at, _)| at.is_exit() == is_exit).map(|(_, figures)| figures.records).sum();
        let batches = self.batches.iter().filter(|(at, _)| at.is_exit() == is_exit);
        let bytes: usize = batches.map(|(_, request)| BATCH_BYTES + request.len()).sum();
        let records = usize::try_from(u64::from(sample.wanted_records).saturating_sub(records)).unwrap_or(0);
        let bytes_max = if is_exit { EXIT_BYTES_MAX } else { ENTRANCE_BYTES_MAX };
        Room { records, bytes: bytes_max.saturating_sub(bytes + BATCH_BYTES) }
    }
}

impl Samples {
    /// Starts holding the open samples that are assigned to this node, and drops deleted and expired ones. Expiry uses
    /// the local clock, so it also works without a quorum.
    pub(super) fn sweep(&self, node: &LocalNode, fleet: &Fleet) {
        let mut all = self.0.lock();
        let now = node.clock.boot_time();
        all.retain(|id, held| fleet.sample(id).is_some() && now.ms_since(held.since) < SAMPLE_LIFETIME_MS);
        for sample in fleet.samples().filter(|sample| sample.is_open && sample.node == node.id) {
            let new = || HeldSample { since: now, batches: Vec::new(), figures: BTreeMap::new() };
            all.entry(Arc::clone(&sample.id)).or_insert_with(new);
        }
    }

    pub(super) fn figures(&self, node: &LocalNode) -> BTreeMap<Arc<str>, BTreeMap<TapPoint, PointFigures>> {
        self.sweep(node, &node.consensus.view().fleet);
        self.0.lock().iter().map(|(id, held)| (Arc::clone(id), held.figures.clone())).collect()
    }

    pub(super) fn batches(&self, id: &str) -> Option<Vec<(TapPoint, Bytes)>> {
        self.0.lock().get(id).map(|held| held.batches.clone())
    }

    /// Adds as much of a request as fits. Returns whether the sample is full at its entrances, or `None` if this node
    /// does not hold it.
    fn add(&self, sample: &Sample, point: TapPoint, request: &[u8]) -> Option<bool> {
        let room = self.0.lock().get(&sample.id)?.room(sample, point.is_exit());
        let batch = Batch::decode_first(point.signal, request, room.records, room.bytes).ok();
        let kept = Bytes::from(batch.as_ref().map(Batch::encode).unwrap_or_default());
        let records = batch.map(Batch::into_records).unwrap_or_default();
        let sensitive: Vec<_> =
            if point.is_exit() { records.iter().flat_map(|record| record.sensitive()).collect() } else { Vec::new() };
        let mut all = self.0.lock();
        let held = all.get_mut(&sample.id)?;
        // Another batch may have taken the room meanwhile.
        let Room { records: records_left, bytes: bytes_left } = held.room(sample, point.is_exit());
        let is_known = held.figures.len() < 2 * MAX_POINTS || held.figures.contains_key(&point);
        if !records.is_empty() && records.len() <= records_left && kept.len() <= bytes_left + BATCH_BYTES && is_known {
            let figures = held.figures.entry(point.clone()).or_default();
            figures.records += records.len() as u64;
            figures.bytes += kept.len() as u64;
            sensitive.into_iter().for_each(|kind| *figures.sensitive.entry(kind.clone()).or_default() += 1);
            held.batches.push((point.clone(), kept));
        }
        Some(!point.is_exit() && (held.room(sample, false).records == 0 || request.len() > room.bytes))
    }
}

/// Adds a request to a sample of this node, and closes its taps once it is full.
pub(super) async fn add(flow: &Arc<Flow>, id: Arc<str>, point: TapPoint, request: Bytes) {
    let node = &flow.node;
    let fleet = flow.node.consensus.view().fleet.clone();
    let Some(sample) = fleet.sample(&id).filter(|sample| sample.is_open).cloned() else { return };
    flow.samples.sweep(node, &fleet);
    let holder = Arc::clone(flow);
    if let Ok(Some(true)) = heavy(move || holder.samples.add(&sample, point, &request)).await {
        let closing = MoveSamples { steps: vec![SampleStep::Close(id)] };
        if let Err(error) = node.consensus.propose(origin::of_node(node.id), closing).await {
            tracing::debug!(%error, "cannot close the taps of a full sample");
        }
    }
}
