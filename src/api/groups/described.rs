//! OpenAPI operations for `/groups`.

use http::Method;
use serde_json::json;

use super::preview::{Preview, PreviewQuery};
use super::shape::{DryDelete, GroupList, GroupShown};
use super::trial::ChangeQuery;
use super::{Form, ListQuery};
use crate::api::openapi::Operation;
use crate::api::problem::Code;

const ALL: &str = "/api/v1/groups";
const ONE: &str = "/api/v1/groups/{name}";
const TAG: &str = "The revision, for use in `If-Match`.";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::get(ALL, "list_groups", "List groups by name")
            .query::<ListQuery>()
            .answers::<GroupList>(200, "A page of results"),
        Operation::get(ONE, "show_group", "Get a group and its member counts")
            .answers::<GroupShown>(200, "The group")
            .with("ETag", TAG)
            .fails(&[Code::GroupNotFound, Code::InvalidParameter]),
        change(Method::PUT, ONE, "put_group", "Create or update a group")
            .says(
                "Omitted fields are unchanged. `\"configuration\": null` removes the assignment; \
                 an omitted `version` means the currently newest one. New groups default to slow \
                 start. An agent belongs to the matching group with the highest priority; ties go \
                 to the name that sorts first.",
            )
            .header("If-None-Match")
            .takes::<Form>(&json!({
                "selector": "env=prod",
                "priority": 10,
                "pace": "slow-start",
            }))
            .answers::<GroupShown>(200, "The updated group, or a preview with `dry_run`")
            .answers::<GroupShown>(201, "The new group")
            .may_have("ETag", TAG)
            .fails(&[
                Code::ComponentsMissing,
                Code::ConfigurationNotFound,
                Code::InvalidSelector,
                Code::VersionNotFound,
            ]),
        change(Method::DELETE, ONE, "delete_group", "Delete a group")
            .says("Its agents move to the next matching group.")
            .answers::<DryDelete>(200, "With `dry_run`, the affected agents")
            .answers_nothing(204, "The resource was deleted"),
        Operation::get(
            "/api/v1/groups/{name}/preview",
            "preview_group",
            "Preview members and affected agents",
        )
        .says(
            "Evaluates the current group, or the change given in the query. The group need not \
                 exist yet.",
        )
        .query::<PreviewQuery>()
        .answers::<Preview>(200, "A page of results")
        .fails(&[
            Code::ConfigurationNotFound,
            Code::GroupNotFound,
            Code::InvalidSelector,
            Code::LimitReached,
            Code::ValidationFailed,
            Code::VersionNotFound,
        ]),
        change(
            Method::POST,
            "/api/v1/groups/{name}/quarantine/lift",
            "lift_quarantine",
            "Lift a group's quarantine",
        )
        .says("The quarantined version is offered again, starting with ten agents.")
        .answers::<GroupShown>(200, "The updated group, or a preview with `dry_run`")
        .may_have("ETag", TAG)
        .fails(&[Code::NothingQuarantined]),
        change(
            Method::POST,
            "/api/v1/groups/{name}/revert",
            "revert_group",
            "Revert a group to its previous version",
        )
        .says("All agents are reverted at once.")
        .answers::<GroupShown>(200, "The updated group, or a preview with `dry_run`")
        .may_have("ETag", TAG)
        .fails(&[Code::NothingToRevert]),
    ]
}

/// Describes an operation that changes a group.
fn change(
    method: Method,
    path: &'static str,
    id: &'static str,
    summary: &'static str,
) -> Operation {
    Operation::write(method, path, id, summary)
        .query::<ChangeQuery>()
        .header("If-Match")
        .fails(&[
            Code::TooManyAffected,
            Code::GroupNotFound,
            Code::InvalidParameter,
            Code::PreconditionFailed,
        ])
}
