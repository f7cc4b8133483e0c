//! Answers the HTTP request with which a host asks for a credential. [`ampora_credentials::issuance`] describes its
//! format.

use std::sync::Arc;
use std::time::Duration;

use ampora_base::net::limits::QuotaKey;
use ampora_base::observability::frames::{RejectReason, count_rejected};
use ampora_base::observability::refusals::log_refusal_with;
use ampora_credentials::issuance::{Issued, NewProof, Request};
use ampora_credentials::{CertificateRequest, x509};
use ampora_fleet::proposal::EnrollmentGrant;
use ampora_fleet::records::{CredentialSource, Principal};
use ampora_ids::InstanceUid;
use ampora_oidc::Jwt;
use ampora_opamp::{CredentialRequest, Denial};
use ampora_time::timestamp::rfc3339;
use bytes::Bytes;
use http::StatusCode;

use super::{Failure, Material, NO_DIRECT_TLS, Order, count, issue, jwt};
use crate::identity::{Identities, authentication};

/// The time that a request waits for this node to catch up with the Raft log.
const CATCH_UP_WAIT: Duration = Duration::from_secs(1);

/// The time after which a host may repeat a request that the node could not serve.
const RETRY_AFTER_SECONDS: u64 = 1;

const UNKNOWN_TOKEN: &str = "the enrollment token is unknown or was revoked";
const NO_TOKEN: &str = "the host needs an enrollment token";

/// Answers a request, and counts and logs a refusal.
pub(crate) async fn answer_host(identities: &Identities, from: CredentialRequest<'_>) -> Result<Bytes, Denial> {
    let request = serde_json::from_slice::<Request>(&from.body).ok().filter(|request| !request.instance_uid.is_nil());
    let is_certificate =
        request.as_ref().is_some_and(|request| matches!(request.proof, Some(NewProof::CertificateRequest(_))));
    let result = match request {
        Some(Request { instance_uid, proof: None, .. }) if !identities.node.settings.needs_token => {
            return Ok(encode(&Issued { instance_uid, certificate: None, expires_at: None }));
        }
        Some(request) => serve(identities, &from, request).await,
        None => Err(Failure::Malformed("the body is not a request for a credential")),
    };
    count(is_certificate, &result);
    let (status, reason, detail) = match result {
        Ok(issued) => return Ok(encode(&issued)),
        Err(Failure::Unavailable(text)) => {
            log_refusal_with(from.client, "no credential can be issued now", &text);
            let status = StatusCode::SERVICE_UNAVAILABLE;
            let retry_after_seconds = Some(RETRY_AFTER_SECONDS);
            return Err(Denial { status, text, retry_after_seconds });
        }
        Err(Failure::Malformed(reason)) => (StatusCode::BAD_REQUEST, reason, String::new()),
        Err(Failure::Refused(reason, detail)) => (StatusCode::FORBIDDEN, reason, detail),
    };
    count_rejected(if status == StatusCode::FORBIDDEN { RejectReason::Auth } else { RejectReason::Malformed });
    log_refusal_with(from.client, reason, &detail);
    Err(match identities.attempts.record_failure(from.client, identities.node.clock.boot_time()) {
        Ok(()) => Denial { status, text: reason.into(), retry_after_seconds: None },
        Err(too_many) => Denial {
            status: StatusCode::TOO_MANY_REQUESTS,
            text: "too many requests from this address have failed".into(),
            retry_after_seconds: Some(too_many.retry_after_seconds),
        },
    })
}

fn encode(issued: &Issued) -> Bytes {
    serde_json::json!(issued).to_string().into()
}

async fn serve(identities: &Identities, from: &CredentialRequest<'_>, request: Request) -> Result<Issued, Failure> {
    let proof = request.proof.ok_or(Failure::Refused(NO_TOKEN, String::new()))?;
    // The token may have been created on another node a moment ago. A renewal needs no quorum.
    if request.token.is_some() && !identities.attempts.is_suspect(from.client, identities.node.clock.boot_time()) {
        drop(tokio::time::timeout(CATCH_UP_WAIT, identities.node.consensus.read_barrier()).await);
    }
    let mut agent = request.instance_uid;
    let (grant, is_token_unknown) = match request.token.as_deref().map(|text| (text, Jwt::parse(text))) {
        Some((_, Ok(token))) => {
            let (attested, grant) = jwt::attest(identities, &token).await?;
            agent = attested;
            (Some(EnrollmentGrant::Rule(grant)), false)
        }
        Some((text, Err(_))) => {
            let id = authentication::enrollment_token(&identities.node.consensus.view().fleet, text)
                .map(|token| Arc::clone(&token.id));
            (id.clone().map(EnrollmentGrant::Token), id.is_none())
        }
        None => (None, false),
    };
    let material = material(&proof, agent, from.can_use_certificate)?;
    let fleet = identities.node.consensus.view().fleet.clone();
    // An unknown token may be the one with which the host has enrolled, but only if that one has been deleted since.
    let is_repeated = fleet.credential(agent).is_some_and(|credential| {
        let has_token =
            matches!(&credential.source, CredentialSource::Token(id) if fleet.enrollment_token(id).is_some());
        credential.proof == material.proof() && !has_token
    });
    if is_token_unknown && !is_repeated {
        return Err(Failure::Refused(UNKNOWN_TOKEN, String::new()));
    }
    let principal = authentication::principal_of(&fleet, from.headers, from.certificate_check).ok();
    // All certificates from another CA have the same `Proof`, so the uid has to be compared here.
    let principal = principal.filter(|principal| principal.identity().is_none_or(|identity| identity.agent == agent));
    let quota_key = match &grant {
        Some(EnrollmentGrant::Token(id)) => fleet.quota_key(None, Some(&Principal::Token(Arc::clone(id))), None),
        Some(EnrollmentGrant::Rule(grant)) => QuotaKey::account(Arc::clone(&grant.rule)).in_team(grant.team().cloned()),
        None => fleet.quota_key(None, principal.as_ref(), Some(from.client)),
    };
    let presented = principal.as_ref().map(Principal::proof);
    let team = grant.is_some().then(|| quota_key.team().cloned());
    let issued = issue(identities, Order { agent, material, grant, presented, quota_key }).await;
    if let (Err(Failure::Refused(reason, _)), Some(team)) = (&issued, team) {
        identities.node.refusals.note((team, *reason), Some(agent), identities.node.clock.wall_time());
    }
    let certificate = issued?;
    Ok(Issued {
        instance_uid: agent,
        expires_at: certificate.as_ref().map(|certificate| rfc3339(certificate.expires_at)),
        certificate: certificate.map(|certificate| x509::to_pem(&certificate.der)),
    })
}

fn material(proof: &NewProof, agent: InstanceUid, can_use_certificate: bool) -> Result<Material, Failure> {
    match proof {
        NewProof::SecretSha256(hash) => hex::FromHex::from_hex(hash)
            .map(Material::Secret)
            .map_err(|_| Failure::Malformed("the hash of the secret is not 64 hexadecimal digits")),
        NewProof::CertificateRequest(_) if !can_use_certificate => Err(NO_DIRECT_TLS),
        NewProof::CertificateRequest(pem) => Ok(Material::Key(CertificateRequest::parse(pem.as_bytes(), agent)?)),
    }
}
