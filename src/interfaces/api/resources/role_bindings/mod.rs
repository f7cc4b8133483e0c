//! `/role-bindings`: manages the rules that give roles to people who sign in, and to bearers of JWTs.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use ampora_api_types::role_bindings::{
    self as rest, DELETE_ROLE_BINDING, LIST_ROLE_BINDINGS, NewRoleBinding, PUT_ROLE_BINDING, RoleBindingList,
    SHOW_ROLE_BINDING,
};
use ampora_base::config::check_issuer;
use ampora_changes::names::validate_name;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DeleteRoleBinding, PutRoleBinding};
use ampora_fleet::records::RoleBinding;
use ampora_fleet::state::limits::{BINDING_CLAIMS_MAX, TEXT_BYTES_MAX};
use ampora_oidc::{RelyingParty, check_selective};
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::auth::{requested_role, role_name};
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route};

pub(super) const RESOURCE: Resource = Resource {
    tag: "role-bindings",
    text: "Rules that give roles to people who sign in at the identity provider, and to bearers of JWTs.",
    routes_open_to_teams: &[reading_routes],
    // A binding decides who belongs to which team, and which issuers the nodes call.
    routes_denied_to_teams: &[writing_routes],
    parameters: &[PathParameter::NAME],
};

fn reading_routes() -> Vec<Route> {
    vec![
        Route::new(LIST_ROLE_BINDINGS, ADMIN, list).returns(200, "A page of results"),
        Route::new(SHOW_ROLE_BINDING, ADMIN, show).returns(200, "The binding").errors(&[Code::RoleBindingNotFound]),
    ]
}

fn writing_routes() -> Vec<Route> {
    vec![
        Route::write(PUT_ROLE_BINDING, ADMIN, put)
            .description(
                "A caller gets the role and the team of one binding that matches: that with the highest role, then one \
                 without a team, then the first by name. A binding that everyone at its issuer could match is refused. \
                 A person gets the role of a new binding at the next sign-in at the latest.",
            )
            .example(json!({
                "issuer": "https://gitlab.com", "audience": "https://ampora.example.com",
                "claims": {"project_id": "4711", "ref_protected": "true"}, "role": "operator",
            }))
            .returns(200, "The binding was replaced")
            .returns(201, "The binding was created")
            .errors(&[Code::TeamNotFound, Code::ValidationFailed]),
        Route::write(DELETE_ROLE_BINDING, ADMIN, delete)
            .description("Callers lose the role at once, also in open sessions and event streams.")
            .returns(204, "The binding was deleted")
            .errors(&[Code::RoleBindingNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<RoleBindingList> {
    let view = api.backend.view();
    let bindings = view.fleet.role_bindings(after.as_deref());
    page.respond(view.applied_index, bindings, |binding| binding.name.as_bytes(), |binding| describe(binding))
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
) -> Result<Json<rest::RoleBinding>, Problem> {
    let found = api.backend.view().fleet.role_binding(&name).map(|binding| describe(binding));
    Ok(Json(found.ok_or_else(|| Rejection::UnknownRoleBinding(name.into()))?))
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::RoleBinding>), Problem> {
    let name = validate_name(&name, "/path/name")?;
    let binding = validate(name, write.json()?, api.settings.relying_party.as_ref())?;
    let exists = api.backend.view().fleet.role_binding(&binding.name).is_some();
    let body = describe(&binding);
    write.propose(&api, PutRoleBinding { binding }).await?;
    Ok((if exists { StatusCode::OK } else { StatusCode::CREATED }, Json(body)))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeleteRoleBinding { name: name.into(), is_pruned: false }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses a binding that strangers could match, and one that could never match.
pub(crate) fn validate(
    name: Arc<str>,
    form: NewRoleBinding,
    provider: Option<&RelyingParty>,
) -> Result<RoleBinding, Problem> {
    let NewRoleBinding { audience, claims, issuer, role, team } = form;
    let issuer = issuer.or_else(|| Some(provider?.issuer.as_str().into()));
    let issuer = issuer.ok_or_else(|| invalid("/issuer", "name an issuer, because `oidc.issuer` is not set"))?;
    check_text("/issuer", &issuer)?;
    check_issuer(&issuer).map_err(|rule| invalid("/issuer", rule))?;
    match (audience.as_deref(), provider.filter(|provider| *provider.issuer == *issuer)) {
        (None, None) => {
            return Err(invalid("/audience", "people sign in only at `oidc.issuer`; another issuer needs an audience"));
        }
        (Some(audience), Some(provider)) if audience == provider.client_id => {
            let rule = "the audience must differ from `oidc.client_id`, or ID tokens would be bearer tokens";
            return Err(invalid("/audience", rule));
        }
        (Some(audience), _) => check_text("/audience", audience)?,
        (None, Some(_)) => {}
    }
    check_claims("/claims", &issuer, &claims)?;
    Ok(RoleBinding { name, issuer, audience, claims: claims.into_iter().collect(), role: requested_role(&role)?, team })
}

/// Refuses claims that strangers at an issuer could have.
pub(super) fn check_claims(pointer: &str, issuer: &str, claims: &BTreeMap<Arc<str>, Arc<str>>) -> Result<(), Problem> {
    if claims.len() > BINDING_CLAIMS_MAX {
        return Err(invalid(pointer, format_args!("there may be at most {BINDING_CLAIMS_MAX} claims")));
    }
    claims.iter().flat_map(|(name, value)| [name, value]).try_for_each(|text| check_text(pointer, text))?;
    check_selective(issuer, claims.keys().map(Arc::as_ref)).map_err(|error| invalid(pointer, error))
}

pub(super) fn check_text(pointer: &str, text: &str) -> Result<(), Problem> {
    if text.contains('*') {
        return Err(invalid(pointer, "texts are compared exactly, so `*` is not allowed"));
    }
    if !(1..=TEXT_BYTES_MAX).contains(&text.len()) || text.contains(char::is_control) {
        return Err(invalid(pointer, format_args!("a text must be one line of 1 to {TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

pub(super) fn invalid(pointer: &str, rule: impl Display) -> Problem {
    Problem::at(Code::ValidationFailed, pointer, rule)
}

fn describe(binding: &RoleBinding) -> rest::RoleBinding {
    rest::RoleBinding {
        audience: binding.audience.clone(),
        claims: binding.claims.iter().cloned().collect(),
        issuer: Arc::clone(&binding.issuer),
        name: Arc::clone(&binding.name),
        role: role_name(binding.role),
        team: binding.team.clone(),
    }
}
