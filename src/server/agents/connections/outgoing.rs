//! Encodes messages to agents, and records a message's offer and deliveries once it is written to the transport.

use std::sync::Arc;

use ampora_base::observability::{names, traces};
use ampora_collector::generated::Reader;
use ampora_fleet::records::{AgentRecord, AgentUpdate, TelemetryOffer, Transport, Unrenderable, UnrenderableCause};
use ampora_fleet::state::limits::TEXT_BYTES_MAX;
use ampora_fleet::state::{Basis, Fleet};
use ampora_ids::{ConfigHash, InstanceUid};
use ampora_proto::capabilities::server::ANNOUNCED;
use ampora_proto::session::{DeliveryId, Outgoing, TelemetryChange};
use ampora_proto::{frame, wire};
use ampora_text::truncate_bytes;
use bytes::Bytes;
use tracing::Span;

use crate::flow::note_offer;
use crate::node::LocalNode;
use crate::offers::cache::OfferError;
use crate::offers::own_telemetry::{self, Destination};
use crate::offers::packages;
use crate::reports::Reports;
use crate::server::AgentServer;
use crate::sessions::agent::Agent;
use crate::sessions::source::MessageSource;

/// An encoded message to an agent: a reply, or a message that the server sends on its own initiative.
#[derive(Debug)]
pub struct EncodedMessage {
    /// The bytes, framed for the transport.
    pub bytes: Bytes,
    /// The receipt to pass to [`record_written`] after the bytes have been written.
    pub receipt: Option<WriteReceipt>,
    /// Whether the agent's message was not processed because another node claimed the agent first.
    pub is_claim_lost: bool,
}

/// The offer and deliveries in a message, to be recorded once it is written.
#[derive(Debug)]
pub struct WriteReceipt {
    agent: Arc<Agent>,
    offer: Option<[u8; 32]>,
    /// The change of the agent's own-telemetry settings in the message, and the same offer in the form that the fleet
    /// records.
    telemetry: Option<Box<(TelemetryChange, Option<Arc<TelemetryOffer>>)>>,
    delivery_ids: Vec<DeliveryId>,
}

/// Attaches the body of an offer and the settings for own telemetry, and frames the message. An oversized or unreadable
/// offer is omitted, but the agent is still acknowledged (C-034, C-059).
pub async fn build(
    server: &Arc<AgentServer>,
    agent: &Arc<Agent>,
    source: &MessageSource,
    mut outgoing: Outgoing,
) -> EncodedMessage {
    let destination = Destination::of(&server.node, source, agent, &outgoing);
    let telemetry = destination.add_settings(agent, &mut outgoing);
    packages::complete(&server.node, &destination, agent, &mut outgoing);
    let mut body = None;
    if let Some(hash) = outgoing.offer {
        let reader = reader_for(server, agent, hash);
        let loaded = load_offer(server, agent, hash, reader).await;
        match loaded.map(|files| destination.fill_placeholders(&files).unwrap_or(files)) {
            Ok(encoded) if fits_size_limit(&server.node, &outgoing.message, &encoded) => body = Some(encoded),
            Ok(encoded) => {
                outgoing.offer = None;
                agent.with(|state| state.session.offer_discarded(hash));
                metrics::counter!(names::OFFERS_DISCARDED, "reason" => "oversize").increment(1);
                tracing::warn!(
                    agent.id = %agent.uid,
                    offer_bytes = encoded.len(),
                    limit_bytes = server.node.settings.message_bytes_max,
                    "an offer exceeds the message size limit and was not sent"
                );
            }
            Err(error) => {
                outgoing.offer = None;
                note_failed_offer(&server.reports, agent, hash, &error);
            }
        }
    } else if let Some(change) = outgoing.telemetry {
        let files = Box::pin(files_for_change(server, agent, &destination, change)).await;
        body = files.filter(|files| fits_size_limit(&server.node, &outgoing.message, files));
    }
    frame_message(agent, source.transport(), outgoing, body.as_ref(), telemetry)
}

