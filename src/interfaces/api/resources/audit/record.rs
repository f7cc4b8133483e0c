//! Converts audit records to their form in the API.

use ampora_api_types::audit::{self as rest, AuditDamaged, AuditItem};
use ampora_fleet::records::AuditRecord;
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_time::timestamp::rfc3339;
use serde_json::Value;

use crate::http::extract::TOKEN_SEPARATOR;
use crate::resources::agents::agent_name;

pub(super) fn describe(fleet: &Fleet, record: &AuditRecord) -> AuditItem {
    let after = parse_state(&record.after);
    AuditItem::Record(Box::new(rest::AuditRecord {
        action: record.action.clone(),
        actor: record.actor.clone(),
        agent_name: concerned_agent(record).and_then(|uid| agent_name(fleet, uid)),
        after,
        at: rfc3339(record.at),
        at_ms: record.at.as_ms(),
        before: parse_state(&record.before),
        deadline_ms: record.deadline_time.as_ms(),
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

/// Returns the agent that a record concerns. A record that is read from Postgres has no subject, but its `target` may
/// be a uid.
fn concerned_agent(record: &AuditRecord) -> Option<InstanceUid> {
    record.subject.agent.or_else(|| InstanceUid::parse_str(&record.target).ok())
}

pub(super) fn damaged(seq: u64, reason: &str) -> AuditItem {
    let damaged = reason.to_owned();
    AuditItem::Damaged(AuditDamaged { damaged, seq })
}

/// Parses a recorded state. Damaged JSON is returned as a string.
pub(crate) fn parse_state(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::from(text))
}
