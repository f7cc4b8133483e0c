//! Authenticates callers by an API token, a session cookie, the headers of a trusted proxy or the key of another
//! cluster, and checks their role.

pub(crate) mod grant;
mod proxy;
pub(crate) mod sessions;
pub(crate) mod ticket;

use std::sync::Arc;

use ampora_base::access::secrets;
use ampora_base::net::limits::Consumer;
use ampora_raft::records::{Role, Token};
use ampora_rest::tokens::Role as RoleName;
use http::{HeaderMap, HeaderValue, header};

use self::grant::RegionKey;
use self::sessions::SessionScope;
use self::ticket::Ticket;
use crate::Api;
use crate::http::backend::View;
use crate::http::browser;
use crate::http::extract::ClientAddr;
use crate::http::problem::{Code, Problem};

/// Maximum length of a token. A generated one has 47 characters: `amp_` and 256 bits in base64.
const TOKEN_BYTES_MAX: usize = 256;

pub(crate) const INVALID_TOKEN: &str = "the token is unknown, revoked or expired";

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
    /// The team to which the role is confined; `None` for the whole cluster.
    pub team: Option<Arc<str>>,
    /// How the caller was authenticated.
    pub(crate) credential: Credential,
}

/// The proof of a caller's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    /// An API token in the `Authorization` header.
    Token,
    /// The cookie of a browser session.
    Session {
        /// Where the session is stored.
        scope: SessionScope,
        /// The hash of the session's secret.
        hash: [u8; 32],
        /// The time until the session expires.
        left_ms: u64,
    },
    /// The headers of a trusted proxy.
    Proxy,
    /// The key of a node of an invited cluster.
    Region,
}

impl From<&Token> for Caller {
    fn from(token: &Token) -> Caller {
        Caller {
            actor: token.name.clone(),
            token: token.id.clone(),
            role: token.role,
            team: token.team.clone(),
            credential: Credential::Token,
        }
    }
}

impl Caller {
    /// Returns the party that is charged for the caller's use of shared limits.
    pub(crate) fn consumer(&self) -> Consumer {
        Consumer::Token(Arc::clone(&self.token))
    }

    /// Returns `true` for a browser session that began without a quorum. Such a session is stored only on this node and
    /// may only read.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.credential, Credential::Session { scope: SessionScope::Node, .. })
    }
}

/// Authenticates a request. Valid credentials are accepted even after many failures from the same address, so that
/// one client cannot lock others out.
///
/// # Errors
/// 401 without valid credentials, 429 after too many invalid tokens, 403 for a cross-origin write.
pub(crate) fn identify<B>(api: &Api, request: &http::Request<B>) -> Result<Caller, Problem> {
    let api = api.whole();
    if request.extensions().get::<RegionKey>().is_some() {
        return grant::identify(api, request);
    }
    let headers = request.headers();
    let found = match bearer_token(headers) {
        Some(secret) => token_with_secret(api, secret).map(|token| Caller::from(&*token)),
        None => authenticate_browser(api, request)?,
    };
    if let Some(caller) = found {
        return Ok(caller);
    }
    if let Some(client) = request.extensions().get::<ClientAddr>()
        && headers.contains_key(header::AUTHORIZATION)
    {
        count_failure(api, *client)?;
    }
    Err(if bearer_token(headers).is_some() {
        challenge_error(INVALID_TOKEN, "Bearer realm=\"ampora\", error=\"invalid_token\"")
    } else if proxy::has_user_header(request) {
        unauthenticated("X-Forwarded-User is ignored unless `admin.proxy_auth` is true")
    } else {
        unauthenticated("send the header \"Authorization: Bearer amp_…\"")
    })
}

