//! `/configurations/check`: checks of collector configurations, and what they find.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use crate::configurations::NewFile;

endpoints! {
    /// Check files as a collector reads them
    CHECK_CONFIGURATION = POST "/api/v1/configurations/check"
        query(CheckScope) body(ConfigurationDraft) -> CheckedConfiguration;
}

/// The agents to check for missing components.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct CheckScope {
    /// The configuration of which the files are a new version. If the group merges it with others, the merged files
    /// are checked. Needs `group`.
    #[param(example = "export-logs")]
    pub configuration: Option<String>,
    /// Reports the components that members of this group lack.
    #[param(example = "prod")]
    pub group: Option<String>,
    /// Checks the files as a part. Anything that a group's configuration could supply is not reported as missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub part: bool,
    /// Reports the components that are missing on agents that match this selector.
    #[param(format = "ampora-selector", example = "env=prod")]
    pub selector: Option<String>,
}

/// Files to check, in the same format as a new version.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigurationDraft {
    pub files: Vec<NewFile>,
    /// Ignored.
    #[serde(default)]
    #[schema(max_length = 512)]
    pub comment: String,
    /// Ignored.
    #[serde(default)]
    pub allow_empty: bool,
    /// An alternative to the `configuration` query parameter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configuration: Option<String>,
    /// An alternative to the `group` query parameter.
    pub group: Option<String>,
    /// An alternative to the `selector` query parameter.
    #[schema(format = "ampora-selector")]
    pub selector: Option<String>,
}

/// The structure of a configuration and the issues found in it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CheckedConfiguration {
    /// The component types that at least one selected agent has, by section, such as `receivers`.
    #[schema(value_type = BTreeMap<String, Vec<String>>)]
    pub available_components: BTreeMap<String, BTreeSet<String>>,
    /// The connectors that are defined.
    pub connectors: Vec<String>,
    /// The extensions that the configuration enables.
    pub extensions: Vec<String>,
    /// Up to 100 findings, errors first.
    pub findings: Vec<Finding>,
    /// The configuration and its parts in the order in which they were merged. Absent without parts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merge_order: Vec<String>,
    /// The component types that the selected agents lack.
    pub missing_components: Vec<MissingComponent>,
    /// The limits of this check, each as a phrase such as `whether the agents have these components`. A configuration
    /// without findings can still fail for these reasons.
    pub not_checked: Vec<String>,
    pub pipelines: Vec<Pipeline>,
}

/// A pipeline of a collector.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Pipeline {
    pub exporters: Vec<String>,
    #[schema(example = "traces/2")]
    pub name: String,
    /// The processors, in execution order.
    pub processors: Vec<String>,
    pub receivers: Vec<String>,
    /// `traces`, `metrics`, `logs` or `profiles`.
    pub signal: String,
}

/// An issue found by a configuration check.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The column number, starting at 1.
    pub column: usize,
    /// The column after the last character.
    pub end_column: usize,
    pub end_line: usize,
    /// The name of a file; empty for a file without a name.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    pub message: String,
    /// The setting, such as `service::pipelines::traces`; empty if the whole file is affected.
    pub path: String,
    /// The stable name of the rule.
    pub rule: String,
    pub severity: Severity,
}

/// A type of component that agents lack.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct MissingComponent {
    /// The number of agents that lack the component.
    pub agents: usize,
    /// Up to three of these agents.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<Uuid>,
    pub kind: ComponentKind,
    #[schema(example = "kafka")]
    pub r#type: String,
}

named_enum! {
    /// `error` if collectors reject the configuration, `warning` for a probable mistake or a risk, `info` for a fact
    /// that is often intended.
    Severity {
        Error = "error",
        Warning = "warning",
        Info = "info",
    }
}

named_enum! {
    /// The role of a component in a collector.
    ComponentKind {
        Receiver = "receiver",
        Processor = "processor",
        Exporter = "exporter",
        Connector = "connector",
        Extension = "extension",
    }
}
