//! The audit log: a hash chain of the changes that operators made.
//!
//! The records are rows on disk. Only the head of the chain is in memory.

use std::sync::Arc;

use ampora_ids::{ChangeRequestId, InstanceUid, RolloutId};
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::RevisionName;

/// The head of the audit chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditHead {
    /// The number of the newest record; 0 before the first.
    pub last: u64,
    /// The hash of the newest record; zeros before the first.
    pub hash: [u8; 32],
    /// The number of the oldest record; `last + 1` if there are no records.
    pub first: u64,
}

/// A change made by an operator, or unredacted data that an operator read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// The number of the record. Numbers start at 1 and have no gaps.
    pub seq: u64,
    /// The Raft log index of the entry that made the change.
    pub index: u64,
    /// Wall time of the change, for display.
    pub at: WallTime,
    /// Deadline time, for retention.
    pub deadline_time: DeadlineTime,
    /// The operator's name, or the name of a token without an owner.
    pub actor: Arc<str>,
    /// The client's address; empty if unknown.
    pub from: Arc<str>,
    /// The id of the request.
    pub request_id: Arc<str>,
    /// The name of an [`AuditAction`](super::AuditAction), or of an action that only another Ampora version knows.
    pub action: Arc<str>,
    /// The object that was changed.
    pub target: Arc<str>,
    /// The object before the change, as canonical JSON; `null` if it did not exist.
    pub before: Arc<str>,
    /// The object after the change, as canonical JSON; `null` if it does not exist.
    pub after: Arc<str>,
    /// The hash of the previous record; zeros for the first.
    pub previous: [u8; 32],
    /// The [`AuditRecord::digest`] of all fields above.
    pub hash: [u8; 32],
    /// The team whose members may read the record. It is not hashed, and is not exported.
    pub team: Option<Arc<str>>,
    /// The objects that the record concerns. Like `team`, this field is not hashed.
    pub subject: AuditSubject,
}

/// The objects that an audit record concerns, as they were when it was written. Readers use these fields, and never
/// parse `target`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditSubject {
    /// The groups. A change of more groups than fit into one `target` is written as several records.
    pub groups: Vec<Arc<str>>,
    /// The agent, if there is exactly one.
    pub agent: Option<InstanceUid>,
    /// The name that this agent had reported, unredacted.
    pub agent_name: Option<Arc<str>>,
    /// The revision of the only group.
    pub revision: Option<RevisionName>,
    /// The author of that revision, if this change has created it. An approved change has its approver as the actor.
    pub revision_created_by: Option<Arc<str>>,
    pub rollout: Option<RolloutId>,
    pub change_request: Option<ChangeRequestId>,
    /// The name of the configuration and the number of the version that was saved.
    pub version: Option<(Arc<str>, u32)>,
    /// The operator's comment on the change that the record belongs to.
    pub comment: Option<AuditComment>,
    /// The present name of the action, if an earlier Ampora version has recorded it under another one.
    pub renamed_action: Option<Arc<str>>,
    /// The fields of `before` and `after` that an earlier Ampora version has recorded under other names, as pairs of
    /// the recorded and the present name. If a state has a value under both, that of the present name counts.
    pub renamed_fields: Vec<(Arc<str>, Arc<str>)>,
}

impl AuditSubject {
    /// Returns the subject that is only one group.
    pub fn group(name: &Arc<str>) -> Self {
        Self { groups: vec![Arc::clone(name)], ..Self::default() }
    }
}

/// An operator's comment on a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditComment {
    /// The redacted text.
    pub text: Arc<str>,
    /// Whether the record's team may read it. A comment on a change that affects several teams may describe the other
    /// teams.
    pub is_for_team: bool,
}

impl AuditRecord {
    /// The maximum size of a stored record. The limit keeps each record a small value in the store.
    pub const BYTES_MAX: usize = 6 * 1024;

    /// Returns the name that this Ampora version has for the action. The field `action` is hashed, so it keeps an old
    /// name.
    pub fn current_action(&self) -> &Arc<str> {
        self.subject.renamed_action.as_ref().unwrap_or(&self.action)
    }

    /// Computes the hash of the record.
    ///
    /// It is SHA-256 over the hash of the previous record, followed by all fields in the order of the struct. Each
    /// field is text, with numbers in decimal, and is preceded by its length as eight big-endian bytes. The format must
    /// not change, because auditors compute the hash from exported records.
    pub fn digest(&self) -> [u8; 32] {
        let mut sha = Sha256::new();
        sha.update(self.previous);
        let numbers = [self.seq, self.index, self.at.as_ms(), self.deadline_time.as_ms()];
        let numbers = numbers.map(|number| number.to_string());
        let texts = [&self.actor, &self.from, &self.request_id, &self.action, &self.target, &self.before, &self.after];
        let fields = numbers.iter().map(|number| &**number);
        for field in fields.chain(texts.into_iter().map(|text| &**text)) {
            sha.update((field.len() as u64).to_be_bytes());
            sha.update(field.as_bytes());
        }
        sha.finalize().into()
    }
}
