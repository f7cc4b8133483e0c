//! Passes a session on: to another browser by a login link, and to a command line by a login code.
//!
//! Both are stored as links. A code is a link that works only together with the verifier of its command line, so a
//! program that sees the code in transit cannot use it. As in PKCE, the *verifier* is a secret of the command line, and
//! the *challenge* is its hash.

use ampora_api_types::session::{
    self as rest, Authentication, CREATE_LOGIN_CODE, CREATE_LOGIN_LINK, LoginCode, NewLoginCode, REDEEM_LOGIN_CODE,
    Redemption, SessionToken,
};
use ampora_base::access::secrets;
use ampora_fleet::records::{BrowserChange, LoginLink};
use ampora_time::timestamp::rfc3339;
use axum::extract::{Request, State};
use axum::{Extension, Json};
use http::StatusCode;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{
    ANONYMOUS_BODY_ERRORS, LINK_LIFETIME_MS, SESSION_LIFETIME_MS, admit, describe_session, issue_ticket,
    read_anonymous_body, session_lifetime_ms,
};
use crate::Api;
use crate::http::auth::holder::Holder;
use crate::http::auth::sessions::{Author, SessionScope};
use crate::http::auth::ticket::Ticket;
use crate::http::auth::{self, Access, Caller, Credential, unauthenticated};
use crate::http::browser::RequestedUrl;
use crate::http::extract::{ClientAddr, RequestId, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{Route, VIEWER};

/// The hash of a command line's verifier.
type Challenge = [u8; 32];

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(CREATE_LOGIN_LINK, VIEWER, create_link)
            .description("The link works once, for 60 seconds. The link and its session end with the caller's session.")
            .returns(201, "The link")
            .with_proposal_errors()
            .errors(&[Code::Forbidden]),
        Route::new(CREATE_LOGIN_CODE, VIEWER, create_code)
            .description("The code works once, for 60 seconds. The code and its session end with the caller's session.")
            .example(json!({"challenge": "5e".repeat(32)}))
            .returns(201, "The code")
            .with_proposal_errors()
            .errors(ANONYMOUS_BODY_ERRORS)
            .errors(&[Code::IdempotencyKeyInvalid]),
        Route::new(REDEEM_LOGIN_CODE, Access::Open, redeem_code)
            .description("`ampora login` makes this call.")
            .example(json!({"code": "7_admin-1_…", "verifier": "…"}))
            .returns(200, "The session")
            .with_proposal_errors()
            .errors(ANONYMOUS_BODY_ERRORS),
    ]
}

async fn create_link(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    url: RequestedUrl,
) -> Result<(StatusCode, Json<rest::LoginLink>), Problem> {
    let (code, expires_at) = issue_link(&api, &caller, request_id, client, None).await?;
    // The public URL may route to another node, so do not use it for a link that is stored only on this node.
    let url = match &api.settings.public_url {
        Some(base) if code.scope() == SessionScope::Cluster => format!("{base}/#{code}"),
        _ if url.is_https => format!("https://{}/#{code}", url.authority),
        _ => format!("http://{}/#{code}", url.authority),
    };
    Ok((StatusCode::CREATED, Json(rest::LoginLink { expires_at, url })))
}

async fn create_code(
    State(api): State<Api>,
    Extension(request_id): Extension<RequestId>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<LoginCode>), Problem> {
    let form: NewLoginCode = write.json()?;
    let challenge = hex::decode(form.challenge).ok().and_then(|bytes| bytes.try_into().ok()).ok_or_else(|| {
        Problem::at(Code::ValidationFailed, "/challenge", "the challenge must have 64 hexadecimal digits")
    })?;
    let (code, expires_at) = issue_link(&api, &write.caller, request_id, write.client, Some(challenge)).await?;
    Ok((StatusCode::CREATED, Json(LoginCode { code: code.to_string(), expires_at })))
}

