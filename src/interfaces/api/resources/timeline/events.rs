//! Turns audit records, incidents and the reports of an agent into events of the timeline.

use std::sync::Arc;

use ampora_api_types::agents::HistoryItem;
use ampora_api_types::timeline::{EventKind, TimelineEvent};
use ampora_fleet::records::{AuditAction, AuditRecord};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use serde_json::Value;

use crate::resources::incidents::Shown;
use crate::resources::{activity, audit};

fn event(id: String, at: String, kind: EventKind, action: Arc<str>, text: String) -> TimelineEvent {
    TimelineEvent {
        id,
        at,
        kind,
        action,
        group: None,
        text,
        by: None,
        comment: None,
        revision_number: None,
        rollout: None,
        change_request: None,
        incident: None,
    }
}

pub(super) fn is_comment(record: &AuditRecord) -> bool {
    *record.action == *AuditAction::ChangeComment.as_str()
}

fn kind_of(action: &str) -> EventKind {
    match action.split_once('.').unwrap_or_default() {
        ("session", _) | ("sample", "save" | "save_raw") | (_, "read_raw" | "read") => EventKind::Access,
        ("rollout" | "part", _) | (_, "quarantine") if action != "rollout.start" => EventKind::Rollout,
        ("agent" | "dispatch", _) => EventKind::Agent,
        ("node" | "leader" | "cluster" | "feature_level" | "join_token" | "backup" | "snapshot" | "region", _) => {
            EventKind::Cluster
        }
        _ => EventKind::Change,
    }
}

/// Returns the groups that a record concerns. Its target is a list of groups, or ends with a group.
fn groups_of(record: &AuditRecord, after: &Value) -> Vec<Arc<str>> {
    let names = match record.action.split_once('.').unwrap_or_default().0 {
        _ if *record.action == *AuditAction::RolloutTakeOver.as_str() => "",
        "group" | "change" => &record.target,
        "rollout" => record.target.rsplit(" to ").next().unwrap_or_default(),
        "part" => record.target.rsplit(" in ").next().unwrap_or_default(),
        "change_request" => after["groups"].as_str().unwrap_or_default(),
        _ => "",
    };
    names.split(", ").filter(|name| !name.is_empty()).map(Arc::from).collect()
}

/// Returns the sentence of a record that names a revision, such as `prod revision 7: added part cut`.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other record has its usual sentence")]
fn about_revision(action: AuditAction, name: &str, is_new: bool, reason: Option<&str>) -> Option<String> {
    let (what, reason) = match action {
        AuditAction::GroupPut | AuditAction::RolloutStart => (if is_new { "Created" } else { "Assigned" }, None),
        AuditAction::GroupRevert | AuditAction::RolloutRollback => ("Rolled back to", None),
        AuditAction::GroupLift => ("Retried", None),
        AuditAction::RolloutPause => ("Paused", None),
        AuditAction::RolloutResume => ("Resumed", None),
        AuditAction::RolloutAdvance => ("Advanced", None),
        AuditAction::RolloutStageOpened => return Some(format!("{name}. It has reached {}", reason?)),
        AuditAction::GroupQuarantine => ("A gate has blocked", reason),
        AuditAction::RolloutGatePaused => ("A gate has paused", reason),
        AuditAction::RolloutTeamStopped => ("A gate has kept a team from", reason),
        AuditAction::RolloutSucceeded => ("The rollout has succeeded with", reason),
        AuditAction::RolloutRolledBack => ("All agents have gone back from", None),
        AuditAction::RolloutFailed => ("Some agents could not go back from", None),
        _ => return None,
    };
    Some(format!("{what} {name}{}", reason.map(|reason| format!(". The reason is: {reason}")).unwrap_or_default()))
}

