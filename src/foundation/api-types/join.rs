//! `/cluster/join-tokens` and `/cluster/join`: how a node becomes a member.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;

endpoints! {
    /// List join tokens by ID
    LIST_JOIN_TOKENS = GET "/api/v1/cluster/join-tokens" query(PageQuery) -> JoinTokenList;
    /// Create a join token
    CREATE_JOIN_TOKEN = POST "/api/v1/cluster/join-tokens" body(NewJoinToken) -> JoinToken;
    /// Revoke a join token
    DELETE_JOIN_TOKEN = DELETE "/api/v1/cluster/join-tokens/{id}";
    /// Join this standalone node to another cluster
    JOIN_CLUSTER = POST "/api/v1/cluster/join" body(Join) -> Joining;
}

named_enum! {
    /// Whether a join token can be used. A `spent` token has no uses left.
    JoinTokenState {
        Active = "active",
        Spent = "spent",
        Expired = "expired",
    }
}

/// A request to create a join token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJoinToken {
    /// The number of nodes that may join with the token. Defaults to 1.
    #[schema(minimum = 1, maximum = 64)]
    pub max_uses: Option<u32>,
    /// The lifetime in seconds. Defaults to one hour.
    #[schema(minimum = 1, maximum = 2_592_000)]
    pub ttl_seconds: Option<u64>,
}

/// A new join token. The secret is omitted when the request is retried.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct JoinToken {
    /// A shell command that starts a node and joins it to the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub command: Option<String>,
    /// One command per node if the cluster runs on loopback addresses; otherwise only `command`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(nullable = false)]
    pub commands: Vec<String>,
    pub expires_at: String,
    pub id: Arc<str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<String>,
    pub max_uses: u32,
}

page!(JoinTokenList of JoinTokenSummary: "A page of join tokens, sorted by ID.");

/// A join token without its secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenSummary {
    pub created_at: String,
    /// The name of the creator's token.
    pub created_by: Arc<str>,
    pub expires_at: String,
    pub id: Arc<str>,
    /// The nodes that joined with the token.
    pub nodes: Vec<u64>,
    pub state: JoinTokenState,
    /// The number of nodes that may join with the token.
    pub max_uses: u32,
}

/// A request to join another cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// Allows this node to join even if it has data. That data is set aside and no longer used. By default, only an
    /// empty node can join.
    #[serde(default)]
    pub discard: bool,
    /// The `host:port` of a member's peer listener, tried before the addresses in the token.
    #[schema(max_length = 255)]
    pub peer_address: Option<String>,
    /// A join token of the cluster to join.
    #[schema(max_length = 4096)]
    pub token: String,
}

/// Confirms that the node was admitted and is restarting as a member of the other cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Joining {
    /// Always `joining`.
    pub state: String,
}
