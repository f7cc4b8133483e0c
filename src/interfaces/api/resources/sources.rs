//! `/sources`: lists the sources that `apply` has created, records their attempts, and suspends or deletes them.

use std::sync::Arc;

use ampora_api_types::sources::{
    self as rest, ApplySourceList, DELETE_SOURCE, LIST_SOURCES, NewSourceAttempt, REPORT_SOURCE_ATTEMPT, RESUME_SOURCE,
    SUSPEND_SOURCE, SourceQuery,
};
use ampora_changes::names::validate_name;
use ampora_changes::sources::{last_attempt, sync_state};
use ampora_fleet::proposal::{DeleteSource, NoteSourceAttempt, SuspendSource};
use ampora_fleet::records::{ApplySource, AttemptReport};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::{DETAIL_BYTES_MAX, KEY_BYTES_MAX, WITHHELD_MAX};
use ampora_text::truncate_bytes;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;

use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};

/// How long an attempt with the same result as the last one is not recorded, so that a short interval does not fill
/// the Raft log.
const SAME_ATTEMPT_MS: u64 = 30_000;

/// The part of a reported text that is searched for secrets, before the text is cut.
const REDACTED_BYTES_MAX: usize = 16 * 1024;

pub(super) const RESOURCE: Resource = Resource {
    tag: "sources",
    text: "The directories that own objects.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_SOURCES, VIEWER, list).returns(200, "A page of results"),
        Route::write(DELETE_SOURCE, OPERATOR, delete)
            .description("Its objects stay as they are. They can then be edited by hand, or taken by another source.")
            .returns(204, "The resource was deleted")
            .errors(&[Code::SourceNotFound, Code::TeamNotFound]),
        Route::write(SUSPEND_SOURCE, OPERATOR, set_suspended::<true>)
            .description(
                "Edits by hand then stay, and the source opens no incident. Its secrets are not stored either.",
            )
            .returns(204, "The source is suspended")
            .errors(&[Code::SourceNotFound, Code::TeamNotFound]),
        Route::write(RESUME_SOURCE, OPERATOR, set_suspended::<false>)
            .returns(204, "The source is not suspended")
            .errors(&[Code::SourceNotFound, Code::TeamNotFound]),
        Route::write(REPORT_SOURCE_ATTEMPT, OPERATOR, report_attempt)
            .description(
                "`ampora apply` calls this after each run, because only it knows of files that it cannot read.",
            )
            .example(serde_json::json!({"error": "groups/prod.yaml:2:1: there is no configuration egde"}))
            .returns(204, "The attempt was noted"),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<ApplySourceList> {
    let view = api.backend.view();
    let key = |source: &&Arc<ApplySource>| ApplySource::key(source.team.as_ref(), &source.name).as_bytes().to_vec();
    page.respond(view.applied_index, view.fleet.sources(after.as_deref()), key, |source| to_body(&view.fleet, source))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(SourceQuery { team }): QueryParams<SourceQuery>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeleteSource { name: name.into(), team }).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn set_suspended<const IS_SUSPENDED: bool>(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(SourceQuery { team }): QueryParams<SourceQuery>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, SuspendSource { name: name.into(), team, is_suspended: IS_SUSPENDED }).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn report_attempt(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let name = validate_name(&name, "/path/name")?;
    let NewSourceAttempt { commit, error, withheld, interval_seconds } = write.json()?;
    let report = AttemptReport {
        commit: commit.map(|commit| for_display(&commit, KEY_BYTES_MAX)),
        error: error.map(|error| for_display(&error, DETAIL_BYTES_MAX)),
        withheld: withheld.iter().take(WITHHELD_MAX).map(|text| for_display(text, DETAIL_BYTES_MAX)).collect(),
        interval_seconds,
    };
    let fleet = api.backend.view().fleet;
    let now = api.backend.now().fleet_time;
    let last = fleet.source(fleet.scope(), &name).and_then(|source| source.last_attempt.as_ref());
    if last.is_none_or(|last| last.report != report || now.ms_since(last.awaited_since) >= SAME_ATTEMPT_MS) {
        // A repetition does no harm, so the attempt does not use up an idempotency key.
        write.propose_step(&api, NoteSourceAttempt { name, report }).await??;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Redacts a text, and cuts it to `bytes_max`.
fn for_display(text: &str, bytes_max: usize) -> Arc<str> {
    truncate_bytes(&ampora_redact::text(truncate_bytes(text, REDACTED_BYTES_MAX)), bytes_max).into()
}

fn to_body(fleet: &Fleet, source: &ApplySource) -> rest::ApplySource {
    rest::ApplySource {
        name: Arc::clone(&source.name),
        team: source.team.clone(),
        commit: source.commit.as_ref().map(ampora_redact::arc_str),
        applied_at: rfc3339(source.applied_at),
        applied_by: Arc::clone(&source.applied_by),
        objects: source.objects.len(),
        drifted: source
            .objects
            .keys()
            .filter(|object| fleet.has_drifted(source, object))
            .map(ToString::to_string)
            .collect(),
        state: sync_state(fleet, source, source.objects.keys()),
        last_attempt: last_attempt(source),
        suspended_at: source.suspension.as_ref().map(|suspension| rfc3339(suspension.since)),
        suspended_by: source.suspension.as_ref().map(|suspension| Arc::clone(&suspension.by)),
    }
}
