//! Finds the agent to which a client certificate belongs. The TLS handshake has only shown that the client has its key.

use std::sync::Arc;

use ampora_fleet::records::{AgentIdentity, Attestation, CredentialSource, Principal, Proof};
use ampora_fleet::state::Fleet;
use ampora_ids::InstanceUid;
use ampora_time::WallTime;
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

use crate::request::{key_proof, text_of};
use crate::{rules, x509};

/// The reason why a client certificate belongs to no agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateRefusal {
    /// Neither a credential nor a rule matches it.
    Unknown,
    /// It has expired.
    Expired,
    /// No trusted authority has signed it for clients, or it is not valid yet.
    Untrusted,
    /// The labels that its rule derives from its name are too long or not valid.
    Labels,
}

impl CertificateRefusal {
    /// Returns the text for the agent and for the log.
    pub fn text(self) -> &'static str {
        match self {
            Self::Unknown => "the client certificate matches no credential and no enrollment rule",
            Self::Expired => "the client certificate has expired",
            Self::Untrusted => "the client certificate does not come from a trusted authority, or is not valid yet",
            Self::Labels => "the name in the client certificate does not fit into the labels of its enrollment rule",
        }
    }
}

impl From<rustls::Error> for CertificateRefusal {
    fn from(error: rustls::Error) -> Self {
        let is_expired = matches!(
            error,
            rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })
        );
        if is_expired { Self::Expired } else { Self::Untrusted }
    }
}

/// Returns the agent of a certificate chain at the time `now`. The caller must check whether that agent was revoked.
///
/// The cluster's own certificates are accepted only for a key that the agent's credential lists. For other
/// certificates, the enrollment rules are tried in name order.
///
/// # Errors
/// Fails if the certificate belongs to no agent.
pub fn certify(fleet: &Fleet, chain: &[CertificateDer<'_>], now: WallTime) -> Result<Principal, CertificateRefusal> {
    let (certificate, intermediates) = chain.split_first().ok_or(CertificateRefusal::Unknown)?;
    let leaf = x509::parse(certificate).ok_or(CertificateRefusal::Unknown)?;
    let alternatives = leaf.subject_alternative_name().ok().flatten();
    let names: Vec<_> =
        alternatives.iter().flat_map(|extension| &extension.value.general_names).filter_map(text_of).collect();

    let proof = key_proof(leaf.public_key().raw);
    let own = names.first().and_then(|name| fleet.credential(InstanceUid::try_parse(name).ok()?));
    if let Some(credential) = own.filter(|credential| credential.proofs().any(|known| *known == proof)) {
        x509::verify(certificate, intermediates, fleet.authorities().map(|authority| &authority.certificate), now)?;
        let identity = AgentIdentity { agent: credential.agent, source: credential.source.clone(), proof, grant: None };
        return Ok(Principal::Agent(Arc::new(identity)));
    }

    let mut refusal = CertificateRefusal::Unknown;
    for rule in fleet.enrollment_rules(None) {
        let Attestation::Certificate { authorities, pattern } = &rule.attestation else {
            continue;
        };
        let Some((name, parts)) = names.iter().find_map(|name| Some((name, rules::match_name(pattern, name)?))) else {
            continue;
        };
        if let Err(error) = x509::verify(certificate, intermediates, authorities.iter(), now) {
            refusal = if refusal == CertificateRefusal::Expired { refusal } else { error.into() };
            continue;
        }
        let grant = rules::grant(rule, |part| parts.get(part).copied()).ok_or(CertificateRefusal::Labels)?;
        return Ok(Principal::Agent(Arc::new(AgentIdentity {
            agent: fleet.meta().hash_key.attested_uid(rule, name),
            source: CredentialSource::Rule(Arc::clone(&rule.name)),
            proof: Proof::ForeignCertificate,
            grant: Some(Box::new(grant)),
        })));
    }
    Err(refusal)
}
