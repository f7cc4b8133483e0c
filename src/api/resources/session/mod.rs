//! `/session`: signs browsers in and out, and creates login links.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use ampora_base::timestamp::rfc3339;
use ampora_raft::records::{BrowserChange, BrowserSession, LoginLink, Token};
use ampora_rest::session::{
    self as rest, Authentication, CREATE_LOGIN_LINK, SHOW_SESSION, SIGN_IN, SIGN_OUT, Session, SignIn,
};
use ampora_time::DeadlineTime;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::StatusCode;
use http::header::SET_COOKIE;
use serde_json::json;

use crate::Api;
use crate::http::auth::sessions::{Author, SessionScope};
use crate::http::auth::ticket::{self, Ticket, wait_anonymously};
use crate::http::auth::{self, Access, Caller, Credential, role_name, unauthenticated};
use crate::http::backend::ProposeError;
use crate::http::browser::{self, RequestedUrl};
use crate::http::extract;
use crate::http::extract::{ClientAddr, RequestId};
use crate::http::problem::{Code, Problem};
use crate::http::resource::Resource;
use crate::http::route::{Route, VIEWER};

const SESSION_LIFETIME_MS: u64 = 12 * 3_600_000;
const LINK_LIFETIME_MS: u64 = 60_000;

/// Limits for the sign-in request body, which is read before authentication.
const BODY_BYTES_MAX: usize = 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) const RESOURCE: Resource = Resource {
    tag: "session",
    text: "Browser sessions of the dashboard.",
    team_routes: &[routes],
    routes: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_SESSION, VIEWER, show).returns(200, "The user"),
        Route::new(SIGN_IN, Access::Open, sign_in)
            .description(
                "The session has the name and role of the token, lasts at most 12 hours, and ends with the token. A \
                 token has at most 20; a new one ends the oldest. Without a quorum, the session can only read.",
            )
            .example(json!({"token": "amp_…"}))
            .returns(200, "The user")
            .response_header("Set-Cookie", "The session cookie.")
            .with_proposal_errors()
            .errors(&[
                Code::Forbidden,
                Code::InvalidParameter,
                Code::PayloadTooLarge,
                Code::RequestTimeout,
                Code::TooManyAttempts,
                Code::Unauthenticated,
            ]),
        Route::new(SIGN_OUT, VIEWER, sign_out)
            .description(
                "Ends the session on every node, with its links and the sessions that they have started. The cookie \
                 is removed even if that fails.",
            )
            .returns(204, "The session has ended")
            .with_proposal_errors()
            .errors(&[Code::Forbidden]),
        Route::new(CREATE_LOGIN_LINK, VIEWER, create_link)
            .description("The link works once, for 60 seconds. The link and its session end with the caller's session.")
            .returns(201, "The link")
            .with_proposal_errors()
            .errors(&[Code::Forbidden]),
    ]
}

async fn show(State(api): State<Api>, Extension(caller): Extension<Caller>) -> Json<Session> {
    Json(describe_session(&api, &caller))
}

async fn sign_in(
    State(api): State<Api>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    if browser::is_same_origin(&parts.uri, &parts.headers) == Some(false) {
        return Err(browser::cross_origin_error());
    }
    let reading = extract::read_body(&parts.headers, body, BODY_BYTES_MAX, BODY_TIMEOUT);
    let body = wait_anonymously(&api, client, reading).await;
    let body = body.ok_or_else(|| Problem::new(Code::Overloaded, "too many sign-ins are waiting for their body"))??;
    let make_author = |token| Author { token, request_id, client };
    let (ticket, failure_detail) = match extract::json(&parts.headers, &body)? {
        SignIn::Token(text) => (sign_in_with_token(&api, text.trim(), make_author).await?, auth::INVALID_TOKEN),
        SignIn::Code(code) => (
            sign_in_with_code(&api, &code, client, make_author).await?,
            "the link was already used or has expired; `ampora dashboard` creates a new one",
        ),
    };
    let Some((caller, ticket)) = ticket.and_then(|ticket| Some((ticket.caller(&api)?, ticket))) else {
        auth::count_failure(&api, client)?;
        return Err(unauthenticated(failure_detail));
    };
    let cookie = ticket::cookie(&api, &url, &ticket.to_string(), SESSION_LIFETIME_MS)?;
    let session = describe_session(&api, &caller);
    Ok(([(SET_COOKIE, cookie)], Extension(caller), Json(session)).into_response())
}

async fn sign_in_with_token(
    api: &Api,
    text: &str,
    make_author: impl FnOnce(Arc<Token>) -> Author,
) -> Result<Option<Ticket>, Problem> {
    let Some(token) = auth::token_with_secret(api, text) else {
        return Ok(None);
    };
    let lifetime_ms = session_lifetime_ms(api, &token);
    let make_change =
        |hash, now| BrowserChange::SignIn(BrowserSession { hash, expires_at: now + lifetime_ms, parent: None });
    issue_ticket(api, &make_author(token), None, make_change).await.map(Some)
}

