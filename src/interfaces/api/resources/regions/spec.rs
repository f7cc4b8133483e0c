//! Describes the query parameter `region`, which directs a request to other clusters, for the OpenAPI document.

use serde_json::{Value, json};

use crate::http::problem::Code;
use crate::http::route::AcrossRegions;

/// Returns the parameter `region` and its errors.
pub(crate) fn describe_parameter(route_kind: AcrossRegions) -> (Value, Vec<Code>) {
    let name_pattern = "[a-z0-9][a-z0-9-]{0,30}";
    let (description, pattern) = if route_kind.allows_all_regions() {
        (
            "The name of a cluster, or `*` for this one and all its regions. Waits at most 2 s for them.",
            format!("^(\\*|{name_pattern})$"),
        )
    } else {
        ("The name of the cluster. Defaults to this one.", format!("^{name_pattern}$"))
    };
    let mut codes = vec![Code::InvalidParameter, Code::RegionNotFound, Code::RegionUnreachable];
    if route_kind == AcrossRegions::RolloutCommand {
        codes.extend([Code::RegionForbidden, Code::RegionReadOnly]);
    }
    let schema = json!({"type": "string", "pattern": pattern});
    (json!({"name": "region", "in": "query", "required": false, "description": description, "schema": schema}), codes)
}
