//! `/session`: signs browsers and command lines in and out.

mod links;
mod provider;
#[cfg(test)]
mod tests;

use std::time::Duration;

use ampora_api_types::session::{
    Authentication, CHOOSE_TEAM, ChosenTeam, SHOW_SESSION, SIGN_IN, SIGN_OUT, Session, SignIn, TeamChoice, TeamRole,
};
use ampora_fleet::records::{BrowserChange, BrowserSession};
use ampora_time::DeadlineTime;
use ampora_time::timestamp::rfc3339;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::header::SET_COOKIE;
use http::{HeaderMap, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::Api;
use crate::http::auth::holder::Holder;
use crate::http::auth::sessions::{Author, SessionScope};
use crate::http::auth::ticket::{self, Ticket, wait_anonymously};
use crate::http::auth::{self, Access, Caller, Credential, role_name, unauthenticated};
use crate::http::backend::ProposeError;
use crate::http::browser::{self, RequestedUrl};
use crate::http::extract;
use crate::http::extract::{ClientAddr, RequestId, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};

const SESSION_LIFETIME_MS: u64 = 12 * 3_600_000;
const LINK_LIFETIME_MS: u64 = 60_000;

/// Limits for a request body that is read before authentication. The authorization codes of some identity providers
/// have several KiB.
const BODY_BYTES_MAX: usize = 8 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// The errors of a route that reads such a body and may refuse its sender.
const ANONYMOUS_BODY_ERRORS: &[Code] = &[
    Code::Forbidden,
    Code::InvalidParameter,
    Code::Overloaded,
    Code::PayloadTooLarge,
    Code::RequestTimeout,
    Code::TooManyAttempts,
    Code::Unauthenticated,
];

pub(super) const RESOURCE: Resource = Resource {
    tag: "session",
    text: "Sessions of the dashboard and of the command line.",
    routes_open_to_teams: &[routes, links::routes, provider::routes],
    routes_denied_to_teams: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_SESSION, VIEWER, show).returns(200, "The user"),
        Route::new(SIGN_IN, Access::Open, sign_in)
            .description(
                "The session has the current role of its token or person, and lasts at most 12 hours. A token or a \
                 person has at most 20; a new one ends the oldest. Without a quorum, the session can only read.",
            )
            .example(json!({"token": "amp_…"}))
            .returns(200, "The user")
            .response_header("Set-Cookie", "The session cookie.")
            .with_proposal_errors()
            .errors(ANONYMOUS_BODY_ERRORS)
            .errors(&[Code::IssuerUnavailable, Code::LimitReached]),
        Route::new(CHOOSE_TEAM, VIEWER, choose_team)
            .description(
                "A browser gets a new cookie, and a command line a new token. The previous one keeps its team.",
            )
            .example(json!({"team": "pay"}))
            .returns(200, "The user")
            .errors(ANONYMOUS_BODY_ERRORS)
            .errors(&[Code::IdempotencyKeyInvalid, Code::TeamNotFound]),
        Route::new(SIGN_OUT, VIEWER, sign_out)
            .description(
                "Ends the session on every node, with its links and the sessions that they have started. The cookie \
                 is removed even if that fails.",
            )
            .returns(204, "The session has ended")
            .with_proposal_errors()
            .errors(&[Code::Forbidden]),
    ]
}

async fn show(State(api): State<Api>, Extension(caller): Extension<Caller>, headers: HeaderMap) -> Json<Session> {
    let via = match caller.credential {
        Credential::Session { .. } if auth::bearer_token(&headers).is_none() => Authentication::Cookie,
        Credential::Token | Credential::Session { .. } => Authentication::Token,
        Credential::Jwt => Authentication::Jwt,
        Credential::Proxy | Credential::Region => Authentication::Proxy,
    };
    Json(describe_session(&api, &caller, via))
}

async fn sign_in(
    State(api): State<Api>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
    request: Request,
) -> Result<Response, Problem> {
    let (ticket, refusal) = match read_anonymous_body(&api, client, request).await? {
        SignIn::Token(text) => (sign_in_with_token(&api, text.trim(), request_id, client).await?, auth::INVALID_TOKEN),
        SignIn::Code(code) => (
            links::redeem(&api, &code, None, request_id, client).await?,
            "the link was already used or has expired; `ampora dashboard` creates a new one",
        ),
        SignIn::Provider(answer) => {
            (Some(provider::finish(&api, &answer, request_id, client).await?), provider::REFUSED)
        }
    };
    let (caller, ticket) = admit(&api, client, ticket, refusal)?;
    let cookie = ticket::cookie(&api, &url, &ticket.to_string(), SESSION_LIFETIME_MS)?;
    let session = describe_session(&api, &caller, Authentication::Cookie);
    Ok(([(SET_COOKIE, cookie)], Extension(caller), Json(session)).into_response())
}

async fn choose_team(
    State(api): State<Api>,
    url: RequestedUrl,
    headers: HeaderMap,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let TeamChoice { team } = write.json()?;
    let bearer = auth::bearer_token(&headers);
    let ticket = bearer.map_or_else(|| Ticket::from_cookie(&api, &headers), Ticket::from_bearer_token);
    let forbidden = || Problem::new(Code::Forbidden, "only a person who has signed in can choose a team");
    let mut ticket = ticket.ok_or_else(forbidden)?;
    let Credential::Session { left_ms, .. } = write.caller.credential else { return Err(forbidden()) };
    if write.caller.person.is_none() {
        return Err(forbidden());
    }
    ticket.team = Some(team.unwrap_or_default());
    let caller = ticket
        .caller(&api)
        .ok_or_else(|| Problem::new(Code::TeamNotFound, "no role binding gives you a role there"))?;
    if bearer.is_some() {
        let session = describe_session(&api, &caller, Authentication::Token);
        return Ok(Json(ChosenTeam { session, token: Some(ticket.bearer_token()) }).into_response());
    }
    let cookie = ticket::cookie(&api, &url, &ticket.to_string(), left_ms)?;
    let session = describe_session(&api, &caller, Authentication::Cookie);
    Ok(([(SET_COOKIE, cookie)], Json(ChosenTeam { session, token: None })).into_response())
}