/// Checks the credentials that a browser sends automatically, and guards against cross-site request forgery.
fn authenticate_browser<B>(api: &Api, request: &http::Request<B>) -> Result<Option<Caller>, Problem> {
    let headers = request.headers();
    let user = proxy::proxy_user(api, request)?.or_else(|| Ticket::from_cookie(api, headers)?.caller(api));
    if user.is_some() && !request.method().is_safe() && browser::is_same_origin(request.uri(), headers) != Some(true) {
        return Err(browser::cross_origin_error());
    }
    Ok(user)
}

/// Records a failed authentication attempt. Fails with 429 if the client has made too many.
pub(crate) fn count_failure(api: &Api, client: ClientAddr) -> Result<(), Problem> {
    let result = api.failed_attempts.record_failure(client.0, api.backend.now().boot_time);
    result.map_err(|too_many| {
        Problem::new(Code::TooManyAttempts, "too many invalid tokens came from this address")
            .header(header::RETRY_AFTER, HeaderValue::from(too_many.retry_after_seconds))
    })
}

/// Generates a 256-bit secret and an independent random ID.
pub(crate) fn generate_secret(api: &Api) -> (String, Arc<str>) {
    let mut random = [0; 32];
    random[..16].copy_from_slice(&api.backend.random());
    random[16..].copy_from_slice(&api.backend.random());
    let id = hex::encode(api.backend.random());
    (secrets::text(random), id[..16].into())
}

/// Returns the token with this secret, unless it has expired.
pub(crate) fn token_with_secret(api: &Api, secret: &str) -> Option<Arc<Token>> {
    let hash = secrets::hash(secret);
    let view = api.backend.view();
    let token = view.fleet.token(&hash)?;
    (secrets::equal(&token.hash, &hash) && is_unexpired(api, &view, token)).then(|| token.clone())
}

/// Returns the token with this id, unless it has expired.
pub(crate) fn token_with_id(api: &Api, id: &str) -> Option<Arc<Token>> {
    let view = api.backend.view();
    let token = view.fleet.token_with_id(id)?;
    is_unexpired(api, &view, token).then(|| token.clone())
}

fn is_unexpired(api: &Api, view: &View, token: &Token) -> bool {
    let now = view.fleet.deadline_time(api.backend.now().fleet_time);
    token.expires_at.is_none_or(|at| now < at)
}

/// Checks that a caller may use a route.
///
/// # Errors
///
/// Returns 403 if the role is insufficient.
pub fn authorize(caller: &Caller, required: Role) -> Result<(), Problem> {
    if caller.role >= required {
        return Ok(());
    }
    if caller.is_read_only() {
        return Err(Problem::new(
            Code::Forbidden,
            "this browser session began without a quorum and can only read; sign in again",
        ));
    }
    Err(Problem::new(
        Code::Forbidden,
        format_args!(
            "the role {} is required, but the token {:?} has the role {}",
            role_name(required),
            caller.actor,
            role_name(caller.role)
        ),
    ))
}

/// Returns the API name of a role.
#[must_use]
pub fn role_name(role: Role) -> RoleName {
    match role {
        Role::Viewer => RoleName::Viewer,
        Role::Operator => RoleName::Operator,
        Role::Admin => RoleName::Admin,
    }
}

/// Returns the role with this API name.
pub(crate) fn named_role(name: &RoleName) -> Option<Role> {
    [Role::Viewer, Role::Operator, Role::Admin].into_iter().find(|role| role_name(*role) == *name)
}

/// Extracts the token from an `Authorization: Bearer` header. The scheme is case-insensitive.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && token.starts_with(secrets::PREFIX) && token.len() <= TOKEN_BYTES_MAX)
        .then_some(token)
}

pub(crate) fn unauthenticated(detail: &str) -> Problem {
    challenge_error(detail, "Bearer realm=\"ampora\"")
}

/// Returns a 401 error with `challenge` in its `WWW-Authenticate` header.
fn challenge_error(detail: &str, challenge: &'static str) -> Problem {
    Problem::new(Code::Unauthenticated, detail).header(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
}
