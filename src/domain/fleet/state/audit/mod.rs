//! Appends audit records for the changes that operators make.
//!
//! The record is written by the same log entry as the change. The function that applies a proposal reports its change
//! once, after all checks:
//!
//! ```text
//! cx.audit(AuditAction::GroupPut, &group.name, Json::or_null(before), Json::or_null(after));
//! ```
//!
//! A proposal that changes nothing reports nothing. `shapes` defines how objects are represented. Records never
//! contain secrets or hashes of secrets; bodies and long texts are replaced with their hashes.

pub(crate) mod by_operator;
mod json;
mod shapes;
pub(crate) mod trim_audit;

use std::sync::Arc;

pub use json::Json;

use super::Fleet;
use super::context::Context;
use super::limits::AUDIT_RECORDS_MAX;
use crate::records::{AuditAction, AuditHead, AuditRecord};

/// A change as reported by the function that applies a proposal.
#[derive(Clone, Debug)]
pub(super) struct AuditedChange {
    /// The team that sees the record.
    pub(super) team: Option<Arc<str>>,
    pub(super) action: AuditAction,
    pub(super) target: Arc<str>,
    pub(super) before: Json,
    pub(super) after: Json,
}

impl Fleet {
    /// The head of the audit chain.
    pub fn audit(&self) -> &AuditHead {
        &self.audit_head
    }

    /// Appends the record of the change that was reported with `cx.audit`, if an operator made the proposal.
    pub(super) fn append_audit_record(&mut self, cx: &mut Context<'_>) {
        if let Some((from, change)) = cx.take_change() {
            let actor = cx.recorded_actor();
            self.append_to_audit_chain(cx, actor, Arc::clone(from), change);
        }
    }

    /// Appends the record of `change`. If there are too many records, the oldest is removed.
    ///
    /// Call this directly for a change that no operator made. `from` is the address of the actor, and may be empty.
    /// The entry's row limit must leave room for [`super::limits::AUDIT_ROWS`] more rows.
    pub(super) fn append_to_audit_chain(
        &mut self,
        cx: &mut Context<'_>,
        actor: Arc<str>,
        from: Arc<str>,
        change: AuditedChange,
    ) {
        let mut head = (*self.audit_head).clone();
        head.last = head.last.saturating_add(1);
        let mut record = AuditRecord {
            seq: head.last,
            index: cx.index,
            at: cx.wall_time,
            deadline_time: cx.deadline_time,
            actor,
            from,
            request_id: Arc::clone(cx.request_id),
            action: change.action.as_str().into(),
            target: change.target,
            before: change.before.canonical().into(),
            after: change.after.canonical().into(),
            previous: head.hash,
            hash: [0; 32],
            team: change.team,
        };
        record.hash = record.digest();
        head.hash = record.hash;
        head.first = head.first.max(1);
        self.audit_records.put(cx, record.seq, record);
        if head.last - head.first >= AUDIT_RECORDS_MAX {
            self.audit_records.remove(cx, head.first);
            head.first += 1;
        }
        self.audit_head.set(cx, head);
    }
}
