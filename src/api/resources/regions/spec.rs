//! The OpenAPI description of `/regions`, and of the query parameter `region`, which directs a request to other
//! clusters.

use std::collections::BTreeMap;

use ampora_rest::regions::MissingRegion;
use http::Method;
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use super::invitations::{CreatedInvitation, InvitationList, NewInvitation};
use super::manage::{NewRegion, RegionList};
use super::remote::RegionBody;
use crate::http::problem::Code;
use crate::http::route::AcrossRegions;
use crate::resources::cluster::NoQuery;
use crate::router::legacy::Operation;

/// The schemas that get the field `region`.
const SCHEMAS_WITH_REGION: [&str; 10] = [
    "Agent",
    "AgentRow",
    "Components",
    "Concern",
    "EffectiveConfig",
    "Group",
    "HealthTree",
    "Rollout",
    "RolloutPreview",
    "SuggestionList",
];
/// The schemas that get the field `incomplete`.
const SCHEMAS_WITH_INCOMPLETE: [&str; 6] =
    ["Agent", "AgentList", "CountsByKey", "FleetSummary", "GroupList", "RolloutList"];

pub(crate) fn operations() -> Vec<Operation> {
    let (regions, invitations) = ("/api/v1/regions", "/api/v1/regions/invitations");
    vec![
        Operation::get(regions, "list_regions", "List the clusters that this one may call")
            .query::<NoQuery>()
            .response::<RegionList>(200, "At most 16 regions"),
        Operation::old_write(Method::POST, regions, "add_region", "Accept the invitation of another cluster")
            .description(
                "Connects to an address in the token. A cluster without a name takes the one in the invitation.",
            )
            .json_body::<NewRegion>(&json!({"name": "eu-1", "token": "ampr_…"}))
            .response::<RegionBody>(201, "The region")
            .errors(&[
                Code::InvitationRefused,
                Code::LevelRefused,
                Code::RegionNameClash,
                Code::RegionNotFound,
                Code::RegionUnreachable,
            ]),
        Operation::old_write(Method::DELETE, "/api/v1/regions/{name}", "remove_region", "Remove a region")
            .description("If the region is reachable, it also removes its invitation.")
            .empty_response(204, "The region was removed")
            .errors(&[Code::RegionNotFound]),
        Operation::get(invitations, "list_invitations", "List the clusters that may call this one")
            .query::<NoQuery>()
            .response::<InvitationList>(200, "At most 16 invitations"),
        Operation::old_write(Method::POST, invitations, "invite_region", "Invite another cluster")
            .description("Opens the peer listener, and replaces an invitation of the same name that was not accepted.")
            .json_body::<NewInvitation>(&json!({"name": "us-1", "grant": "read"}))
            .response::<CreatedInvitation>(201, "The token, which is shown only once")
            .errors(&[Code::InvalidSelector, Code::PeerListenerClosed, Code::RegionNameClash, Code::ReservedKey]),
        Operation::old_write(
            Method::DELETE,
            "/api/v1/regions/invitations/{name}",
            "remove_invitation",
            "End the access of another cluster",
        )
        .description("Its requests and streams end at once. Its rollouts continue if they have made offers.")
        .empty_response(204, "The invitation was removed")
        .errors(&[Code::RegionNotFound]),
    ]
}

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
