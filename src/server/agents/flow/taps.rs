//! Receives the batches that *taps* send. A tap is an exporter that Ampora adds to a configuration to copy records. It
//! is *open* while a sample wants its records, or while the volume figures lack record sizes for it. The request body
//! of a closed tap is never read.

use std::sync::Arc;

use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_fleet::records::Sample;
use ampora_fleet::state::Fleet;
use ampora_flow::{MAX_POINTS, TapPoint};
use ampora_ids::InstanceUid;
use ampora_opamp::{BadExport, ExportKind, ExportOrigin, ExportSender};
use ampora_samples::Batch;
use bytes::Bytes;

use super::messages::Message;
use super::{Flow, intake};
use crate::reports::scrub::Scrub;

/// The most records that are read of one batch.
const BATCH_RECORDS_MAX: usize = 2000;

/// The most bytes that are read of one batch.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// Returns the tap points in the header of an export, if they are well-formed.
pub(super) fn points(sender: &ExportSender) -> Option<Vec<TapPoint>> {
    let points: Vec<TapPoint> = serde_json::from_slice(sender.tap_points.as_ref()?.as_bytes()).ok()?;
    (points.len() <= MAX_POINTS && points.iter().all(TapPoint::is_within_limits)).then_some(points)
}

/// Returns `true` if the batch of a tap is wanted. Otherwise, counts the refusal in a metric.
pub(crate) fn is_tap_open(flow: &Flow, sender: &ExportSender) -> bool {
    let fleet = &flow.node.consensus.view().fleet;
    let agent = if let ExportOrigin::OfferedCredential(uid) = sender.origin { fleet.agent(uid) } else { None };
    let outcome =
        match (agent.filter(|agent| agent.tap().is_some()), points(sender).and_then(|mut points| points.pop())) {
            (None, _) => ExportOutcome::Unwanted,
            (_, None) => ExportOutcome::Malformed,
            (Some(agent), Some(point)) => {
                let lacks_sizes = || flow.volume.lacks_sizes(fleet, agent, &point, flow.node.clock.wall_time());
                if !samples_wanting(flow, fleet, agent.uid, &point).is_empty() || lacks_sizes() {
                    return true;
                }
                ExportOutcome::Closed
            }
        };
    count_exports(outcome, 1);
    false
}

fn samples_wanting<'a>(flow: &Flow, fleet: &'a Fleet, uid: InstanceUid, point: &TapPoint) -> Vec<&'a Arc<Sample>> {
    let now = flow.node.consensus.fleet_time();
    fleet.samples_from(uid).filter(|sample| sample.signal == point.signal && sample.takes_records(now)).collect()
}

/// Removes the values of secrets from a batch, measures it, and passes it to the nodes of the samples that want it.
pub(super) fn receive_export(
    flow: &Arc<Flow>,
    sender: &ExportSender,
    uid: InstanceUid,
    body: &[u8],
) -> Result<(), BadExport> {
    let point = points(sender).and_then(|mut points| points.pop()).ok_or(BadExport::Malformed)?;
    let batch = Batch::decode_first(point.signal, body, BATCH_RECORDS_MAX, BATCH_BYTES_MAX);
    let mut batch = batch.map_err(|_| BadExport::Malformed)?;
    let fleet = &flow.node.consensus.view().fleet;
    let scrub = Scrub::of(&flow.sessions, uid);
    let agent = match fleet.agent(uid) {
        Some(agent) if !scrub.as_ref().is_some_and(Scrub::withholds) => agent,
        Some(_) | None => {
            count_exports(ExportOutcome::Unwanted, 1);
            return Ok(());
        }
    };
    scrub.inspect(|scrub| batch.edit_texts(&mut |_, text| scrub.text(text)));
    let samples = samples_wanting(flow, fleet, uid, &point);
    let request = Bytes::from(if samples.is_empty() { Vec::new() } else { batch.encode() });
    for sample in samples {
        let permit = flow.intake.reserve_in_flight(sample.node, ExportKind::Tap, &sender.quota_key, request.len());
        let message = Message::Tapped(Arc::clone(&sample.id), point.clone(), request.clone());
        intake::forward(flow, sample.node, message, Vec::from_iter(permit));
    }
    flow.volume.measure(fleet, agent, &point, batch, flow.node.clock.wall_time());
    count_exports(ExportOutcome::Used, 1);
    Ok(())
}
