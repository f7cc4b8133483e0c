//! The routes of `/configurations`.

use ampora_api_types::checks::CHECK_CONFIGURATION;
use ampora_api_types::configurations::{
    CREATE_VERSION, DELETE_CONFIGURATION, DIFF_VERSIONS, LIST_CONFIGURATIONS, PUT_CONFIGURATION, SHOW_CONFIGURATION,
    SHOW_VERSION,
};
use ampora_api_types::settings::SHOW_COLLECTOR_SETTINGS;
use serde_json::json;

use super::{create, delete, diff, draft, list, rollout, show, starters, version};
use crate::http::problem::Code;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};

const ETAG_DESCRIPTION: &str = "The number of the newest version, for use in `If-Match`.";
const EXAMPLE: &str = "receivers:\n  otlp:\n    protocols:\n      grpc:\n";

pub(in crate::resources) const RESOURCE: Resource = Resource {
    tag: "configurations",
    text: "Named containers of immutable versions.",
    routes_open_to_teams: &[routes, starters::routes, crate::resources::apply::routes],
    routes_denied_to_teams: &[],
    parameters: &[
        PathParameter::NAME,
        PathParameter {
            path_suffix: "{version}",
            text: "A version number, starting at 1, or `newest`.",
            example: "newest",
            schema: || json!({"type": "string", "pattern": "^([1-9][0-9]{0,8}|newest)$"}),
        },
    ],
};

fn routes() -> Vec<Route> {
    let mut routes = check_and_delete_routes();
    routes.extend([
        Route::new(LIST_CONFIGURATIONS, VIEWER, list)
            .description("With `contains`, a page may be short or empty and still have a `continue` token.")
            .returns(200, "A page of results"),
        Route::new(SHOW_CONFIGURATION, VIEWER, show)
            .description("Versions are listed newest first.")
            .returns(200, "The configuration")
            .response_header("ETag", ETAG_DESCRIPTION)
            .errors(&[Code::ConfigurationNotFound]),
        Route::new(SHOW_VERSION, VIEWER, version)
            .description(
                "Secrets are redacted unless an operator sets `raw`, which creates an audit record \
             first.",
            )
            .with_proposal_errors()
            .returns(200, "The version")
            .errors(&[Code::ConfigurationNotFound, Code::InvalidParameter, Code::VersionNotFound]),
        Route::new(DIFF_VERSIONS, VIEWER, diff::diff)
            .description(
                "Secrets are redacted, and a line whose secret changed is marked. Operators can set \
             `raw` to see the secrets.",
            )
            .with_proposal_errors()
            .returns(200, "The differences by file")
            .errors(&[Code::ConfigurationNotFound, Code::VersionNotFound]),
        rollout::route(),
        describe_upload(Route::write(PUT_CONFIGURATION, OPERATOR, create)),
        describe_upload(Route::write(CREATE_VERSION, OPERATOR, create)),
    ]);
    routes
}

/// Returns the routes that check and delete configurations.
fn check_and_delete_routes() -> Vec<Route> {
    vec![
        // This changes nothing, but reads its body as a `WriteRequest`, and so has the errors of a write.
        Route::write(CHECK_CONFIGURATION, VIEWER, draft::check_draft)
            .description(
                "Stores nothing. Files are merged in name order, with the unnamed file last. An \
             `error` means that collectors reject the configuration; unknown constructs are \
             accepted. With `group` or `selector`, `missing_components` lists the component types \
             that connected agents lack. Agents that do not report their components are ignored.",
            )
            .example(json!({
                "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
            }))
            .text_body("text/yaml", EXAMPLE)
            .returns(200, "The result of the check")
            .errors(&[Code::GroupNotFound, Code::InvalidSelector]),
        Route::new(SHOW_COLLECTOR_SETTINGS, VIEWER, draft::show_settings)
            .description("Checks use this schema of the settings of components, and editors can complete from it.")
            .returns(200, "The schema of the settings of common components"),
        Route::write(DELETE_CONFIGURATION, OPERATOR, delete::delete)
            .description(
                "Fails while a group uses the configuration. Agents that run it keep running it. If \
             the name is reused, version numbers restart at 1.",
            )
            .returns(204, "The resource was deleted")
            .errors(&[Code::ConfigurationInUse, Code::ConfigurationNotFound, Code::SourceConflict]),
    ]
}

/// Describes one of the two equivalent routes that create a version.
fn describe_upload(route: Route) -> Route {
    route
        .description(
            "Stores the files unchanged as an immutable version, and creates the configuration if \
             necessary. Content equal to the newest version returns that version. Content equal to \
             an older version creates a new one, so deploying an earlier file rolls back. Invalid \
             JSON and YAML that collectors cannot read are rejected. Empty files require \
             `allow_empty`, because they leave collectors without pipelines. Probable mistakes are \
             reported in `findings`. The total size is limited to 1 MiB.",
        )
        .example(json!({
            "files": [{"name": "collector.yaml", "content_type": "text/yaml", "body": EXAMPLE}],
            "comment": "first",
        }))
        .text_body("text/yaml", EXAMPLE)
        .returns(200, "The newest version, which already has this content")
        .returns(201, "The new version")
        .response_header("ETag", ETAG_DESCRIPTION)
        .header("If-Match")
        .header("If-None-Match")
        .errors(&[
            Code::PreconditionFailed,
            Code::BodyIncomplete,
            Code::EmptyConfiguration,
            Code::InvalidYaml,
            Code::NameTaken,
        ])
}
