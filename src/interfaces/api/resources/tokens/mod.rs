//! `/tokens`: manages API tokens. The secret of a token is returned only on creation; only its hash is stored.

use std::sync::Arc;

use ampora_api_types::tokens::{self as rest, CREATE_TOKEN, DELETE_TOKEN, LIST_TOKENS, NewToken, TokenList};
use ampora_base::access::secrets;
use ampora_fleet::proposal::{CreateToken, DeleteToken};
use ampora_fleet::records::{PersonName, Token};
use ampora_time::timestamp::rfc3339;
use ampora_time::{DeadlineTime, WallTime};
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::auth::{generate_secret, requested_role, role_name};
use crate::http::backend::{Now, View};
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route};

/// Maximum token lifetime: ten years.
pub(crate) const TTL_SECONDS_MAX: u64 = 315_360_000;

/// Maximum length of a token name in bytes.
const NAME_BYTES_MAX: usize = 63;

pub(super) const RESOURCE: Resource = Resource {
    tag: "tokens",
    text: "Credentials for this API.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::TOKEN_ID],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_TOKENS, ADMIN, list).returns(200, "A page of results"),
        Route::write(CREATE_TOKEN, ADMIN, create)
            .description("The secret is returned only in this response.")
            .example(json!({"name": "deploy", "role": "operator", "ttl_seconds": 86400}))
            .returns(201, "The token"),
        Route::write(DELETE_TOKEN, ADMIN, delete)
            .returns(204, "The token was revoked")
            .errors(&[Code::LastAdminToken, Code::TokenNotFound]),
    ]
}

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<TokenList> {
    let view = api.backend.view();
    let now = api.backend.now();
    let tokens = view.fleet.tokens_after(after.as_deref());
    page.respond(view.applied_index, tokens, |token| token.id.as_bytes(), |token| to_body(&view, now, token))
}

async fn create(State(api): State<Api>, write: WriteRequest) -> Result<Response, Problem> {
    let requested: NewToken = write.json()?;
    let now = api.backend.now();
    let expiry = TokenExpiry::of(requested.ttl_seconds, &api.backend.view(), now)?;
    let owner = match requested.owner {
        None => write.caller.person.clone(),
        Some(owner) => owner.as_deref().map(validate_owner).transpose()?,
    };
    // People do not belong to a team. A team's administrator could otherwise create a token that approves changes, and
    // appears in audit records, under anybody's name.
    if write.caller.team.is_some() && owner.is_some() && owner != write.caller.person {
        return Err(Problem::at(
            Code::Forbidden,
            "/owner",
            "only an administrator without a team can name another owner",
        ));
    }
    let (secret, id) = generate_secret(&api);
    let token = Token {
        id: id.clone(),
        name: validate_token_name(&requested.name)?,
        role: requested_role(&requested.role)?,
        team: requested.team,
        hash: secrets::hash(&secret),
        created_at: now.wall_time,
        expires_at: expiry.deadline_time,
        expires_at_wall: expiry.wall_time,
        created_by: None,
        owner,
        creator: write.caller.responsible_person.clone(),
    };
    let created = write.propose(&api, CreateToken { token }).await?;
    let mut body = to_body(&api.backend.view(), now, &created);
    // A retried request returns the original token, whose secret is not stored.
    if created.id == id {
        body.token = Some(secret);
    }
    Ok((StatusCode::CREATED, Json(body)).into_response())
}

async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let proposal = DeleteToken { id: id.into() };
    write.propose(&api, proposal).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The expiry of a token. Both fields are `None` if the token does not expire.
pub(crate) struct TokenExpiry {
    /// The expiry that is enforced.
    pub(crate) deadline_time: Option<DeadlineTime>,
    /// The expiry that is displayed, in wall time.
    pub(crate) wall_time: Option<WallTime>,
}

impl TokenExpiry {
    /// Computes the expiry from an optional lifetime.
    ///
    /// # Errors
    ///
    /// Returns 422 if `ttl_seconds` is out of range.
    pub(crate) fn of(ttl_seconds: Option<u64>, view: &View, now: Now) -> Result<TokenExpiry, Problem> {
        let Some(seconds) = ttl_seconds else {
            return Ok(TokenExpiry { deadline_time: None, wall_time: None });
        };
        if !(1..=TTL_SECONDS_MAX).contains(&seconds) {
            return Err(Problem::at(
                Code::ValidationFailed,
                "/ttl_seconds",
                format_args!("ttl_seconds must be from 1 to {TTL_SECONDS_MAX}"),
            ));
        }
        Ok(TokenExpiry {
            deadline_time: Some(now.deadline_time(&view.fleet) + seconds * 1_000),
            wall_time: Some(now.wall_time + seconds * 1_000),
        })
    }
}

/// Validates a token name, which appears as the actor in logs and audit records.
pub(crate) fn validate_token_name(name: &str) -> Result<Arc<str>, Problem> {
    let bytes = name.as_bytes();
    let has_valid_start = bytes.first().is_some_and(u8::is_ascii_alphanumeric);
    let has_valid_end = bytes.last().is_some_and(|byte| *byte != b' ');
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b" ._-@+".contains(byte);
    if has_valid_start && has_valid_end && bytes.len() <= NAME_BYTES_MAX && bytes.iter().all(is_allowed) {
        return Ok(Arc::from(name));
    }
    Err(Problem::at(
        Code::ValidationFailed,
        "/name",
        "a token name must have 1 to 63 characters of A-Z, a-z, 0-9, space, '.', '_', '-', '@' and \
         '+', and begin with a letter or digit",
    ))
}

fn validate_owner(name: &str) -> Result<PersonName, Problem> {
    PersonName::parse(name).ok_or_else(|| {
        let max = PersonName::BYTES_MAX;
        Problem::at(Code::ValidationFailed, "/owner", format_args!("the name of a person must have 1 to {max} bytes"))
    })
}

fn to_body(view: &View, now: Now, token: &Token) -> rest::Token {
    let deadline_time = now.deadline_time(&view.fleet);
    let expired = token.expires_at.is_some_and(|at| at <= deadline_time);
    let sessions = view.fleet.browser_sessions(&token.id);
    rest::Token {
        browser_sessions: sessions.map_or(0, |stored| stored.active(deadline_time).count()),
        created_at: rfc3339(token.created_at),
        created_by: token.created_by.clone(),
        expired,
        expires_at: token.expires_at_wall.map(rfc3339),
        id: token.id.clone(),
        name: token.name.clone(),
        owner: token.owner.as_ref().map(|owner| Arc::clone(owner.text())),
        role: role_name(token.role),
        team: token.team.clone(),
        token: None,
    }
}

#[cfg(test)]
mod tests;
