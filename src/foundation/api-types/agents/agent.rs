//! An agent in full, and its server labels.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use super::{AgentCredential, AgentState, ConfigCondition, ConfigErrorCode, ConfigState, ConfigStatus, Transport};
use crate::OrOther;
use crate::changes::Effect;
use crate::groups::write_version;
use crate::packages::AgentCollector;
use crate::regions::MissingRegion;

/// One agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Agent {
    #[schema(value_type = String, format = "uuid")]
    pub instance_uid: Uuid,
    pub name: Arc<str>,
    pub agent_type: Arc<str>,
    pub agent_version: Arc<str>,
    #[schema(value_type = AgentState)]
    pub state: OrOther<AgentState>,
    /// Whether the agent has announced its shutdown with `AgentDisconnect`. It is then `disconnected`. Omitted if
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left: bool,
    #[schema(value_type = Option<Transport>)]
    pub transport: Option<OrOther<Transport>>,
    /// The node that owns the agent's session.
    pub owner_node: Option<u64>,
    /// The fencing number of the session, which increases with each new owner.
    pub fence: Option<u64>,
    /// The labels that selectors see: `server_labels`, and for other keys `reported_labels` without arrays and maps.
    pub labels: BTreeMap<Arc<str>, Arc<str>>,
    /// The labels that the agent reports. Identifying attributes override non-identifying ones with the same key.
    pub reported_labels: BTreeMap<Arc<str>, Arc<str>>,
    /// Whether the reported labels exceeded the size limit. If so, the selector operators `!=`,
    /// `notin` and `!` do not match a missing label, because it may have been dropped.
    pub labels_truncated: bool,
    /// The keys of the attributes that exceeded the size limit. If there are many, only the first ones are listed.
    pub labels_cut: Vec<Arc<str>>,
    /// Labels set by operators or the enrollment token. They override reported labels.
    pub server_labels: BTreeMap<Arc<str>, Arc<str>>,
    /// The server labels from the enrollment token or rule. They cannot be changed while the agent uses that token, or
    /// a credential from it.
    pub token_labels: BTreeMap<Arc<str>, Arc<str>>,
    /// The credential with which the agent connects; null if it has none.
    pub credential: Option<AgentCredential>,
    /// Capability names from the OpAMP specification. Unknown bits have names such as `bit16`.
    pub capabilities: Vec<String>,
    pub custom_capabilities: Vec<Arc<str>>,
    /// Whether `custom_capabilities` exceeded the size limit. Messages can still be sent for omitted capabilities.
    pub custom_capabilities_truncated: bool,
    pub health: Option<AgentHealth>,
    pub config: AgentConfig,
    /// A filter for the agents with the same error, apart from numbers. It concerns the error of a failed
    /// configuration, or else that of the health. Omitted if there is neither.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error_filter: Option<String>,
    pub packages: Option<AgentPackages>,
    pub collector: AgentCollector,
    /// The group that the agent belongs to.
    pub group: Option<Arc<str>>,
    pub first_seen: String,
    pub last_seen: String,
    /// Whether `last_seen` comes from the agent's owner instead of being estimated.
    pub last_seen_exact: bool,
    pub last_change: String,
    /// True in the response to a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub dry_run: Option<bool>,
    /// The effect of the change. Present only in the answer to a change of labels.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub effect: Option<Effect>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// The health that an agent reports.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentHealth {
    pub healthy: bool,
    pub status: Arc<str>,
    /// The last error. A long one is shortened in the middle.
    pub last_error: Arc<str>,
    /// The failing component, such as `exporter otlp/tempo in traces`, if it is known.
    pub component: Option<Arc<str>>,
    /// A hint on where to find the cause, if `last_error` does not include it.
    pub hint: String,
    pub since: String,
}

/// The desired and reported configuration of an agent. Ampora compares the two to find `reason`, from which `state` and
/// `outdated` follow.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentConfig {
    /// The summary of `reason`. It is `failed` for any reason if the agent keeps files that were withdrawn.
    pub state: ConfigState,
    /// The revision of its group that the agent should run.
    pub revision_number: Option<u32>,
    /// The summary of that revision.
    pub revision_summary: Option<Arc<str>>,
    /// The `hash` of the revision that the agent should run.
    pub desired_hash: Option<String>,
    pub desired: Option<DesiredVersion>,
    /// The revision that is assigned to the agent's group, if the agent is not offered it. `reason` says why. Null if
    /// the agent keeps that revision because it could not roll back.
    pub withheld: Option<DesiredVersion>,
    /// The hash in the agent's latest status report.
    pub reported_hash: Option<String>,
    /// The status in that report, which may be about other files than the desired ones. It stays `failed` while
    /// `reason` is `failed`, also after the agent has rolled back.
    #[schema(value_type = ConfigStatus)]
    pub reported_status: OrOther<ConfigStatus>,
    /// The last error reported for the desired hash, or the reason why the files cannot be rendered.
    pub error: Arc<str>,
    /// The kind of `error`. Omitted if there is no error, or if it is of another kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error_code: Option<ConfigErrorCode>,
    /// The hash of the body that `/effective-config` returns.
    pub effective_hash: Option<String>,
    /// Whether the agent should run the desired hash but does not: `reason` is `failed`, `diverged`, `applying`,
    /// `downloading` or `offline`.
    pub outdated: bool,
    /// Why the agent is in its `state`.
    #[schema(value_type = ConfigCondition)]
    pub reason: OrOther<ConfigCondition>,
    /// A suggested action for the operator.
    pub hint: Cow<'static, str>,
}

/// A summary of an agent's package statuses.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AgentPackages {
    pub offered_hash: String,
    pub installed: u32,
    pub pending: u32,
    pub failed: u32,
}

/// A version by name and number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DesiredVersion {
    pub name: Arc<str>,
    pub version: u32,
    /// The parts that the agent gets with it, also temporary ones, each as `NAME@VERSION`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
}

impl fmt::Display for DesiredVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_version(f, &self.name, self.version, &self.parts)
    }
}

/// Query parameters of a label change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct LabelsQuery {
    /// Reports the affected agents without changing anything.
    pub dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if more than this number of agents would get another
    /// configuration.
    pub max_affected: Option<usize>,
    /// The requester's reason, in case the change needs approval.
    #[param(max_length = 512)]
    pub comment: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[param(max_length = 512)]
    pub skip_approval: Option<String>,
}

/// The labels that operators set for an agent, by key.
pub type ServerLabels = BTreeMap<String, String>;
