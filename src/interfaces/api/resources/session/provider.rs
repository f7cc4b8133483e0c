//! Signs people in at the identity provider.
//!
//! The provider sends the browser back to a page of the dashboard, which passes the answer to `POST /session`. No route
//! redirects, and a response never repeats what the provider or a link has said.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use ampora_api_types::session::{self as rest, BEGIN_SIGN_IN, NewAttempt, Provider, ProviderAnswer, SHOW_PROVIDER};
use ampora_fleet::proposal::SignInPerson;
use ampora_fleet::records::{BrowserChange, BrowserSession, Person, RoleBinding};
use ampora_fleet::state::Fleet;
use ampora_oidc::{Attempt, Claims, Issuers, RelyingParty};
use ampora_regions::error::printable;
use ampora_time::WallTime;
use axum::Json;
use axum::extract::{Request, State};
use serde_json::json;

use super::{ANONYMOUS_BODY_ERRORS, SESSION_LIFETIME_MS, is_outage, issue_ticket, read_anonymous_body};
use crate::Api;
use crate::http::auth::holder::Holder;
use crate::http::auth::jwt::{ask_issuer, describe_unmatched_claims, log_refusal, moment, person_name};
use crate::http::auth::sessions::{Author, SessionScope};
use crate::http::auth::ticket::Ticket;
use crate::http::auth::{self, Access, unauthenticated};
use crate::http::extract::{ClientAddr, RequestId};
use crate::http::problem::{Code, Problem};
use crate::http::route::Route;

/// The error text for every refused answer of the provider. The actual reason is only logged.
pub(super) const REFUSED: &str =
    "the sign-in at the provider was cancelled or is not valid; try again. The node's log states the reason";

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_PROVIDER, Access::Open, show).returns(200, "The provider"),
        Route::new(BEGIN_SIGN_IN, Access::Open, begin)
            .description("`POST /api/v1/session` finishes the sign-in, on any node.")
            .example(json!({"return_to": "/groups/edge"}))
            .returns(200, "The attempt")
            .errors(ANONYMOUS_BODY_ERRORS)
            .errors(&[Code::IssuerUnavailable]),
    ]
}

async fn show(State(api): State<Api>) -> Json<Provider> {
    let issuer = api.settings.relying_party.as_ref().map(|party| party.issuer.clone());
    Json(Provider { public_url: issuer.as_ref().and(api.settings.public_url.clone()), issuer })
}

async fn begin(State(api): State<Api>, client: ClientAddr, request: Request) -> Result<Json<rest::Attempt>, Problem> {
    let NewAttempt { return_to } = read_anonymous_body(&api, client, request).await?;
    if !is_own_page(&return_to) {
        log_refusal(client, &format_args!("the redirect to {:?} leaves the dashboard", printable(&return_to)));
        let rule = "a sign-in can return only to a page of the dashboard";
        return Err(Problem::at(Code::ValidationFailed, "/return_to", rule));
    }
    let issuers = api.state::<Issuers>();
    let secret = auth::random_hex(&api);
    let beginning = relying_party(&api)?.begin(&issuers, Attempt { secret: &secret }, api.backend.now().boot_time);
    let url = ask_issuer(&api, client, beginning).await?.map_err(|refusal| refused(&api, client, &refusal))?;
    Ok(Json(rest::Attempt { secret, url: url.into() }))
}

/// Returns whether a browser resolves `target` within the current origin. It would read a backslash as a slash, and
/// would skip tabs and line breaks.
fn is_own_page(target: &str) -> bool {
    let is_plain = target.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain && target.strip_prefix('/').is_some_and(|rest| !rest.starts_with(['/', '\\']))
}

