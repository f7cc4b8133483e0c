//! Turns audit records, incidents and the reports of an agent into events of the timeline.
//!
//! An event is made only from facts that were stored when it happened, so it never changes afterwards.

use std::sync::Arc;

use ampora_api_types::agents::HistoryItem;
use ampora_api_types::timeline::{EventKind, EventSeverity, SavedVersion, TimelineEvent};
use ampora_fleet::records::{AuditAction, AuditRecord, Incident, IncidentEvent, RevisionName, Transition};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use serde_json::Value;

use super::sentence::{self, RecordFacts};
use crate::resources::audit;
use crate::resources::incidents::IncidentView;

/// The text of an event.
struct Wording {
    title: String,
    detail: Option<String>,
}

/// Returns an event in which only the mandatory fields are set.
fn new_event(id: String, at: String, kind: EventKind, action: Arc<str>, wording: Wording) -> TimelineEvent {
    let Wording { title, detail } = wording;
    TimelineEvent {
        id,
        at,
        kind,
        action,
        group: None,
        text: detail.as_ref().map_or_else(|| title.clone(), |detail| format!("{title}: {detail}")),
        title,
        detail,
        severity: None,
        actor: None,
        comment: None,
        revision_number: None,
        rollout: None,
        change_request: None,
        version: None,
        incident: None,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "any other action changes a setting")]
fn kind_of(action: AuditAction) -> EventKind {
    use AuditAction::*;
    match action {
        SessionCreate | SessionDelete | SessionLink | SessionRefuse | SampleRead | SampleSave | SampleSaveRaw
        | AgentReadRaw | ConfigurationReadRaw | BackupDownload => EventKind::Access,
        RolloutCancel
        | RolloutPause
        | RolloutPromote
        | RolloutReplace
        | RolloutResume
        | RolloutRollback
        | RolloutTakeOver
        | RolloutFailed
        | RolloutGatePaused
        | RolloutRolledBack
        | RolloutStageOpened
        | RolloutSucceeded
        | RolloutContinued
        | RolloutTargetRefused
        | RolloutTeamStopped
        | RolloutAgentsReverted
        | GroupBlock
        | PartExpired
        | PartFailed => EventKind::Rollout,
        AgentForget | AgentLabel | AgentResetCredential | AgentRevoke | AgentStreamLogs | DispatchCancel
        | DispatchCreate => EventKind::Agent,
        NodeDemote | NodeJoin | NodePromote | NodeRemove | NodeDown | NodeUp | LeaderTransfer | ClusterRecover
        | ClusterRestore | FeatureLevelSet | JoinTokenCreate | JoinTokenRevoke | BackupSave | BackupCreate
        | RegionAccept | RegionAdd | RegionInvite | RegionRemove | RegionRevoke | RegionSendVersion => {
            EventKind::Cluster
        }
        _ => EventKind::Change,
    }
}

/// Returns `true` for the success of a rollout that keeps agents on the old revision. `after` is the record's state.
fn is_partly_reverted(action: AuditAction, after: &Value) -> bool {
    action == AuditAction::RolloutSucceeded && (after["reverted"].is_number() || after["team_returned"] == true)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "any other action is neither good nor bad")]
fn severity_of(action: AuditAction, after: &Value) -> Option<EventSeverity> {
    use AuditAction::*;
    match action {
        _ if is_partly_reverted(action, after) => Some(EventSeverity::Warning),
        NodeDown | RolloutFailed => Some(EventSeverity::Error),
        ChangePolicies
        | GroupBlock
        | PartFailed
        | RolloutAgentsReverted
        | RolloutGatePaused
        | RolloutRolledBack
        | RolloutTeamStopped => Some(EventSeverity::Warning),
        RolloutStageOpened => Some(EventSeverity::Progress),
        _ => None,
    }
}

