//! Presents change requests, and decides what a caller may do with one.

use std::sync::Arc;

use ampora_api_types::change_requests::{self as rest, ChangeRequestState, Description};
use ampora_api_types::changes::Effect;
use ampora_changes::ChangeError;
use ampora_fleet::outcome::{ApprovalRejection, Rejection};
use ampora_fleet::proposal::{Change, Origin};
use ampora_fleet::records::{ChangeRequest, Ending, PersonName, RequestDecision, Role};
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::REQUEST_OPEN_MS;
use ampora_ids::ChangeRequestId;
use ampora_time::DeadlineTime;
use ampora_time::timestamp::rfc3339;

use super::auth::{Caller, authorize};
use super::problem::{Code, Problem};
use crate::Api;

impl Api {
    /// Returns the current time on the clock by which tokens and change requests expire.
    pub(crate) fn deadline_time(&self) -> DeadlineTime {
        self.backend.now().deadline_time(&self.backend.view().fleet)
    }

    /// Returns a change request as this node has it now.
    pub(crate) fn change_request(&self, id: ChangeRequestId) -> Result<Arc<ChangeRequest>, Rejection> {
        Ok(self.backend.view().fleet.change_request(id).cloned().ok_or(ApprovalRejection::UnknownRequest(id))?)
    }
}

/// Returns the person as whom a caller would approve a request.
///
/// # Errors
/// 403 if the caller could not make the change, is no person, or is the requester.
pub(crate) fn approver(fleet: &Fleet, request: &ChangeRequest, caller: &Caller) -> Result<PersonName, Problem> {
    authorize(caller, if request.needs_admin { Role::Admin } else { Role::Operator })?;
    if is_requester(request, caller) || is_named(request, caller)? {
        return Err(Rejection::from(ApprovalRejection::OwnChange).into());
    }
    fleet.check_approver(request, caller.team.as_ref()).map_err(Rejection::from)?;
    let no_person =
        || Problem::new(Code::PersonRequired, "only a person can approve: sign in, or use a token that has an owner");
    caller.person.clone().ok_or_else(no_person)
}

/// Returns `true` if a caller is the author of a request, or an administrator.
pub(crate) fn may_withdraw(request: &ChangeRequest, caller: &Caller) -> bool {
    caller.role == Role::Admin || caller.role == Role::Operator && is_requester(request, caller)
}

fn is_requester(request: &ChangeRequest, caller: &Caller) -> bool {
    let requester = &request.requester;
    requester.token == caller.token_id || requester.person.is_some() && requester.person == caller.person
}

/// Returns `true` if the JWT that made a request names the caller.
fn is_named(request: &ChangeRequest, caller: &Caller) -> Result<bool, Problem> {
    let named = description(request)?.named;
    Ok(caller.person.as_ref().is_some_and(|person| named.contains(person.text())))
}

fn description(request: &ChangeRequest) -> Result<Description, Problem> {
    serde_json::from_str(&request.summary.description)
        .map_err(|_| Problem::new(Code::Internal, "the description of a change request cannot be read"))
}

/// Returns the name of a request's state in the API.
pub(crate) fn state_name(ending: Option<Ending>) -> ChangeRequestState {
    match ending {
        None => ChangeRequestState::Open,
        Some(Ending::Applied) => ChangeRequestState::Applied,
        Some(Ending::Rejected) => ChangeRequestState::Rejected,
        Some(Ending::Withdrawn) => ChangeRequestState::Withdrawn,
        Some(Ending::Outdated) => ChangeRequestState::Outdated,
        Some(Ending::Expired) => ChangeRequestState::Expired,
    }
}

