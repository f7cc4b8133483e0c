//! `/starters`: lists the starter parts, and writes a file from them. Neither changes the fleet.

use ampora_api_types::paging::NoQuery;
use ampora_api_types::starters::{COMBINE_STARTERS, SHOW_STARTERS, StarterChoice, StarterFile, Starters};
use ampora_changes::replays::GroupPlacement;
use ampora_collector::starters::{self, StarterError};
use ampora_fleet::records::Role;
use axum::Json;
use axum::extract::State;
use serde_json::json;

use crate::Api;
use crate::http::blocking::blocking;
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::find_group;
use crate::http::route::{Route, VIEWER};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(SHOW_STARTERS, VIEWER, show).returns(200, "The sources, processors and destinations"),
        Route::write(COMBINE_STARTERS, VIEWER, combine)
            .description("Stores nothing. Store the secrets first, and then the file as a configuration.")
            .example(json!({
                "sources": ["pod-logs"],
                "destinations": ["otlp"],
                "values": {"otlp.endpoint": "otlp.example.com:4317", "otlp.key": "vendor-key"},
            }))
            .returns(200, "The file")
            .errors(&[Code::Forbidden, Code::GroupNotFound]),
    ]
}

/// `GET /starters`.
async fn show(QueryParams(NoQuery {}): QueryParams<NoQuery>) -> Json<Starters> {
    Json(starters::all())
}

/// `POST /starters/combine`.
async fn combine(State(api): State<Api>, write: WriteRequest) -> Result<Json<StarterFile>, Problem> {
    let choice: StarterChoice = write.json()?;
    starters::fields(&choice)?;
    let Some(group) = &choice.group else { return Ok(Json(blocking(move || starters::combine(&choice)).await??)) };
    let fleet = api.backend.view().fleet;
    let group = find_group(&fleet, group)?;
    if write.caller.role < Role::Operator && !group.variables.is_empty() {
        return Err(Problem::new(
            Code::Forbidden,
            "the names of pipelines may hold variables, which only operators read",
        ));
    }
    let GroupPlacement { placement, notes } = GroupPlacement::of(&api, &fleet, group).await?;
    let part = blocking(move || starters::part(&choice.processors, &choice.values, &placement)).await??;
    Ok(Json(StarterFile { notes, ..part }))
}

impl From<StarterError> for Problem {
    fn from(error: StarterError) -> Self {
        let StarterError::InvalidValue(key, _) = &error else {
            return Self::new(Code::ValidationFailed, error.to_string());
        };
        Self::at(Code::ValidationFailed, format!("/values/{key}"), &error)
    }
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::*;
    use crate::testing::TestApp;

    #[tokio::test]
    async fn a_viewer_gets_the_file_or_the_place_of_a_bad_value() {
        let app = TestApp::new();
        assert_eq!(app.get("/starters").await.ok(200)["destinations"][0]["fields"][0]["kind"], "address");
        let combine = async |endpoint: &str| {
            let values = json!({"otlp.endpoint": endpoint, "otlp.key": "vendor"});
            let body = json!({"sources": ["journald"], "destinations": ["otlp"], "values": values});
            app.request(Method::POST, "/api/v1/starters/combine").role("viewer").json(&body).send().await
        };
        let file = combine("a.example:443").await.ok(200);
        assert!(file["body"].as_str().unwrap().contains("logs/journald:"));
        assert_eq!(file["secrets"], json!({"vendor": ["a.example"]}));
        let refused = combine("a.example").await;
        refused.problem(422, "validation_failed");
        assert_eq!(refused.json()["errors"][0]["pointer"], "/values/otlp.endpoint");
    }
}
