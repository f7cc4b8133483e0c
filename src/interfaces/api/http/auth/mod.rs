//! Authenticates callers by an API token, a session, a JWT, the headers of a trusted proxy or the key of another
//! cluster, and checks their role.

pub(crate) mod grant;
pub(crate) mod holder;
pub(crate) mod jwt;
mod proxy;
pub(crate) mod sessions;
pub(crate) mod ticket;

use std::sync::Arc;

use ampora_api_types::tokens::Role as RoleName;
use ampora_base::access::secrets;
use ampora_base::net::limits::QuotaKey;
use ampora_fleet::records::{PersonName, Role};
use axum::extract::Request;
use http::{HeaderMap, HeaderValue, header};

use self::grant::RegionKey;
use self::holder::Holder;
use self::jwt::VerifiedJwt;
use self::sessions::SessionScope;
use self::ticket::Ticket;
use crate::Api;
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
    /// The name in audit records: the person, or else the name of the token or the subject of the JWT.
    pub actor: Arc<str>,
    /// The person as whom the caller counts, whichever credential is used; `None` for a program or another cluster.
    pub person: Option<PersonName>,
    /// The same as `person`, or else the person who is known to be behind the program: the creator of its token, or the
    /// person whom its JWT names. This person cannot approve the caller's change requests.
    pub responsible_person: Option<PersonName>,
    /// All the names of a person in the caller's JWT, verified or not. Nobody with one of these names can approve the
    /// caller's change requests.
    pub(crate) jwt_person_names: Vec<PersonName>,
    /// The ID of the token, or of the person, binding or cluster that takes its place. Names are not unique.
    pub token_id: Arc<str>,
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
    /// The ticket of a session: the cookie of a browser, or the bearer token of a command line.
    Session {
        /// Where the session is stored.
        scope: SessionScope,
        /// The hash of the session's secret.
        hash: [u8; 32],
        /// The time until the session expires.
        left_ms: u64,
    },
    /// A JWT of a trusted issuer in the `Authorization` header.
    Jwt,
    /// The headers of a trusted proxy.
    Proxy,
    /// The key of a node of an invited cluster.
    Region,
}

impl Caller {
    /// Returns the party that is charged for the caller's use of shared limits.
    pub(crate) fn quota_key(&self) -> QuotaKey {
        QuotaKey::account(Arc::clone(&self.token_id)).in_team(self.team.clone())
    }

    /// Returns `true` for a browser session that began without a quorum. Such a session is stored only on this node and
    /// may only read.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.credential, Credential::Session { scope: SessionScope::Node, .. })
    }
}

/// Authenticates a request. It may first wait for a session to reach this node, or for the keys of an issuer.
///
/// # Errors
/// Fails like [`identify`], and with 502 if the issuer of a JWT does not answer.
pub(crate) async fn authenticate(api: &Api, request: &mut Request) -> Result<Caller, Problem> {
    let Some(client) = request.extensions().get::<ClientAddr>().copied() else {
        return identify(api, request);
    };
    let ticket = bearer_token(request.headers()).and_then(Ticket::from_bearer_token);
    let ticket = ticket.or_else(|| Ticket::from_cookie(api, request.headers()));
    if let Some(ticket) = ticket {
        ticket.catch_up(api, client).await;
    }
    // A proxy that signs users in may pass on their JWT, which then is not meant for this cluster.
    let jwt = bearer(request.headers())
        .filter(|text| text.contains('.') && !text.starts_with(secrets::PREFIX))
        .map(str::to_owned);
    if let Some(jwt) = jwt
        && find_caller(api, request)?.is_none()
    {
        let verified = VerifiedJwt::new(api, &jwt, client).await?;
        request.extensions_mut().insert(verified);
    }
    identify(api, request)
}

