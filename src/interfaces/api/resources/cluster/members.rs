//! `/cluster/members`: promotes, demotes and removes members, unless the quorum would be lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::cluster::{self as rest, Membership, REMOVE_MEMBER, SET_MEMBER_ROLE};
use ampora_cluster::quorum::Voters;
use ampora_fleet::proposal::{RemoveNode, SetMemberRole};
use ampora_fleet::records::{IdempotencyRow, NodeRole};
use ampora_fleet::rows::{Row, RowKey};
use ampora_ids::NodeId;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use super::member_ids;
use crate::Api;
use crate::http::backend::{RaftStatus, View};
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};

pub(super) fn routes() -> Vec<Route> {
    let quorum_errors = [Code::NodeNotFound, Code::QuorumWouldBeLost];
    vec![
        Route::write(SET_MEMBER_ROLE, ADMIN, set_role)
            .description(
                "The role persists across leader changes. A member that cannot vote yet is promoted \
             once it has caught up and the number of voters stays odd.",
            )
            .example(json!({"node_id": 3, "role": "learner"}))
            .returns(200, "The membership")
            .returns(202, "The current membership; the change is pending")
            .errors(&quorum_errors)
            .errors(&[Code::VotersLimit]),
        Route::write(REMOVE_MEMBER, ADMIN, remove)
            .description(
                "Its ID is never reused. If the node is still running, it stops serving and reports \
             the reason.",
            )
            .returns(200, "The membership")
            .errors(&quorum_errors),
    ]
}

/// Records the desired role in the Raft log, for the leader to carry out.
async fn set_role(State(api): State<Api>, write: WriteRequest) -> Result<(StatusCode, Json<Membership>), Problem> {
    let form: rest::NewNodeRole = write.json()?;
    let node = NodeId(form.node_id);
    let role = match form.role {
        rest::NodeRole::Voter => NodeRole::Voter,
        rest::NodeRole::Learner => NodeRole::Learner,
        rest::NodeRole::Other(_) => {
            return Err(Problem::at(Code::ValidationFailed, "/role", "role must be voter or learner"));
        }
    };
    let view = api.backend.view();
    let status = api.backend.status();
    let mut is_immediate = true;
    if !is_retry(&view, &write) {
        require_member(&view, &status, node)?;
        is_immediate = check_role_change(&api, &view, &status, node, role).await?;
    }
    let before = role_of(&status, node);
    let proposal = SetMemberRole { node, before, role };
    write.propose(&api, proposal).await?;
    // A retried request may have been superseded by a newer one.
    let is_still_requested = api.backend.view().fleet.is_demoted(node) == (role == NodeRole::Learner);
    let is_done = !is_still_requested || is_immediate && api.backend.wait_for_role(node, role).await;
    let membership = membership(&api.backend.status());
    let status_code = if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status_code, Json(membership)))
}

/// Validates a role change and returns whether it can take effect immediately.
///
/// A promotion is normally rejected if the number of voters would become even or too high. If the node is a learner
/// because an operator demoted it, the promotion is instead deferred until the number of voters allows it.
async fn check_role_change(
    api: &Api,
    view: &View,
    status: &RaftStatus,
    node: NodeId,
    role: NodeRole,
) -> Result<bool, Problem> {
    if role_of(status, node) == role {
        return Ok(true);
    }
    let voters = current_voters(api).await?;
    if role == NodeRole::Learner {
        require_quorum(voters.check_removal(node, &format!("demoting node {node}")))?;
        return Ok(true);
    }
    let mut new_voters = voters.voters.clone();
    new_voters.insert(node);
    if let Err(problem) = check_voter_count(&voters, &new_voters, api.settings.voters_max) {
        return if view.fleet.is_demoted(node) { Ok(false) } else { Err(problem) };
    }
    require_quorum(voters.check_new_voters(&new_voters, &format!("promoting node {node}")))?;
    Ok(voters.live.contains(&node))
}

