//! `/cluster/join-tokens`: lists and revokes join tokens.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{DeleteJoinToken, Proposal};
use ampora_raft::records;
use ampora_rest::paging::PageQuery;
use axum::Json;
use axum::extract::State;
use http::{Method, StatusCode};
use serde::Serialize;
use utoipa::ToSchema;

use crate::Api;
use crate::http::backend::{Now, View};
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::{ListKind, PageRequest, take};
use crate::http::problem::{Code, Problem};
use crate::http::reject::outcome_error;
use crate::resources::tokens::decode_after_id;
use crate::router::legacy::Operation;

/// A page of join tokens, sorted by ID.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct JoinTokenList {
    applied_index: u64,
    r#continue: Option<String>,
    items: Vec<JoinTokenSummary>,
}

/// A join token without its secret.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct JoinTokenSummary {
    created_at: String,
    /// The name of the creator's token.
    created_by: Arc<str>,
    expires_at: String,
    id: Arc<str>,
    /// The nodes that joined with the token.
    nodes: Vec<u64>,
    /// `active`, `spent` (no uses are left) or `expired`.
    state: &'static str,
    /// The number of nodes that may join with the token.
    uses: u32,
}

/// Returns the OpenAPI operations that list and revoke join tokens.
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("/api/v1/cluster/join-tokens", "list_join_tokens", "List join tokens by ID")
            .description("Spent and expired tokens are listed until new tokens displace them.")
            .query::<PageQuery>()
            .response::<JoinTokenList>(200, "A page of results"),
        Operation::old_write(
            Method::DELETE,
            "/api/v1/cluster/join-tokens/{id}",
            "delete_join_token",
            "Revoke a join token",
        )
        .description("Nodes that joined with it stay members.")
        .empty_response(204, "The token was revoked")
        .errors(&[Code::TokenNotFound]),
    ]
}

/// `GET /cluster/join-tokens`.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<PageQuery>,
) -> Result<Json<JoinTokenList>, Problem> {
    let page = PageRequest::new(ListKind::JoinTokens, query.limit.as_deref(), &[])?;
    let after = decode_after_id(&page, query.r#continue.as_deref())?;
    let (view, now) = (api.backend.view(), api.backend.now());
    let tokens = view.fleet.join_tokens();
    let tokens = tokens.filter(|token| after.as_deref().is_none_or(|after| &*token.id > after));
    let (items, next_token) = take(tokens, &page, |token| token.id.as_bytes());
    Ok(Json(JoinTokenList {
        applied_index: view.applied_index,
        r#continue: next_token,
        items: items.into_iter().map(|token| summarize(&view, now, token)).collect(),
    }))
}

/// `DELETE /cluster/join-tokens/{id}`.
pub(crate) async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let proposal = Proposal::DeleteJoinToken(DeleteJoinToken { id: id.into() });
    let committed = write.propose(&api, proposal).await?;
    if committed.outcome != Outcome::Done {
        return Err(outcome_error(committed.outcome));
    }
    Ok(StatusCode::NO_CONTENT)
}

fn summarize(view: &View, now: Now, token: &records::JoinToken) -> JoinTokenSummary {
    let now_deadline_ms = view.fleet.deadline_ms(now.fleet_ms);
    let is_spent = token.redeemed.len() >= token.uses as usize;
    JoinTokenSummary {
        created_at: rfc3339(token.created_ms),
        created_by: token.created_by.clone(),
        // The expiry is stored on the cluster's own clock (deadline time). Convert it to the time of day.
        expires_at: rfc3339((now.wall_ms + token.expires_ms).saturating_sub(now_deadline_ms)),
        id: token.id.clone(),
        nodes: token.redeemed.iter().map(|(_, node)| node.0).collect(),
        state: match token.expires_ms <= now_deadline_ms {
            true => "expired",
            false if is_spent => "spent",
            false => "active",
        },
        uses: token.uses,
    }
}