/// Returns the files that the agent already has, if a change of its telemetry alters them.
///
/// A metrics reader in the files replaces the offered one. The files must therefore follow each change of the URL or
/// the credential, and lose Ampora's reader when the offer is withdrawn.
async fn files_for_change(
    server: &AgentServer,
    agent: &Agent,
    destination: &Destination,
    change: TelemetryChange,
) -> Option<Bytes> {
    let delivered = agent.with(|state| state.session.delivered_config());
    if change.to.is_some() {
        let hash = delivered?;
        let reader = reader_for(server, agent, hash);
        return destination.fill_placeholders(&load_offer(server, agent, hash, reader).await.ok()?);
    }
    // Files that have failed are sent too, because the reader may be the cause.
    let hash = change.kept_hash.or(delivered)?;
    let with_reader = load_offer(server, agent, hash, Some(Reader::default())).await.ok()?;
    let files = load_offer(server, agent, hash, None).await.ok()?;
    (files != with_reader).then(|| destination.fill_placeholders(&files).unwrap_or(files))
}

/// Returns the reader to add to the files with this hash; `None` if the agent is not asked for its metrics.
fn reader_for(server: &AgentServer, agent: &Agent, hash: [u8; 32]) -> Option<Reader> {
    agent.with(|state| state.session.offered_telemetry())?;
    let host = agent.with(|state| state.host_readers);
    let view = server.node.consensus.view();
    let record = latest_record(&view.fleet, agent)?;
    own_telemetry::reader(&view.fleet, &record, ConfigHash(hash), host)
}

/// Returns the record of an agent with its latest labels.
fn latest_record(fleet: &Fleet, agent: &Agent) -> Option<Arc<AgentRecord>> {
    let record = fleet.agent_record(agent.uid)?;
    Some(match agent.with(|state| state.pending_description.clone()) {
        Some(description) => Arc::new(AgentRecord { description, ..AgentRecord::clone(record) }),
        None => Arc::clone(record),
    })
}

/// Renders the offer with this hash from the agent's latest labels.
async fn load_offer(
    server: &AgentServer,
    agent: &Agent,
    hash: [u8; 32],
    reader: Option<Reader>,
) -> Result<Bytes, Arc<OfferError>> {
    let record = |fleet: &Fleet| latest_record(fleet, agent);
    let offers = &server.offers;
    let hash = ConfigHash(hash);
    offers.suitability.check(&server.reports, hash, record).await?;
    offers.cache.get(hash, reader, &offers.node.consensus, &offers.node.vault, record).await
}

/// Tells the fleet that an offer cannot be rendered, so that no rollout waits for the agent. Logs other errors.
fn note_failed_offer(reports: &Reports, agent: &Agent, hash: [u8; 32], error: &OfferError) {
    if let OfferError::Unrenderable(_) | OfferError::Unsuited(_) = error {
        let reason = truncate_bytes(&error.to_string(), TEXT_BYTES_MAX).into();
        let cause = if matches!(error, OfferError::Unsuited(_)) {
            UnrenderableCause::MissingComponent
        } else {
            UnrenderableCause::InvalidFiles
        };
        let unrenderable = Some(Arc::new(Unrenderable { hash: ConfigHash(hash), reason, cause }));
        let update = AgentUpdate { unrenderable, ..AgentUpdate::default() };
        let now = reports.node.clock.boot_time();
        let quota_key = agent.with(|state| state.quota_key(&reports.node, Some(agent.uid)));
        reports.batches.report(agent.uid, quota_key, update, &reports.node.consensus, now);
    } else if !matches!(error, OfferError::Outdated) {
        metrics::counter!(names::OFFERS_DISCARDED, "reason" => "unreadable").increment(1);
        // A missing secrets key already shows in the node's readiness. Logging it here would repeat it for every
        // message.
        if !matches!(error, OfferError::SecretUnavailable) {
            tracing::error!(agent.id = %agent.uid, error = ?error, "cannot load an offer");
        }
    }
}