/// Builds the text for a record that names a revision, such as `Created prod revision 7: added part cut`.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other record has its usual sentence")]
fn about_revision(action: AuditAction, record: &AuditRecord, after: &Value, reason: Option<&str>) -> Option<Wording> {
    let RevisionName { number, summary } = record.subject.revision.as_ref()?;
    let revision = format!("{} revision {number}", record.subject.groups.first()?);
    let summary = ampora_redact::text(summary);
    let verb = match action {
        AuditAction::GroupPut | AuditAction::RolloutStart if record.subject.revision_created_by.is_some() => "Created",
        AuditAction::GroupPut | AuditAction::RolloutStart => "Assigned",
        AuditAction::GroupRollback | AuditAction::RolloutRollback => "Rolled back to",
        AuditAction::GroupRetry => "Retried",
        AuditAction::RolloutPause => "Paused",
        AuditAction::RolloutResume => "Resumed",
        AuditAction::RolloutPromote => "Promoted",
        AuditAction::GroupBlock => "A gate has blocked",
        AuditAction::RolloutGatePaused => "A gate has paused",
        AuditAction::RolloutTeamStopped => "A gate has kept a team from",
        AuditAction::RolloutAgentsReverted => "A gate has reverted agents from",
        AuditAction::RolloutTargetRefused => "No gate will roll back",
        AuditAction::RolloutSucceeded if is_partly_reverted(action, after) => {
            "The rollout has ended with agents reverted from"
        }
        AuditAction::RolloutSucceeded => "The rollout has succeeded with",
        AuditAction::RolloutRolledBack => "All agents have gone back from",
        AuditAction::RolloutFailed => "Some agents could not go back from",
        AuditAction::RolloutStageOpened => {
            let title = format!("{revision} has reached {}", reason?);
            return Some(Wording { title, detail: Some(summary.into_owned()) });
        }
        _ => return None,
    };
    let detail = match reason {
        Some(reason) => format!("{summary}. The reason is: {reason}"),
        None => summary.into_owned(),
    };
    Some(Wording { title: format!("{verb} {revision}"), detail: Some(detail) })
}

/// Builds the generic text for a record. `after` is its redacted state after the change.
fn about_record(record: &AuditRecord, after: &Value, reason: Option<&str>, has_actor: bool) -> Wording {
    let agent_name = record.subject.agent_name.as_deref().filter(|name| !name.is_empty()).map(ampora_redact::text);
    let mut title = sentence::of(&RecordFacts {
        action: record.current_action(),
        target: &ampora_redact::text(&record.target),
        agent_name: agent_name.as_deref(),
        before: &redacted_state(record, &record.before),
        after,
    });
    if has_actor && let Some(first_letter) = title.get_mut(..1) {
        first_letter.make_ascii_uppercase();
    }
    if AuditAction::named(record.current_action()) == Some(AuditAction::DispatchCreate) {
        // `ampora timeline ID` shows the result for each agent.
        title = format!("{title} (id {})", record.target);
    }
    let detail = reason.or(after["title"].as_str()).filter(|text| !text.is_empty());
    Wording { title, detail: detail.map(str::to_owned) }
}

/// Parses and redacts a state of a record, and gives its fields their present names.
fn redacted_state(record: &AuditRecord, json: &str) -> Value {
    let mut state = audit::parse_state(json);
    if let Some(fields) = state.as_object_mut() {
        for (recorded, present) in &record.subject.renamed_fields {
            if let Some(value) = fields.remove(&**recorded)
                && fields.get(&**present).is_none_or(Value::is_null)
            {
                fields.insert(present.to_string(), value);
            }
        }
    }
    ampora_redact::json(&mut state);
    state
}

/// Returns the event of an audit record. Returns `None` for a record that only holds the comment on a change, because
/// the other records of that change carry the comment too.
pub(super) fn of_record(record: &AuditRecord, is_for_team: bool) -> Option<TimelineEvent> {
    let action = AuditAction::named(record.current_action());
    if action == Some(AuditAction::ChangeComment) {
        return None;
    }
    let subject = &record.subject;
    let after = redacted_state(record, &record.after);
    let has_actor = !action.is_some_and(AuditAction::is_event);
    // The reason of a gate is part of the text, and that of an operator is a comment.
    let (gate_reason, operator_reason) =
        if has_actor { (None, after["reason"].as_str()) } else { (after["reason"].as_str(), None) };
    let wording = action.and_then(|action| about_revision(action, record, &after, gate_reason));
    let wording = wording.unwrap_or_else(|| about_record(record, &after, gate_reason, has_actor));

    let change_comment = subject.comment.as_ref().filter(|comment| comment.is_for_team || !is_for_team);
    let comments = [after["comment"].as_str(), operator_reason, change_comment.map(|comment| &*comment.text)];
    let comment = comments.into_iter().flatten().find(|text| !text.is_empty());
    let kind = action.map_or(EventKind::Change, kind_of);
    Some(TimelineEvent {
        group: if subject.groups.len() == 1 { subject.groups.first().cloned() } else { None },
        severity: action.and_then(|action| severity_of(action, &after)),
        actor: has_actor.then(|| Arc::clone(subject.revision_created_by.as_ref().unwrap_or(&record.actor))),
        comment: comment.map(|text| ampora_redact::text(text).into_owned()),
        revision_number: subject.revision.as_ref().map(|revision| revision.number),
        rollout: subject.rollout.map(|id| id.to_string()),
        change_request: subject.change_request.map(|id| id.to_string()),
        version: subject.version.clone().map(|(name, version)| SavedVersion { name, version }),
        ..new_event(record.seq.to_string(), rfc3339(record.at), kind, Arc::clone(record.current_action()), wording)
    })
}

