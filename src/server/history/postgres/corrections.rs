//! Compares a row of `agent_latest` with the fleet, and derives the events that make it right.
//!
//! History records only changes, so a row stays wrong if its last event is lost. A correction restates what the agent's record
//! says. It is dated at the record's last change, so that it never replaces a newer event that the record has yet to show.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, ConfigStatus, HashKey};
use ampora_ids::{Fence, InstanceUid, NodeId};
use ampora_proto::wire;
use ampora_storage_history::event::{Event, EventKind};
use ampora_storage_history::postgres::latest::LatestState;
use ampora_time::WallTime;
use prost::Message;
use serde_json::{Value, json};

use crate::documents::Documents;
use crate::event::{self, AgentEvent, DisconnectReason};
use crate::names::status_name;
use crate::queue::PendingEvent;

/// A stored report is replaced only if the record has not changed for this long. Until then, the row may be the newer one.
const SETTLE_MS: u64 = 5_000;

/// The inputs that all agents of a comparison share.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// The number under which this cluster writes.
    pub lineage: u64,
    /// The key of the hashes of effective configurations.
    pub hash_key: HashKey,
    /// The node that compares.
    pub node: NodeId,
    pub now: WallTime,
}

/// The events that correct one row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Correction {
    /// The node to which the events are attributed.
    pub node: NodeId,
    /// The events, oldest first.
    pub events: Vec<Event>,
    /// Whether a difference was left for later, because the agent has just changed.
    pub is_postponed: bool,
}

impl Comparison {
    /// Returns the correction for an agent. `row` is its row, if it has one, and `record` is `None` if it was forgotten. The
    /// fleet must have been read after the row.
    pub fn correct(&self, uid: InstanceUid, row: Option<&LatestState>, record: Option<&AgentRecord>) -> Correction {
        let session = record.and_then(|record| record.session);
        let own_row = row.filter(|row| row.lineage == self.lineage);
        let (fence, at) = match (session, record) {
            (Some(session), Some(record)) => (session.fence, record.last_change),
            // No event follows the end of a session, so the correction must be newer than all that are stored.
            (_, record) => {
                let ended_at = record.map_or(self.now, |record| {
                    record.last_change.max(record.released().map(|released| released.wall_time).unwrap_or_default())
                });
                (own_row.map_or(Fence(0), |row| row.fence), ended_at.max(own_row.map_or(ended_at, |row| row.at + 1)))
            }
        };
        let to_event = |event| {
            event::to_stored(
                &PendingEvent { at, agent: uid, fence, event },
                &mut Documents::default(),
                &BTreeSet::new(),
            )
            .0
        };
        let mut correction =
            Correction { node: session.map_or(self.node, |session| session.node), ..Correction::default() };
        if let Some(record) = record {
            let is_settled = self.now.abs_diff(record.last_change) >= SETTLE_MS;
            for (event, is_stored) in self.differing_reports(row, record, &to_event) {
                if is_stored && !is_settled {
                    correction.is_postponed = true;
                } else {
                    correction.events.push(event);
                }
            }
        }
        let connection = match session {
            Some(session) => row
                .is_none_or(|row| !(row.is_connected && row.has_connect))
                .then_some(AgentEvent::Connected { transport: session.transport }),
            // The disconnect must remain the newest event of the row.
            None => (row.is_none_or(|row| row.is_connected) || !correction.events.is_empty())
                .then(|| AgentEvent::Disconnected(disconnect_reason(record))),
        };
        correction.events.extend(connection.map(to_event));
        correction
    }

    /// Returns the reports in which the row differs from the record, each with whether the row has one of its kind.
    fn differing_reports(
        &self,
        row: Option<&LatestState>,
        record: &AgentRecord,
        to_event: &dyn Fn(AgentEvent) -> Event,
    ) -> Vec<(Event, bool)> {
        let no_row = LatestState::default();
        let row = row.unwrap_or(&no_row);
        let mut events = Vec::new();
        if record.is_described() {
            let description = Arc::clone(&record.description);
            let event = to_event(AgentEvent::Description { description, capabilities: record.capabilities });
            let parse = |json: &str| serde_json::from_str::<Value>(json).ok();
            if row.description.as_deref().and_then(parse) != parse(&event.body) {
                events.push((event, row.description.is_some()));
            }
        }
        if let Some(health) = record.health.as_ref().filter(|health| row.healthy != Some(health.healthy)) {
            let summary = wire::ComponentHealth {
                healthy: health.healthy,
                status: health.status.to_string(),
                last_error: health.last_error.to_string(),
                ..wire::ComponentHealth::default()
            };
            events.push((to_event(AgentEvent::Health(summary.encode_to_vec().into())), row.healthy.is_some()));
        }
        let config = &record.config;
        let hash = config.reported_hash.clone().unwrap_or_default();
        let status = format!("{} {}", hex::encode(&hash), status_name(config.status).as_str());
        if row.config_status.as_ref().map_or(config.status != ConfigStatus::Unset, |stored| *stored != status) {
            let event =
                AgentEvent::ConfigStatus { hash, status: config.status, error: (*config.error).into(), version: None };
            events.push((to_event(event), row.config_status.is_some()));
        }
        let effective = record.effective.map(|hash| self.hash_key.effective_hash(hash).to_string());
        if let Some(hash) = effective.filter(|hash| row.effective_hash.as_ref() != Some(hash)) {
            // The record has only the hash. Any other event supplies the agent, the time and the fence.
            let body = json!({"hash": hash, "files": [], "document": "history has lost it"}).to_string().into();
            let other = to_event(AgentEvent::Disconnected(DisconnectReason::Lost));
            events.push((Event { kind: EventKind::EffectiveConfig, body, ..other }, row.effective_hash.is_some()));
        }
        events
    }
}

fn disconnect_reason(record: Option<&AgentRecord>) -> DisconnectReason {
    let Some(record) = record else { return DisconnectReason::Forgotten };
    // The last owner is the node that has stored the agent's reports.
    record
        .released()
        .map_or(DisconnectReason::Lost, |released| DisconnectReason::from_release(released.reason, record.body_node))
}
