//! OpenAPI operations for `/configurations`.

use http::Method;
use serde_json::json;

use super::diff::{DiffQuery, Differences};
use super::draft::Checked;
use super::shape::{ConfigurationList, VersionMade, VersionWithFiles, Whole};
use super::upload::{AgentsForm, DraftForm, Form};
use super::{CreateQuery, FindQuery, ListQuery, RawQuery};
use crate::api::openapi::Operation;
use crate::api::problem::Code;

const ONE: &str = "/api/v1/configurations/{name}";
const TAG: &str = "The number of the newest version, for use in `If-Match`.";
const EXAMPLE: &str = "receivers:\n  otlp:\n    protocols:\n      grpc:\n";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = first_and_last();
    operations.extend([
        Operation::get(
            "/api/v1/configurations",
            "list_configurations",
            "List configurations by name",
        )
        .query::<FindQuery>()
        .answers::<ConfigurationList>(200, "A page of results"),
        Operation::get(
            ONE,
            "show_configuration",
            "Get a configuration and its versions",
        )
        .says("Versions are listed newest first.")
        .query::<ListQuery>()
        .answers::<Whole>(200, "The configuration")
        .with("ETag", TAG)
        .fails(&[Code::ConfigurationNotFound]),
        Operation::get(
            "/api/v1/configurations/{name}/versions/{version}",
            "show_version",
            "Get a version and its files",
        )
        .says(
            "Secrets are redacted unless an operator sets `raw`, which creates an audit record \
             first.",
        )
        .query::<RawQuery>()
        .asks_the_log()
        .answers::<VersionWithFiles>(200, "The version")
        .fails(&[
            Code::ConfigurationNotFound,
            Code::InvalidParameter,
            Code::VersionNotFound,
        ]),
        Operation::get(
            "/api/v1/configurations/{name}/diff",
            "diff_versions",
            "Compare two versions",
        )
        .says(
            "Secrets are redacted, and a line whose secret changed is marked. Operators can set \
             `raw` to see the secrets.",
        )
        .query::<DiffQuery>()
        .asks_the_log()
        .answers::<Differences>(200, "The differences by file")
        .fails(&[Code::ConfigurationNotFound, Code::VersionNotFound]),
        create(
            Method::PUT,
            ONE,
            "put_configuration",
            "Create or update a configuration",
        ),
        create(
            Method::POST,
            "/api/v1/configurations/{name}/versions",
            "create_version",
            "Create a version",
        ),
    ]);
    operations
}

/// Returns the OpenAPI operations that check and delete configurations.
fn first_and_last() -> Vec<Operation> {
    vec![
        Operation::write(
            Method::POST,
            "/api/v1/configurations/check",
            "check_configuration",
            "Check files as a collector reads them",
        )
        .says(
            "Stores nothing. Files are merged in name order, with the unnamed file last. An \
             `error` means that collectors reject the configuration; unknown constructs are \
             accepted. With `group` or `selector`, `missing_components` lists the component types \
             that connected agents lack. Agents that do not report their components are ignored.",
        )
        .query::<AgentsForm>()
        .takes::<DraftForm>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
        }))
        .takes_text("text/yaml", EXAMPLE)
        .answers::<Checked>(200, "The result of the check")
        .fails(&[Code::GroupNotFound, Code::InvalidSelector]),
        Operation::write(
            Method::DELETE,
            ONE,
            "delete_configuration",
            "Delete a configuration with its versions",
        )
        .says(
            "Fails while a group uses the configuration. Agents that run it keep running it. If \
             the name is reused, version numbers restart at 1.",
        )
        .answers_nothing(204, "The resource was deleted")
        .fails(&[Code::ConfigurationInUse, Code::ConfigurationNotFound]),
    ]
}

/// Describes one of the two equivalent operations that create a version.
fn create(
    method: Method,
    path: &'static str,
    id: &'static str,
    summary: &'static str,
) -> Operation {
    Operation::write(method, path, id, summary)
        .says(
            "Stores the files unchanged as an immutable version, and creates the configuration if \
             necessary. Content equal to the newest version returns that version. Content equal to \
             an older version creates a new one, so deploying an earlier file rolls back. Invalid \
             JSON and YAML that collectors cannot read are rejected. Empty files require \
             `allow_empty`, because they leave collectors without pipelines. Probable mistakes are \
             reported in `findings`. The total size is limited to 1 MiB.",
        )
        .query::<CreateQuery>()
        .takes::<Form>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
            "comment": "first",
        }))
        .takes_text("text/yaml", EXAMPLE)
        .answers::<VersionMade>(200, "The newest version, which already has this content")
        .answers::<VersionMade>(201, "The new version")
        .with("ETag", TAG)
        .header("If-Match")
        .header("If-None-Match")
        .fails(&[
            Code::PreconditionFailed,
            Code::BodyIncomplete,
            Code::EmptyConfiguration,
            Code::InvalidYaml,
        ])
}
