//! OpenAPI operations for `/configurations`.

use http::Method;
use serde_json::json;

use super::diff::{DiffQuery, VersionDiff};
use super::draft::CheckedConfiguration;
use super::response::{ConfigurationBody, ConfigurationList, CreatedVersion, VersionWithFiles};
use super::upload::{CheckScope, ConfigurationDraft, NewVersion};
use super::{ConfigurationListQuery, CreateQuery, RawQuery, VersionListQuery};
use crate::http::problem::Code;
use crate::router::legacy::Operation;

const ITEM_PATH: &str = "/api/v1/configurations/{name}";
const ETAG_DESCRIPTION: &str = "The number of the newest version, for use in `If-Match`.";
const EXAMPLE: &str = "receivers:\n  otlp:\n    protocols:\n      grpc:\n";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = check_and_delete_operations();
    operations.extend([
        Operation::get("/api/v1/configurations", "list_configurations", "List configurations by name")
            .query::<ConfigurationListQuery>()
            .response::<ConfigurationList>(200, "A page of results"),
        Operation::get(ITEM_PATH, "show_configuration", "Get a configuration and its versions")
            .description("Versions are listed newest first.")
            .query::<VersionListQuery>()
            .response::<ConfigurationBody>(200, "The configuration")
            .response_header("ETag", ETAG_DESCRIPTION)
            .errors(&[Code::ConfigurationNotFound]),
        Operation::get(
            "/api/v1/configurations/{name}/versions/{version}",
            "show_version",
            "Get a version and its files",
        )
        .description(
            "Secrets are redacted unless an operator sets `raw`, which creates an audit record \
             first.",
        )
        .query::<RawQuery>()
        .with_proposal_errors()
        .response::<VersionWithFiles>(200, "The version")
        .errors(&[Code::ConfigurationNotFound, Code::InvalidParameter, Code::VersionNotFound]),
        Operation::get("/api/v1/configurations/{name}/diff", "diff_versions", "Compare two versions")
            .description(
                "Secrets are redacted, and a line whose secret changed is marked. Operators can set \
             `raw` to see the secrets.",
            )
            .query::<DiffQuery>()
            .with_proposal_errors()
            .response::<VersionDiff>(200, "The differences by file")
            .errors(&[Code::ConfigurationNotFound, Code::VersionNotFound]),
        create_operation(Method::PUT, ITEM_PATH, "put_configuration", "Create or update a configuration"),
        create_operation(Method::POST, "/api/v1/configurations/{name}/versions", "create_version", "Create a version"),
    ]);
    operations
}

/// Returns the OpenAPI operations that check and delete configurations.
fn check_and_delete_operations() -> Vec<Operation> {
    vec![
        Operation::old_write(
            Method::POST,
            "/api/v1/configurations/check",
            "check_configuration",
            "Check files as a collector reads them",
        )
        .description(
            "Stores nothing. Files are merged in name order, with the unnamed file last. An \
             `error` means that collectors reject the configuration; unknown constructs are \
             accepted. With `group` or `selector`, `missing_components` lists the component types \
             that connected agents lack. Agents that do not report their components are ignored.",
        )
        .query::<CheckScope>()
        .json_body::<ConfigurationDraft>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
        }))
        .text_body("text/yaml", EXAMPLE)
        .response::<CheckedConfiguration>(200, "The result of the check")
        .errors(&[Code::GroupNotFound, Code::InvalidSelector]),
        Operation::old_write(
            Method::DELETE,
            ITEM_PATH,
            "delete_configuration",
            "Delete a configuration with its versions",
        )
        .description(
            "Fails while a group uses the configuration. Agents that run it keep running it. If \
             the name is reused, version numbers restart at 1.",
        )
        .empty_response(204, "The resource was deleted")
        .errors(&[Code::ConfigurationInUse, Code::ConfigurationNotFound]),
    ]
}

/// Describes one of the two equivalent operations that create a version.
fn create_operation(method: Method, path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    Operation::old_write(method, path, id, summary)
        .description(
            "Stores the files unchanged as an immutable version, and creates the configuration if \
             necessary. Content equal to the newest version returns that version. Content equal to \
             an older version creates a new one, so deploying an earlier file rolls back. Invalid \
             JSON and YAML that collectors cannot read are rejected. Empty files require \
             `allow_empty`, because they leave collectors without pipelines. Probable mistakes are \
             reported in `findings`. The total size is limited to 1 MiB.",
        )
        .query::<CreateQuery>()
        .json_body::<NewVersion>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
            "comment": "first",
        }))
        .text_body("text/yaml", EXAMPLE)
        .response::<CreatedVersion>(200, "The newest version, which already has this content")
        .response::<CreatedVersion>(201, "The new version")
        .response_header("ETag", ETAG_DESCRIPTION)
        .header("If-Match")
        .header("If-None-Match")
        .errors(&[Code::PreconditionFailed, Code::BodyIncomplete, Code::EmptyConfiguration, Code::InvalidYaml])
}