/// Frames a message for its transport.
pub(super) fn frame_message(
    agent: &Arc<Agent>,
    transport: Transport,
    outgoing: Outgoing,
    body: Option<&Bytes>,
    telemetry: Option<Arc<TelemetryOffer>>,
) -> EncodedMessage {
    let bytes = match transport {
        Transport::WebSocket => frame::encode_websocket(&outgoing.message, body),
        Transport::Http => frame::encode_http(&outgoing.message, body),
    };
    let needs_receipt = outgoing.offer.is_some() || outgoing.telemetry.is_some() || !outgoing.delivery_ids.is_empty();
    let receipt = needs_receipt.then(|| WriteReceipt {
        agent: agent.clone(),
        offer: outgoing.offer,
        telemetry: outgoing.telemetry.map(|change| Box::new((change, telemetry))),
        delivery_ids: outgoing.delivery_ids,
    });
    EncodedMessage { bytes, receipt, is_claim_lost: false }
}

fn fits_size_limit(node: &LocalNode, message: &wire::ServerToAgent, offer: &Bytes) -> bool {
    frame::encoded_len(message, Some(offer)) <= node.settings.message_bytes_max
}

/// Records that a message was completely handed to its transport.
pub fn record_written(server: &AgentServer, receipt: WriteReceipt) {
    let now = server.node.clock.boot_time();
    let agent = &receipt.agent;
    let (change, sent_telemetry) = receipt.telemetry.map(|telemetry| *telemetry).unzip();
    agent.with(|state| {
        if let Some(change) = change {
            state.session.record_telemetry_written(change);
        }
        state.session.record_written(receipt.offer, &receipt.delivery_ids, now);
        if let Some(hash) = receipt.offer {
            state.offered = Some(Box::new((hash, now)));
        }
        server.sessions.schedule(agent.uid, state);
    });
    if let Some(hash) = receipt.offer
        && traces::is_on()
    {
        drop(offer_span(&server.node.consensus.view().fleet, agent.uid, ConfigHash(hash)));
    }
    let sent_hash = receipt.offer.or(change.and_then(|change| change.kept_hash)).map(ConfigHash);
    if sent_hash.is_none() && sent_telemetry.is_none() {
        return;
    }
    if sent_hash.is_some() {
        note_offer(&server.flow, agent.uid, matches!(sent_telemetry, Some(Some(_))));
    }
    let update = AgentUpdate { sent_hash, sent_telemetry, ..AgentUpdate::default() };
    let quota_key = agent.with(|state| {
        if sent_hash.is_some() {
            state.pending_offer = Some(Box::new(update.clone()));
        } else if let Some(offer) = &mut state.pending_offer {
            offer.sent_telemetry.clone_from(&update.sent_telemetry);
        }
        state.quota_key(&server.node, Some(agent.uid))
    });
    server.reports.batches.report(agent.uid, quota_key, update, &server.node.consensus, now);
}

/// Starts the span of an offer in the trace of the rollout that caused it, or that the agent is being rolled back from.
#[cold]
fn offer_span(fleet: &Fleet, uid: InstanceUid, hash: ConfigHash) -> Option<Span> {
    let record = fleet.agent_record(uid)?;
    let desired = fleet.desired(record);
    let spec = desired.version.filter(|spec| record.hash_of(spec) == hash)?;
    let rollout = match desired.basis {
        Basis::Rollout(id) => fleet.rollout(id),
        Basis::Kept | Basis::Settled => {
            fleet.rollout_of(record.attempt().filter(|attempt| fleet.is_given_up(record, attempt))?)
        }
    }?;
    Some(traces::child_span(rollout.trace, || {
        tracing::info_span!(
            "offer",
            agent.id = %uid,
            group = &*rollout.group,
            rollout.id = %rollout.id,
            is_rollback = spec.id != rollout.to.id,
        )
    }))
}

/// Builds a minimal acknowledgement.
pub(super) fn acknowledgement(uid: InstanceUid) -> wire::ServerToAgent {
    wire::ServerToAgent {
        instance_uid: Bytes::copy_from_slice(uid.as_bytes()),
        capabilities: ANNOUNCED,
        ..wire::ServerToAgent::default()
    }
}

/// Encodes a message that has no offer.
pub(super) fn encode(transport: Transport, reply: &wire::ServerToAgent) -> EncodedMessage {
    let bytes = match transport {
        Transport::WebSocket => frame::encode_websocket(reply, None),
        Transport::Http => frame::encode_http(reply, None),
    };
    EncodedMessage { bytes, receipt: None, is_claim_lost: false }
}
