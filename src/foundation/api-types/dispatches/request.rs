//! The request that creates a dispatch.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Query parameters that preview or limit a dispatch.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct DispatchQuery {
    /// Reports which agents would get the dispatch, without sending it.
    pub dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if more agents would get the dispatch.
    pub max_affected: Option<usize>,
}

/// The default for `ttl_seconds`.
pub const DEFAULT_EXPIRY_SECONDS: u64 = 3600;

closed_enum! {
    /// How fast agents are restarted.
    RestartPlan {
        /// In batches. Each batch starts once the agents of the previous batch are healthy again.
        SlowStart = "slow-start",
        /// All agents at the same time.
        AllAtOnce = "all-at-once",
    }
}

/// A restart, a push or a custom message to send to agents.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewDispatch {
    pub action: NewAction,
    pub target: NewTarget,
    /// Seconds after which queued deliveries expire. Defaults to 3600.
    #[schema(minimum = 1, maximum = 604_800, default = 3600)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
    /// Fails the request with 409 `too_many_affected` if more agents would receive the dispatch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_affected: Option<usize>,
    /// A restart of more than ten agents runs in batches unless this is `all-at-once`. Other actions have no batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<RestartPlan>,
}

/// The action to perform. Exactly one field must be set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(min_properties = 1, max_properties = 1)]
pub struct NewAction {
    /// Restarts the agent at most once. The restart is not repeated if the agent's node fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<NoOptions>,
    /// Offers the desired configuration again, even if the agent rejected it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_config: Option<NoOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub custom_message: Option<NewMessage>,
}

/// A custom message, which the server passes on without interpreting it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMessage {
    /// A custom capability that the agent announces.
    #[schema(min_length = 1)]
    pub capability: String,
    pub r#type: String,
    #[serde(default)]
    #[schema(format = Byte)]
    pub data_base64: String,
}

/// An empty object.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NoOptions {}

/// The agents that receive the dispatch. Exactly one of `agent`, `selector`, `agents` and `filter` must be set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTarget {
    /// An instance uid. If the agent is not connected, its delivery stays queued until the dispatch expires.
    #[schema(format = "uuid")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// All agents that match. For those that are not connected, the deliveries stay queued until the dispatch
    /// expires.
    #[schema(format = "ampora-selector")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Instance uids. Agents that are not connected are skipped.
    #[schema(max_items = 10_000)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agents: Option<Vec<UidText>>,
    /// The connected agents that match this filter when the request arrives.
    #[schema(format = "ampora-selector")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// Instance uids to exclude from `filter`.
    #[schema(max_items = 1_000)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub except: Option<Vec<UidText>>,
}

/// An instance uid.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = InstanceUid, format = "uuid")]
pub struct UidText(pub String);
