//! Finds the principal of a request: the holder of an enrollment token, or one agent with a credential of its own.

use std::net::IpAddr;
use std::sync::Arc;

use ampora_base::access::secrets;
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_credentials::AgentSecret;
use ampora_fleet::outcome::EnrollmentRefusal;
use ampora_fleet::records::{AgentIdentity, EnrollmentToken, Principal, Proof};
use ampora_fleet::state::Fleet;
use ampora_opamp::{AuthFailure, CertificateCheck, ExportOrigin, ExportSender};
use http::{HeaderMap, header};

use super::Identities;
use crate::node::LocalNode;
use crate::offers::credential;

/// The maximum length of a bearer token. An enrollment token has 47 characters, and the secret of an agent 68.
const TOKEN_BYTES_MAX: usize = 256;

/// Authenticates a request from `client` and returns its principal, or `None` if tokens are not required.
///
/// # Errors
/// Fails if tokens are required and the request has no valid token or credential. The failure is counted.
pub(crate) fn authenticate(
    identities: &Identities,
    client: IpAddr,
    headers: &HeaderMap,
    certificate_check: Option<&CertificateCheck>,
) -> Result<Option<Principal>, AuthFailure> {
    if !identities.node.settings.needs_token {
        return Ok(None);
    }
    principal_of(&identities.node.consensus.view().fleet, headers, certificate_check).map(Some).map_err(|failure| {
        count_rejected(RejectReason::Auth);
        let recorded = identities.attempts.record_failure(client, identities.node.clock.boot_time());
        recorded.map_or_else(|too_many| AuthFailure::TooMany(too_many.retry_after_seconds), |()| failure)
    })
}

/// Returns the sender of an OTLP export; `None` if it has no valid credential.
///
/// Failures do not count toward the limit of attempts. After an agent's record is deleted, its collector goes on
/// exporting with an invalid credential, which would otherwise lock out the supervisor at the same address.
pub(crate) fn authenticate_export(node: &LocalNode, client: IpAddr, headers: &HeaderMap) -> Option<ExportSender> {
    let fleet = &node.consensus.view().fleet;
    let needs_token = node.settings.needs_token;
    if let Some(offered) = bearer_token(headers).filter(|text| text.starts_with(credential::PREFIX)) {
        let uid = credential::verify(fleet, offered, needs_token)?;
        let no_principal = None;
        let quota_key = fleet.quota_key(Some(uid), no_principal, Some(client));
        let tap_points = headers.get(ampora_flow::TAP_POINTS_HEADER).cloned();
        return Some(ExportSender { origin: ExportOrigin::OfferedCredential(uid), quota_key, tap_points });
    }
    let principal = needs_token.then(|| principal_of(fleet, headers, None)).transpose().ok()?;
    let agent = principal.as_ref().and_then(Principal::identity).map(|identity| identity.agent);
    let quota_key = fleet.quota_key(agent, principal.as_ref(), Some(client));
    Some(ExportSender { origin: ExportOrigin::OpampCredential { principal, client }, quota_key, tap_points: None })
}

/// Returns the principal of a request.
///
/// A certificate that the cluster issued takes precedence, because an agent that has requested one may go on sending
/// its token. A certificate from another CA is used last, because an enrollment rule must not take over agents that
/// have a token or secret.
pub(super) fn principal_of(
    fleet: &Fleet,
    headers: &HeaderMap,
    certificate_check: Option<&CertificateCheck>,
) -> Result<Principal, AuthFailure> {
    let of_certificate = certificate_check.map(|check| check.clone().map_err(AuthFailure::Refused));
    let is_issued_by_cluster = |principal: &Principal| matches!(principal.proof(), Proof::Key(_));
    let principal = match (of_certificate, bearer_token(headers)) {
        (Some(Ok(principal)), Some(_)) if is_issued_by_cluster(&principal) => principal,
        (_, Some(text)) => bearer(fleet, text)?,
        (Some(principal), None) => principal?,
        (None, None) => return Err(AuthFailure::Unknown),
    };
    fleet.check_still_valid(&principal).map_err(refused)?;
    Ok(principal)
}

fn bearer(fleet: &Fleet, text: &str) -> Result<Principal, AuthFailure> {
    let Some(secret) = AgentSecret::parse(text) else {
        let token = enrollment_token(fleet, text).ok_or(AuthFailure::Unknown)?;
        let principal = Principal::Token(Arc::clone(&token.id));
        // Some tokens can only be exchanged for the credential of one agent, and open no connection themselves.
        return if token.exchange_only { Err(refused(EnrollmentRefusal::ExchangeOnly)) } else { Ok(principal) };
    };
    let hash = secret.hash();
    let is_presented = |proof: &Proof| matches!(proof, Proof::Secret(stored) if secrets::equal(stored, &hash));
    let credential = fleet.credential(secret.agent).filter(|credential| credential.proofs().any(is_presented));
    let source = credential.ok_or(refused(EnrollmentRefusal::CredentialInvalid))?.source.clone();
    Ok(Principal::Agent(Arc::new(AgentIdentity {
        agent: secret.agent,
        source,
        proof: Proof::Secret(hash),
        grant: None,
    })))
}

fn refused(why: EnrollmentRefusal) -> AuthFailure {
    AuthFailure::Refused(why.text())
}

/// Returns the enrollment token that has this secret.
pub(crate) fn enrollment_token<'a>(fleet: &'a Fleet, text: &str) -> Option<&'a Arc<EnrollmentToken>> {
    let hash = secrets::hash(text);
    fleet.enrollment_token_by_hash(&hash).filter(|token| secrets::equal(&token.hash, &hash))
}

pub(crate) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(header::AUTHORIZATION).iter();
    let value = values.next()?.to_str().ok()?;
    if values.next().is_some() {
        return None;
    }
    let (scheme, token) = value.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= TOKEN_BYTES_MAX).then_some(token)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn token_requires_exactly_one_case_insensitive_bearer_header() {
        let parse = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                let value = HeaderValue::from_str(value).unwrap();
                headers.append("Authorization", value);
            }
            bearer_token(&headers).map(str::to_owned)
        };
        assert_eq!(parse(&["Bearer amp_a"]).as_deref(), Some("amp_a"));
        assert_eq!(parse(&["bEARER  amp_a "]).as_deref(), Some("amp_a"));
        let long = format!("Bearer {}", "x".repeat(TOKEN_BYTES_MAX + 1));
        for bad in [&[][..], &["Basic amp_a"], &["amp_a"], &["Bearer a", "Bearer b"], &[&long]] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }
}
