//! OpenAPI operations for `/groups`.

use http::Method;
use serde_json::json;

use super::dry_run::ChangeQuery;
use super::preview::{Preview, PreviewQuery};
use super::response::{DeleteDryRun, GroupBody, GroupList};
use super::{GroupListQuery, PutGroupBody};
use crate::http::problem::Code;
use crate::router::legacy::Operation;

const COLLECTION_PATH: &str = "/api/v1/groups";
const ITEM_PATH: &str = "/api/v1/groups/{name}";
const ETAG_DESCRIPTION: &str = "The revision, for use in `If-Match`.";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = vec![
        Operation::get(COLLECTION_PATH, "list_groups", "List groups by name")
            .query::<GroupListQuery>()
            .response::<GroupList>(200, "A page of results"),
        Operation::get(ITEM_PATH, "show_group", "Get a group and its member counts")
            .response::<GroupBody>(200, "The group")
            .response_header("ETag", ETAG_DESCRIPTION)
            .errors(&[Code::GroupNotFound, Code::InvalidParameter]),
        change_operation(Method::PUT, ITEM_PATH, "put_group", "Create or update a group")
            .description(
                "Omitted fields are unchanged. `\"configuration\": null` removes the assignment; \
                 an omitted `version` means the currently newest one. New groups default to slow \
                 start. An agent belongs to the matching group with the highest priority; ties go \
                 to the name that sorts first.",
            )
            .header("If-None-Match")
            .json_body::<PutGroupBody>(&json!({
                "selector": "env=prod",
                "priority": 10,
                "pace": "slow-start",
            }))
            .response::<GroupBody>(200, "The updated group, or a preview with `dry_run`")
            .response::<GroupBody>(201, "The new group")
            .optional_response_header("ETag", ETAG_DESCRIPTION)
            .errors(&[
                Code::ComponentsMissing,
                Code::ConfigurationNotFound,
                Code::InvalidSelector,
                Code::ReservedKey,
                Code::VariablesMissing,
                Code::VersionNotFound,
            ]),
        change_operation(Method::DELETE, ITEM_PATH, "delete_group", "Delete a group")
            .description("Its agents move to the next matching group.")
            .response::<DeleteDryRun>(200, "With `dry_run`, the affected agents")
            .empty_response(204, "The resource was deleted"),
        Operation::get("/api/v1/groups/{name}/preview", "preview_group", "Preview members and affected agents")
            .description(
                "Evaluates the current group, or the change given in the query. The group need not \
             exist yet.",
            )
            .query::<PreviewQuery>()
            .response::<Preview>(200, "A page of results")
            .errors(&[
                Code::ConfigurationNotFound,
                Code::GroupNotFound,
                Code::InvalidSelector,
                Code::ReservedKey,
                Code::LimitReached,
                Code::ValidationFailed,
                Code::VariablesMissing,
                Code::VersionNotFound,
            ]),
    ];
    operations.extend(rollback_operations());
    operations
}

/// Returns the operations that retry or revert a failed change.
fn rollback_operations() -> Vec<Operation> {
    vec![
        change_operation(
            Method::POST,
            "/api/v1/groups/{name}/quarantine/lift",
            "lift_quarantine",
            "Lift a group's quarantine",
        )
        .description("The quarantined version is offered again, starting with ten agents.")
        .response::<GroupBody>(200, "The updated group, or a preview with `dry_run`")
        .optional_response_header("ETag", ETAG_DESCRIPTION)
        .errors(&[Code::NothingQuarantined]),
        change_operation(
            Method::POST,
            "/api/v1/groups/{name}/revert",
            "revert_group",
            "Revert a group to its previous version",
        )
        .description("All agents are reverted at once.")
        .response::<GroupBody>(200, "The updated group, or a preview with `dry_run`")
        .optional_response_header("ETag", ETAG_DESCRIPTION)
        .errors(&[Code::NothingToRevert]),
    ]
}

/// Describes an operation that changes a group.
fn change_operation(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::old_write(method, path, id, summary).query::<ChangeQuery>().header("If-Match").errors(&[
        Code::TooManyAffected,
        Code::GroupNotFound,
        Code::InvalidParameter,
        Code::PreconditionFailed,
    ])
}
