//! `/enrollment-tokens`: the credentials with which agents connect.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::paging::PageQuery;

endpoints! {
    /// List enrollment tokens by ID
    LIST_ENROLLMENT_TOKENS = GET "/api/v1/enrollment-tokens" query(PageQuery) -> EnrollmentTokenList;
    /// Create an enrollment token
    CREATE_ENROLLMENT_TOKEN = POST "/api/v1/enrollment-tokens" body(NewEnrollmentToken) -> EnrollmentToken;
    /// Revoke an enrollment token
    DELETE_ENROLLMENT_TOKEN = DELETE "/api/v1/enrollment-tokens/{id}" query(RevokeQuery);
}

named_enum! {
    /// Whether more agents may enroll with a token. A token is `spent` if no uses are left.
    EnrollmentTokenState {
        Active = "active",
        Spent = "spent",
        Expired = "expired",
    }
}

/// A request to create an enrollment token.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewEnrollmentToken {
    #[schema(pattern = "^[A-Za-z0-9]([A-Za-z0-9 ._@+-]{0,61}[A-Za-z0-9._@+-])?$")]
    pub name: String,
    /// Maximum number of distinct agents that may enroll. Unlimited by default.
    #[schema(minimum = 1)]
    pub max_uses: Option<u32>,
    /// Whether the token only serves `ampora enroll`, which exchanges it for a credential, and opens no connection.
    #[serde(default)]
    pub exchange_only: bool,
    /// Seconds after which no new agent may enroll. By default the token does not expire.
    #[schema(minimum = 1, maximum = 315_360_000)]
    pub ttl_seconds: Option<u64>,
    /// Seconds after which a disconnected agent is forgotten, instead of `agents.forget_after_seconds`. Agents get the
    /// value as the label `ampora.forget_after_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, maximum = 315_360_000)]
    pub forget_after_seconds: Option<u64>,
    /// Server labels for the agents that enroll with this token.
    pub labels: Option<BTreeMap<String, String>>,
    /// The team of the agents that enroll with this token. Defaults to the caller's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

/// The query of `DELETE /enrollment-tokens/{id}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RevokeQuery {
    /// Also revokes the agents that have exchanged the token for a credential, even if the token is gone already.
    pub with_agents: Option<bool>,
}

page!(EnrollmentTokenList of EnrollmentToken: "A page of enrollment tokens, sorted by ID.");

/// An enrollment token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EnrollmentToken {
    pub created_at: String,
    /// The name of the creator's token.
    pub created_by: Arc<str>,
    /// Whether the token only serves `ampora enroll`, and opens no connection.
    pub exchange_only: bool,
    pub expires_at: Option<String>,
    /// Seconds after which a disconnected agent is forgotten. Omitted if `agents.forget_after_seconds` applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub forget_after_seconds: Option<u64>,
    pub id: Arc<str>,
    pub labels: BTreeMap<Arc<str>, Arc<str>>,
    pub name: Arc<str>,
    pub state: EnrollmentTokenState,
    /// The secret. Returned only on creation, and not when the request is retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<String>,
    /// The number of agents that are enrolled with this token, or have exchanged it.
    pub used: u32,
    pub max_uses: Option<u32>,
    /// The team that owns it. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}
