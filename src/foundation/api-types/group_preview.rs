//! The answer of `GET /groups/{name}/preview`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use crate::changes::Effect;
use crate::groups::{GroupAgents, GroupVersion};

/// A page of a group's members and affected agents, in UID order.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupPreview {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    /// The number of disconnected agents that would change, in addition to `would_change`.
    pub disconnected: usize,
    /// The effect of the proposed change.
    pub effect: Effect,
    pub items: Vec<PreviewAgent>,
    /// The number of members.
    pub matched: usize,
    pub name: Arc<str>,
    /// Other groups that contain agents matching the selector, largest overlap first.
    pub taken_by: Vec<GroupAgents>,
    pub warnings: Vec<String>,
    /// Connected agents that would change.
    pub would_change: usize,
}

/// An agent in a group preview.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PreviewAgent {
    /// Whether the agent's configuration would change.
    pub changes: bool,
    /// The agent's current target version.
    pub from: Option<GroupVersion>,
    /// The agent's current group.
    pub group: Option<Arc<str>>,
    #[schema(value_type = String, format = "uuid")]
    pub instance_uid: Uuid,
    /// Whether the agent belongs to the previewed group.
    pub matches: bool,
    pub name: Arc<str>,
    /// The agent's target version after the change.
    pub to: Option<GroupVersion>,
}
