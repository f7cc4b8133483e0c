//! `GET /configurations/{name}/diff`: compares two versions file by file.

use std::time::Duration;

use ampora_api_types::configurations::{DiffQuery, VersionDiff};
use ampora_base::tasks::heavy;
use ampora_changes::diff::{DiffLimits, DiffSide, compare};
use ampora_changes::versions::{find_configuration, read_files};
use axum::Json;
use axum::extract::State;

use super::{audit_raw_read, authorize_raw, find_named_version};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::problem::{Code, Problem};

/// The limits of one request.
const LIMITS: DiffLimits = DiffLimits { time: Duration::from_millis(500), bytes: 2 * 1024 * 1024 };

/// `GET /configurations/{name}/diff?from=&to=`.
pub(super) async fn diff(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<DiffQuery>,
    reader: ReadRequest,
) -> Result<Json<VersionDiff>, Problem> {
    let is_raw = authorize_raw(query.raw, &reader)?;
    let configuration = find_configuration(&api.backend.view().fleet, &name)?.clone();
    let look_up_version = |text: Option<String>, pointer: &str| {
        let missing = || Problem::at(Code::InvalidParameter, pointer, "from and to are required");
        find_named_version(&configuration, &text.ok_or_else(missing)?, pointer)
    };
    let from = look_up_version(query.from, "/query/from")?;
    let to = look_up_version(query.to, "/query/to")?;
    if is_raw {
        audit_raw_read(&api, &reader, &configuration, to, Some(from.number)).await?;
    }
    let old = DiffSide { label: format!("{name}@{}", from.number), files: read_files(&api, from.hash).await? };
    let new = DiffSide { label: format!("{name}@{}", to.number), files: read_files(&api, to.hash).await? };
    let task = heavy(move || compare(&old, &new, is_raw, LIMITS));
    let files = task.await.map_err(|error| {
        tracing::error!(%error, "a comparison of versions panicked");
        Problem::new(Code::Internal, "the versions could not be compared")
    })?;
    Ok(Json(VersionDiff { files, from: from.number, name, redacted: !is_raw, to: to.number }))
}
