//! `/people`: lists the people who have signed in at the identity provider, and removes them.

use std::sync::Arc;

use ampora_api_types::people::{self as rest, DELETE_PERSON, LIST_PEOPLE, PersonList};
use ampora_fleet::proposal::DeletePerson;
use ampora_fleet::records::Person;
use ampora_fleet::state::Fleet;
use ampora_time::DeadlineTime;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;

use crate::Api;
use crate::http::auth::role_name;
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route};

pub(super) const RESOURCE: Resource = Resource {
    tag: "people",
    text: "The people who have signed in at the identity provider.",
    routes_open_to_teams: &[],
    routes_denied_to_teams: &[routes],
    parameters: &[PathParameter::opaque("people/{id}", "The ID of a person.", "person-0123456789abcdef")],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_PEOPLE, ADMIN, list).returns(200, "A page of results"),
        Route::write(DELETE_PERSON, ADMIN, delete)
            .description(
                "Frees the name for another account. The person can sign in again if the provider and a role binding \
                 allow it. API tokens that the person owns stay valid.",
            )
            .returns(204, "The person was removed")
            .errors(&[Code::PersonNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<PersonList> {
    let view = api.backend.view();
    let now = api.deadline_time();
    let people = view.fleet.people(after.as_deref());
    page.respond(view.applied_index, people, |person| person.id.as_bytes(), |person| describe(&view.fleet, now, person))
}

async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeletePerson { id: id.into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn describe(fleet: &Fleet, now: DeadlineTime, person: &Person) -> rest::Person {
    let binding = fleet.binding_of(person);
    rest::Person {
        claims: person.claims.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        id: Arc::clone(&person.id),
        issuer: Arc::clone(&person.issuer),
        name: Arc::clone(person.name.text()),
        role: binding.map(|binding| role_name(binding.role)),
        sessions: fleet.browser_sessions(&person.id).map_or(0, |stored| stored.active(now).count()),
        signed_in_at: rfc3339(person.signed_in_at),
        team: binding.and_then(|binding| binding.team.clone()),
    }
}
