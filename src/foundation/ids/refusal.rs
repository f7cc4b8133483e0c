//! The reasons why an agent may not enroll or connect.

use serde::{Deserialize, Serialize};

/// Why an agent was rejected because of its enrollment token or credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}", self.text())]
pub enum EnrollmentRefusal {
    /// The token does not exist or was revoked.
    Revoked,
    /// The agent has a credential, or is enrolled with another token that still exists.
    Foreign,
    /// The token has expired for new agents.
    Expired,
    /// The token has enrolled as many agents as it allows.
    Spent,
    /// The token has reached `agents.max_per_token`.
    TokenLimit,
    /// The cluster has reached its limit of agents.
    AgentLimit,
    /// The labels of the token or rule would move or alter a known agent of a group that demands approval.
    NeedsApproval,
    /// The token can only be exchanged for a credential.
    ExchangeOnly,
    /// An operator has revoked the agent.
    AgentRevoked,
    /// The credential is that of another uid.
    OtherAgent,
    /// The credential is unknown or was replaced, or its rule or team is no longer the same.
    CredentialInvalid,
}

impl EnrollmentRefusal {
    /// Returns the text for the agent and for the log.
    pub fn text(self) -> &'static str {
        match self {
            Self::Revoked => "the enrollment token was revoked",
            Self::Foreign => "this instance uid belongs to another enrollment token or credential",
            Self::Expired => "the enrollment token has expired: it takes no new agents",
            Self::Spent => "the enrollment token is spent: it takes no new agents",
            Self::TokenLimit => "the enrollment token has reached its agent limit (agents.max_per_token)",
            Self::AgentLimit => "the cluster has reached its agent limit (agents.max)",
            Self::NeedsApproval => {
                "enrolling would change labels of this uid that need approval: use a token with its labels, or a new uid"
            }
            Self::ExchangeOnly => "the enrollment token opens no connection: exchange it with `ampora enroll`",
            Self::AgentRevoked => "the agent was revoked",
            Self::OtherAgent => "the credential belongs to another instance uid",
            Self::CredentialInvalid => "the credential is unknown or no longer valid",
        }
    }
}
