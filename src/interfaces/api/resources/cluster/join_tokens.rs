//! `/cluster/join-tokens`: lists and revokes join tokens.

use ampora_api_types::join::{DELETE_JOIN_TOKEN, JoinTokenList, JoinTokenState, JoinTokenSummary, LIST_JOIN_TOKENS};
use ampora_api_types::paging::PageQuery;
use ampora_fleet::proposal::DeleteJoinToken;
use ampora_fleet::records;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;

use crate::Api;
use crate::http::backend::{Now, View};
use crate::http::extract::{PathParams, QueryParams, WriteRequest};
use crate::http::paging::{PageRequest, take};
use crate::http::problem::{Code, Problem};
use crate::http::route::{ADMIN, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(LIST_JOIN_TOKENS, ADMIN, list)
            .description("Spent and expired tokens are listed until new tokens displace them.")
            .returns(200, "A page of results"),
        Route::write(DELETE_JOIN_TOKEN, ADMIN, delete)
            .description("Nodes that joined with it stay members.")
            .returns(204, "The token was revoked")
            .errors(&[Code::TokenNotFound]),
    ]
}

async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<PageQuery>,
) -> Result<Json<JoinTokenList>, Problem> {
    let page = PageRequest::new(LIST_JOIN_TOKENS.signature.path, query.limit.as_deref(), &[])?;
    let after = page.after_id(query.r#continue.as_deref())?;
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

async fn delete(
    State(api): State<Api>,
    PathParams(id): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    let proposal = DeleteJoinToken { id: id.into() };
    write.propose(&api, proposal).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn summarize(view: &View, now: Now, token: &records::JoinToken) -> JoinTokenSummary {
    let deadline_time = view.fleet.deadline_time(now.fleet_time);
    let is_spent = token.redeemed.len() >= token.uses as usize;
    JoinTokenSummary {
        created_at: rfc3339(token.created_at),
        created_by: token.created_by.clone(),
        expires_at: rfc3339(token.expires_at.to_wall_time(deadline_time, now.wall_time)),
        id: token.id.clone(),
        nodes: token.redeemed.iter().map(|(_, node)| node.0).collect(),
        state: match token.expires_at <= deadline_time {
            true => JoinTokenState::Expired,
            false if is_spent => JoinTokenState::Spent,
            false => JoinTokenState::Active,
        },
        uses: token.uses,
    }
}
