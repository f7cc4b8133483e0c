//! `/cluster/leader` and `/cluster/feature-level`: transfers leadership and finalizes upgrades.
//!
//! An upgrade is finalized by raising the feature level, which enables features that all nodes must support.

use ampora_api_types::cluster::{
    FeatureLevel, FinalizeQuery, Leader, NewFeatureLevel, NewLeader, SET_FEATURE_LEVEL, TRANSFER_LEADER,
};
use ampora_fleet::outcome::RequestedTransfer;
use ampora_fleet::proposal::{SetFeatureLevel, TransferLeader};
use ampora_fleet::state::Feature;
use ampora_ids::NodeId;
use axum::Json;
use axum::extract::State;
use serde_json::json;

use super::members::{current_voters, require_member, stored_result};
use crate::Api;
use crate::http::backend::{MemberStep, RaftStatus, View};
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::write(TRANSFER_LEADER, ADMIN, transfer)
            .example(json!({"node_id": 2}))
            .returns(200, "The new leader")
            .errors(&[Code::NodeNotFound, Code::QuorumWouldBeLost]),
        Route::write(SET_FEATURE_LEVEL, ADMIN, finalize)
            .description("This cannot be undone: nodes that do not support the level can no longer join.")
            .example(json!({}))
            .returns(200, "The level")
            .errors(&[Code::LevelRefused]),
    ]
}

async fn transfer(State(api): State<Api>, write: WriteRequest) -> Result<Json<Leader>, Problem> {
    let form: NewLeader = write.json()?;
    let view = api.backend.view();
    let status = api.backend.status();
    let target = form.node_id.map(NodeId);
    let earlier_result = stored_result(&view, &write);
    if earlier_result.is_none() {
        check_transfer(&api, &view, &status, target).await?;
    }
    let mut must_transfer = target.is_none() || target != status.leader;
    let proposal = TransferLeader { before: status.leader, to: target, term: status.term };
    let RequestedTransfer { term } = write.propose(&api, proposal).await?;
    // `term` is the term of the first attempt. A repeated request retries the transfer only if no election has
    // happened since.
    must_transfer &= earlier_result.is_none() || api.backend.status().term == term;
    if must_transfer {
        api.backend.change_membership(MemberStep::TransferLeadership(target)).await?;
    }
    let leader = if must_transfer && target.is_some() { target } else { api.backend.status().leader };
    Ok(Json(Leader { leader_id: leader.map(|leader| leader.0) }))
}

/// Checks that the target is a live voter and that enough voters are live to elect it.
async fn check_transfer(api: &Api, view: &View, status: &RaftStatus, target: Option<NodeId>) -> Result<(), Problem> {
    if let Some(node) = target {
        require_member(view, status, node)?;
    }
    let result = current_voters(api).await?.check_leader_transfer(target, status.leader);
    result.map_err(|error| Problem::new(Code::QuorumWouldBeLost, error))
}

async fn finalize(
    State(api): State<Api>,
    QueryParams(query): QueryParams<FinalizeQuery>,
    write: WriteRequest,
) -> Result<Json<FeatureLevel>, Problem> {
    let form: NewFeatureLevel = write.json()?;
    let view = api.backend.view();
    let max_level = view.fleet.level_of_members().unwrap_or_else(Feature::newest_level);
    let level = form.level.unwrap_or(max_level);
    let previous_level = view.fleet.meta().feature_level;
    let dry_run = query.dry_run == Some(true);
    // A node that is down may restart with an older version than the one that it announced.
    let is_down = |id: &NodeId| view.fleet.node(*id).is_none_or(|node| !node.live);
    if level > previous_level
        && let Some(node) = view.fleet.peers().map(|peer| peer.id).find(is_down)
    {
        let text = format!("node {node} is down: start it with the new version, or remove it");
        return Err(Problem::new(Code::LevelRefused, text));
    }
    if !(previous_level..=max_level).contains(&level) {
        let text = format!("the level must be between {previous_level} and {max_level}");
        return Err(Problem::new(Code::LevelRefused, text));
    }
    if !dry_run {
        write.propose(&api, SetFeatureLevel { level }).await?;
    }
    Ok(Json(FeatureLevel {
        feature_level: level,
        previous_level,
        irreversible: if level > previous_level { consequences(level) } else { Vec::new() },
        dry_run,
    }))
}

/// Describes the consequences of raising the feature level to `level`.
fn consequences(level: u16) -> Vec<String> {
    let version = Feature::with_level(level).map_or("the new version", Feature::first_version);
    vec![
        format!("Versions before {version} can neither open the data directories nor join."),
        format!("Later backups can only be restored with {version} or later."),
        "Only an earlier backup undoes this, and it loses all changes since.".to_owned(),
    ]
}
