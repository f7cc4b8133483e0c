//! `/cluster/leader` and `/cluster/feature-level`: transfers leadership and finalizes upgrades.
//!
//! An upgrade is finalized by raising the feature level, which enables features that all nodes must support.

use ampora_raft::fleet::{FEATURE_LEVEL, first_version};
use ampora_raft::ids::NodeId;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Proposal, SetFeatureLevel, TransferLeader};
use axum::Json;
use axum::extract::State;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{IntoParams, ToSchema};

use super::members::{current_voters, require_member, stored_result, stores_roles_in_log};
use crate::Api;
use crate::http::backend::{MemberStep, RaftStatus, View};
use crate::http::extract::{QueryParams, WriteRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::outcome_error;
use crate::router::legacy::Operation;

/// A request to transfer leadership.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewLeader {
    /// The new leader. Defaults to any other voter.
    node_id: Option<u64>,
}

/// A request to raise the feature level.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewFeatureLevel {
    /// The new level. Defaults to the highest that every node supports.
    #[schema(minimum = 1)]
    level: Option<u16>,
}

/// The current leader.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Leader {
    leader_id: Option<u64>,
}

/// The feature level of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FeatureLevel {
    feature_level: u16,
    /// The feature level before this request.
    previous_level: u16,
    /// The consequences that cannot be undone, one sentence each. Empty if the level stays the same.
    irreversible: Vec<String>,
    /// Whether the request was a dry run, which changes nothing.
    dry_run: bool,
}

/// The parameters of `POST /cluster/feature-level`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct FinalizeQuery {
    /// Reports the consequences without raising the level.
    dry_run: Option<bool>,
}

/// Returns the OpenAPI operations of this module.
pub(super) fn operations() -> Vec<Operation> {
    let quorum_errors = [Code::NodeNotFound, Code::QuorumWouldBeLost];
    vec![
        Operation::old_write(Method::POST, "/api/v1/cluster/leader", "transfer_leader", "Transfer leadership")
            .json_body::<NewLeader>(&json!({"node_id": 2}))
            .response::<Leader>(200, "The new leader")
            .errors(&quorum_errors),
        Operation::old_write(
            Method::POST,
            "/api/v1/cluster/feature-level",
            "set_feature_level",
            "Raise the feature level after upgrading all nodes",
        )
        .description("This cannot be undone: nodes that do not support the level can no longer join.")
        .query::<FinalizeQuery>()
        .json_body::<NewFeatureLevel>(&json!({}))
        .response::<FeatureLevel>(200, "The level")
        .errors(&[Code::LevelRefused]),
    ]
}

/// `POST /cluster/leader`.
pub(crate) async fn transfer(State(api): State<Api>, write: WriteRequest) -> Result<Json<Leader>, Problem> {
    let form: NewLeader = write.json()?;
    let (view, status) = (api.backend.view(), api.backend.status());
    let target = form.node_id.map(NodeId);
    let earlier_result = stored_result(&view, &write);
    if earlier_result.is_none() {
        check_transfer(&view, &status, target)?;
    }
    let mut must_transfer = target.is_none() || target != status.leader;
    if stores_roles_in_log(&view) {
        let proposal =
            Proposal::TransferLeader(TransferLeader { before: status.leader, to: target, term: status.term });
        let committed = write.propose(&api, proposal).await?;
        let Outcome::LeaderAsked { term } = committed.outcome else {
            return Err(outcome_error(committed.outcome));
        };
        // `term` is the term of the first attempt. A repeated request retries the transfer only if no election has
        // happened since.
        must_transfer &= earlier_result.is_none() || api.backend.status().term == term;
    }
    if must_transfer {
        api.backend.change_membership(MemberStep::TransferLeadership(target)).await?;
    }
    let leader = target.filter(|_| must_transfer).or(api.backend.status().leader);
    Ok(Json(Leader { leader_id: leader.map(|leader| leader.0) }))
}

/// Checks that the target is a live voter and that enough voters are live to elect it.
fn check_transfer(view: &View, status: &RaftStatus, target: Option<NodeId>) -> Result<(), Problem> {
    if let Some(node) = target {
        require_member(view, status, node)?;
    }
    let result = current_voters(view, status).check_leader_transfer(target, status.leader);
    result.map_err(|error| Problem::new(Code::QuorumWouldBeLost, error))
}

/// `POST /cluster/feature-level`.
pub(crate) async fn finalize(
    State(api): State<Api>,
    QueryParams(query): QueryParams<FinalizeQuery>,
    write: WriteRequest,
) -> Result<Json<FeatureLevel>, Problem> {
    let form: NewFeatureLevel = write.json()?;
    let view = api.backend.view();
    let lowest_peer_level = view.fleet.peers().map(|peer| peer.level).min();
    let max_level = lowest_peer_level.unwrap_or(FEATURE_LEVEL).min(FEATURE_LEVEL);
    let level = form.level.unwrap_or(max_level);
    let (previous_level, dry_run) = (view.fleet.meta().feature_level, query.dry_run == Some(true));
    // A node that is down may restart with an older version than the one that it announced.
    let is_down = |id: &NodeId| view.fleet.node(*id).is_none_or(|node| !node.live);
    if level > previous_level
        && let Some(node) = view.fleet.peers().map(|peer| peer.id).find(is_down)
    {
        let text = format!("node {node} is down: start it with the new version, or remove it");
        return Err(Problem::new(Code::LevelRefused, text));
    }
    if !dry_run {
        let committed = write.propose(&api, Proposal::SetFeatureLevel(SetFeatureLevel { level })).await?;
        if committed.outcome != Outcome::Done {
            return Err(outcome_error(committed.outcome));
        }
    } else if !(previous_level..=max_level).contains(&level) {
        let text = format!("the level must be between {previous_level} and {max_level}");
        return Err(Problem::new(Code::LevelRefused, text));
    }
    let first_release = first_version(level).filter(|_| level > previous_level);
    Ok(Json(FeatureLevel {
        feature_level: level,
        previous_level,
        irreversible: first_release.map(consequences).unwrap_or_default(),
        dry_run,
    }))
}

/// Describes the consequences of raising the feature level. `version` is the first release that supports the new level.
fn consequences(version: &str) -> Vec<String> {
    vec![
        format!("Versions before {version} can neither open the data directories nor join."),
        format!("Later backups can only be restored with {version} or later."),
        "The only way back is an earlier backup, which loses all changes since.".to_owned(),
    ]
}