/// Returns the event of a record, unless it only holds the comment on others, with the groups and the agent that it
/// concerns. The text may tell what only an administrator's list of activity has, but no address and no selector.
pub(super) fn of_record(
    fleet: &Fleet,
    record: &AuditRecord,
    comment: Option<&AuditRecord>,
) -> (Option<TimelineEvent>, Vec<Arc<str>>, Option<InstanceUid>) {
    let entry = activity::describe(fleet, record, true);
    let (after, action) = (entry.after.unwrap_or_default(), AuditAction::named(&record.action));
    let (groups, reason) = (groups_of(record, &after), entry.message.as_deref());
    let group = groups.first().filter(|_| groups.len() == 1).cloned();
    let name = after["revision_name"].as_str();
    let number = name.and_then(|name| name.split_once(" revision ")?.1.split(':').next()?.parse().ok());
    let revision = group.as_ref().zip(number).and_then(|(group, number)| fleet.revision(group, number));
    let made = revision.filter(|it| it.created_at == record.at && entry.actor.is_some());
    let text = action.zip(name).and_then(|(action, name)| about_revision(action, name, made.is_some(), reason));
    let text = text.unwrap_or_else(|| {
        let mut sentence = entry.sentence.unwrap_or_default();
        if let Some(first) = sentence.get_mut(..1).filter(|_| entry.actor.is_some()) {
            first.make_ascii_uppercase();
        }
        sentence.extend(reason.or(after["title"].as_str()).filter(|it| !it.is_empty()).map(|it| format!(": {it}")));
        // `ampora timeline ID` shows the result for each agent.
        sentence.extend((action == Some(AuditAction::DispatchCreate)).then(|| format!(" (id {})", record.target)));
        sentence
    });
    let said = comment.map(|it| audit::parse_state(&it.after)).unwrap_or_default();
    let own = after["reason"].as_str().filter(|_| entry.actor.is_some());
    let comments = [after["comment"].as_str(), own, said["comment"].as_str(), made.map(|it| &*it.explanation.comment)];
    let uid =
        if record.action.starts_with("agent.") { Some(&*record.target) } else { after["target"]["agent"].as_str() };
    let event = TimelineEvent {
        group,
        // The approver of a request makes the record, and its author the revision.
        by: made.map(|it| Arc::clone(&it.by)).or(entry.actor),
        comment: comments
            .into_iter()
            .flatten()
            .find(|it| !it.is_empty())
            .map(|it| ampora_redact::text(it).into_owned()),
        revision_number: number,
        rollout: after["rollout"].as_str().map(str::to_owned),
        change_request: record.action.starts_with("change_request.").then(|| record.target.to_string()),
        ..event(entry.id, entry.at, kind_of(&record.action), Arc::clone(&record.action), text)
    };
    ((!is_comment(record)).then_some(event), groups, uid.and_then(|uid| InstanceUid::parse_str(uid).ok()))
}

pub(super) fn of_incident(shown: &Shown, is_end: bool) -> TimelineEvent {
    let incident = shown.body();
    let (action, at, text) = match incident.until.clone().filter(|_| is_end) {
        Some(until) => ("incident.closed", until, format!("Over: {}", incident.title)),
        None => ("incident.opened", incident.since.clone(), incident.text.clone()),
    };
    let event = event(format!("{action}.{}", incident.id), at, EventKind::Incident, action.into(), text);
    TimelineEvent {
        group: incident.group.clone(),
        rollout: incident.rollout.clone(),
        incident: Some(incident),
        ..event
    }
}

/// Describes an event of an agent's history. Its body is a stored document, whose fields depend on its kind.
pub(super) fn of_report(item: &HistoryItem, group: Option<Arc<str>>) -> TimelineEvent {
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
    let text = format!("The agent {what}{}", detail.map(|detail| format!(": {detail}")).unwrap_or_default());
    let (id, action) = (format!("{}.{}", item.stream, item.seq), format!("agent.{}", item.kind).into());
    TimelineEvent { group, ..event(id, item.at.clone(), EventKind::Agent, action, text) }
}
