//! `GET /activity`: lists operator changes and fleet events, newest first.
//!
//! Both are read from the audit records, which have the same order on every node. Only admins see client addresses and
//! the state before and after a change. Secrets are redacted for all roles.

mod sentence;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::activity::{Activity, ActivityList, ActivityQuery, LIST_ACTIVITY};
use ampora_fleet::records::{AuditAction, AuditRecord, Role};
use ampora_fleet::state::Fleet;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;

use crate::Api;
use crate::http::extract::{QueryParams, ReadRequest, parse_time_parameter};
use crate::http::paging::PageRequest;
use crate::http::problem::Problem;
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};
use crate::resources::audit::{self, ScanStep};

/// The assumed maximum clock skew between leaders. Records are in log order, not time order, so a
/// scan stops only at a record that precedes `since` by more than this.
pub(crate) const CLOCK_SKEW_MAX_MS: u64 = 3_600_000;

pub(super) const RESOURCE: Resource = Resource {
    tag: "activity",
    text: "Operator changes and fleet events.",
    team_routes: &[routes],
    routes: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_ACTIVITY, VIEWER, list)
            .description(
                "Lists changes by operators and fleet events: blocked revisions, finished \
                 rollouts, and nodes that went down or came back. Admins also see client addresses \
                 and the states before and after. A request scans at most 10000 records, so a \
                 filtered page may be short or empty and still have a `continue` token.",
            )
            .returns(200, "A page of results"),
    ]
}

/// `GET /activity`.
async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ActivityQuery>,
    reader: ReadRequest,
) -> Result<Json<ActivityList>, Problem> {
    let since = query.since.as_deref();
    let earliest = since.map(|text| parse_time_parameter(text, "/query/since")).transpose()?;
    let until = query.until.as_deref();
    let end = until.map(|text| parse_time_parameter(text, "/query/until")).transpose()?;
    let filters = [query.actor.as_deref(), query.kind.as_deref(), since, until, query.text.as_deref()];
    let page = PageRequest::new(LIST_ACTIVITY.signature.path, query.limit.as_deref(), &filters)?;
    let after = page.after(query.r#continue.as_deref())?;
    let view = api.backend.view();
    let is_admin = reader.caller.role == Role::Admin;
    let mut items = Vec::new();
    let next_token = audit::scan_page(&api, &view, &page, after, |read| {
        // Skip unreadable records; `/audit` reports them.
        let Ok(Some(record)) = read.row else {
            return ScanStep::Skip;
        };
        let earliest = earliest.unwrap_or_default();
        if record.at < earliest {
            let is_beyond_skew = record.at + CLOCK_SKEW_MAX_MS < earliest;
            return if is_beyond_skew { ScanStep::End } else { ScanStep::Skip };
        }
        if end.is_some_and(|end| record.at >= end) {
            return ScanStep::Skip;
        }
        let activity = describe(&view.fleet, &record, is_admin);
        if !matches_query(&activity, &query) {
            return ScanStep::Skip;
        }
        items.push(activity);
        ScanStep::Take
    })
    .await;
    Ok(Json(ActivityList { applied_index: view.applied_index, r#continue: next_token, items }))
}

pub(crate) fn describe(fleet: &Fleet, record: &AuditRecord, is_admin: bool) -> Activity {
    let action = AuditAction::named(&record.action);
    let is_event = action.is_some_and(AuditAction::is_event);
    let redacted_state = |text: &str| {
        let mut state = audit::parse_state(text);
        ampora_redact::json(&mut state);
        state
    };
    let after = redacted_state(&record.after);
    let message = after["reason"].as_str().filter(|_| is_event).map(str::to_owned);
    let activity = Activity {
        action: match action {
            // This list names every event in the past tense.
            Some(AuditAction::BackupSave) => "backup.saved".into(),
            Some(AuditAction::GroupQuarantine) => "group.quarantined".into(),
            Some(_) | None => Arc::clone(&record.action),
        },
        actor: (!is_event).then(|| Arc::clone(&record.actor)),
        agent_name: audit::concerned_agent(fleet, record, &after),
        at: rfc3339(record.at),
        before: is_admin.then(|| redacted_state(&record.before)),
        from: is_admin.then(|| Arc::clone(&record.from)),
        id: record.seq.to_string(),
        message,
        target: ampora_redact::shared(&record.target),
        after: is_admin.then_some(after),
        sentence: None,
    };
    Activity { sentence: Some(sentence::of(action, &activity)), ..activity }
}

fn matches_query(activity: &Activity, query: &ActivityQuery) -> bool {
    let actor = query.actor.as_deref();
    let kind = query.kind.as_deref();
    let action_kind = activity.action.split('.').next();
    let texts = [
        activity.actor.as_deref(),
        Some(&*activity.action),
        Some(&*activity.target),
        activity.agent_name.as_deref(),
        activity.message.as_deref(),
    ];
    let has_text = |wanted: String| texts.iter().flatten().any(|text| text.to_lowercase().contains(&wanted));
    actor.is_none_or(|actor| activity.actor.as_deref() == Some(actor))
        && kind.is_none_or(|kind| action_kind == Some(kind))
        && query.text.as_deref().map(str::to_lowercase).is_none_or(has_text)
}
