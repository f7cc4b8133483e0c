//! Computes upper bounds for the sizes of encoded records and operations.
//!
//! `apply` accepts or rejects changes based on these sizes, so they must not depend on an encoding library. A number
//! counts as 9 bytes (the longest varint). A string counts as its length plus a prefix of 1 byte, or of 9 bytes if the
//! string is longer than 250 bytes. An option or enum tag counts as 1 byte, a hash as 33 bytes, and a uid as 17 bytes.

use crate::proposal::{Entry, Origin, Rendered, SessionOp};
use crate::records::{AgentRecord, AgentUpdate, Description, Health, PackageAggregate, Peer, Token};

// Upper bounds for the encoded size of one value of each type.
pub(super) const NUMBER: usize = 9;
pub(super) const HASH: usize = 33;
pub(super) const UID: usize = 17;
const SESSION: usize = 3 * NUMBER + 2;
const RELEASED: usize = 3 * NUMBER + 3;

/// The longest string whose length is encoded in one byte.
const SHORT_STRING_MAX: usize = 250;

/// An upper bound for the size of an encoded agent record.
pub fn record_bytes(agent: &AgentRecord) -> usize {
    let labels = agent.server_labels.iter().map(|(key, value)| text_bytes(key) + text_bytes(value));
    let config = &agent.config;
    UID + description_bytes(&agent.description)
        + NUMBER
        + labels.sum::<usize>()
        + NUMBER
        + 1
        + agent.health.as_ref().map_or(0, health_bytes)
        + 1
        + config.reported_hash.as_deref().map_or(0, slice_bytes)
        + 1
        + 2 * HASH
        + text_bytes(&config.error)
        + 3 * HASH
        + agent.components_hash.as_deref().map_or(0, slice_bytes)
        + 1
        + agent.packages.as_deref().map_or(0, packages_bytes)
        + NUMBER
        + 1
        + SESSION
        + 1
        + RELEASED
        + 2 * NUMBER
        + text_list_bytes(&agent.custom_capabilities)
}

/// An upper bound for the size of an encoded description. Used to decide which labels do not fit.
pub fn description_bytes(description: &Description) -> usize {
    let labels = description.labels.iter();
    text_bytes(&description.name)
        + text_bytes(&description.agent_type)
        + text_bytes(&description.agent_version)
        + NUMBER
        + labels.map(|label| label_bytes(&label.key, &label.value)).sum::<usize>()
        + 1
}

/// An upper bound for the size of an encoded label.
pub fn label_bytes(key: &str, value: &str) -> usize {
    text_bytes(key) + text_bytes(value) + 1
}

/// An upper bound for the size of an encoded operation. The total size of the operations in a batch must not exceed
/// [`super::limits::ENTRY_BYTES_MAX`].
pub fn op_bytes(op: &SessionOp) -> usize {
    match op {
        SessionOp::Claim { first, .. } => 1 + UID + 1 + NUMBER + 2 + first.as_deref().map_or(0, update_bytes),
        SessionOp::Release { .. } => 1 + UID + NUMBER + 1 + 1 + NUMBER,
        SessionOp::Report { update, .. } => 1 + UID + update_bytes(update),
        SessionOp::Rename { .. } => 1 + 2 * UID,
        SessionOp::Enroll { token, .. } => 1 + UID + text_bytes(token) + 1 + NUMBER,
    }
}

/// An upper bound for the size of an encoded entry.
///
/// Proposers must keep it below [`super::limits::ENTRY_BYTES_MAX`] plus [`super::limits::ENTRY_HEAD_BYTES`], because
/// the log rejects larger entries.
pub fn entry_bytes(entry: &Entry) -> usize {
    2 * NUMBER + origin_bytes(&entry.origin) + 1 + entry.proposal.size()
}

fn origin_bytes(origin: &Origin) -> usize {
    let key = origin.idempotency.as_ref().map_or(0, |idempotency| text_bytes(&idempotency.key) + HASH);
    text_bytes(&origin.actor) + text_bytes(&origin.request_id) + 1 + key
}

pub(super) fn rendered_bytes(rendered: &Rendered) -> usize {
    let values = rendered.values.iter();
    let values = values.map(|(name, value)| text_bytes(name) + text_bytes(value));
    NUMBER + values.sum::<usize>() + 2 + 2 * HASH
}

pub(super) fn peer_bytes(peer: &Peer) -> usize {
    2 * NUMBER + HASH + text_bytes(&peer.address)
}

pub(super) fn token_bytes(token: &Token) -> usize {
    let creator = token.created_by.as_deref().map_or(0, text_bytes);
    text_bytes(&token.id) + text_bytes(&token.name) + creator + HASH + 4 + 3 * NUMBER
}

fn update_bytes(update: &AgentUpdate) -> usize {
    let config = update.config.as_ref();
    let custom = update.custom_capabilities.as_deref();
    10 + update.description.as_deref().map_or(0, description_bytes)
        + NUMBER
        + update.health.as_ref().map_or(0, health_bytes)
        + config.map_or(0, |report| slice_bytes(&report.hash) + 1 + text_bytes(&report.error))
        + 3 * HASH
        + update.components_hash.as_deref().map_or(0, slice_bytes)
        + update.packages.as_ref().map_or(0, packages_bytes)
        + custom.map_or(0, text_list_bytes)
}

fn health_bytes(health: &Health) -> usize {
    1 + text_bytes(&health.status) + text_bytes(&health.last_error) + NUMBER + HASH
}

fn packages_bytes(packages: &PackageAggregate) -> usize {
    slice_bytes(&packages.offered_hash) + 3 * NUMBER
}

fn text_list_bytes(values: &[std::sync::Arc<str>]) -> usize {
    NUMBER + values.iter().map(|value| text_bytes(value)).sum::<usize>()
}

pub(super) fn text_bytes(value: &str) -> usize {
    slice_bytes(value.as_bytes())
}

pub(super) fn slice_bytes(value: &[u8]) -> usize {
    let prefix = if value.len() <= SHORT_STRING_MAX { 1 } else { NUMBER };
    prefix + value.len()
}
