//! `/cluster/join-tokens`: lists and revokes join tokens.

use ampora_api_types::join::{DELETE_JOIN_TOKEN, JoinTokenList, JoinTokenState, JoinTokenSummary, LIST_JOIN_TOKENS};
use ampora_fleet::proposal::DeleteJoinToken;
use ampora_fleet::records;
use ampora_time::timestamp::rfc3339;
use axum::Json;
use axum::extract::State;
use http::StatusCode;

use crate::Api;
use crate::http::backend::{Now, View};
use crate::http::extract::{PathParams, WriteRequest};
use crate::http::paging::Paged;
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

async fn list(State(api): State<Api>, Paged(page, after): Paged) -> Json<JoinTokenList> {
    let view = api.backend.view();
    let now = api.backend.now();
    let tokens = view.fleet.join_tokens().filter(|token| after.as_deref().is_none_or(|after| &*token.id > after));
    page.respond(view.applied_index, tokens, |token| token.id.as_bytes(), |token| summarize(&view, now, token))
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
    let deadline_time = now.deadline_time(&view.fleet);
    let is_spent = token.redeemed.len() >= token.max_uses as usize;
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
        max_uses: token.max_uses,
    }
}
