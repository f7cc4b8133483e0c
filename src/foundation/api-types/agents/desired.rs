//! The configuration that an agent should run.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The files that an agent is offered, with its parts merged and its values filled in. Secrets are always redacted.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DesiredConfig {
    /// The reason why the revision of the agent's group cannot be rendered for it. The agent then keeps what it runs.
    pub error: Option<String>,
    /// The files; none if the agent is offered nothing.
    pub files: Vec<DesiredFile>,
    /// The hash of the offer, as in `config.desired_hash` of the agent.
    pub hash: Option<String>,
    /// The configuration and the parts that apply to the agent, in order, each as `NAME@VERSION`.
    pub sources: Vec<String>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A file that an agent is offered.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DesiredFile {
    pub body: String,
    pub content_type: String,
    pub name: String,
    /// One item for each line of `body`.
    pub origins: Vec<LineOrigin>,
}

/// The place where a line was written.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LineOrigin {
    /// The name of the file, which may be empty.
    pub file: Arc<str>,
    /// The line in the redacted file, starting at 1.
    pub line: usize,
    /// The configuration or part, as `NAME@VERSION`.
    pub source: Arc<str>,
}
