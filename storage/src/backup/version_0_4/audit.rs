//! Recovers the subjects of audit records from their texts. The fields that are hashed stay exactly as they were.

use std::sync::Arc;

use ampora_fleet::records::{AuditAction, AuditComment, AuditRecord, AuditSubject, RevisionName};
use ampora_fleet::state::Fleet;
use ampora_ids::{ChangeRequestId, InstanceUid, RolloutId};
use serde_json::Value;

use super::layouts::Input;
use crate::codec::CodecError;

/// The old and the current names of fields in the state of a group.
const RENAMED_GROUP_FIELDS: [(&str, &str); 5] = [
    ("pace", "plan"),
    ("revision", "resource_version"),
    ("telemetry", "flow"),
    ("silence_seconds", "silence_after_seconds"),
    ("teams", "admitted_teams"),
];

pub(super) fn record(input: &mut Input<'_>) -> Result<AuditRecord, CodecError> {
    let mut record = AuditRecord {
        seq: input.read()?,
        index: input.read()?,
        at: input.read()?,
        deadline_time: input.read()?,
        actor: input.read()?,
        from: input.read()?,
        request_id: input.read()?,
        action: input.read()?,
        target: input.read()?,
        before: input.read()?,
        after: input.read()?,
        previous: input.read()?,
        hash: input.read()?,
        team: input.read()?,
        subject: AuditSubject::default(),
    };
    record.subject = subject_of(&record);
    Ok(record)
}

fn state_after(record: &AuditRecord) -> Value {
    serde_json::from_str(&record.after).unwrap_or_default()
}

pub(super) fn subject_of(record: &AuditRecord) -> AuditSubject {
    let after = state_after(record);
    let target = &*record.target;
    let (resource, _) = record.action.split_once('.').unwrap_or_default();
    let groups = match resource {
        _ if &*record.action == "rollout.take_over" => "",
        "group" | "change" | "sample" => target,
        "rollout" => target.rsplit(" to ").next().unwrap_or_default(),
        "part" => target.rsplit(" in ").next().unwrap_or_default(),
        "change_request" => after["groups"].as_str().unwrap_or_default(),
        _ => "",
    };
    let agent = if resource == "agent" { Some(target) } else { after["target"]["agent"].as_str() };
    AuditSubject {
        groups: groups.split(", ").filter(|name| !name.is_empty()).map(Arc::from).collect(),
        agent: agent.and_then(|uid| InstanceUid::parse_str(uid).ok()),
        revision: after["revision_name"].as_str().and_then(revision_name),
        rollout: after["rollout"].as_str().and_then(|id| id.parse().ok()).map(RolloutId),
        change_request: if resource == "change_request" { target.parse().ok().map(ChangeRequestId) } else { None },
        version: if resource == "version" { version_name(target) } else { None },
        renamed_action: renamed_action(&record.action).map(|action| action.as_str().into()),
        renamed_fields: renamed_fields(record),
        ..AuditSubject::default()
    }
}

/// Returns the fields of a record's states that have other names now.
fn renamed_fields(record: &AuditRecord) -> Vec<(Arc<str>, Arc<str>)> {
    let is_group =
        |text: &str| serde_json::from_str::<Value>(text).is_ok_and(|state| state.get("assignment").is_some());
    if !is_group(&record.before) && !is_group(&record.after) {
        return Vec::new();
    }
    RENAMED_GROUP_FIELDS.into_iter().map(|(old, present)| (Arc::from(old), Arc::from(present))).collect()
}

/// Returns the action that had this name, if it has another one now.
fn renamed_action(old_name: &str) -> Option<AuditAction> {
    Some(match old_name {
        "change.emergency" => AuditAction::ChangeSkipApproval,
        "change.now" => AuditAction::ChangeSkipPlan,
        "enrollment_token.delete" => AuditAction::EnrollmentTokenRevoke,
        "group.lift" => AuditAction::GroupRetry,
        "group.quarantine" => AuditAction::GroupBlock,
        "group.revert" => AuditAction::GroupRollback,
        "rollout.advance" => AuditAction::RolloutPromote,
        "join_token.delete" => AuditAction::JoinTokenRevoke,
        "snapshot.read" => AuditAction::BackupDownload,
        "snapshot.take" => AuditAction::BackupCreate,
        "token.delete" => AuditAction::TokenRevoke,
        _ => return None,
    })
}

/// Parses `GROUP revision NUMBER: SUMMARY`.
fn revision_name(text: &str) -> Option<RevisionName> {
    let (_, rest) = text.split_once(" revision ")?;
    let (number, summary) = rest.split_once(": ")?;
    Some(RevisionName { number: number.parse().ok()?, summary: summary.into() })
}

/// Parses `NAME@NUMBER`.
fn version_name(text: &str) -> Option<(Arc<str>, u32)> {
    let (name, number) = text.split_once('@')?;
    Some((name.into(), number.parse().ok()?))
}

/// Copies the comment from a log entry's `change.comment` record to all audit records of that entry.
pub(super) fn attach_comment(records: &mut [AuditRecord]) {
    let Some(holder) = records.iter().find(|record| &*record.action == "change.comment") else { return };
    let team = holder.team.clone();
    let Some(text) = state_after(holder)["comment"].as_str().map(Arc::<str>::from) else { return };
    for record in records {
        record.subject.comment = Some(AuditComment { text: Arc::clone(&text), is_for_team: record.team == team });
    }
}

/// Adds the facts that version 0.4.0 looked up in the fleet whenever it showed a record.
pub(super) fn complete(record: &mut AuditRecord, fleet: &Fleet) {
    let is_event = AuditAction::named(record.current_action()).is_some_and(AuditAction::is_event);
    let subject = &mut record.subject;
    if let Some(agent) = subject.agent.and_then(|uid| fleet.agent(uid)) {
        subject.agent_name = Some(agent.description.name().into());
    }
    if !is_event
        && let [group] = &subject.groups[..]
        && let Some(revision) = subject.revision.as_ref().and_then(|name| fleet.revision(group, name.number))
        && revision.created_at == record.at
    {
        subject.revision_created_by = Some(Arc::clone(&revision.by));
        let comment = &revision.explanation.comment;
        if !comment.is_empty() {
            subject.comment = Some(AuditComment { text: Arc::clone(comment), is_for_team: true });
        }
    }
}
