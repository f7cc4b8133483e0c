//! The request by which a host gets a credential, and its answer.
//!
//! Both are JSON. The request is a POST to `opamp.path` with [`CONTENT_TYPE`], so it passes the same proxies as OpAMP.
//! It may also be authenticated like an OpAMP request, which proves that the host already owns the uid. A refusal is
//! plain text.

use ampora_ids::InstanceUid;
use serde::{Deserialize, Serialize};

/// The content type of a request and of its answer.
pub const CONTENT_TYPE: &str = "application/vnd.ampora.credential+json";

/// A request for a credential. It can be repeated. Without a secret or key, it asks whether the cluster needs one.
#[derive(Clone, Serialize, Deserialize)]
pub struct Request {
    /// The uid of the agent. For a JWT, the enrollment rule chooses another.
    pub instance_uid: InstanceUid,
    /// An enrollment token or a JWT. A host that has the uid already needs none.
    pub token: Option<String>,
    /// The secret or key that the host has created.
    pub proof: Option<NewProof>,
}

/// The public part of a secret or key.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NewProof {
    /// The [hash](super::AgentSecret::hash) of a secret, in hexadecimal.
    SecretSha256(String),
    /// A certificate request, in PEM.
    CertificateRequest(String),
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Issued {
    /// The uid to which the credential is bound.
    pub instance_uid: InstanceUid,
    /// The certificate in PEM, if one was requested.
    pub certificate: Option<String>,
    /// The time at which the certificate expires, in RFC 3339 format.
    pub expires_at: Option<String>,
}
