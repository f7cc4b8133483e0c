//! Limits the cardinality of the `agent_type` metric label.
//!
//! The first types seen get their own label value; all others share one.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

/// The maximum number of label values. Each costs one histogram, and a fleet runs only a few collector distributions.
const LABELS_MAX: usize = 20;

/// The label for an empty type and for types beyond the limit.
const OTHER: &str = "other";

/// The types that have a label.
#[derive(Debug, Default)]
pub struct AgentTypes {
    seen: Mutex<BTreeSet<Arc<str>>>,
}

impl AgentTypes {
    /// Returns the label for an agent type.
    pub fn label(&self, agent_type: &str) -> Arc<str> {
        let mut seen = self.seen.lock();
        if !agent_type.is_empty() && seen.len() < LABELS_MAX && !seen.contains(agent_type) {
            seen.insert(agent_type.into());
        }
        seen.get(agent_type).map_or_else(|| OTHER.into(), Arc::clone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_beyond_the_limit_share_a_label() {
        let types = AgentTypes::default();
        for n in 0..LABELS_MAX {
            assert_eq!(&*types.label(&format!("type{n}")), format!("type{n}"));
        }
        assert_eq!(&*types.label("one more"), OTHER);
        assert_eq!(&*types.label("type0"), "type0");
    }
}
