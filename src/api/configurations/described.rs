//! What `/configurations` takes and answers, for the document.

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
const TAG: &str = "The number of the newest version: what `If-Match` takes.";
const EXAMPLE: &str = "receivers:\n  otlp:\n    protocols:\n      grpc:\n";

/// Returns the OpenAPI operations of this module.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = first_and_last();
    operations.extend([
        Operation::get(
            "/api/v1/configurations",
            "list_configurations",
            "Configurations, by name",
        )
        .query::<FindQuery>()
        .answers::<ConfigurationList>(200, "A page of results"),
        Operation::get(
            ONE,
            "show_configuration",
            "A configuration with a page of its versions",
        )
        .says("Newest first.")
        .query::<ListQuery>()
        .answers::<Whole>(200, "The configuration")
        .with("ETag", TAG)
        .fails(&[Code::ConfigurationNotFound]),
        Operation::get(
            "/api/v1/configurations/{name}/versions/{version}",
            "show_version",
            "A version with its files",
        )
        .says("Secrets are hidden unless an operator asks for `raw`, which is noted in the audit first.")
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
            "What differs between two versions",
        )
        .says(
            "Secrets are hidden before versions are compared; where one differs, its line is shown and marked. Operators \
             may ask for `raw`.",
        )
        .query::<DiffQuery>()
        .asks_the_log()
        .answers::<Differences>(200, "File by file")
        .fails(&[Code::ConfigurationNotFound, Code::VersionNotFound]),
        create(
            Method::PUT,
            ONE,
            "put_configuration",
            "Make these bytes the newest version",
        ),
        create(
            Method::POST,
            "/api/v1/configurations/{name}/versions",
            "create_version",
            "Make a version of these bytes",
        ),
    ]);
    operations
}

/// What is done before there is a version, and when no version is needed any more.
fn first_and_last() -> Vec<Operation> {
    vec![
        Operation::write(
            Method::POST,
            "/api/v1/configurations/check",
            "check_configuration",
            "Check files as a collector reads them",
        )
        .says(
            "Changes nothing. Files are merged by name, the one without a name last. An `error` is what collectors refuse; \
             what the check does not know it accepts. With `group` or `selector`, `missing_components` has the types that \
             connected agents reported to lack; an agent that has not reported its components lacks none.",
        )
        .query::<AgentsForm>()
        .takes::<DraftForm>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
        }))
        .takes_text("text/yaml", EXAMPLE)
        .answers::<Checked>(200, "What was found")
        .fails(&[Code::GroupNotFound, Code::InvalidSelector]),
        Operation::write(
            Method::DELETE,
            ONE,
            "delete_configuration",
            "Delete a configuration with its versions",
        )
        .says("Refused while a group uses it. Agents that run it go on with it. Versions of a new one of this name begin at 1.")
        .answers_nothing(204, "It is gone")
        .fails(&[Code::ConfigurationInUse, Code::ConfigurationNotFound]),
    ]
}

/// Both words for the same.
fn create(
    method: Method,
    path: &'static str,
    id: &'static str,
    summary: &'static str,
) -> Operation {
    Operation::write(method, path, id, summary)
        .says(
            "Bytes are kept as given and never change. The configuration is made when it is new. The bytes of the \
             newest version answer that version; the bytes of an older one make a new version, so that deploying an \
             earlier file rolls back. YAML that collectors cannot read is refused, and so is \
             JSON that is not valid. Files without content would leave collectors without pipelines and so need \
             `allow_empty`. Probable mistakes stand in `findings`. 1 MiB in all files together.",
        )
        .query::<CreateQuery>()
        .takes::<Form>(&json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
            "comment": "first",
        }))
        .takes_text("text/yaml", EXAMPLE)
        .answers::<VersionMade>(200, "The newest version, which has these bytes already")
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
