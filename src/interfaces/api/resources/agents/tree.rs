//! Truncates health and component trees, in which an agent may report hundreds of thousands of
//! entries.

use serde_json::{Map, Value};

/// Approximate size above which a tree is truncated.
const BYTES_MAX: usize = 1024 * 1024;

/// Estimated size of a component, excluding its name and values.
const COMPONENT_BYTES: usize = 64;

/// The field that holds child components.
const COMPONENTS: &str = "components";

/// Removes the components beyond the size limit. Returns whether any were removed.
pub(super) fn truncate(tree: &mut Value) -> bool {
    let mut bytes_left = BYTES_MAX;
    let Value::Object(fields) = tree else {
        return false;
    };
    match fields.get_mut(COMPONENTS) {
        // The root of a health tree is itself a component.
        Some(Value::Object(components)) => retain_within_budget(components, &mut bytes_left),
        _ => retain_within_budget(fields, &mut bytes_left),
    }
}

/// Keeps components, depth first, until `bytes_left` is used up. Returns whether any were removed.
fn retain_within_budget(components: &mut Map<String, Value>, bytes_left: &mut usize) -> bool {
    let mut is_truncated = false;
    components.retain(|name, component| {
        if *bytes_left == 0 {
            is_truncated = true;
            return false;
        }
        *bytes_left = bytes_left.saturating_sub(name.len() + own_bytes(component));
        if let Some(Value::Object(children)) = component.get_mut(COMPONENTS) {
            is_truncated |= retain_within_budget(children, bytes_left);
        }
        true
    });
    is_truncated
}

/// Estimates the size of a component without its children.
fn own_bytes(component: &Value) -> usize {
    let fields = component.as_object().into_iter().flatten();
    let own_fields = fields.filter(|(name, _)| *name != COMPONENTS);
    let field_sizes = own_fields.map(|(_, value)| value.to_string().len());
    COMPONENT_BYTES + field_sizes.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_large_trees_are_truncated() {
        let component = json!({"healthy": true, "status": "x".repeat(1_000), "components": {"a": {"components": {}}}});
        let tree_with = |count: usize| -> Value {
            let names = (0..count).map(|n| (n.to_string(), component.clone()));
            json!({"healthy": true, "components": names.collect::<Map<_, _>>()})
        };
        let (mut small, mut large) = (tree_with(10), tree_with(5_000));
        assert!(!truncate(&mut small) && small == tree_with(10));
        assert!(truncate(&mut large));
        let remaining = large["components"].as_object().unwrap();
        assert!((500..1_100).contains(&remaining.len()), "{}", remaining.len());
        assert!(remaining.values().all(|child| child["healthy"] == true && child["components"].is_object()));
        let mut kinds = json!({"receivers": tree_with(5_000)});
        assert!(truncate(&mut kinds) && kinds["receivers"]["components"].is_object());
    }
}
