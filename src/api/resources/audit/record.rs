//! The API representation of audit records. It includes all hashed fields, so that exports can be
//! verified independently.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::records::AuditRecord;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::http::extract::TOKEN_SEPARATOR;

/// An audit record, or a placeholder for an unreadable one.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum AuditItem {
    Record(Box<Record>),
    Damaged(Damaged),
}

/// The record of one change.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditRecord)]
pub(super) struct Record {
    /// The action, such as `group.put`.
    action: Arc<str>,
    /// The name of the actor's token.
    actor: Arc<str>,
    /// The state after the change. Bodies are represented by their hashes.
    after: Value,
    /// The wall time of the change.
    at: String,
    at_ms: u64,
    /// The state before the change.
    before: Value,
    /// The time of the change in milliseconds, measured by the replicated clock for deadlines.
    deadline_ms: u64,
    /// The address of the client.
    from: Arc<str>,
    /// The SHA-256 hash of the record's other fields.
    hash: String,
    /// The log index of the change.
    index: u64,
    /// The hash of the previous record.
    previous: String,
    request_id: Arc<str>,
    /// The sequence number, starting at 1 and without gaps.
    seq: u64,
    /// The affected resource.
    target: Arc<str>,
    /// The ID of the actor's token, taken from the part of `request_id` after `@`; null if no
    /// operator made the change. It is not hashed separately.
    token_id: Option<String>,
}

/// A placeholder for an unreadable record.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditDamaged)]
pub(super) struct Damaged {
    /// The reason why the record is unreadable.
    damaged: String,
    seq: u64,
}

impl AuditItem {
    pub(super) fn of(record: &AuditRecord) -> AuditItem {
        AuditItem::Record(Box::new(Record {
            action: record.action.clone(),
            actor: record.actor.clone(),
            after: parse_state(&record.after),
            at: rfc3339(record.at_ms),
            at_ms: record.at_ms,
            before: parse_state(&record.before),
            deadline_ms: record.deadline_ms,
            from: record.from.clone(),
            hash: hex::encode(record.hash),
            index: record.index,
            previous: hex::encode(record.previous),
            request_id: record.request_id.clone(),
            seq: record.seq,
            target: record.target.clone(),
            token_id: record.request_id.rsplit_once(TOKEN_SEPARATOR).map(|(_, token)| token.to_owned()),
        }))
    }

    pub(super) fn damaged(seq: u64, why: &str) -> AuditItem {
        let damaged = why.to_owned();
        AuditItem::Damaged(Damaged { damaged, seq })
    }
}

/// Parses a recorded state. Damaged JSON is returned as a string.
pub(crate) fn parse_state(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::from(text))
}
