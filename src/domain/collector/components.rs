//! Collector component types, and their comparison with the components that an agent reports.

use ampora_api_types::checks;
use serde_json::Value;

/// Common types that have always had an underscore, so that no collector knows them without it.
const NEVER_RENAMED: [&str; 14] = [
    "docker_observer",
    "docker_stats",
    "file_storage",
    "headers_setter",
    "health_check",
    "host_observer",
    "k8s_cluster",
    "k8s_events",
    "k8s_observer",
    "memory_limiter",
    "probabilistic_sampler",
    "receiver_creator",
    "splunk_hec",
    "tail_sampling",
];

/// The role of a component in a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ComponentKind {
    /// Receives telemetry.
    Receiver,
    /// Transforms telemetry.
    Processor,
    /// Sends telemetry to a destination.
    Exporter,
    /// Joins two pipelines.
    Connector,
    /// Provides a service outside the pipelines.
    Extension,
}

impl ComponentKind {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 5] = [Self::Receiver, Self::Processor, Self::Exporter, Self::Connector, Self::Extension];

    /// Returns the singular name of the kind.
    #[must_use]
    pub fn name(self) -> checks::ComponentKind {
        <&str>::from(self).into()
    }

    /// Returns whether a component of this kind may appear in a list of the kind `role`. A connector may appear among
    /// receivers and exporters.
    pub(crate) fn can_act_as(self, role: Self) -> bool {
        self == role || (self == Self::Connector && matches!(role, Self::Receiver | Self::Exporter))
    }

    /// Returns the name of the kind's section in configurations and component reports.
    #[must_use]
    pub fn section(self) -> &'static str {
        match self {
            Self::Receiver => "receivers",
            Self::Processor => "processors",
            Self::Exporter => "exporters",
            Self::Connector => "connectors",
            Self::Extension => "extensions",
        }
    }
}

/// A type of component, such as the exporter `kafka`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Component {
    /// The kind, such as exporter.
    pub kind: ComponentKind,
    /// The type name, such as `kafka`.
    pub name: String,
}

impl Component {
    /// Extracts the type from an ID such as `otlp/2`. Returns `None` if the type is empty, is the merge key `<<`, or
    /// contains a variable.
    #[must_use]
    pub fn from_id(kind: ComponentKind, id: &str) -> Option<Self> {
        let name = id.split(['/', ':']).next().unwrap_or(id).trim();
        let is_literal = !name.is_empty() && name != "<<" && !name.contains('$');
        is_literal.then(|| Self { kind, name: name.to_owned() })
    }

    /// Returns whether an agent lacks this component type, given the components that it has `reported` as available.
    ///
    /// Returns `false` if the report has no components of this kind.
    #[must_use]
    pub fn is_missing(&self, reported: &Value) -> bool {
        let section = &reported[self.kind.section()]["components"];
        let Some(types) = section.as_object().filter(|types| !types.is_empty()) else {
            return false;
        };
        !types.keys().any(|reported| *reported == self.name || self.is_former_name_of(reported))
    }

    /// Returns whether this type was renamed to `reported`.
    ///
    /// Newer collectors name components in snake case. They accept the former names too, but report only the new ones.
    /// Older collectors do not know the new names.
    fn is_former_name_of(&self, reported: &str) -> bool {
        if reported == "otlp_grpc" {
            return self.kind == ComponentKind::Exporter && self.name == "otlp";
        }
        let has_gained_underscores =
            reported.len() > self.name.len() && reported.replace('_', "") == self.name.replace('_', "");
        has_gained_underscores && !NEVER_RENAMED.contains(&reported)
    }
}

/// Returns the name that a type has in the newest collectors, such as `otlp_http` for `otlphttp`. A type that the table
/// of settings lacks keeps its spelling.
pub(super) fn current_type(kind: ComponentKind, name: &str) -> String {
    let written = Component { kind, name: name.to_owned() };
    let mut known = crate::settings::TABLE.components.get(kind.section()).into_iter().flat_map(|types| types.keys());
    known.find(|current| written.is_former_name_of(current)).cloned().unwrap_or(written.name)
}

/// Returns a spelling that is the same for the former and the new name of a type, such as `otlphttp` and `otlp_http`.
/// Tables of types use it as their key.
pub(super) fn normalize_type(name: &str) -> String {
    let compact = name.replace('_', "").to_ascii_lowercase();
    if compact == "otlpgrpc" {
        return "otlp".to_owned();
    }
    compact
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn component_is_missing_only_if_its_kind_is_reported_without_it() {
        let reported = json!({
            "exporters": {"components": {"otlp_grpc": {}, "otlp_http": {}, "k8s_attributes": {}}},
            "receivers": {},
        });
        let is_missing = |kind, id| {
            let component = Component::from_id(kind, id).expect("the id has a literal type");
            component.is_missing(&reported)
        };
        assert!(is_missing(ComponentKind::Exporter, "kafka/2"));
        for available in ["otlp", "otlp/x", "otlphttp", "otlp_http", "k8sattributes"] {
            assert!(!is_missing(ComponentKind::Exporter, available), "{available}");
        }
        assert!(!is_missing(ComponentKind::Receiver, "otlp"), "the section is empty");
        assert!(!is_missing(ComponentKind::Processor, "batch"), "the section is absent");
        assert_eq!(Component::from_id(ComponentKind::Receiver, "${env:X}"), None);
    }

    #[test]
    fn a_former_name_matches_the_new_one_but_not_the_reverse() {
        let is_missing = |kind: ComponentKind, used: &str, reported: &str| {
            let reported = json!({kind.section(): {"components": {reported: {}}}});
            Component { kind, name: used.to_owned() }.is_missing(&reported)
        };
        for (kind, former, new) in [
            (ComponentKind::Exporter, "otlp", "otlp_grpc"),
            (ComponentKind::Exporter, "otlphttp", "otlp_http"),
            (ComponentKind::Receiver, "filelog", "file_log"),
            (ComponentKind::Receiver, "hostmetrics", "host_metrics"),
        ] {
            assert!(!is_missing(kind, former, new), "{former}");
            assert!(is_missing(kind, new, former), "{new}");
        }
        for (kind, used, reported) in [
            (ComponentKind::Receiver, "otlp_grpc", "otlp"),
            (ComponentKind::Receiver, "otlp", "otlp_grpc"),
            (ComponentKind::Receiver, "OTLP", "otlp"),
            (ComponentKind::Exporter, "otlpgrpc", "otlp_grpc"),
            (ComponentKind::Processor, "memorylimiter", "memory_limiter"),
        ] {
            assert!(is_missing(kind, used, reported), "{used}");
        }
    }
}
