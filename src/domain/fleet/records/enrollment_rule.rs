//! Enrollment rules, which admit agents whose identity another system attests.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::team_in;

/// A rule that maps the certificates or JWTs of a trusted party to agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrollmentRule {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// The evidence that the rule accepts.
    pub attestation: Attestation,
    /// The server labels of the agents, sorted by key. In a value, `{NAME}` is replaced with a claim of the JWT, or
    /// with the part of the certificate's name that `pattern` captures.
    pub labels: Vec<(Arc<str>, Arc<str>)>,
    /// The index of the Raft log entry that created the rule; set by `Fleet::apply`.
    pub created_index: u64,
    /// The index of the log entry that changed it last; set by `Fleet::apply`.
    pub resource_version: u64,
}

/// The evidence that an enrollment rule accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attestation {
    /// A client certificate. Its URI or DNS name that matches `pattern` identifies the agent.
    Certificate {
        /// The certificates of the trusted authorities, in DER.
        authorities: Vec<Vec<u8>>,
        /// The pattern for a URI or DNS name of the certificate.
        pattern: Arc<str>,
    },
    /// A JWT, which the agent exchanges for a credential.
    Jwt {
        /// The URL of the issuer.
        issuer: Arc<str>,
        /// The audience that the JWT must name.
        audience: Arc<str>,
        /// The claims that the JWT must have, sorted by name.
        claims: Vec<(Arc<str>, Arc<str>)>,
        /// The claim that identifies an agent. Each distinct value is one agent.
        identity: Arc<str>,
        /// The issuer's public keys as a JWK set; `None` if the nodes fetch them from the issuer.
        keys: Option<Arc<str>>,
    },
}

impl EnrollmentRule {
    /// Returns the team of the agents that the rule admits.
    pub fn team(&self) -> Option<&Arc<str>> {
        team_in(&self.labels)
    }

    /// Returns `true` if each agent of the rule is one Kubernetes pod, and so ends with that pod.
    pub fn is_for_pods(&self) -> bool {
        matches!(&self.attestation, Attestation::Jwt { identity, .. } if identity.starts_with("kubernetes.io.pod."))
    }
}
