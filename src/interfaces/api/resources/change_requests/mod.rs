//! `/change-requests`: lists and decides the changes that wait for approval. `http::run_change` opens them.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use ampora_api_types::change_requests::{
    self as rest, APPROVE_CHANGE_REQUEST, ChangeRequestList, ChangeRequestQuery, ChangeRequestState,
    LIST_CHANGE_REQUESTS, REJECT_CHANGE_REQUEST, Remark, SHOW_CHANGE_REQUEST, WITHDRAW_CHANGE_REQUEST,
};
use ampora_changes::approval::parse_comment;
use ampora_fleet::proposal::{Answer, DecideRequest};
use ampora_fleet::records::ChangeRequest;
use ampora_ids::ChangeRequestId;
use axum::Json;
use axum::extract::State;
use serde_json::json;

use crate::Api;
use crate::http::approval::{
    approver, check_policies, describe_change_request, may_withdraw, reviewed_body, state_name,
};
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest, invalid_parameter};
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem};
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{OPERATOR, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "change requests",
    text: "Changes that wait for the approval of a second person.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::number("change-requests/{id}", "The ID of a change request.", "214")],
};

type Answered = Result<Json<rest::ChangeRequest>, Problem>;

fn routes() -> Vec<Route> {
    let answering = |route: Route, comment: &str| {
        let route = route.example(json!({"comment": comment})).returns(200, "The request after the answer");
        route.errors(&[Code::ChangeRequestClosed, Code::ChangeRequestNotFound, Code::InvalidParameter])
    };
    vec![
        Route::new(LIST_CHANGE_REQUESTS, VIEWER, list).returns(200, "A page of results"),
        Route::new(SHOW_CHANGE_REQUEST, VIEWER, show)
            .description(
                "An operator sees an open request as it would turn out now, and its diffs with the values of variables.",
            )
            .returns(200, "The request")
            .errors(&[Code::ChangeRequestNotFound, Code::InvalidParameter]),
        answering(Route::write(APPROVE_CHANGE_REQUEST, OPERATOR, approve), "Agreed in SEC-1182")
            .description(
                "The caller must be another person than the requester, and have the right to make the change. Exactly \
                 the stored change is made. If something on which it depends has changed, the request is outdated.",
            )
            .optional_body()
            .errors(&[Code::OwnChange, Code::PersonRequired, Code::PolicyDenied]),
        answering(Route::write(REJECT_CHANGE_REQUEST, OPERATOR, reject), "Logs must stay in the EU")
            .description("Until the request expires or is withdrawn, repeating its change opens no other."),
        answering(Route::write(WITHDRAW_CHANGE_REQUEST, OPERATOR, withdraw), "Wrong group")
            .description("The requester or an administrator can withdraw a request that is open or was rejected.")
            .optional_body(),
    ]
}

async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<ChangeRequestQuery>,
    read: ReadRequest,
) -> Result<Json<ChangeRequestList>, Problem> {
    if query.state.as_ref().is_some_and(|state| !ChangeRequestState::ALL.contains(state)) {
        return Err(invalid_parameter("state", "must be open, applied, rejected, withdrawn, outdated or expired"));
    }
    let filters = [query.group.as_deref(), query.state.as_ref().map(ChangeRequestState::as_str)];
    let page = PageRequest::new(LIST_CHANGE_REQUESTS.signature.path, query.limit.as_deref(), &filters)?;
    let before = page.after(query.r#continue.as_deref())?.map(ChangeRequestId);
    let view = api.backend.view();
    let now = api.deadline_time();
    let is_wanted = |request: &&Arc<ChangeRequest>| {
        query.state.as_ref().is_none_or(|state| *state == state_name(request.ending(now)))
            && query.group.as_deref().is_none_or(|name| request.groups.iter().any(|group| **group == *name))
    };
    let (requests, next) =
        page.take(view.fleet.change_requests(before).filter(is_wanted), |request| request.id.0.to_be_bytes());
    let mut items = Vec::new();
    for request in requests {
        let mut item = describe_change_request(&api, request, &read.caller)?;
        item.effect.diffs.clear();
        items.push(item);
        tokio::task::consume_budget().await;
    }
    Ok(Json(ChangeRequestList { applied_index: view.applied_index, r#continue: next, items }))
}

async fn show(State(api): State<Api>, PathParams(id): PathParams<String>, read: ReadRequest) -> Answered {
    reviewed_body(&api, &*api.change_request(parse_id(&id)?)?, &read.caller).await.map(Json)
}

async fn approve(State(api): State<Api>, PathParams(id): PathParams<String>, write: WriteRequest) -> Answered {
    decide(&api, &write, &id, |request, _| {
        approver(&api.backend.view().fleet, request, &write.caller).map(Answer::Approve)
    })
    .await
}

async fn reject(State(api): State<Api>, PathParams(id): PathParams<String>, write: WriteRequest) -> Answered {
    let missing = || Problem::at(Code::ValidationFailed, "/comment", "a rejection needs a comment");
    decide(&api, &write, &id, |_, comment| (!comment.is_empty()).then_some(Answer::Reject).ok_or_else(missing)).await
}

async fn withdraw(State(api): State<Api>, PathParams(id): PathParams<String>, write: WriteRequest) -> Answered {
    let forbidden_error =
        || Problem::new(Code::Forbidden, "only the requester or an administrator can withdraw a request");
    let answer = |request: &ChangeRequest, _: &str| {
        may_withdraw(request, &write.caller).then_some(Answer::Withdraw).ok_or_else(forbidden_error)
    };
    decide(&api, &write, &id, answer).await
}

/// Proposes the answer that `answer` derives from the request and the comment.
async fn decide(
    api: &Api,
    write: &WriteRequest,
    id: &str,
    answer: impl FnOnce(&ChangeRequest, &str) -> Result<Answer, Problem>,
) -> Answered {
    let id = parse_id(id)?;
    let Remark { comment } = if write.body.is_empty() { Remark::default() } else { write.json()? };
    let comment = parse_comment(comment.as_deref())?;
    // Another node may have opened the request a moment ago.
    api.backend.read_barrier().await?;
    let answer = answer(&*api.change_request(id)?, &comment)?;
    if matches!(answer, Answer::Approve(_)) {
        check_policies(api, &*api.change_request(id)?).await?;
    }
    let wanted = answer.ending();
    let ending = write.propose(api, DecideRequest { id, answer, comment }).await?;
    let body = describe_change_request(api, &*api.change_request(id)?, &write.caller)?;
    if ending != wanted {
        let reason = body
            .decision
            .iter()
            .filter(|decision| !decision.comment.is_empty())
            .map(|decision| format!(": {}", decision.comment));
        let detail = format!("change request {id} is {}{}", body.state, reason.collect::<String>());
        return Err(Problem::new(Code::ChangeRequestClosed, detail));
    }
    Ok(Json(body))
}

fn parse_id(text: &str) -> Result<ChangeRequestId, Problem> {
    let invalid = |_| Problem::at(Code::InvalidParameter, "/path/id", "the ID of a change request must be a number");
    text.parse().map(ChangeRequestId).map_err(invalid)
}
