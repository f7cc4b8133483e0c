//! Describes the agent, and reads the health of its collector.

use std::collections::BTreeMap;

use ampora_packaging::{PLATFORM_ATTRIBUTE, Platform};
use ampora_proto::capabilities::agent::ACCEPTS_PACKAGES;
use ampora_proto::wire::{AgentDescription, AnyValue, ComponentHealth, KeyValue, any_value};
use uuid::Uuid;

use crate::machine::Input;
use crate::settings::{Settings, StringMap};

pub(crate) const INSTANCE_ID: &str = "service.instance.id";

/// Returns the host attributes that are known without a collector, with the same keys and values as the collector's
/// `opamp` extension reports.
pub(crate) fn of_host() -> StringMap {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let platform = Platform::of_this_program();
    let (system, architecture) = platform.as_str().split_once('-').unwrap_or_default();
    let attributes =
        [("host.name", name.trim()), ("os.type", system), ("host.arch", architecture.trim_end_matches("v7"))];
    attributes.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Adds the supervisor's attributes to those that a collector has reported.
pub(crate) fn complete(settings: &Settings, uid: Uuid, mut reported: AgentDescription) -> AgentDescription {
    let mut identifying = settings.identifying_attributes.clone();
    identifying.insert(INSTANCE_ID.to_owned(), uid.to_string());
    let mut others = of_host();
    others.extend(settings.non_identifying_attributes.clone());
    reported.non_identifying_attributes.retain(|attribute| attribute.key != PLATFORM_ATTRIBUTE);
    if settings.has(ACCEPTS_PACKAGES) {
        others.insert(PLATFORM_ATTRIBUTE.to_owned(), Platform::of_this_program().to_string());
    }
    AgentDescription {
        identifying_attributes: replace(reported.identifying_attributes, identifying),
        non_identifying_attributes: replace(reported.non_identifying_attributes, others),
    }
}

fn replace(reported: Vec<KeyValue>, own: StringMap) -> Vec<KeyValue> {
    let text = |text| Some(AnyValue { value: Some(any_value::Value::StringValue(text)) });
    let mut all: BTreeMap<_, _> = reported.into_iter().map(|attribute| (attribute.key, attribute.value)).collect();
    all.extend(own.into_iter().map(|(key, value)| (key, text(value))));
    all.into_iter().map(|(key, value)| KeyValue { key, value }).collect()
}

/// Converts a health report into an input of the state machine. Failing exporters are left out, because their backend
/// may be at fault rather than the configuration on trial.
pub(crate) fn read_health(health: &ComponentHealth) -> Input {
    let is_failing = |health: &ComponentHealth| !health.healthy && health.status.ends_with("Error");
    let components = health.component_health_map.values().flat_map(|pipeline| &pipeline.component_health_map);
    let counted = components.filter(|(name, health)| is_failing(health) && !name.starts_with("exporter:"));
    // A change may rename a component, so only its type counts.
    let failing = counted.filter_map(|(name, _)| name.split('/').next()).map(str::to_owned).collect();
    Input::Health { has_started: health.healthy || is_failing(health), failing }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failing<const N: usize>(parts: [(&str, ComponentHealth); N]) -> ComponentHealth {
        let component_health_map = parts.map(|(name, health)| (name.to_owned(), health)).into();
        ComponentHealth { status: "StatusRecoverableError".to_owned(), component_health_map, ..Default::default() }
    }

    #[test]
    fn a_failing_exporter_does_not_count_against_a_trial() {
        let pipeline = failing([("exporter:otlp/a", failing([])), ("receiver:kafka/b", failing([]))]);
        let input = read_health(&failing([("pipeline:traces", pipeline)]));
        assert!(matches!(input, Input::Health { has_started: true, failing } if failing == ["receiver:kafka"]));
    }
}
