//! Dispatches, their deliveries, and the result of a dry run.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::openapi::{Object, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};
use uuid::Uuid;

use crate::OrOther;
use crate::endpoint::Schemas;

named_enum! {
    /// Whether a dispatch has deliveries that have not ended.
    DispatchState {
        Active = "active",
        Done = "done",
    }
}

closed_enum! {
    /// How far a delivery has got.
    DeliveryState {
        Queued = "queued",
        Sent = "sent",
        Succeeded = "succeeded",
        Failed = "failed",
        Expired = "expired",
        Cancelled = "cancelled",
    }
}

named_enum! {
    /// Why the remaining deliveries were cancelled: by an operator, because too many agents were unhealthy after their
    /// restart, or because the request was interrupted before anything was sent.
    DispatchStopReason {
        Cancelled = "cancelled",
        Unhealthy = "unhealthy",
        Incomplete = "incomplete",
    }
}

named_enum! {
    /// Why agents do not get a dispatch. Stale agents and unknown uids count as `offline`.
    SkipReason {
        Offline = "offline",
        LacksCapability = "lacks_capability",
    }
}

page!(DispatchList of DispatchSummary: "A page of dispatches, newest first.");

/// A dispatch without its deliveries.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DispatchSummary {
    pub action: DispatchAction,
    pub counts: DeliveryCounts,
    pub created_at: String,
    /// The name of the creator's token.
    pub created_by: Arc<str>,
    /// Whether deliveries are still being created for matching agents.
    pub expanding: bool,
    pub expires_at: String,
    pub ended_at: Option<String>,
    #[schema(example = "17")]
    pub id: String,
    pub state: DispatchState,
    pub target: DispatchTarget,
    /// The progress of a dispatch for `agents` or `filter`, or of a restart in batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub progress: Option<DispatchProgress>,
    /// The number of agents that a dispatch with `progress` could reach when it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub eligible: Option<u32>,
    /// The targeted agents that a dispatch with `progress` skipped, by reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub skipped: Option<Vec<SkippedAgents>>,
}

/// A dispatch with a page of its deliveries, in uid order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Dispatch {
    #[serde(flatten)]
    pub summary: DispatchSummary,
    #[serde(flatten)]
    pub page: DeliveryPage,
}

/// A page of deliveries, in uid order.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DeliveryPage {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub deliveries: Vec<Delivery>,
}

// The derived schema would be an `allOf` of the two parts instead of one object.
impl PartialSchema for Dispatch {
    fn schema() -> RefOr<Schema> {
        let mut whole = Object::new();
        whole.description = Some("A dispatch with a page of its deliveries, in uid order.".to_owned());
        for part in [DispatchSummary::schema(), DeliveryPage::schema()] {
            if let RefOr::T(Schema::Object(part)) = part {
                whole.properties.extend(part.properties);
                whole.required.extend(part.required);
            }
        }
        whole.into()
    }
}

impl ToSchema for Dispatch {
    fn schemas(schemas: &mut Schemas) {
        DispatchSummary::schemas(schemas);
        DeliveryPage::schemas(schemas);
    }
}

/// The action of a dispatch. Exactly one field is set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DispatchAction {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub custom_message: Option<CustomMessage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub push_config: Option<Empty>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub restart: Option<Empty>,
}

/// An empty object.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Empty {}

/// A custom message without its data.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CustomMessage {
    pub capability: Arc<str>,
    pub r#type: Arc<str>,
}

/// The target of a dispatch. Exactly one of `agent`, `selector`, `listed` and `filter` is set.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DispatchTarget {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = "uuid", nullable = false)]
    pub agent: Option<Uuid>,
    /// The name of `agent`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub agent_name: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub selector: Option<Arc<str>>,
    /// The number of distinct UIDs in the `agents` list of the request. Each agent that was not skipped has a delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub listed: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub filter: Option<Arc<str>>,
    /// The number of uids that were excluded from `filter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub excepted: Option<u32>,
}

/// The progress of a dispatch for a fixed set of agents.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DispatchProgress {
    /// The number of the current batch, or 0 before the first. Null if the dispatch has no batches.
    pub batch: Option<u32>,
    pub stopped: Option<DispatchStopReason>,
    /// Up to 1 000 agents that were not healthy after their restart. Covers only finished batches.
    #[schema(value_type = Vec<String>)]
    pub unhealthy: Vec<Uuid>,
}

/// The number of deliveries in each state.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DeliveryCounts {
    pub cancelled: u32,
    pub expired: u32,
    pub failed: u32,
    pub queued: u32,
    pub sent: u32,
    pub succeeded: u32,
}

impl DeliveryCounts {
    /// Returns the number of deliveries in a final state.
    pub fn ended(&self) -> u64 {
        [self.succeeded, self.failed, self.expired, self.cancelled].map(u64::from).iter().sum()
    }

    /// Returns the total number of deliveries.
    pub fn total(&self) -> u64 {
        u64::from(self.queued) + u64::from(self.sent) + self.ended()
    }
}

/// One agent's share of a dispatch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Delivery {
    #[schema(value_type = String, format = "uuid")]
    pub agent: Uuid,
    /// Null if the agent has no name, or was forgotten.
    pub agent_name: Option<Arc<str>>,
    /// A stable error code, optionally followed by a colon and the agent's message.
    pub error: Option<String>,
    pub ended_at: Option<String>,
    /// The node that sent the delivery or, if it has not been sent, the node that currently owns the agent.
    pub owner_node: Option<u64>,
    pub queued_at: String,
    pub sent_at: Option<String>,
    #[schema(value_type = DeliveryState)]
    pub state: OrOther<DeliveryState>,
}

/// The result of a dry run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DispatchDryRun {
    /// Always true.
    pub dry_run: bool,
    /// Agents that would get the dispatch.
    pub eligible: usize,
    /// The names of up to ten of these agents.
    pub examples: Vec<Arc<str>>,
    /// Eligible agents that are stale or disconnected. Only the targets `agent` and `selector` wait for such agents.
    pub offline: u32,
    /// The targeted agents that would not get the dispatch, by reason.
    pub skipped: Vec<SkippedAgents>,
}

/// Agents of the target that do not get the dispatch.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SkippedAgents {
    pub count: u32,
    pub reason: SkipReason,
}
