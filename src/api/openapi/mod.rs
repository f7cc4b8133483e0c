//! Serves the API documentation.
//!
//! `/api/v1/openapi.json` is generated from the route table, the operation descriptions, and the
//! request and response types. `/api/docs` is a self-contained page that displays it.
//!
//! A node serves the checked-in file `openapi.json.gz`, which `make fix` updates. Only tests call the
//! generator, so that the linker leaves it out of the binary.

mod assemble;
mod operation;
mod page;
mod parameters;
mod reference;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(super) mod validate;

use std::io::{self, Read};
use std::sync::LazyLock;

pub use assemble::document;
use axum::response::{IntoResponse, Response};
use flate2::read::GzDecoder;
use http::header;
pub(crate) use operation::Operation;
pub(crate) use page::page;
pub use reference::reference;

use super::problem::{Code, Problem};
use super::{
    activity, agents, apply, audit, capacity, cluster, configurations, dispatches, enrollment_tokens, events, groups,
    onboarding, probes, regions, rollouts, session, summary, tokens,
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
        Operation::get("/api/v1/openapi.json", "openapi", "Get the OpenAPI document")
            .tag("about")
            .response_as::<serde_json::Value>(200, "application/json", "OpenAPI 3.1"),
        Operation::get("/api/docs", "docs", "Browse the API documentation").tag("about").response_as::<String>(
            200,
            "text/html",
            "A self-contained HTML page",
        ),
    ]
}

/// The output of [`document`], compressed with gzip.
const COMPRESSED: &[u8] = include_bytes!("openapi.json.gz");

/// The serialized document. The first request decompresses it, and all responses share it.
static DOCUMENT: LazyLock<io::Result<Vec<u8>>> = LazyLock::new(|| {
    let mut bytes = Vec::new();
    GzDecoder::new(COMPRESSED).read_to_end(&mut bytes)?;
    Ok(bytes)
});

/// `GET /api/v1/openapi.json`.
pub(crate) async fn json() -> Result<Response, Problem> {
    let bytes = DOCUMENT.as_deref().map_err(|error| Problem::new(Code::Internal, error))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], bytes).into_response())
}
