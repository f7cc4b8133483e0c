//! Appends audit records for the changes that operators make.
//!
//! The record is written by the same Raft log entry as the change. The function that applies a proposal reports its
//! change once, after all checks:
//!
//! ```text
//! cx.audit(AuditAction::GroupPut, &group.name, Json::or_null(before), Json::or_null(after));
//! ```
//!
//! If the change concerns groups or an agent, `cx.audit_subject` then names them for the timeline.
//!
//! A proposal that changes nothing reports nothing. `shapes` defines how objects are represented. Records never
//! contain secrets or hashes of secrets; bodies and long texts are replaced with their hashes.

pub(crate) mod by_operator;
mod json;
mod shapes;
pub(crate) mod trim_audit;

use std::sync::Arc;

use ampora_ids::{InstanceUid, RevisionSpecId};
use ampora_text::truncate_bytes;
pub use json::Json;

use super::Fleet;
use super::context::Context;
use super::limits::{AUDIT_RECORDS_MAX, TEXT_BYTES_MAX};
use crate::records::{AuditAction, AuditComment, AuditHead, AuditRecord, AuditSubject};

/// A change as reported by the function that applies a proposal.
#[derive(Clone, Debug)]
pub(super) struct AuditedChange {
    /// The team that sees the record.
    pub(super) team: Option<Arc<str>>,
    pub(super) action: AuditAction,
    pub(super) target: Arc<str>,
    pub(super) before: Json,
    pub(super) after: Json,
    pub(super) subject: AuditSubject,
}

impl AuditedChange {
    /// Describes an event that no operator caused, and that no team sees.
    pub(super) fn event(action: AuditAction, target: &str, after: Json) -> Self {
        let target = truncate_bytes(target, TEXT_BYTES_MAX).into();
        Self { team: None, action, target, before: Json::Null, after, subject: AuditSubject::default() }
    }
}

/// An operator's comment on the change that is being applied.
#[derive(Clone, Debug)]
pub(super) struct ChangeComment {
    pub(super) text: Arc<str>,
    /// The team that owns all groups of the change.
    pub(super) team: Option<Arc<str>>,
}

/// Splits groups into chunks whose names, joined by commas, fit into the target of one record. An empty list gives one
/// empty chunk.
pub(super) fn runs_of_groups(groups: &[Arc<str>]) -> Vec<&[Arc<str>]> {
    let mut runs = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (index, name) in groups.iter().enumerate() {
        if index > start && bytes + name.len() > TEXT_BYTES_MAX {
            runs.push(&groups[start..index]);
            start = index;
            bytes = 0;
        }
        bytes += name.len() + ", ".len();
    }
    runs.push(&groups[start..]);
    runs
}

impl Fleet {
    /// The head of the audit chain.
    pub fn audit(&self) -> &AuditHead {
        &self.audit_head
    }

    /// Returns the subject of a record about an agent.
    pub(super) fn agent_subject(&self, uid: InstanceUid) -> AuditSubject {
        let agent_name = self.agent(uid).map(|agent| agent.description.name().into());
        AuditSubject { agent: Some(uid), agent_name, ..AuditSubject::default() }
    }

    /// Returns the subject of a record about a revision of a group.
    pub(super) fn revision_subject(&self, group: &Arc<str>, spec: RevisionSpecId) -> AuditSubject {
        let revision = self.revision_of(group, spec).map(|revision| revision.name());
        AuditSubject { revision, ..AuditSubject::group(group) }
    }

    /// Appends the record of an operator's action on some groups, or as many records as it takes to name them all.
    pub(super) fn audit_groups(
        &mut self,
        cx: &mut Context<'_>,
        team: Option<&Arc<str>>,
        action: AuditAction,
        groups: &[Arc<str>],
        after: &Json,
    ) {
        for run in runs_of_groups(groups) {
            cx.audit_in(team, action, &run.join(", "), Json::Null, after.clone());
            cx.audit_subject(AuditSubject { groups: run.to_vec(), ..AuditSubject::default() });
            self.append_audit_record(cx);
        }
    }

    /// Appends the record of an event that no operator caused.
    ///
    /// The entry must have room for [`super::limits::AUDIT_ROWS`] more rows.
    pub(super) fn record_event(&mut self, cx: &mut Context<'_>, actor: &str, event: AuditedChange) {
        self.append_to_audit_chain(cx, actor.into(), "".into(), event);
    }

    /// Appends the record of the change that was reported with `cx.audit`, if an operator made the proposal.
    pub(super) fn append_audit_record(&mut self, cx: &mut Context<'_>) {
        if let Some((from, mut change)) = cx.take_change() {
            change.subject.comment = cx.comment.as_ref().map(|comment| AuditComment {
                text: Arc::clone(&comment.text),
                // If the change has created a revision, the team can read the comment in that revision anyway.
                is_for_team: change.team == comment.team || change.subject.revision_created_by.is_some(),
            });
            let actor = cx.recorded_actor();
            self.append_to_audit_chain(cx, actor, Arc::clone(from), change);
        }
    }

    /// Appends the record of `change`. If there are too many records, the oldest is removed.
    /// `from` is the address of the actor, and may be empty.
    fn append_to_audit_chain(&mut self, cx: &mut Context<'_>, actor: Arc<str>, from: Arc<str>, change: AuditedChange) {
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
            subject: change.subject,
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
