//! Describes the query parameter `region`, which directs a request to other clusters, for the OpenAPI document.

use std::collections::BTreeMap;

use ampora_rest::regions::MissingRegion;
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use crate::http::problem::Code;
use crate::http::route::AcrossRegions;

/// The schemas that get the field `region`.
const SCHEMAS_WITH_REGION: [&str; 3] = ["Group", "Rollout", "RolloutPreview"];
/// The schemas that get the field `incomplete`.
const SCHEMAS_WITH_INCOMPLETE: [&str; 2] = ["GroupList", "RolloutList"];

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

/// Adds the response fields that are present only if the request has the parameter `region`.
pub(crate) fn describe_fields(schemas: &mut BTreeMap<String, Value>) {
    let missing_region_schema_name = MissingRegion::name();
    let region = json!({"type": "string", "description": "With `region`: the name of the cluster."});
    let incomplete = json!({
        "type": "array",
        "items": {"$ref": format!("#/components/schemas/{missing_region_schema_name}")},
        "description": "With `region`: the regions whose data is missing.",
    });
    for (names, field, schema) in
        [(&SCHEMAS_WITH_REGION[..], "region", region), (&SCHEMAS_WITH_INCOMPLETE[..], "incomplete", incomplete)]
    {
        for name in names {
            // A misspelled name creates an unused schema, which a test of the OpenAPI document detects.
            schemas.entry((*name).to_owned()).or_default()["properties"][field] = schema.clone();
        }
    }
    schemas.insert(missing_region_schema_name.into_owned(), json!(MissingRegion::schema()));
}