/// Redeems a login link. If another request redeems it first, a ticket is still returned, but refers to no session.
async fn sign_in_with_code(
    api: &Api,
    code: &str,
    client: ClientAddr,
    make_author: impl FnOnce(Arc<Token>) -> Author,
) -> Result<Option<Ticket>, Problem> {
    let Some(code) = Ticket::parse(code) else {
        return Ok(None);
    };
    code.catch_up(api, client).await;
    let (scope, link_hash) = (code.scope(), code.hash());
    // Check the code locally first, so that guessed codes cause no writes to the Raft log.
    let has_link = |token: &Arc<Token>| {
        let sessions = scope.sessions(api, token).unwrap_or_default();
        sessions.link(&link_hash, scope.now(api)).is_some()
    };
    let Some(token) = code.token(api).filter(has_link) else {
        return Ok(None);
    };
    let mut ticket = Ticket::new(api, &token);
    let change = BrowserChange::RedeemLink { link: link_hash, session: ticket.hash() };
    ticket.log_index = scope.store_change(api, &make_author(token), change).await?;
    Ok(Some(ticket))
}

async fn sign_out(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
) -> Result<Response, Problem> {
    let clearing_cookie = ticket::cookie(&api, &url, "", 0)?;
    if let Credential::Session { scope, hash, .. } = caller.credential
        && let Some(token) = auth::token_with_id(&api, &caller.token)
    {
        let author = Author { token, request_id, client };
        let result = scope.store_change(&api, &author, BrowserChange::SignOut(hash)).await;
        result.map_err(|error| Problem::from(error).header(SET_COOKIE, clearing_cookie.clone()))?;
    }
    Ok((StatusCode::NO_CONTENT, [(SET_COOKIE, clearing_cookie)]).into_response())
}

async fn create_link(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
) -> Result<(StatusCode, Json<rest::LoginLink>), Problem> {
    let (parent, left_ms) = match caller.credential {
        Credential::Token => (None, SESSION_LIFETIME_MS),
        Credential::Session { scope, hash, left_ms } => (Some((scope, hash)), left_ms),
        Credential::Proxy | Credential::Region => {
            return Err(Problem::new(Code::Forbidden, "users of a proxy sign in at the proxy"));
        }
    };
    let token = auth::token_with_id(&api, &caller.token).ok_or_else(|| unauthenticated(auth::INVALID_TOKEN))?;
    let left_ms = left_ms.min(session_lifetime_ms(&api, &token));
    let make_change = |hash, now| {
        BrowserChange::CreateLink(LoginLink {
            hash,
            expires_at: now + LINK_LIFETIME_MS,
            session_expires_at: now + left_ms,
            parent: parent.map(|(_, hash)| hash),
        })
    };
    let expires_at = rfc3339(api.backend.now().wall_time + LINK_LIFETIME_MS);
    let code =
        issue_ticket(&api, &Author { token, request_id, client }, parent.map(|(scope, _)| scope), make_change).await?;
    // The public URL may route to another node, so do not use it for a link that is stored only on this node.
    let public_url = api.settings.public_url.as_ref().filter(|_| code.scope() == SessionScope::Cluster);
    let url = match public_url {
        Some(base) => format!("{base}/#{code}"),
        None if url.is_https => format!("https://{}/#{code}", url.authority),
        None => format!("http://{}/#{code}", url.authority),
    };
    Ok((StatusCode::CREATED, Json(rest::LoginLink { expires_at, url })))
}

/// Stores a new session or link in `parent_scope`, so that it can end with its parent. Without a parent, it is stored
/// in the fleet, or in this node's memory if the log is unavailable.
///
/// `make_change` receives the ticket's hash and the current time.
async fn issue_ticket(
    api: &Api,
    author: &Author,
    parent_scope: Option<SessionScope>,
    make_change: impl Fn([u8; 32], DeadlineTime) -> BrowserChange,
) -> Result<Ticket, Problem> {
    let store = |scope: SessionScope| {
        let mut ticket = Ticket::new(api, &author.token);
        let change = make_change(ticket.hash(), scope.now(api));
        async move {
            ticket.log_index = scope.store_change(api, author, change).await?;
            Ok(ticket)
        }
    };
    let stored = match store(parent_scope.unwrap_or(SessionScope::Cluster)).await {
        Err(ProposeError::NotLeader { .. } | ProposeError::Unavailable(_) | ProposeError::OutcomeUnknown)
            if parent_scope.is_none() =>
        {
            store(SessionScope::Node).await
        }
        stored => stored,
    };
    Ok(stored?)
}

/// Returns how long a new session of a token lasts.
fn session_lifetime_ms(api: &Api, token: &Token) -> u64 {
    let left_ms = token.expires_at.map(|at| at.ms_since(SessionScope::Cluster.now(api)));
    left_ms.map_or(SESSION_LIFETIME_MS, |left_ms| left_ms.min(SESSION_LIFETIME_MS))
}

fn describe_session(api: &Api, caller: &Caller) -> Session {
    let (via, left_ms) = match caller.credential {
        Credential::Token => (Authentication::Token, None),
        Credential::Session { left_ms, .. } => (Authentication::Cookie, Some(left_ms)),
        Credential::Proxy | Credential::Region => (Authentication::Proxy, None),
    };
    Session {
        expires_at: left_ms.map(|left_ms| rfc3339(api.backend.now().wall_time + left_ms)),
        name: caller.actor.clone(),
        read_only: caller.is_read_only(),
        role: role_name(caller.role),
        team: caller.team.clone(),
        via,
    }
}
