//! Takes the exports that reach this node, and passes each to the owner of its agent.
//!
//! The collector has its answer by then, so nothing here can delay it. Counters are cumulative, so the next export makes
//! up for one that is dropped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_fleet::state::Fleet;
use ampora_flow::{Sample, decode_logs, decode_metrics};
use ampora_ids::{InstanceUid, NodeId};
use ampora_opamp::{ExportKind, MalformedExport};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use super::messages::{self, Message, Reply};
use super::{Flow, tracks};
use crate::node::LocalNode;
use crate::reports::scrub::Scrub;

/// The maximum number of samples that wait. A usual one takes 1 kB.
const QUEUE_MAX: usize = 16_384;

/// The maximum number of samples in a batch. So many of the largest samples fit into a message between nodes.
const BATCH_MAX: usize = 256;

/// The time for which samples gather after a batch that was not full.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// The maximum number of messages with samples, and of those with lines, that are on their way to one node.
const IN_FLIGHT_MAX: usize = 32;

/// The samples that wait to be passed on.
#[derive(Debug)]
pub(super) struct Intake {
    queue: mpsc::Sender<(InstanceUid, Sample)>,
    waiting: tokio::sync::Mutex<mpsc::Receiver<(InstanceUid, Sample)>>,
    /// The permits by node, and by whether they are for lines. A node that hangs thus holds up only its own agents.
    in_flight: Mutex<BTreeMap<(NodeId, bool), Arc<Semaphore>>>,
}

impl Default for Intake {
    fn default() -> Self {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        Self { queue, waiting: waiting.into(), in_flight: Mutex::default() }
    }
}

/// Takes an export. It counts for the agent whose credential it came with, whichever agent its content names.
pub(crate) fn take(flow: &Arc<Flow>, uid: InstanceUid, kind: ExportKind, body: Bytes) -> Result<(), MalformedExport> {
    match kind {
        ExportKind::Metrics => match decode_metrics(body).map_err(|_| MalformedExport)? {
            None => count_exports(ExportOutcome::Unwanted, 1),
            Some(mut sample) => {
                if let Some(scrub) = Scrub::of(&flow.sessions, uid) {
                    scrub.sample(&mut sample);
                }
                if flow.intake.queue.try_send((uid, sample)).is_err() {
                    count_exports(ExportOutcome::Overload, 1);
                }
            }
        },
        ExportKind::Logs => take_lines(flow, uid, decode_logs(body).map_err(|_| MalformedExport)?),
    }
    Ok(())
}

fn take_lines(flow: &Arc<Flow>, uid: InstanceUid, mut lines: Vec<ampora_flow::LogLine>) {
    let view = flow.node.consensus.view();
    if view.fleet.log_stream(uid, flow.node.consensus.fleet_time()).is_none() {
        return count_exports(ExportOutcome::Unwanted, 1);
    }
    let scrub = Scrub::of(&flow.sessions, uid);
    for line in &mut lines {
        if let Some(scrub) = &scrub {
            scrub.text(&mut line.text);
        }
        line.text = ampora_redact::text(&line.text).into_owned();
        line.shorten();
    }
    match owner(&view.fleet, uid) {
        None => count_exports(ExportOutcome::NoOwner, 1),
        Some(node) if node == flow.node.id => flow.logs.append(uid, lines, flow.node.clock.wall_time()),
        Some(node) => forward(flow, node, Message::Lines(uid, lines), 1),
    }
}

/// Returns the node that owns an agent.
pub(super) fn owner(fleet: &Fleet, uid: InstanceUid) -> Option<NodeId> {
    fleet.valid_session(fleet.agent_record(uid)?).map(|session| session.node)
}

/// Passes samples to their owners until `stop` is cancelled.
pub(super) async fn drive(flow: &Arc<Flow>, stop: &CancellationToken) {
    let mut waiting = flow.intake.waiting.lock().await;
    let mut batch = Vec::new();
    while let Some(size) = stop.run_until_cancelled(waiting.recv_many(&mut batch, BATCH_MAX)).await {
        for (node, samples) in by_owner(&flow.node, std::mem::take(&mut batch)) {
            let exports = samples.len();
            match node {
                None => count_exports(ExportOutcome::NoOwner, exports),
                Some(node) if node == flow.node.id => tracks::record(flow, samples).await,
                Some(node) => forward(flow, node, Message::Samples(samples), exports),
            }
        }
        if size < BATCH_MAX {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }
}

/// Sorts items by the owners of their agents.
pub(super) fn by_owner<T>(
    node: &LocalNode,
    items: impl IntoIterator<Item = (InstanceUid, T)>,
) -> BTreeMap<Option<NodeId>, Vec<(InstanceUid, T)>> {
    let view = node.consensus.view();
    let mut sorted = BTreeMap::<_, Vec<_>>::new();
    for item in items {
        sorted.entry(owner(&view.fleet, item.0)).or_default().push(item);
    }
    sorted
}

/// Sends a message with this many `exports` in the background.
fn forward(flow: &Arc<Flow>, node: NodeId, message: Message, exports: usize) {
    let permits = {
        let mut in_flight = flow.intake.in_flight.lock();
        let entry = in_flight.entry((node, matches!(message, Message::Lines(..))));
        Arc::clone(entry.or_insert_with(|| Arc::new(Semaphore::new(IN_FLIGHT_MAX))))
    };
    let Ok(permit) = permits.try_acquire_owned() else {
        return count_exports(ExportOutcome::Overload, exports);
    };
    let (sender, stop) = (Arc::clone(flow), flow.node.tasks.stopping());
    flow.node.tasks.spawn(async move {
        let _permit = permit;
        let reply = stop.run_until_cancelled(messages::send(&sender, node, &message)).await;
        if !matches!(reply, Some(Some(Reply::Taken))) {
            count_exports(ExportOutcome::NoOwner, exports);
        }
    });
}
