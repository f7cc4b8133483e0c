//! Serves the API documentation.
//!
//! `/api/v1/openapi.json` is generated from the routes and their types. `/api/docs` is a self-contained page that
//! displays it.

mod assemble;
mod page;
mod parameters;
mod reference;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) mod validate;

use std::sync::LazyLock;

use ampora_api_types::about::{DOCS, OPENAPI};
use axum::response::IntoResponse;
use http::header;

pub use self::assemble::document;
pub use self::reference::reference;
use crate::http::auth::Access;
use crate::http::resource::Resource;
use crate::http::route::Route;

pub(super) const RESOURCE: Resource = Resource {
    tag: "about",
    text: "This document.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[],
};

fn routes() -> Vec<Route> {
    vec![
        Route::new(OPENAPI, Access::Open, json).returns(200, "OpenAPI 3.1"),
        Route::new(DOCS, Access::Open, page::page).response_as::<String>(
            200,
            "text/html",
            "A self-contained HTML page",
        ),
    ]
}

/// The serialized document. The first request builds it, and all responses share it.
static DOCUMENT: LazyLock<String> = LazyLock::new(|| document().to_string());

async fn json() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT.as_str())
}
