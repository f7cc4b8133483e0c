//! Serves the API documentation.
//!
//! `/api/v1/openapi.json` is generated from the route table, the operation descriptions, and the
//! request and response types. `/api/docs` is a self-contained page that displays it.

mod assemble;
mod operation;
mod page;
mod parameters;
mod reference;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(super) mod validate;

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use http::header;

pub(crate) use assemble::document;
pub(crate) use operation::Operation;
pub(crate) use page::page;
pub use reference::reference;

use super::{
    activity, agents, apply, audit, capacity, cluster, configurations, dispatches,
    enrollment_tokens, events, groups, onboarding, probes, regions, rollouts, session, summary,
    tokens,
};

/// Collects the operation descriptions of all modules.
fn operations() -> Vec<Operation> {
    [
        agents::operations(),
        agents::counts::operations(),
        vec![summary::operation(), events::operation()],
        configurations::operations(),
        vec![apply::operation()],
        groups::operations(),
        rollouts::operations(),
        dispatches::operations(),
        vec![capacity::operation()],
        cluster::operations(),
        regions::operations(),
        activity::operations(),
        audit::operations(),
        tokens::operations(),
        enrollment_tokens::operations(),
        onboarding::operations(),
        session::operations(),
        probes::operations(),
        documentation_operations(),
    ]
    .into_iter()
    .flatten()
    .map(Operation::with_region)
    .collect()
}

fn documentation_operations() -> Vec<Operation> {
    vec![
        Operation::get(
            "/api/v1/openapi.json",
            "openapi",
            "Get the OpenAPI document",
        )
        .tag("about")
        .response_as::<serde_json::Value>(200, "application/json", "OpenAPI 3.1"),
        Operation::get("/api/docs", "docs", "Browse the API documentation")
            .tag("about")
            .response_as::<String>(200, "text/html", "A self-contained HTML page"),
    ]
}

/// The serialized document, which never changes at run time.
static DOCUMENT: LazyLock<Vec<u8>> = LazyLock::new(|| document().to_string().into_bytes());

/// `GET /api/v1/openapi.json`.
pub(crate) async fn json() -> Response {
    (
        [(header::CONTENT_TYPE, "application/json")],
        DOCUMENT.as_slice(),
    )
        .into_response()
}
