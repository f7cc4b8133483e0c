//! `/enrollment-rules`: the rules that admit agents by a certificate of another authority, or by a JWT.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;

endpoints! {
    /// List enrollment rules by name
    LIST_ENROLLMENT_RULES = GET "/api/v1/enrollment-rules" query(PageQuery) -> EnrollmentRuleList;
    /// Show an enrollment rule
    SHOW_ENROLLMENT_RULE = GET "/api/v1/enrollment-rules/{name}" -> EnrollmentRule;
    /// Create or replace an enrollment rule
    PUT_ENROLLMENT_RULE = PUT "/api/v1/enrollment-rules/{name}" body(NewEnrollmentRule) -> EnrollmentRule;
    /// Delete an enrollment rule
    DELETE_ENROLLMENT_RULE = DELETE "/api/v1/enrollment-rules/{name}";
}

/// A request to create or replace an enrollment rule. It has either `certificate` or `jwt`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewEnrollmentRule {
    pub certificate: Option<CertificateRule>,
    pub jwt: Option<JwtRule>,
    /// Server labels for the agents. In a value, `{NAME}` stands for a placeholder of the pattern, or for a claim.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Seconds after which a disconnected agent is forgotten, instead of `agents.forget_after_seconds`. Agents get the
    /// value as the label `ampora.forget_after_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, maximum = 315_360_000)]
    pub forget_after_seconds: Option<u64>,
    /// The team of the agents. It cannot be changed.
    pub team: Option<Arc<str>>,
}

/// Accepts client certificates. Each name is one agent, which gets its uid from the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRule {
    /// The certificates of the trusted authorities, in PEM.
    pub authorities: String,
    /// A URI or DNS name of the certificate, such as `spiffe://example.org/node/{node}`. A placeholder stands for a
    /// part of one segment.
    pub pattern: Arc<str>,
}

/// Accepts JWTs, which `ampora enroll` exchanges for a credential.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JwtRule {
    /// The URL of the issuer, exactly as in the claim `iss`.
    pub issuer: Arc<str>,
    /// The value that `aud` must have.
    pub audience: Arc<str>,
    /// From 1 to 8 claims that the JWT must have, as in a role binding.
    pub claims: BTreeMap<Arc<str>, Arc<str>>,
    /// The claim that identifies an agent, such as `kubernetes.io.node.name`. Each distinct value is one agent.
    pub identity: Arc<str>,
    /// The issuer's public keys as the text of a JWK set. Without it, the nodes fetch them from the issuer.
    pub keys: Option<Arc<str>>,
}

page!(EnrollmentRuleList of EnrollmentRule: "A page of enrollment rules, by name.");

/// An enrollment rule.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EnrollmentRule {
    pub name: Arc<str>,
    pub certificate: Option<CertificateRule>,
    pub jwt: Option<JwtRule>,
    pub labels: BTreeMap<Arc<str>, Arc<str>>,
    /// Seconds after which a disconnected agent is forgotten. Omitted if `agents.forget_after_seconds` applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub forget_after_seconds: Option<u64>,
    pub team: Option<Arc<str>>,
}
