//! The messages about telemetry that nodes exchange, and the calls that ask the owners of agents.
//!
//! A node that cannot decode a message ignores it, so during an upgrade figures may be missing for a while.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::tasks::heavy;
use ampora_cluster::peer::{PeerAnswer, PeerCall};
use ampora_flow::volume::{History, Step, Usage};
use ampora_flow::{AgentTraffic, Evidence, Export, LogLine, Series, TapPoint};
use ampora_ids::{InstanceUid, NodeId};
use ampora_index::flow::{Answer, Archive, Digest, Observations, Question, Subject};
use ampora_rollouts::kinds::Survey;
use ampora_storage::codec::{EnvelopeKind, decode_message, encode_message};
use ampora_time::{FleetTime, WallTime};
use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::archive::Paged;
use super::tracks::handover::{self, Handover};
use super::{Flow, intake, samples, tracks};

/// The time that another node has to reply.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of agents in a [`Message::Evidence`]. The largest evidence of this many fits into a reply.
const EVIDENCE_AGENTS_MAX: usize = 64;

/// The maximum number of agents in a [`Message::Traffic`]. The largest traffic of this many fits into a reply.
const TRAFFIC_AGENTS_MAX: usize = 512;

/// A message to another node. New variants belong at the end.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Exports of the receiver's agents.
    Exports(Vec<(InstanceUid, Export)>),
    /// Redacted log lines of one of the receiver's agents.
    Lines(InstanceUid, Vec<LogLine>),
    /// The digest of the sender's agents.
    Digest(Arc<Digest>),
    /// Asks for [`Reply::Answer`].
    Question(Question),
    /// Asks for the [`Reply::Evidence`] of agents, each with the fleet time of its offer.
    Evidence(Vec<(InstanceUid, FleetTime)>),
    /// Asks for the page of the archive ([`Reply::Series`]) that follows this subject, or for the first page.
    Series(Option<Subject>),
    /// The observations of the sender.
    Observations(Arc<Observations>),
    /// A batch from a tap, as an encoded OTLP request, for the sample with this id. The receiver holds that sample.
    Tapped(Arc<str>, TapPoint, Bytes),
    /// Asks for the [`Reply::Traffic`] of agents.
    Traffic(Vec<InstanceUid>),
    /// Asks for the page of [`Reply::VolumeHistory`] that follows this step, or for the first page.
    VolumeHistory(Option<Step>),
    /// The tracks of agents that have moved from the sender to the receiver, with the time on the sender's clock.
    Tracks(WallTime, Vec<Handover>),
}

/// The reply to a [`Message`]. New variants belong at the end.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// Acknowledges a message that needs no answer.
    Taken,
    /// The answer to a question.
    Answer(Answer),
    /// The evidence of each agent.
    Evidence(Vec<(InstanceUid, Evidence)>),
    /// A page of the archive.
    Series(Vec<(Subject, Series)>),
    /// The traffic of each agent whose rates are known.
    Traffic(Vec<(InstanceUid, AgentTraffic)>),
    /// A page of the history of volume.
    VolumeHistory(Vec<(Step, Arc<Usage>)>),
}

/// Sends a message to another node. Returns `None` if it does not reply in time.
pub(super) async fn send(flow: &Flow, node: NodeId, message: &Message) -> Option<Reply> {
    let peers = flow.peers.get()?;
    let exchange = async {
        let call = PeerCall::Telemetry(encode_message(EnvelopeKind::PeerCall, message)?.into());
        let PeerAnswer::Telemetry(Some(reply)) = peers.request(node, &call, TIMEOUT).await? else {
            return Err(std::io::Error::other("the node is starting, or runs another version"));
        };
        decode_message(EnvelopeKind::PeerAnswer, &reply)
    };
    let failed = |error: &_| tracing::debug!(peer.id = node.0, %error, "a message about telemetry had no reply");
    exchange.await.inspect_err(failed).ok()
}

/// Replies to the encoded message of another node. Returns `None` if it cannot be read.
pub async fn serve(flow: &Arc<Flow>, from: NodeId, message: Bytes) -> Option<Bytes> {
    let message = decode_message(EnvelopeKind::PeerCall, &message).ok()?;
    encode_message(EnvelopeKind::PeerAnswer, &handle(flow, from, message).await?).ok().map(Bytes::from)
}