/// Checks the provider's answer, and starts a session.
///
/// # Errors
/// 401 if the answer is not valid, 403 if the person has no role, and 502 if the provider does not answer.
pub(super) async fn finish(
    api: &Api,
    answer: &ProviderAnswer,
    request_id: RequestId,
    client: ClientAddr,
) -> Result<Ticket, Problem> {
    let party = relying_party(api)?;
    let issuers = api.state::<Issuers>();
    let attempt = Attempt { secret: &answer.secret };
    let finishing = async {
        let code = attempt.code(&answer.state, answer.code.as_deref(), answer.error.as_deref())?;
        party.finish(&issuers, attempt, code, moment(api)).await
    };
    let claims = ask_issuer(api, client, finishing).await?.map_err(|refusal| refused(api, client, &refusal))?;
    let fleet = api.backend.view().fleet;
    let person = describe_person(&fleet, &claims, api.backend.now().wall_time);
    let person = person.ok_or_else(|| refused(api, client, &"no claim can serve as the name of the person"))?;
    let binding = fleet.binding_of(&person);
    let earlier = Holder::with_id(api, &person.id);
    let Some(binding) = binding else {
        log_refusal(client, &describe_unmatched_claims(&claims));
        let asks_for_email = |binding: &Arc<RoleBinding>| {
            binding.issuer == person.issuer && binding.claims.iter().any(|(name, _)| &**name == "email")
        };
        let reason = if claims.unverified_email().is_some() && fleet.role_bindings(None).any(asks_for_email) {
            ", whose email address does not count because the provider has not verified it"
        } else {
            ""
        };
        let detail = format!("no role binding matches {}{reason}; ask an administrator for access", person.name);
        if let Some(holder) = earlier {
            // The provider has withdrawn a claim, so the person's other sessions lose their role too.
            Author { holder, request_id, client }.submit(api, SignInPerson { person, session: None }.into()).await?;
        }
        return Err(Problem::new(Code::Forbidden, detail));
    };
    let author = Author { holder: Holder::of_person(&person, binding), request_id, client };
    start_session(api, &author, person, earlier.is_some()).await
}

/// Stores the person with a new session. Without a quorum, a known person gets a read-only session on this node.
async fn start_session(api: &Api, author: &Author, person: Person, is_known: bool) -> Result<Ticket, Problem> {
    let session = |hash, now| BrowserSession { hash, expires_at: now + SESSION_LIFETIME_MS, parent: None };
    let mut ticket = Ticket::new(api, &author.holder);
    let proposal = SignInPerson { person, session: Some(session(ticket.hash(), SessionScope::Cluster.now(api))) };
    let committed = match author.submit(api, proposal.into()).await {
        Err(error) if is_known && is_outage(&error) => {
            let make_change = |hash, now| BrowserChange::SignIn(session(hash, now));
            return issue_ticket(api, author, Some(SessionScope::Node), make_change).await;
        }
        submitted => submitted?,
    };
    committed.outcome.check().inspect_err(|rejection| log_refusal(author.client, rejection))?;
    ticket.log_index = committed.index;
    Ok(ticket)
}

/// Builds the record of a person. It keeps only the claims that a binding asks for.
fn describe_person(fleet: &Fleet, claims: &Claims, signed_in_at: WallTime) -> Option<Person> {
    let id = Person::id_of(claims.issuer(), claims.subject());
    let name = person_name(fleet, claims)?;
    let issuer = Arc::<str>::from(claims.issuer());
    let bindings = fleet.role_bindings(None).filter(|binding| binding.issuer == issuer && binding.audience.is_none());
    let asked_for = bindings.flat_map(|binding| &binding.claims);
    let kept: BTreeSet<_> = asked_for.filter(|(name, value)| claims.has(name, value)).cloned().collect();
    Some(Person { id, name, issuer, claims: kept.into_iter().collect(), signed_in_at })
}

fn relying_party(api: &Api) -> Result<&RelyingParty, Problem> {
    let party = api.settings.relying_party.as_ref();
    party.ok_or_else(|| Problem::new(Code::Forbidden, "this node has no identity provider; see `oidc.issuer`"))
}

/// Logs the reason of a refusal, and returns an error that does not contain it.
fn refused(api: &Api, client: ClientAddr, reason: &dyn Display) -> Problem {
    log_refusal(client, reason);
    auth::refuse(api, client, unauthenticated(REFUSED))
}
