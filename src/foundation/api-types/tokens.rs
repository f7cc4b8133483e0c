//! `/tokens`: the credentials for this API.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::deserialize_present;
use crate::paging::PageQuery;

endpoints! {
    /// List API tokens by ID
    LIST_TOKENS = GET "/api/v1/tokens" query(PageQuery) -> TokenList;
    /// Create an API token
    CREATE_TOKEN = POST "/api/v1/tokens" body(NewToken) -> Token;
    /// Revoke an API token immediately
    DELETE_TOKEN = DELETE "/api/v1/tokens/{id}";
}

named_enum! {
    /// The rights of a caller. Each role includes the ones before it.
    Role {
        Viewer = "viewer",
        Operator = "operator",
        Admin = "admin",
    }
}

/// A request to create an API token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// The name. Without an owner, it identifies the actor in logs and audit records.
    #[schema(pattern = "^[A-Za-z0-9]([A-Za-z0-9 ._@+-]{0,61}[A-Za-z0-9._@+-])?$")]
    pub name: String,
    /// The person as whom the token counts, or null for the token of a program. By default, it is the person who makes
    /// this request.
    #[serde(default, deserialize_with = "deserialize_present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub owner: Option<Option<String>>,
    pub role: Role,
    /// The lifetime in seconds. By default the token does not expire.
    #[schema(minimum = 1, maximum = 315_360_000)]
    pub ttl_seconds: Option<u64>,
    /// The team to which the token is confined. Defaults to the caller's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
}

page!(TokenList of Token: "A page of tokens, by id.");

/// An API token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The number of browsers that are signed in with the token.
    pub browser_sessions: usize,
    pub created_at: String,
    /// The actor that created the token; null for the initial token.
    pub created_by: Option<Arc<str>>,
    pub expired: bool,
    pub expires_at: Option<String>,
    pub id: Arc<str>,
    pub name: Arc<str>,
    /// The person as whom the token counts; null for the token of a program.
    pub owner: Option<Arc<str>>,
    pub role: Role,
    /// The secret. Returned only on creation, and not when the request is retried.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<String>,
    /// The team to which the token is confined. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
}
