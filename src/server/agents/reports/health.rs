//! Extracts what the root of a health tree does not show: the failing components, and the ready pods of the collectors
//! that a bridge (of the Kubernetes operator) manages.

use ampora_fleet::records::{Condition, ErrorFingerprint, Health, is_error_status, parse_pod_counts};
use ampora_proto::wire::ComponentHealth;

/// Adds to `root`, the summary of a tree's root, what only the tree's components show.
pub(super) fn with_components(root: Health, tree: &ComponentHealth) -> Health {
    if tree.healthy
        && let Some((ready, desired)) = collector_pods(tree)
    {
        return Health::new(ready >= desired, format!("{ready}/{desired}"), root.last_error);
    }
    if root.condition() == Condition::Failing {
        return Health { components: failing_components(tree, ErrorFingerprint::default()), ..root };
    }
    root
}

/// Returns the numbers of ready and of desired pods of all collectors of a bridge, whose root is always healthy. Only
/// the status of a collector shows a crash loop, because such pods count as running.
fn collector_pods(tree: &ComponentHealth) -> Option<(u32, u32)> {
    let collectors = tree.component_health_map.values().filter_map(|collector| {
        let (ready, desired) = parse_pod_counts(&collector.status)?;
        // While a Deployment surges, all desired pods are ready, although the new pod may never start. An unhealthy
        // collector therefore counts as at least one pod short.
        Some((ready.min(desired.saturating_sub((!collector.healthy).into())), desired))
    });
    collectors.reduce(|sum, pods| (sum.0.saturating_add(pods.0), sum.1.saturating_add(pods.1)))
}

/// Adds the innermost components that report an error. The decoder limits the depth of the recursion.
fn failing_components(tree: &ComponentHealth, known: ErrorFingerprint) -> ErrorFingerprint {
    let is_failing = |component: &ComponentHealth| {
        !component.healthy && (!component.last_error.is_empty() || is_error_status(&component.status))
    };
    tree.component_health_map.iter().filter(|(_, component)| !component.healthy).fold(
        known,
        |known, (name, component)| {
            let is_innermost = component.component_health_map.values().all(|inner| inner.healthy);
            if is_innermost && is_failing(component) {
                known.with_component(name)
            } else {
                failing_components(component, known)
            }
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node<const N: usize>(healthy: bool, status: &str, inner: [(&str, ComponentHealth); N]) -> ComponentHealth {
        let component_health_map = inner.map(|(name, health)| (name.to_owned(), health)).into();
        ComponentHealth { healthy, status: status.to_owned(), component_health_map, ..ComponentHealth::default() }
    }

    fn summary(tree: &ComponentHealth) -> Health {
        let top = Health::new(tree.healthy, tree.status.as_str(), "");
        with_components(top, tree)
    }

    #[test]
    fn a_bridge_is_as_healthy_as_the_pods_of_its_collectors() {
        for (healthy, status, expected) in
            [(true, "3/3", (true, "5/5")), (true, "0/3", (false, "2/5")), (false, "3/3", (false, "4/5"))]
        {
            let found = summary(&node(true, "", [("a/x", node(true, "2/2", [])), ("a/y", node(healthy, status, []))]));
            assert_eq!((found.healthy, &*found.status), expected);
        }
    }

    #[test]
    fn a_fingerprint_names_its_components_whatever_their_pipelines() {
        let (error, fine) = ("StatusRecoverableError", node(true, "StatusOK", []));
        let inner = [
            ("exporter:kafka", node(false, error, [])),
            ("receiver:otlp", fine),
            ("x", node(false, "StatusStarting", [])),
        ];
        let tree = node(false, error, [("pipeline:logs/renamed", node(false, error, inner))]);
        assert_eq!(
            summary(&tree).error_fingerprint(),
            Some(ErrorFingerprint::default().with_component("exporter:kafka"))
        );
    }
}