/// Returns the event at `position` among those of an incident.
pub(super) fn of_incident(incident: &Incident, position: usize, event: &IncidentEvent) -> TimelineEvent {
    let until = (event.transition == Transition::Closed).then_some(event.at);
    let body = IncidentView { id: Some(incident.id), alert: event.alert.clone(), until }.body();
    let (action, wording, severity) = match event.transition {
        Transition::Opened => {
            let detail = (!body.detail.is_empty()).then(|| body.detail.to_string());
            let severity = if event.alert.is_error { EventSeverity::Error } else { EventSeverity::Warning };
            ("incident.opened", Wording { title: body.title.to_string(), detail }, severity)
        }
        Transition::Closed => {
            let wording = Wording { title: format!("Over: {}", body.title), detail: None };
            ("incident.closed", wording, EventSeverity::Resolved)
        }
    };
    // Each opening is followed by a closing.
    let id = match position / 2 {
        0 => format!("{action}.{}", incident.id),
        relapse => format!("{action}.{}.{relapse}", incident.id),
    };
    let mut timeline_event = new_event(id, rfc3339(event.at), EventKind::Incident, action.into(), wording);
    if event.transition == Transition::Opened {
        timeline_event.text.clone_from(&body.text);
    }
    TimelineEvent {
        group: body.group.clone(),
        rollout: body.rollout.clone(),
        severity: Some(severity),
        incident: Some(body),
        ..timeline_event
    }
}

/// Returns the event that an incident, whose latest opening was at `position`, has spread to a group.
pub(super) fn of_spread(incident: &Incident, position: usize, group: &Arc<str>, at: WallTime) -> TimelineEvent {
    let opening = of_incident(incident, position, &incident.events[position]);
    let id = format!("incident.spread.{}.{group}", incident.id);
    let detail = Some(format!("it began with \"{}\"", opening.title));
    let wording = Wording { title: format!("An incident has spread to {group}"), detail };
    TimelineEvent {
        group: Some(Arc::clone(group)),
        severity: opening.severity,
        incident: opening.incident,
        ..new_event(id, rfc3339(at), EventKind::Incident, opening.action, wording)
    }
}

/// Describes an event of an agent's history. Its body is a stored document, whose fields depend on its kind.
///
/// History does not record the agent's group, so the event has no group.
pub(super) fn of_report(item: &HistoryItem) -> TimelineEvent {
    let field = |name: &str| item.body[name].as_str().filter(|text| !text.is_empty());
    let version = item.version.as_ref().map_or("a configuration".to_owned(), ToString::to_string);
    let (what, detail) = match (item.kind.as_str(), field("status")) {
        ("connected", _) => ("connected".to_owned(), field("transport")),
        ("disconnected", _) => ("disconnected".to_owned(), field("reason")),
        ("health", _) if item.body["healthy"] == true => ("is healthy".to_owned(), None),
        ("health", status) => ("is unhealthy".to_owned(), field("last_error").or(status)),
        ("config_status", Some("applied")) => (format!("runs {version}"), None),
        ("config_status", Some("applying")) => (format!("is starting {version}"), None),
        ("config_status", Some("failed")) => (format!("failed with {version}"), field("error")),
        ("config_status", _) => ("has no configuration from Ampora".to_owned(), None),
        (kind, _) => (format!("reported its {}", kind.replace("_config", " configuration")), None),
    };
    let detail = detail.map(|detail| detail.split_whitespace().collect::<Vec<_>>().join(" "));
    let wording = Wording { title: format!("The agent {what}"), detail };
    let id = format!("{}.{}", item.stream, item.seq);
    let action = format!("agent.{}", item.kind).into();
    new_event(id, item.at.clone(), EventKind::Agent, action, wording)
}
