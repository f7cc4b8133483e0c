//! `/policies`: stores policies, and finds the groups that break them. A team sees its own and those without a team.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::paging::NoQuery;
use ampora_api_types::policies::{
    self as rest, DELETE_POLICY, LIST_POLICIES, NewPolicy, PUT_POLICY, PolicyLibrary, PolicyList, PolicyListQuery,
    PutPolicyQuery, SHOW_POLICY, SHOW_POLICY_LIBRARY,
};
use ampora_base::tasks::heavy;
use ampora_changes::names::validate_name;
use ampora_changes::policies::present_violations;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DeletePolicy, PutPolicy};
use ampora_fleet::records::{Group, Policy, Role};
use ampora_fleet::state::Fleet;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use serde_json::json;

use crate::Api;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::PageRequest;
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::reject::find_group;
use crate::http::resource::{PathParameter, Resource};
use crate::http::route::{ADMIN, Route, VIEWER};

pub(super) const RESOURCE: Resource = Resource {
    tag: "policies",
    text: "Rules that warn about a change of a group, or refuse it.",
    routes_open_to_teams: &[routes],
    routes_denied_to_teams: &[],
    parameters: &[PathParameter::NAME],
};

fn routes() -> Vec<Route> {
    let example = json!({
        "expression": "components.all(c, c.kind != 'exporter' || c.endpoints.all(e, e.loopback || e.verified))",
        "message": "Data may leave a host only over verified TLS.",
        "mode": "deny",
    });
    vec![
        Route::new(LIST_POLICIES, VIEWER, list).returns(200, "A page of results").errors(&[Code::GroupNotFound]),
        Route::new(SHOW_POLICY, VIEWER, show).returns(200, "The policy").errors(&[Code::PolicyNotFound]),
        Route::write(PUT_POLICY, ADMIN, put)
            .description("A mistake in an expression is refused with its line and column. No agent's files change.")
            .example(example)
            .returns(200, "The replaced policy, or the one that a dry run has tried")
            .returns(201, "The new policy")
            .errors(&[Code::NameTaken, Code::TeamNotFound]),
        Route::write(DELETE_POLICY, ADMIN, delete)
            .returns(204, "The resource was deleted")
            .errors(&[Code::PolicyNotFound]),
        Route::new(SHOW_POLICY_LIBRARY, VIEWER, library).returns(200, "The policies"),
    ]
}

async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<PolicyListQuery>,
    read: ReadRequest,
) -> Result<Json<PolicyList>, Problem> {
    let view = api.backend.view();
    let name = query.group.as_deref();
    let group = name.map(|name| find_group(&view.fleet, name)).transpose()?;
    let page = PageRequest::new(LIST_POLICIES.signature.path, query.limit.as_deref(), &[name])?;
    let after: Option<String> = page.after(query.r#continue.as_deref())?;
    let policies =
        view.fleet.policies(after.as_deref()).filter(|policy| group.is_none_or(|group| policy.reaches(group)));
    let (policies, r#continue) = page.take(policies.cloned(), |policy| policy.name.as_bytes().to_vec());
    let items = describe(&api, &view.fleet, policies, group, read.caller.role).await?;
    Ok(Json(PolicyList { applied_index: view.applied_index, r#continue, items }))
}

async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    read: ReadRequest,
) -> Result<Json<rest::Policy>, Problem> {
    find(&api, &api.backend.view().fleet, &name, read.caller.role).await
}

async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<PutPolicyQuery>,
    write: WriteRequest,
) -> Result<(StatusCode, Json<rest::Policy>), Problem> {
    let proposal = PutPolicy { policy: validate(validate_name(&name, "/path/name")?, write.json()?).await? };
    let before = api.backend.view();
    let (status, after) = if query.dry_run == Some(true) {
        (StatusCode::OK, api.change_context(write.step_origin()).apply_to_copy(&before, &proposal.into())?.0)
    } else {
        write.propose(&api, proposal).await?;
        (if before.fleet.policy(&name).is_some() { StatusCode::OK } else { StatusCode::CREATED }, api.backend.view())
    };
    Ok((status, find(&api, &after.fleet, &name, write.caller.role).await?))
}

async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    write: WriteRequest,
) -> Result<StatusCode, Problem> {
    write.propose(&api, DeletePolicy { name: name.into() }).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn library(QueryParams(NoQuery {}): QueryParams<NoQuery>) -> Json<PolicyLibrary> {
    Json(PolicyLibrary { items: ampora_policy::LIBRARY.clone() })
}

/// Parses the expressions of a request.
pub(crate) async fn validate(name: Arc<str>, request: NewPolicy) -> Result<Policy, Problem> {
    let parsed = heavy(move || ampora_policy::parse(&name, request)).await;
    parsed.map_err(|_| Problem::new(Code::Internal, "the policy could not be parsed"))?.map_err(|(field, error)| {
        let line = Some(error.line as u64);
        let column = Some(error.column as u64);
        let problem = Problem::new(Code::ValidationFailed, format_args!("{field}, {error}"));
        problem.with(ProblemDetail { pointer: Some(format!("/{field}")), line, column, detail: error.message })
    })
}

async fn find(api: &Api, fleet: &Fleet, name: &str, role: Role) -> Result<Json<rest::Policy>, Problem> {
    let described = describe(api, fleet, Vec::from_iter(fleet.policy(name).cloned()), None, role).await?;
    Ok(Json(described.into_iter().next().ok_or_else(|| Rejection::UnknownPolicy(name.into()))?))
}

/// Describes policies with their violations in one group, or in all.
async fn describe(
    api: &Api,
    fleet: &Fleet,
    policies: Vec<Arc<Policy>>,
    only: Option<&Arc<Group>>,
    role: Role,
) -> Result<Vec<rest::Policy>, Problem> {
    let groups = only.map_or_else(|| fleet.groups(None).collect(), |group| vec![group]);
    let violations = present_violations(api, &BTreeMap::new(), fleet, policies.clone(), groups).await?;
    // An administrator needs the exact text to edit a policy.
    let shown = |text: &Arc<str>| if role == Role::Admin { Arc::clone(text) } else { ampora_redact::arc_str(text) };
    let described = policies.iter().map(|policy| rest::Policy {
        name: Arc::clone(&policy.name),
        expression: shown(&policy.expression),
        message: shown(&policy.message),
        mode: ampora_policy::mode_name(policy.mode),
        groups: policy.groups.as_ref().map(shown),
        team: policy.team.clone(),
        violations: violations.iter().filter(|violation| violation.name == policy.name).cloned().collect(),
    });
    Ok(described.collect())
}
