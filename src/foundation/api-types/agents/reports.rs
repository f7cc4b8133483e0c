//! The large reports of an agent, and the configuration that is drafted from one of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// Query parameters for reported bodies.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct BodyQuery {
    /// Disables redaction. Requires the admin role, and creates an audit record first.
    pub raw: Option<bool>,
}

/// The configuration that an agent reports it is running.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EffectiveConfig {
    pub files: Vec<EffectiveFile>,
    /// The hash of the reported body. Equal bodies have equal hashes only within one cluster.
    pub hash: String,
    pub redacted: bool,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A file of an effective configuration.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EffectiveFile {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub body: Option<String>,
    /// Replaces `body` in a raw response if the content is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub body_base64: Option<String>,
    pub content_type: Arc<str>,
    pub name: Arc<str>,
}

/// The health of an agent or one of its components.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HealthTree {
    /// Additional attributes reported by the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub attributes: Option<BTreeMap<String, Value>>,
    #[schema(no_recursion)]
    pub components: BTreeMap<String, HealthTree>,
    pub healthy: bool,
    pub last_error: Arc<str>,
    pub start_time: Option<String>,
    pub status: Arc<str>,
    pub status_time: Option<String>,
    /// Set on the root if components were omitted because the tree exceeds 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub truncated: Option<bool>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// The components of an agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Components {
    /// The reported components; null if the agent sent only their hash.
    pub components: Value,
    /// The hash computed by the agent, in hexadecimal.
    pub hash: Option<String>,
    /// Set if components were omitted because they exceed 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub truncated: Option<bool>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A configuration made from the effective configuration of an agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Adoption {
    /// The files, in the form in which a version is created.
    pub files: Vec<AdoptedFile>,
    /// Settings that are missing from the agent's report. Until they are added, the files do not behave like the
    /// original.
    pub gaps: Vec<String>,
    /// The environment variables that collectors need, each mapped to the setting whose secret value was replaced by
    /// it.
    pub secrets: BTreeMap<String, String>,
    /// Parts that should be reviewed.
    pub warnings: Vec<String>,
}

/// A file of the draft, with its secrets replaced by environment variables.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AdoptedFile {
    pub body: String,
    pub content_type: Arc<str>,
    pub name: Arc<str>,
}