/// Returns a request as it was described when it was made.
///
/// # Errors
/// 500 if this version cannot read its description.
pub(crate) fn describe_change_request(
    api: &Api,
    request: &ChangeRequest,
    caller: &Caller,
) -> Result<rest::ChangeRequest, Problem> {
    let fleet = api.backend.view().fleet;
    let now = api.deadline_time();
    let Description { consequences, groups, edits, effect, .. } = description(request)?;
    let ending = request.ending(now);
    let expires_at = rfc3339(request.requested_at + REQUEST_OPEN_MS);
    let decided = |RequestDecision { by, at, comment, .. }: &RequestDecision| rest::RequestDecision {
        by: by.clone(),
        at: rfc3339(*at),
        comment: Arc::clone(comment),
    };
    let expired = ending.map(|_| rest::RequestDecision { by: None, at: expires_at.clone(), comment: "".into() });
    let closed_reason = ending.map(|_| ApprovalRejection::Closed(request.id).to_string());
    Ok(rest::ChangeRequest {
        id: request.id.to_string(),
        state: state_name(ending),
        title: Arc::clone(&request.summary.title),
        comment: Arc::clone(&request.summary.comment),
        requested_by: Arc::clone(&request.requester.actor),
        requested_at: rfc3339(request.requested_at),
        expires_at,
        team: request.team.clone(),
        consequences,
        groups,
        edits,
        effect: effect.with_sentences(),
        decision: request.decision.as_ref().map(decided).or(expired),
        rollouts: request.decision.iter().flat_map(|decision| &decision.rollouts).map(ToString::to_string).collect(),
        cannot_approve: closed_reason
            .or_else(|| approver(&fleet, request, caller).err().map(|problem| problem.detail().to_owned())),
        can_withdraw: matches!(ending, None | Some(Ending::Rejected)) && may_withdraw(request, caller),
    })
}

/// Like [`describe_change_request`], but an operator sees an open request as it would turn out now, with the values of
/// variables.
///
/// # Errors
/// 500 if this version cannot read its description.
pub(crate) async fn reviewed_body(
    api: &Api,
    request: &ChangeRequest,
    caller: &Caller,
) -> Result<rest::ChangeRequest, Problem> {
    let mut body = describe_change_request(api, request, caller)?;
    let may_review = body.state == ChangeRequestState::Open && caller.role >= Role::Operator;
    if !may_review {
        return Ok(body);
    }
    let Some(change) = &request.change else { return Ok(body) };
    match review(api, request, change, &body.effect).await {
        Ok(Description { consequences, groups, effect, .. }) => {
            if let Some(denial) = effect.policies.iter().find(|violation| violation.denies) {
                body.cannot_approve = Some(denial.to_string());
            }
            body.consequences = consequences;
            body.groups = groups;
            body.effect = effect.with_sentences();
        }
        Err(error) => body.effect.notes.push(format!("the change cannot be made at present: {error}")),
    }
    Ok(body)
}

/// Refuses a request that a policy denies now. Policies, and the agents that would move, may have changed since the
/// request was made.
pub(crate) async fn check_policies(api: &Api, request: &ChangeRequest) -> Result<(), Problem> {
    let has_policies = api.backend.view().fleet.policies(None).next().is_some();
    if !has_policies {
        return Ok(());
    }
    let Some(change) = &request.change else { return Ok(()) };
    let mut violations = match review(api, request, change, &Effect::default()).await {
        // The change no longer applies. The approval that follows marks the request as outdated.
        Err(ChangeError::Rejected(_)) => Vec::new(),
        reviewed => reviewed?.effect.policies,
    };
    violations.retain(|violation| violation.denies);
    if violations.is_empty() { Ok(()) } else { Err(Problem::denial(violations)) }
}

async fn review(
    api: &Api,
    request: &ChangeRequest,
    change: &Change,
    stored: &Effect,
) -> Result<Description, ChangeError> {
    let actor = Arc::clone(&request.requester.actor);
    let team = request.requester.team.clone();
    let origin = Origin { actor, team, request_id: Arc::default(), idempotency: None, trace: None };
    api.change_context(origin).review(&api.backend.view(), change, stored).await
}
