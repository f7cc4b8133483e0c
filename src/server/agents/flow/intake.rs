//! Receives the OTLP exports that reach this node, and passes each to the node that owns its agent.
//!
//! Exports are passed on after the collector has got its response, so nothing here can delay it. Counters are
//! cumulative, so the next export makes up for a dropped one.
//!
//! In this file, a *sample* is one decoded export of a collector's own metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::net::limits::{ActiveTeams, QuotaKey, SharePermit, SharedLimit, SharedWork};
use ampora_base::observability::exports::{ExportOutcome, count_exports};
use ampora_fleet::records::Principal;
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_flow::{Export, Reading, decode_instance_id, decode_logs, decode_metrics};
use ampora_ids::{InstanceUid, NodeId};
use ampora_opamp::{BadExport, ExportKind, ExportOrigin, ExportSender};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::messages::{self, Message, Reply};
use super::{Flow, taps, tracks, volume};
use crate::node::LocalNode;
use crate::reports::scrub::Scrub;

/// The maximum number of queued samples. A typical sample takes 1 kB.
const QUEUE_MAX: usize = 16_384;

/// The minimum size that a sample is charged for, so that a quota key's share of the memory also limits its share of
/// the queue's slots.
const SAMPLE_BYTES_MIN: usize = 2 * 1024;

/// The percentage of the queue, and of the memory in flight to a node, that one quota key may use.
const SHARE_PERCENT: usize = 90;

/// The amount of each of these limits that a team may use regardless of how many other teams are active.
const TEAM_BYTES_MIN: usize = 4 * 1024 * 1024;

/// The maximum number of samples in a batch. This many of the largest samples fit into a message between nodes.
const BATCH_MAX: usize = 256;

/// The pause after a batch that was not full, in which more samples can accumulate.
const BATCH_DELAY: Duration = Duration::from_millis(50);

/// The memory limit for the samples in flight to one node. Log lines and tapped batches share a second limit of this
/// size.
const IN_FLIGHT_BYTES: usize = 16 * 1024 * 1024;

/// The fixed size that a message with log lines is charged for.
const LINES_BYTES: usize = IN_FLIGHT_BYTES / 32;

/// The number of agents of one token that are examined to find the sender of an export.
const NAMESAKES_MAX: usize = 256;

/// A queued sample, with its agent and the permit for its memory.
type QueuedSample = (InstanceUid, (Export, SharePermit));

/// Identifies the exports in flight that share a memory limit.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct InFlightKey {
    node: NodeId,
    is_metrics: bool,
}

/// The samples that wait to be passed on.
#[derive(Debug)]
pub(super) struct Intake {
    queue: mpsc::Sender<QueuedSample>,
    waiting: tokio::sync::Mutex<mpsc::Receiver<QueuedSample>>,
    queued_bytes: SharedLimit,
    /// The CPU budget for decoding exports. It is separate from the budget for OpAMP messages, so that the messages of
    /// a rollout cannot crowd out the metrics that its data gate needs.
    work: SharedWork,
    teams: ActiveTeams,
    /// The memory limits of the exports in flight. Each target node has its own, so a node that hangs delays only the
    /// exports of its own agents.
    in_flight: Mutex<BTreeMap<InFlightKey, SharedLimit>>,
}

impl Intake {
    pub(super) fn new(teams: &ActiveTeams) -> Self {
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        Self {
            queue,
            waiting: waiting.into(),
            queued_bytes: memory_limit(QUEUE_MAX * SAMPLE_BYTES_MIN, teams),
            // A byte of an export takes about half as much work as a byte of an OpAMP message.
            work: SharedWork::new(teams, 2 * ampora_base::process::processors()),
            teams: teams.clone(),
            in_flight: Mutex::default(),
        }
    }