async fn redeem_code(
    State(api): State<Api>,
    Extension(request_id): Extension<RequestId>,
    client: ClientAddr,
    request: Request,
) -> Result<(Extension<Caller>, Json<SessionToken>), Problem> {
    let Redemption { code, verifier } = read_anonymous_body(&api, client, request).await?;
    let ticket = redeem(&api, &code, Some(secrets::hash(&verifier)), request_id, client).await?;
    let refusal = "the code was already used, has expired, or is for another command line";
    let (caller, ticket) = admit(&api, client, ticket, refusal)?;
    let session = describe_session(&api, &caller, Authentication::Token);
    Ok((Extension(caller), Json(SessionToken { session, token: ticket.bearer_token() })))
}

/// Stores a link that ends with the caller's session, and returns it with the time at which it expires.
async fn issue_link(
    api: &Api,
    caller: &Caller,
    request_id: RequestId,
    client: ClientAddr,
    challenge: Option<Challenge>,
) -> Result<(Ticket, String), Problem> {
    let (parent, left_ms) = match caller.credential {
        Credential::Token => (None, SESSION_LIFETIME_MS),
        Credential::Session { scope, hash, left_ms } => (Some((scope, hash)), left_ms),
        Credential::Jwt => return Err(Problem::new(Code::Forbidden, "a JWT cannot start a session")),
        Credential::Proxy | Credential::Region => {
            return Err(Problem::new(Code::Forbidden, "users of a proxy sign in at the proxy"));
        }
    };
    let holder = Holder::with_id(api, &caller.token_id).ok_or_else(|| unauthenticated(auth::INVALID_TOKEN))?;
    let left_ms = left_ms.min(session_lifetime_ms(api, &holder));
    let make_change = |hash, now| {
        BrowserChange::CreateLink(LoginLink {
            hash: link_hash(hash, challenge),
            expires_at: now + LINK_LIFETIME_MS,
            session_expires_at: now + left_ms,
            parent: parent.map(|(_, hash)| hash),
        })
    };
    let expires_at = rfc3339(api.backend.now().wall_time + LINK_LIFETIME_MS);
    let team = (caller.team != holder.caller.team).then(|| caller.team.clone().unwrap_or_default());
    let holder = Holder::in_team(api, &caller.token_id, caller.team.as_deref()).unwrap_or(holder);
    let author = Author { holder, request_id, client };
    let mut ticket = issue_ticket(api, &author, parent.map(|(scope, _)| scope), make_change).await?;
    ticket.team = team;
    Ok((ticket, expires_at))
}

/// Redeems a link. If another request redeems it first, a ticket is still returned, but refers to no session.
pub(super) async fn redeem(
    api: &Api,
    code: &str,
    challenge: Option<Challenge>,
    request_id: RequestId,
    client: ClientAddr,
) -> Result<Option<Ticket>, Problem> {
    let Some(code) = Ticket::parse(code) else {
        return Ok(None);
    };
    code.catch_up(api, client).await;
    let scope = code.scope();
    let link = link_hash(code.hash(), challenge);
    // Check the code locally first, so that guessed codes cause no writes to the Raft log.
    let has_link = |holder: &Holder| {
        let sessions = scope.sessions(api, holder).unwrap_or_default();
        sessions.link(&link, scope.now(api)).is_some()
    };
    let Some(holder) = code.holder(api).filter(has_link) else {
        return Ok(None);
    };
    let mut ticket = Ticket::new(api, &holder);
    ticket.team = code.team;
    let change = BrowserChange::RedeemLink { link, session: ticket.hash() };
    ticket.log_index = scope.store_change(api, &Author { holder, request_id, client }, change).await?;
    Ok(Some(ticket))
}

/// Returns the hash under which a link is stored. No text contains the byte 0xff, so a code cannot pass for a link.
fn link_hash(ticket: [u8; 32], challenge: Option<Challenge>) -> [u8; 32] {
    let bind = |challenge| Sha256::new().chain_update([0xff]).chain_update(ticket).chain_update(challenge).finalize();
    challenge.map_or(ticket, |challenge| bind(challenge).into())
}
