//! `POST /groups/{name}/quarantine/lift` and `/revert`: retries or reverts a failed change.

use std::sync::Arc;

use ampora_raft::proposal::{LiftQuarantine, Proposal, RevertGroup};
use ampora_rest::changes::ChangeQuery;
use axum::extract::State;
use axum::response::Response;

use super::{change_group, current_revision};
use crate::Api;
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::precondition;
use crate::http::problem::Problem;

/// Offers the quarantined version again, starting with ten agents.
pub(super) async fn lift(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let name = Arc::from(name);
    let proposal = Proposal::LiftQuarantine(LiftQuarantine { name, revision });
    change_group(&api, query, write, proposal).await
}

/// Reverts the group to its previously settled version, on all members at once.
pub(super) async fn revert(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let name = Arc::from(name);
    let proposal = Proposal::RevertGroup(RevertGroup { name, revision });
    change_group(&api, query, write, proposal).await
}
