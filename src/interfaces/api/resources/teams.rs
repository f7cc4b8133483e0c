//! `/teams`: manages the teams. A caller with a team sees only that one.

use std::sync::Arc;

use ampora_api_types::teams::{self as rest, DELETE_TEAM, LIST_TEAMS, PUT_TEAM, SHOW_TEAM, TeamList};
use ampora_changes::names::validate_name;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DeleteTeam, PutTeam};
use ampora_fleet::records::Team;
use ampora_index::index::AgentIndex;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "teams",
    text: "The owners of agents, groups, configurations, secrets and tokens.",
    routes_open_to_teams: &[reading_routes],
    routes_denied_to_teams: &[writing_routes],
    parameters: &[PathParameter::NAME],
};

fn reading_routes() -> Vec<Route> {
    vec![
        Route::new(LIST_TEAMS, VIEWER, list).returns(200, "A page of results"),
        Route::new(SHOW_TEAM, VIEWER, show).returns(200, "The team").errors(&[Code::TeamNotFound]),
    ]
}

fn writing_routes() -> Vec<Route> {
    vec![
        Route::write(PUT_TEAM, ADMIN, put)
            .example(json!({"description": "Payments"}))
            .returns(200, "The updated team")
            .returns(201, "The new team")
            .errors(&[Code::NameTaken]),
        Route::write(DELETE_TEAM, ADMIN, delete)
            .description("The team must have no agents, and own no objects.")
            .returns(204, "The resource was deleted")
            .errors(&[Code::TeamInUse]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Result<Json<TeamList>, Problem> {
    let index = api.index().await?;
    let teams = index.fleet.teams(after.as_deref());
    Ok(page.respond(index.applied_index, teams, |team| team.name.as_bytes(), |team| to_body(&index, team)))
}

async fn show(State(api): State<Api>, PathParams(name): PathParams<String>) -> Result<Json<rest::Team>, Problem> {
    find(&api, &name).await.map(Json)
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Team>), Problem> {
    let name = validate_name(&name, "/path/name")?;
    let rest::PutTeam { description } = write.json()?;
    let status = if api.backend.view().fleet.team(&name).is_some() { StatusCode::OK } else { StatusCode::CREATED };
    write.propose(&api, PutTeam { name: Arc::clone(&name), description }).await?;
    Ok((status, Json(find(&api, &name).await?)))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeleteTeam { name: name.into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn find(api: &Api, name: &str) -> Result<rest::Team, Problem> {
    let index = api.index().await?;
    Ok(to_body(&index, index.fleet.team(name).ok_or_else(|| Rejection::UnknownTeam(name.into()))?))
}

fn to_body(index: &AgentIndex, team: &Team) -> rest::Team {
    rest::Team {
        agents: index.narrowed(&team.name).total(),
        created_at: rfc3339(team.created_at),
        created_by: Arc::clone(&team.created_by),
        description: ampora_redact::arc_str(&team.description),
        name: Arc::clone(&team.name),
    }
}