/// Demotes the node if it is a voter, then removes it.
async fn remove(
    State(api): State<Api>,
    PathParams(id): PathParams<u64>,
    write: WriteRequest,
) -> Result<Json<Membership>, Problem> {
    let node = NodeId(id);
    let view = api.backend.view();
    let status = api.backend.status();
    if !is_retry(&view, &write) {
        require_member(&view, &status, node)?;
        if status.voters.contains(&node) {
            require_quorum(current_voters(&api).await?.check_removal(node, &format!("removing node {node}")))?;
            demote_before_removal(&api, &write, node).await?;
        }
    }
    write.propose(&api, RemoveNode { node }).await?;
    let mut membership = membership(&api.backend.status());
    // The node stays a learner briefly, to receive the log entry for its removal. Omit it from the response.
    membership.learners.retain(|learner| *learner != id);
    Ok(Json(membership))
}

/// Demotes a voter before its removal.
///
/// The demotion has its own audit record, and stays in effect if the removal fails.
async fn demote_before_removal(api: &Api, write: &WriteRequest, node: NodeId) -> Result<(), Problem> {
    let status = api.backend.status();
    let role = NodeRole::Learner;
    let before = role_of(&status, node);
    let proposal = SetMemberRole { node, before, role };
    write.submit_audited_step(api, proposal.into()).await?;
    if api.backend.wait_for_role(node, role).await {
        return Ok(());
    }
    let detail = format_args!("node {node} has not stopped voting yet: retry the request");
    Err(Problem::new(Code::OutcomeUnknown, detail))
}

/// Returns whether a request is a retry with the same idempotency key, which gets its original outcome without
/// validation.
fn is_retry(view: &View, write: &WriteRequest) -> bool {
    stored_result(view, write).is_some()
}

/// Returns the stored result for the request's idempotency key, if any.
pub(super) fn stored_result(view: &View, write: &WriteRequest) -> Option<Arc<IdempotencyRow>> {
    let key = write.origin.idempotency.as_ref()?.key.clone();
    if let Row::Idempotency(row) = view.fleet.row(&RowKey::Idempotency(key))? {
        return Some(row);
    }
    None
}

fn role_of(status: &RaftStatus, node: NodeId) -> NodeRole {
    if status.voters.contains(&node) { NodeRole::Voter } else { NodeRole::Learner }
}

/// Returns 404 `node_not_found` unless `node` is a member of the cluster.
pub(super) fn require_member(view: &View, status: &RaftStatus, node: NodeId) -> Result<(), Problem> {
    if member_ids(view, status).contains(&node) {
        return Ok(());
    }
    let detail = format_args!("no node {node} belongs to this cluster");
    Err(Problem::new(Code::NodeNotFound, detail))
}

/// Converts a failed quorum check into 409 `quorum_would_be_lost`.
fn require_quorum(result: Result<(), ampora_cluster::quorum::QuorumError>) -> Result<(), Problem> {
    result.map_err(|error| Problem::new(Code::QuorumWouldBeLost, error))
}

/// Checks that the number of voters `after` a promotion is within the limit and odd. An even number tolerates no more
/// failures than the odd number below it.
fn check_voter_count(current: &Voters, after: &BTreeSet<NodeId>, max: u32) -> Result<(), Problem> {
    let before = current.voters.len();
    let after = after.len();
    if u32::try_from(after).is_ok_and(|after| after > max) {
        let detail = format_args!("`cluster.voters` is {max}, and there are {before} voters");
        return Err(Problem::new(Code::VotersLimit, detail));
    }
    if after.is_multiple_of(2) {
        return Err(Problem::new(
            Code::VotersLimit,
            format_args!(
                "{after} voters would tolerate no more failures than {before}: the node is \
                 promoted automatically once another one joins"
            ),
        ));
    }
    Ok(())
}

/// Returns the voters and the nodes that answer now, as input for the quorum checks.
pub(super) async fn current_voters(api: &Api) -> Result<Voters, Problem> {
    let responsive = api.backend.responsive_nodes().await?;
    Ok(Voters::new(&api.backend.status(), responsive))
}

fn membership(status: &RaftStatus) -> Membership {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    Membership {
        leader_id: status.leader.map(|leader| leader.0),
        learners: ids(&status.learners),
        voters: ids(&status.voters),
    }
}
