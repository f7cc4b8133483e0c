//! Authenticates callers by the SHA-256 hash of their bearer token, and checks their role.

use std::sync::Arc;

use ampora_raft::records::Role;
use http::{HeaderMap, HeaderValue, header};

use super::Api;
use super::backend::{Now, View};
use super::extract::ClientAddr;
use super::problem::{Code, Problem};
use crate::access::secrets;

/// Maximum length of a token. A generated one has 47 characters: `amp_` and 256 bits in base64.
const TOKEN_BYTES_MAX: usize = 256;

/// The credentials that a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No credentials, as for probes and metrics.
    Open,
    /// A token of this role or a higher one.
    Needs(Role),
}

/// An authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The token's name, recorded as the actor.
    pub actor: Arc<str>,
    /// The token's ID; names are not unique.
    pub token: Arc<str>,
    /// The token's role.
    pub role: Role,
}

/// Authenticates a request and rate-limits failed attempts per client address.
///
/// A valid token is always accepted, so clients that share an address cannot lock each other out.
///
/// # Errors
///
/// Returns 401 if the token is missing, unknown or expired, and 429 after too many invalid tokens.
pub(crate) fn identify<B>(api: &Api, request: &http::Request<B>) -> Result<Caller, Problem> {
    let headers = request.headers();
    let now = api.backend.now();
    let found = authenticate(headers, &api.backend.view(), now);
    // A request without credentials is not a failed attempt.
    let guessed = found.is_err() && headers.contains_key(header::AUTHORIZATION);
    let client = request.extensions().get::<ClientAddr>();
    if let Some(client) = client.filter(|_| guessed) {
        api.attempts
            .failed(client.0, now.boot_ms)
            .map_err(|too_many| {
                Problem::new(
                    Code::TooManyAttempts,
                    "too many invalid tokens were sent from this address",
                )
                .header(
                    header::RETRY_AFTER,
                    HeaderValue::from(too_many.retry_after_seconds),
                )
            })?;
    }
    found
}

/// Looks up the bearer token in the request headers.
fn authenticate(headers: &HeaderMap, view: &View, now: Now) -> Result<Caller, Problem> {
    let text = bearer(headers).ok_or_else(|| {
        refuse(
            "send the header \"Authorization: Bearer amp_…\"",
            "Bearer realm=\"ampora\"",
        )
    })?;
    let hash = secrets::hash(text);
    let now_ms = view.fleet.deadline_ms(now.fleet_ms);
    view.fleet
        .token(&hash)
        .filter(|token| secrets::equal(&token.hash, &hash))
        .filter(|token| token.expires_at_ms.is_none_or(|at| now_ms < at))
        .map(|token| Caller {
            actor: token.name.clone(),
            token: token.id.clone(),
            role: token.role,
        })
        .ok_or_else(|| {
            refuse(
                "the token is unknown, revoked or expired",
                "Bearer realm=\"ampora\", error=\"invalid_token\"",
            )
        })
}

/// Checks that a caller may use a route.
///
/// # Errors
///
/// Returns 403 if the role is insufficient.
pub fn authorize(caller: &Caller, needs: Role) -> Result<(), Problem> {
    if caller.role >= needs {
        return Ok(());
    }
    Err(Problem::new(
        Code::Forbidden,
        format_args!(
            "the role {} is required, but the token {:?} has the role {}",
            role_name(needs),
            caller.actor,
            role_name(caller.role)
        ),
    ))
}

/// Returns the API name of a role.
#[must_use]
pub fn role_name(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Operator => "operator",
        Role::Admin => "admin",
    }
}

/// Extracts the token from an `Authorization: Bearer` header. The scheme is case-insensitive.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer")
        && token.starts_with(secrets::PREFIX)
        && token.len() <= TOKEN_BYTES_MAX)
        .then_some(token)
}

fn refuse(detail: &str, challenge: &'static str) -> Problem {
    Problem::new(Code::Unauthenticated, detail).header(
        header::WWW_AUTHENTICATE,
        HeaderValue::from_static(challenge),
    )
}
