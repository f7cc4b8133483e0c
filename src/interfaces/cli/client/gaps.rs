//! Tells the user which events an answer from history may lack.

use ampora_api_types::agents::Coverage;
use serde::Deserialize;
use serde_json::Value;

use super::cells::cell;

/// Returns a note for each limit of a response. A response that does not come from history has none.
pub(super) fn notes(response: &Value) -> Vec<String> {
    let Ok(coverage) = Coverage::deserialize(&response["coverage"]) else {
        return Vec::new();
    };
    let gaps = coverage.gaps.iter().map(|gap| format!("warning: {}", cell(&gap.text)));
    gaps.chain(coverage.complete_since.map(|time| format!("history reaches back to {}", cell(time)))).collect()
}