/// Returns the caller of a request as of now, without waiting. A JWT counts only after [`authenticate`].
///
/// Valid credentials are accepted even after many failures from the same address, so that one client cannot lock others
/// out.
///
/// # Errors
/// 401 without valid credentials, 429 after too many invalid tokens, 403 for a cross-origin write.
pub(crate) fn identify<B>(api: &Api, request: &http::Request<B>) -> Result<Caller, Problem> {
    let api = api.unfiltered();
    if let Some(caller) = find_caller(api, request)? {
        return Ok(caller);
    }
    let headers = request.headers();
    if let Some(client) = request.extensions().get::<ClientAddr>()
        && headers.contains_key(header::AUTHORIZATION)
    {
        count_failure(api, *client)?;
    }
    Err(if bearer_token(headers).is_some() {
        invalid_bearer(INVALID_TOKEN)
    } else if proxy::has_user_header(request) {
        unauthenticated("X-Forwarded-User is ignored unless `admin.proxy_auth` is true")
    } else {
        unauthenticated("send the header \"Authorization: Bearer amp_…\"")
    })
}

fn find_caller<B>(api: &Api, request: &http::Request<B>) -> Result<Option<Caller>, Problem> {
    if request.extensions().get::<RegionKey>().is_some() {
        return grant::identify(api, request).map(Some);
    }
    if let Some(secret) = bearer_token(request.headers()) {
        let of_token = Holder::with_secret(api, secret).map(|holder| holder.caller);
        return Ok(of_token.or_else(|| Ticket::from_bearer_token(secret)?.caller(api)));
    }
    Ok(authenticate_browser(api, request)?.or_else(|| request.extensions().get::<VerifiedJwt>()?.caller(api)))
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
fn count_failure(api: &Api, client: ClientAddr) -> Result<(), Problem> {
    let result = api.failed_attempts.record_failure(client.0, api.backend.now().boot_time);
    result.map_err(|too_many| {
        Problem::new(Code::TooManyAttempts, "too many invalid tokens came from this address")
            .header(header::RETRY_AFTER, HeaderValue::from(too_many.retry_after_seconds))
    })
}

/// Records a failed authentication attempt, and returns `problem`, or 429 if the client has made too many.
pub(crate) fn refuse(api: &Api, client: ClientAddr, problem: Problem) -> Problem {
    count_failure(api, client).err().unwrap_or(problem)
}

/// Generates a 256-bit secret and an independent random ID.
pub(crate) fn generate_secret(api: &Api) -> (String, Arc<str>) {
    let mut random = [0; 32];
    random[..16].copy_from_slice(&api.backend.random());
    random[16..].copy_from_slice(&api.backend.random());
    let id = hex::encode(api.backend.random());
    (secrets::text(random), id[..16].into())
}

/// Generates 256 random bits, in hexadecimal.
pub(crate) fn random_hex(api: &Api) -> String {
    hex::encode([api.backend.random(), api.backend.random()].concat())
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
            "the role {} is required, but {:?} has the role {}",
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
fn named_role(name: &RoleName) -> Option<Role> {
    [Role::Viewer, Role::Operator, Role::Admin].into_iter().find(|role| role_name(*role) == *name)
}

/// Returns the role that the field `role` of a request names.
pub(crate) fn requested_role(name: &RoleName) -> Result<Role, Problem> {
    named_role(name)
        .ok_or_else(|| Problem::at(Code::ValidationFailed, "/role", "role must be viewer, operator or admin"))
}

/// Extracts the credential from an `Authorization: Bearer` header. The scheme is case-insensitive.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, credential) = browser::single_header(headers, "authorization")?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| credential.trim())
}

/// Extracts the credential if this cluster can have issued it.
pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    bearer(headers).filter(|token| token.starts_with(secrets::PREFIX) && token.len() <= TOKEN_BYTES_MAX)
}

fn invalid_bearer(detail: &str) -> Problem {
    challenge_error(detail, "Bearer realm=\"ampora\", error=\"invalid_token\"")
}

pub(crate) fn unauthenticated(detail: &str) -> Problem {
    challenge_error(detail, "Bearer realm=\"ampora\"")
}

/// Returns a 401 error with `challenge` in its `WWW-Authenticate` header.
fn challenge_error(detail: &str, challenge: &'static str) -> Problem {
    Problem::new(Code::Unauthenticated, detail).header(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
}
