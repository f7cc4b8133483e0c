//! `/sources`: lists the sources that `apply` has created, and deletes them.

use std::sync::Arc;

use ampora_api_types::sources::{self as rest, ApplySourceList, DELETE_SOURCE, LIST_SOURCES, SourceQuery};
use ampora_fleet::proposal::DeleteSource;
use ampora_fleet::records::ApplySource;
use ampora_fleet::state::Fleet;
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
    }
}
