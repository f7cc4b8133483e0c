//! Authenticates programs, such as CI jobs, by a JWT of an issuer that a role binding names.

use std::fmt::Display;
use std::sync::Arc;

use ampora_base::observability::log_limiter::IN_A_FLOOD;
use ampora_base::observability::names;
use ampora_fleet::records::{Person, PersonName, RoleBinding};
use ampora_fleet::state::Fleet;
use ampora_oidc::{Claims, Issuers, Jwt, Moment, OidcError, Refusal};
use ampora_regions::error::printable;
use ampora_text::truncate_bytes;

use super::ticket::wait_anonymously;
use super::{Caller, Credential, invalid_bearer, refuse};
use crate::Api;
use crate::http::extract::ClientAddr;
use crate::http::problem::{Code, Problem};

/// The maximum length of the claim `sub` when it names the caller in audit records.
const ACTOR_BYTES_MAX: usize = 200;

/// The claims of a request's JWT. As an extension of the request, they let a stream check its caller again.
#[derive(Clone, Debug)]
pub(super) struct VerifiedJwt(Arc<Claims>);

impl VerifiedJwt {
    /// Verifies a JWT, and checks that a binding gives it a role. The node calls only issuers that a binding names.
    ///
    /// # Errors
    /// 401 or 429 if the JWT is refused, and 502 if its issuer does not answer. Only the log has the reason.
    pub(super) async fn new(api: &Api, text: &str, client: ClientAddr) -> Result<Self, Problem> {
        let refused = |reason: &dyn Display| {
            log_refusal(client, reason);
            let detail = "the JWT is not valid, or no role binding matches it; the node's log states the reason";
            refuse(api, client, invalid_bearer(detail))
        };
        let jwt = Jwt::parse(text).map_err(|refusal| refused(&refusal))?;
        let fleet = api.backend.view().fleet;
        let bindings = fleet.role_bindings(None).filter(|binding| *binding.issuer == *jwt.alleged_issuer());
        let audiences: Vec<Arc<str>> = bindings.filter_map(|binding| binding.audience.clone()).collect();
        drop(fleet);
        if audiences.is_empty() {
            return Err(refused(&Refusal::untrusted(&jwt)));
        }
        let audiences: Vec<&str> = audiences.iter().map(Arc::as_ref).collect();
        let issuers = api.state::<Issuers>();
        let verifying = issuers.verify(&jwt, jwt.alleged_issuer(), &audiences, moment(api));
        let verified = Self(Arc::new(ask_issuer(api, client, verifying).await?.map_err(|refusal| refused(&refusal))?));
        if verified.caller(api).is_none() {
            return Err(refused(&describe_unmatched_claims(&verified.0)));
        }
        Ok(verified)
    }

    /// Returns the caller, unless the JWT has expired or no binding matches it.
    pub(super) fn caller(&self, api: &Api) -> Option<Caller> {
        let claims = &self.0;
        claims.check_time(api.backend.now().wall_time).ok()?;
        let matches = |binding: &RoleBinding| {
            *binding.issuer == *claims.issuer()
                && binding.audience.as_ref().is_some_and(|audience| claims.has("aud", audience))
                && binding.claims.iter().all(|(name, value)| claims.has(name, value))
        };
        let fleet = api.backend.view().fleet;
        let binding = fleet.strongest_binding(matches)?;
        let subject = claims.subject();
        Some(Caller {
            actor: printable(truncate_bytes(subject, ACTOR_BYTES_MAX)).into(),
            person: None,
            // GitLab names the person who has started a job.
            responsible_person: claims
                .text("user_email")
                .and_then(PersonName::parse)
                .or_else(|| person_name(&fleet, claims)),
            jwt_person_names: claims
                .alleged_names()
                .filter_map(PersonName::parse)
                .chain(person_name(&fleet, claims))
                .collect(),
            token_id: format!("binding:{}", binding.name).into(),
            role: binding.role,
            team: binding.team.clone(),
            credential: Credential::Jwt,
        })
    }
}

/// Returns the name that the subject of some claims has as a person, or would get by signing in.
pub(crate) fn person_name(fleet: &Fleet, claims: &Claims) -> Option<PersonName> {
    fleet.person(&Person::id_of(claims.issuer(), claims.subject())).map(|known| known.name.clone()).or_else(|| {
        ["email", "preferred_username", "sub"].into_iter().find_map(|claim| PersonName::parse(claims.text(claim)?))
    })
}

/// Reads the clocks for a verification.
pub(crate) fn moment(api: &Api) -> Moment {
    let now = api.backend.now();
    Moment { boot_time: now.boot_time, wall_time: now.wall_time }
}

/// Runs a step that may call an issuer for a client that is not authenticated yet. The inner result says whether the
/// step accepted or refused the client.
///
/// # Errors
/// 502 if the issuer does not answer, and 503 if the request was evicted by newer ones that also wait for
/// authentication.
pub(crate) async fn ask_issuer<T>(
    api: &Api,
    client: ClientAddr,
    step: impl Future<Output = Result<T, OidcError>>,
) -> Result<Result<T, Refusal>, Problem> {
    match wait_anonymously(api, client, step).await {
        Some(Ok(value)) => Ok(Ok(value)),
        Some(Err(OidcError::Refused(refusal))) => Ok(Err(refusal)),
        Some(Err(OidcError::Unavailable(reason))) => {
            metrics::counter!(names::ISSUER_FAILURES).increment(1);
            log_refusal(client, &reason);
            let detail = "the issuer does not answer as it should; the node's log states the reason. API tokens \
                          work without it";
            Err(Problem::new(Code::IssuerUnavailable, detail))
        }
        None => Err(Problem::new(Code::Overloaded, "too many requests are waiting for an issuer")),
    }
}

/// Describes claims that no role binding matches. Lists the names of the claims, which help to write a binding, but not
/// their values, which may be private.
pub(crate) fn describe_unmatched_claims(claims: &Claims) -> String {
    let names = claims.names().collect::<Vec<_>>().join(", ");
    let dropped = claims.unverified_email().map_or("", |_| "; `email` does not count without `email_verified`");
    format!(
        "no role binding matches the subject {:?}, whose claims are {names:?}{dropped}",
        printable(claims.subject())
    )
}

/// Logs why a JWT or a sign-in at the provider was refused.
pub(crate) fn log_refusal(client: ClientAddr, reason: &dyn Display) {
    tracing::warn!(%reason, client.address = %client.0, suppressed = IN_A_FLOOD, "a sign-in or a JWT was refused");
}