    /// Queues a sample. Returns `false` if it does not fit into the share of its sender.
    fn push(&self, uid: InstanceUid, quota_key: &QuotaKey, sample: Export) -> bool {
        let permit = self.queued_bytes.take_many(quota_key.clone(), charged_bytes(&sample));
        permit.is_some_and(|permit| self.queue.try_send((uid, (sample, permit))).is_ok())
    }

    /// Reserves memory for an export that is sent to another node. If there is none, counts the export as dropped.
    pub(super) fn reserve_in_flight(
        &self,
        node: NodeId,
        kind: ExportKind,
        quota_key: &QuotaKey,
        bytes: usize,
    ) -> Option<SharePermit> {
        let mut in_flight = self.in_flight.lock();
        let limit = in_flight.entry(InFlightKey { node, is_metrics: kind == ExportKind::Metrics });
        let permit =
            limit.or_insert_with(|| memory_limit(IN_FLIGHT_BYTES, &self.teams)).take_many(quota_key.clone(), bytes);
        if permit.is_none() {
            count_exports(ExportOutcome::Overload, 1);
        }
        permit
    }
}

fn memory_limit(bytes: usize, teams: &ActiveTeams) -> SharedLimit {
    let limit = SharedLimit::new(bytes, SHARE_PERCENT);
    limit.divide_among(teams, TEAM_BYTES_MIN);
    limit
}

fn charged_bytes(sample: &Export) -> usize {
    let bytes = |reading: &Reading| {
        size_of::<Reading>() + reading.id.len() + reading.destination.as_deref().map_or(0, str::len)
    };
    sample.readings.iter().map(bytes).sum::<usize>().max(SAMPLE_BYTES_MIN)
}

/// Handles an export. If it carries a credential that Ampora offered to an agent, it is attributed to that agent,
/// whatever its content says.
pub(crate) fn receive_export(
    flow: &Arc<Flow>,
    sender: &ExportSender,
    kind: ExportKind,
    body: Bytes,
) -> Result<(), BadExport> {
    if !flow.intake.work.try_charge(&sender.quota_key, body.len().max(SAMPLE_BYTES_MIN), flow.node.clock.boot_time()) {
        return Err(BadExport::Overload);
    }
    let uid = match &sender.origin {
        ExportOrigin::OfferedCredential(uid) => *uid,
        ExportOrigin::OpampCredential { .. } if kind != ExportKind::Metrics => return Err(BadExport::OtherAgent),
        ExportOrigin::OpampCredential { principal, .. } => named_agent(&flow.node, principal.as_ref(), &body)?,
    };
    match kind {
        ExportKind::Metrics => match decode_metrics(body).map_err(|_| BadExport::Malformed)? {
            None => count_exports(ExportOutcome::Unwanted, 1),
            Some(mut sample) => {
                if let Some(scrub) = Scrub::of(&flow.sessions, uid) {
                    scrub.sample(&mut sample);
                }
                if !flow.intake.push(uid, &sender.quota_key, sample) {
                    count_exports(ExportOutcome::Overload, 1);
                }
            }
        },
        ExportKind::Tap => taps::receive_export(flow, sender, uid, &body)?,
        ExportKind::Volume => volume::receive_export(flow, sender, uid, &body)?,
        ExportKind::Logs => {
            take_lines(flow, uid, &sender.quota_key, decode_logs(body).map_err(|_| BadExport::Malformed)?)
        }
    }
    Ok(())
}