/// Reads the JSON body of a request that has no credentials. A page of another origin may not send one.
async fn read_anonymous_body<T: DeserializeOwned>(
    api: &Api,
    client: ClientAddr,
    request: Request,
) -> Result<T, Problem> {
    let (parts, body) = request.into_parts();
    if browser::is_same_origin(&parts.uri, &parts.headers) == Some(false) {
        return Err(browser::cross_origin_error());
    }
    let reading = extract::read_body(&parts.headers, body, BODY_BYTES_MAX, BODY_TIMEOUT);
    let body = wait_anonymously(api, client, reading).await;
    let body = body.ok_or_else(|| Problem::new(Code::Overloaded, "too many sign-ins are waiting for their body"))??;
    extract::json(&parts.headers, &body)
}

/// Returns the user of a new session. If there is none, it counts a failed attempt and fails with `refusal`.
fn admit(api: &Api, client: ClientAddr, ticket: Option<Ticket>, refusal: &str) -> Result<(Caller, Ticket), Problem> {
    let admitted = ticket.and_then(|ticket| Some((ticket.caller(api)?, ticket)));
    admitted.ok_or_else(|| auth::refuse(api, client, unauthenticated(refusal)))
}

async fn sign_in_with_token(
    api: &Api,
    text: &str,
    request_id: RequestId,
    client: ClientAddr,
) -> Result<Option<Ticket>, Problem> {
    let Some(holder) = Holder::with_secret(api, text) else {
        return Ok(None);
    };
    let lifetime_ms = session_lifetime_ms(api, &holder);
    let make_change =
        |hash, now| BrowserChange::SignIn(BrowserSession { hash, expires_at: now + lifetime_ms, parent: None });
    issue_ticket(api, &Author { holder, request_id, client }, None, make_change).await.map(Some)
}

async fn sign_out(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
) -> Result<Response, Problem> {
    let no_ticket = "";
    let clearing_cookie = ticket::cookie(&api, &url, no_ticket, 0)?;
    if let Credential::Session { scope, hash, .. } = caller.credential
        && let Some(holder) = Holder::with_id(&api, &caller.token_id)
    {
        let author = Author { holder, request_id, client };
        let result = scope.store_change(&api, &author, BrowserChange::SignOut(hash)).await;
        result.map_err(|error| Problem::from(error).header(SET_COOKIE, clearing_cookie.clone()))?;
    }
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, clearing_cookie)]).into_response())
}

/// Stores a new session or link in `parent_scope`, so that it can end with its parent. Without a parent, it is stored
/// in the fleet, or in this node's memory if the Raft log is unavailable.
///
/// `make_change` receives the ticket's hash and the current time.
async fn issue_ticket(
    api: &Api,
    author: &Author,
    parent_scope: Option<SessionScope>,
    make_change: impl Fn([u8; 32], DeadlineTime) -> BrowserChange,
) -> Result<Ticket, Problem> {
    let store = |scope: SessionScope| {
        let mut ticket = Ticket::new(api, &author.holder);
        let change = make_change(ticket.hash(), scope.now(api));
        async move {
            ticket.log_index = scope.store_change(api, author, change).await?;
            Ok(ticket)
        }
    };
    let stored = match store(parent_scope.unwrap_or(SessionScope::Cluster)).await {
        Err(error) if parent_scope.is_none() && is_outage(&error) => store(SessionScope::Node).await,
        stored => stored,
    };
    Ok(stored?)
}

/// Returns whether an error shows that the log accepts no entries.
fn is_outage(error: &ProposeError) -> bool {
    matches!(error, ProposeError::NotLeader { .. } | ProposeError::Unavailable(_) | ProposeError::OutcomeUnknown)
}

/// Returns how long a new session of a holder lasts.
fn session_lifetime_ms(api: &Api, holder: &Holder) -> u64 {
    let left_ms = holder.expires_at.map(|at| at.ms_since(SessionScope::Cluster.now(api)));
    left_ms.map_or(SESSION_LIFETIME_MS, |left_ms| left_ms.min(SESSION_LIFETIME_MS))
}

fn describe_session(api: &Api, caller: &Caller, via: Authentication) -> Session {
    let left_ms = if let Credential::Session { left_ms, .. } = caller.credential { Some(left_ms) } else { None };
    let roles = Some(Holder::roles(api, &caller.token_id)).filter(|roles| roles.len() > 1).unwrap_or_default();
    Session {
        choices: roles.into_iter().map(|(team, role)| TeamRole { role: role_name(role), team }).collect(),
        expires_at: left_ms.map(|left_ms| rfc3339(api.backend.now().wall_time + left_ms)),
        name: caller.actor.clone(),
        person: caller.person.as_ref().map(|person| person.text().clone()),
        read_only: caller.is_read_only(),
        role: role_name(caller.role),
        team: caller.team.clone(),
        via,
    }
}