async fn handle(flow: &Arc<Flow>, from: NodeId, message: Message) -> Option<Reply> {
    match message {
        Message::Exports(samples) => tracks::record(flow, samples).await,
        Message::Tracks(sent_at, tracks) => handover::adopt(flow, sent_at, tracks).await,
        Message::Lines(uid, lines) => flow.logs.append(uid, lines, flow.node.clock.wall_time()),
        Message::Digest(digest) => flow.digests.insert(from, digest, flow.node.clock.boot_time()),
        Message::Observations(observations) => {
            flow.observations.insert(from, observations, flow.node.clock.boot_time());
        }
        Message::Tapped(id, point, request) => samples::add(flow, id, point, request).await,
        Message::Question(question) => return answer(flow, question).await.map(Reply::Answer),
        Message::Evidence(agents) => {
            let with_evidence = |(uid, since)| (uid, tracks::evidence(flow, uid, since));
            return Some(Reply::Evidence(agents.into_iter().map(with_evidence).collect()));
        }
        Message::Series(after) => return Some(Reply::Series(Archive::own_page(flow, after.as_ref()))),
        Message::VolumeHistory(after) => return Some(Reply::VolumeHistory(History::own_page(flow, after.as_ref()))),
        Message::Traffic(uids) => return Some(Reply::Traffic(tracks::traffic(flow, &uids))),
    }
    Some(Reply::Taken)
}

async fn answer(flow: &Arc<Flow>, question: Question) -> Option<Answer> {
    match question {
        Question::Agent(uid) => Some(Answer::Agent(tracks::agent_figures(flow, uid).await.map(Box::new))),
        Question::Log { uid, after } => Some(Answer::Log(flow.logs.page(uid, after))),
        Question::Samples => Some(Answer::Samples(flow.samples.figures(&flow.node))),
        Question::Batches(id) => Some(Answer::Batches(flow.samples.batches(&id))),
        Question::Volume { windows, now } => {
            let flow = Arc::clone(flow);
            heavy(move || flow.volume.answer(windows, now, flow.node.clock.wall_time())).await.ok()
        }
        Question::Selection { uids, with_hour } => {
            let flow = Arc::clone(flow);
            let (figures, hour) = heavy(move || tracks::sum(&flow, &uids, with_hour)).await.ok()?;
            Some(Answer::Selection(Box::new(figures), hour))
        }
    }
}

/// Sends a message to any node, including this one.
pub(super) async fn call(flow: &Arc<Flow>, node: NodeId, message: Message) -> Option<Reply> {
    if node == flow.node.id { handle(flow, node, message).await } else { send(flow, node, &message).await }
}

/// Sends a question to the node `owner`, which may be this node. Returns `None` if it does not answer within three
/// seconds.
pub async fn ask(flow: &Arc<Flow>, owner: NodeId, question: Question) -> Option<Answer> {
    let Reply::Answer(answer) = call(flow, owner, Message::Question(question)).await? else { return None };
    Some(answer)
}

/// Collects the evidence for the data gate from the owners of agents, each given with the fleet time of its offer.
///
/// The result has every agent. If an agent has no owner, or its owner does not answer within three seconds, it gets
/// [`Evidence::none`] as if it had just changed owners. The gate then waits for that agent.
pub async fn evidence(flow: &Arc<Flow>, agents: &[(InstanceUid, FleetTime)]) -> BTreeMap<InstanceUid, Evidence> {
    let now = flow.node.clock.wall_time();
    let mut found: BTreeMap<_, _> = agents.iter().map(|(uid, _)| (*uid, Evidence::none(now, now, now))).collect();
    let mut calls = Vec::new();
    for (owner, agents) in intake::by_owner(&flow.node, agents.iter().copied()) {
        let Some(owner) = owner else { continue };
        for chunk in agents.chunks(EVIDENCE_AGENTS_MAX) {
            calls.push(call(flow, owner, Message::Evidence(chunk.to_vec())));
        }
    }
    for reply in join_all(calls).await {
        if let Some(Reply::Evidence(evidence)) = reply {
            found.extend(evidence);
        }
    }
    found
}

/// Collects the traffic of agents from their owners. An agent is left out if it has no owner or no current rates, or if
/// its owner has not answered for it within three seconds.
pub async fn survey(flow: &Arc<Flow>, uids: &[InstanceUid]) -> Survey {
    let mut calls = Vec::new();
    for (owner, agents) in intake::by_owner(&flow.node, uids.iter().map(|uid| (*uid, ()))) {
        let Some(owner) = owner else { continue };
        calls.push(survey_owner(flow, owner, agents.into_iter().map(|(uid, ())| uid).collect()));
    }
    join_all(calls).await.into_iter().flatten().collect()
}

/// Asks one node for the traffic of its agents, with one message at a time. All messages share one timeout.
async fn survey_owner(flow: &Arc<Flow>, owner: NodeId, uids: Vec<InstanceUid>) -> Vec<(InstanceUid, AgentTraffic)> {
    let mut found = Vec::new();
    let asking = async {
        for chunk in uids.chunks(TRAFFIC_AGENTS_MAX) {
            if let Some(Reply::Traffic(traffic)) = call(flow, owner, Message::Traffic(chunk.to_vec())).await {
                found.extend(traffic);
            }
            // A call to this node itself never yields.
            tokio::task::yield_now().await;
        }
    };
    if tokio::time::timeout(TIMEOUT, asking).await.is_err() {
        tracing::debug!(peer.id = owner.0, "the survey of traffic is incomplete");
    }
    found
}
