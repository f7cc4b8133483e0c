//! `/audit`: the chain of audit records. A record includes all hashed fields, so that a client can verify it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// List audit records, newest first
    LIST_AUDIT = GET "/api/v1/audit" query(AuditQuery) -> AuditList;
    /// Verify the audit chain
    VERIFY_AUDIT = GET "/api/v1/audit/verify" query(VerifyQuery) -> AuditVerification;
}

/// The query of `GET /audit`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct AuditQuery {
    /// The exact name of the actor.
    #[param(example = "admin")]
    pub actor: Option<String>,
    /// The exact action. It also finds the records that an earlier version wrote under another name.
    #[param(example = "group.put")]
    pub action: Option<String>,
    /// The exact name of the affected resource.
    #[param(example = "edge")]
    pub target: Option<String>,
    /// The inclusive start time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    pub since: Option<String>,
    /// The exclusive end time, in RFC 3339 format.
    #[param(format = DateTime, example = "2026-11-25T17:00:00Z")]
    pub until: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

page!(AuditList of AuditItem: "A page of audit records, newest first.");

/// An audit record, or a placeholder for an unreadable one.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum AuditItem {
    Record(Box<AuditRecord>),
    Damaged(AuditDamaged),
}

/// The record of one change.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// The action, such as `group.put`.
    pub action: Arc<str>,
    /// The person, or else the name of the token or the subject of the JWT.
    pub actor: Arc<str>,
    /// The state after the change. Bodies are represented by their hashes.
    pub after: Value,
    /// The current name of the agent that the action concerns. It is not part of the record, and is not hashed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub agent_name: Option<Arc<str>>,
    /// The wall time of the change.
    pub at: String,
    pub at_ms: u64,
    /// The state before the change.
    pub before: Value,
    /// The time of the change in milliseconds, measured by the replicated clock for deadlines.
    pub deadline_ms: u64,
    /// The address of the client.
    pub from: Arc<str>,
    /// The SHA-256 hash of the record's other fields.
    pub hash: String,
    /// The Raft log index of the change.
    pub index: u64,
    /// The hash of the previous record.
    pub previous: String,
    pub request_id: Arc<str>,
    /// The sequence number, starting at 1 and without gaps.
    pub seq: u64,
    /// The affected resource.
    pub target: Arc<str>,
    /// The ID of the actor's token or person, or `binding:NAME` for a JWT. It is taken from the part of `request_id`
    /// after `@`, and is not hashed separately; null if no operator made the change.
    pub token_id: Option<String>,
}

/// A placeholder for an unreadable record.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditDamaged {
    /// The reason why the record is unreadable.
    pub damaged: String,
    pub seq: u64,
}

/// The query of `GET /audit/verify`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct VerifyQuery {
    pub r#continue: Option<String>,
}

/// The verification result. The chain is intact if `ok` is true and `continue` is null.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditVerification {
    pub applied_index: u64,
    /// The sequence number of the first invalid record.
    pub broken_at: Option<u64>,
    pub r#continue: Option<String>,
    /// The sequence number of the oldest retained record.
    pub first: u64,
    /// The hash of the newest record, as stored in the fleet.
    pub hash: String,
    /// The sequence number of the newest record.
    pub last: u64,
    pub ok: bool,
    /// What is wrong with the record `broken_at`.
    pub reason: Option<String>,
    /// The number of records that this request verified.
    pub records: u64,
}
