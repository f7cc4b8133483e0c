//! The credential of an agent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

named_enum! {
    /// The way in which an agent authenticates. A `token` is shared with other agents. A `foreign_certificate`
    /// comes from another authority than the cluster's.
    CredentialKind {
        Token = "token",
        Secret = "secret",
        Certificate = "certificate",
        ForeignCertificate = "foreign_certificate",
    }
}

named_enum! {
    /// The state of a credential. While it is `pending`, the agent has not used it yet, and its previous one
    /// still works. It has `ended` if its enrollment rule or its team was deleted.
    CredentialState {
        Valid = "valid",
        Pending = "pending",
        Expired = "expired",
        Revoked = "revoked",
        Ended = "ended",
    }
}

/// The credential of an agent, without anything secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentCredential {
    pub kind: CredentialKind,
    pub state: CredentialState,
    pub issued_at: String,
    /// The end of the newest certificate that the cluster has issued to the agent. Other kinds have none.
    pub expires_at: Option<String>,
    pub revoked_at: Option<String>,
    /// The ID of the enrollment token that the agent uses or has exchanged.
    pub enrollment_token: Option<Arc<str>>,
    /// The enrollment rule that has admitted the agent.
    pub enrollment_rule: Option<Arc<str>>,
}
