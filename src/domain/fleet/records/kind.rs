//! The kinds of configurations and of agents, and the rule that matches them.
//!
//! OpAMP does not say which files an agent understands, and some agents do harm with files that were made for others.
//! See `docs/adr/2026-12-26-kinds.md`.

use serde::{Deserialize, Serialize};

use super::{AgentRecord, Description, DescriptionFields, Label, LabelFields, RevisionSpecRef};

/// The `service.name` of the operator's bridge.
const BRIDGE_TYPE: &str = "io.opentelemetry.operator-opamp-bridge";
/// The attribute in which newer bridges report their mode.
const BRIDGE_MODE_KEY: &str = "opentelemetry.io/opamp.bridge.mode";
/// The attribute that every OpenTelemetry SDK adds to its resource.
const SDK_LANGUAGE_KEY: &str = "telemetry.sdk.language";

/// The keys of the labels that decide the kind of an agent.
pub(crate) const KIND_KEYS: [&str; 3] = ["service.name", BRIDGE_MODE_KEY, SDK_LANGUAGE_KEY];

/// The program for which the files of a version were written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConfigKind {
    /// The files are not recognized, or there are none.
    #[default]
    Other,
    /// The files configure a collector.
    Collector,
    /// Every file is a collector resource of the Kubernetes operator, and is named `namespace/name`.
    Bridge,
    /// A file is a collector resource, but it is not named `namespace/name`, or other files are not resources.
    Unusable,
}

/// The program that an agent is, according to its description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AgentKind {
    /// The bridge of the Kubernetes operator. It deletes every collector that it manages and that an offer leaves out.
    Bridge,
    /// An SDK inside an application. It may drop its settings for an offer that lacks its file.
    Sdk,
    /// A collector, or a program that is not recognized.
    Other,
}

impl AgentKind {
    /// Returns `true` if agents of this kind may be offered a configuration of the kind `config`.
    pub fn can_run(self, config: ConfigKind) -> bool {
        match config {
            ConfigKind::Other => self != Self::Bridge,
            ConfigKind::Collector => self == Self::Other,
            ConfigKind::Bridge => self == Self::Bridge,
            ConfigKind::Unusable => false,
        }
    }
}

impl Description {
    /// Returns `true` if the agent is a bridge in any mode, so that its health is that of collectors in other pods.
    pub fn is_bridge(&self) -> bool {
        self.is_bridge
    }

    /// Returns the kind of the agent. Labels that operators set have no influence on it.
    pub fn kind(&self) -> AgentKind {
        self.kind
    }
}

impl DescriptionFields<'_> {
    fn label(&self, key: &str) -> Option<Label<'_>> {
        self.labels.iter().find(|label| label.key == key).map(LabelFields::as_label)
    }

    /// Computes [`Description::is_bridge`].
    pub(super) fn is_bridge(&self) -> bool {
        self.agent_type == BRIDGE_TYPE || self.label(BRIDGE_MODE_KEY).is_some()
    }

    /// Computes [`Description::kind`].
    pub(super) fn kind(&self) -> AgentKind {
        let value = |key: &str| self.label(key).filter(|label| !label.is_cut()).map(|label| label.value);
        let is_bridge = match value(BRIDGE_MODE_KEY) {
            // In this mode, the bridge represents one collector, accepts ordinary collector files, and deletes nothing.
            Some(mode) => mode != "standalone",
            None => self.agent_type == BRIDGE_TYPE,
        };
        if is_bridge {
            return AgentKind::Bridge;
        }
        match value(SDK_LANGUAGE_KEY) {
            // A collector is written in Go, and may report the SDK of its own telemetry.
            None | Some("go") => AgentKind::Other,
            Some(_) => AgentKind::Sdk,
        }
    }
}

impl AgentRecord {
    /// Returns `true` if the agent takes part in a rollout of this revision: it accepts configuration and can run it.
    pub fn can_join_rollout(&self, spec: &RevisionSpecRef) -> bool {
        self.accepts_config() && self.can_run(spec)
    }

    /// Returns `true` if the version is of a kind that the agent can run.
    pub fn has_kind_for(&self, version: &RevisionSpecRef) -> bool {
        self.description.kind().can_run(version.synopsis.kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{DescriptionFields, LabelFields};

    #[test]
    fn the_kind_of_an_agent_follows_its_description() {
        for (agent_type, label, expected) in [
            (BRIDGE_TYPE, (BRIDGE_MODE_KEY, "operator"), AgentKind::Bridge),
            (BRIDGE_TYPE, ("os.family", "linux"), AgentKind::Bridge),
            ("renamed", (BRIDGE_MODE_KEY, "a future mode"), AgentKind::Bridge),
            (BRIDGE_TYPE, (BRIDGE_MODE_KEY, "standalone"), AgentKind::Other),
            ("checkout", (SDK_LANGUAGE_KEY, "nodejs"), AgentKind::Sdk),
            ("otelcol", (SDK_LANGUAGE_KEY, "go"), AgentKind::Other),
            ("otelcol", ("os.family", "linux"), AgentKind::Other),
        ] {
            let labels = vec![LabelFields { key: label.0.into(), value: label.1.into(), scalar: true }];
            let description =
                DescriptionFields { agent_type: agent_type.into(), labels, ..DescriptionFields::default() }.pack();
            assert_eq!(description.kind(), expected, "{description:?}");
        }
    }
}