/// Finds the sender of an unsolicited export: the agent with the export's `service.instance.id` that connects as
/// `principal`. Agents that accept offers of own metrics are excluded, so that the holder of a shared token cannot
/// forge the evidence of the data gate.
fn named_agent(node: &LocalNode, principal: Option<&Principal>, body: &Bytes) -> Result<InstanceUid, BadExport> {
    let fleet = &node.consensus.view().fleet;
    let id = decode_instance_id(body.clone()).map_err(|_| BadExport::Malformed)?.unwrap_or_default();
    // The collector's `opamp` extension chooses its own uid, but reports this ID in its description. The selector omits
    // the prefix `reported.`, which would keep the search from using the index.
    let selector = Selector::parse(&format!("service.instance.id={:?}", String::from_utf8_lossy(&id)));
    let selector = selector.map_err(|_| BadExport::OtherAgent)?;
    let named = match principal {
        Some(Principal::Agent(identity)) => {
            Vec::from_iter(fleet.agent(identity.agent).filter(|record| selector.matches(record)))
        }
        Some(Principal::Token(id)) => fleet.search(Some(&selector)).enrolled_with(id).step(None, NAMESAKES_MAX).agents,
        None => fleet.search(Some(&selector)).step(None, NAMESAKES_MAX).agents,
    };
    let candidates = named.into_iter().filter(|agent| {
        !agent.reports_own_metrics() && principal.is_none_or(|by| fleet.is_valid_proof(agent.uid, &by.proof()))
    });
    candidates.max_by_key(|agent| fleet.session_valid(agent)).map(|agent| agent.uid).ok_or(BadExport::OtherAgent)
}

fn take_lines(flow: &Arc<Flow>, uid: InstanceUid, quota_key: &QuotaKey, mut lines: Vec<ampora_flow::LogLine>) {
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
        Some(node) => {
            let permit = flow.intake.reserve_in_flight(node, ExportKind::Logs, quota_key, LINES_BYTES);
            forward(flow, node, Message::Lines(uid, lines), Vec::from_iter(permit));
        }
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
            match node {
                None => count_exports(ExportOutcome::NoOwner, samples.len()),
                Some(node) if node == flow.node.id => {
                    tracks::record(flow, samples.into_iter().map(|(uid, (sample, _))| (uid, sample)).collect()).await;
                }
                Some(node) => {
                    let admitted = samples.into_iter().filter_map(|(uid, (sample, queued))| {
                        let bytes = charged_bytes(&sample);
                        Some((
                            (uid, sample),
                            flow.intake.reserve_in_flight(node, ExportKind::Metrics, queued.quota_key(), bytes)?,
                        ))
                    });
                    let (samples, permits) = admitted.unzip();
                    forward(flow, node, Message::Exports(samples), permits);
                }
            }
        }
        if size < BATCH_MAX {
            tokio::time::sleep(BATCH_DELAY).await;
        }
    }
}

/// Groups items by the node that owns their agent.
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

/// Sends a message in the background. `permits` has one entry for each export in the message; if it is empty, nothing
/// is sent.
pub(super) fn forward(flow: &Arc<Flow>, node: NodeId, message: Message, permits: Vec<SharePermit>) {
    if permits.is_empty() {
        return;
    }
    let sender = Arc::clone(flow);
    let stop = flow.node.tasks.stopping();
    flow.node.tasks.spawn(async move {
        let reply = stop.run_until_cancelled(messages::call(&sender, node, message)).await;
        if !matches!(reply, Some(Some(Reply::Taken))) {
            count_exports(ExportOutcome::NoOwner, permits.len());
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_with_many_tokens_and_agents_leaves_room_in_the_queue_and_on_the_way_to_a_node() {
        let intake = Intake::new(&ActiveTeams::default());
        let sender =
            |team: &str, number: u128| QuotaKey::account((number % 100).to_string()).in_team(Some(team.into()));
        let push = |team, number| intake.push(InstanceUid::from_u128(number), &sender(team, number), Export::default());
        let queued = (0..20_000).filter(|number| push("hostile", *number)).count();
        assert!(queued > QUEUE_MAX * 8 / 10 && push("quiet", 0), "{queued}");
        for kind in [ExportKind::Metrics, ExportKind::Logs] {
            let room = |team, number| intake.reserve_in_flight(NodeId(2), kind, &sender(team, number), LINES_BYTES);
            let held = Vec::from_iter((0..100).filter_map(|number| room("hostile", number)));
            assert!(held.len() < 32 && room("quiet", 0).is_some());
        }
    }
}
