//! `/groups`: manages groups and their assignments, and reports their progress.

mod counts;
pub(crate) mod dry_run;
mod named_files;
mod preview;
pub(crate) mod render;
mod response;
mod rollback;
mod scan;
mod spec;
#[cfg(test)]
mod tests;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::outcome::{Outcome, Rejection};
use ampora_raft::proposal::{Assign, DeleteGroup, Proposal, PutGroup};
use ampora_raft::records::{Group, Pace, Role, Variables};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::{StatusCode, header};
use serde::{Deserialize, Deserializer};
use utoipa::{IntoParams, ToSchema};

use self::counts::GroupCounts;
pub(crate) use self::counts::{agent_would_change, count_members_by_group};
use self::dry_run::{ChangeQuery, DryRun};
pub(crate) use self::preview::preview;
use self::render::GroupChange;
use self::response::{DeleteDryRun, GroupAgents, GroupList};
pub(crate) use self::response::{GroupBody, GroupVersion, WouldChange, pace_name};
pub(crate) use self::rollback::{lift, revert};
pub(crate) use self::scan::AgentScan;
pub(crate) use self::spec::operations;
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, ReadRequest, WriteRequest};
use crate::http::paging::PageKeys;
use crate::http::paging::{ListKind, PageRequest, take};
use crate::http::precondition;
use crate::http::problem::{Code, Problem};
use crate::http::reject::{outcome_error, validate_name};
use crate::resources::agents::filter::parse_group_selector;

/// Maximum number of attempts to substitute the variables of a group and propose the change.
///
/// A proposal is rejected if it was prepared from outdated state. By the time this node sees the rejection, it has
/// applied all earlier entries, so the next attempt starts from current state and usually succeeds.
pub(crate) const RENDER_ATTEMPTS: usize = 3;

/// The query of `GET /groups`.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct GroupListQuery {
    /// A case-insensitive substring of the name.
    #[param(example = "prod")]
    text: Option<String>,
    limit: Option<String>,
    r#continue: Option<String>,
}

/// `GET /groups`: lists the groups, sorted by name.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<GroupListQuery>,
    reader: ReadRequest,
) -> Result<(Extension<PageKeys>, Json<GroupList>), Problem> {
    let text = query.text.as_deref();
    let page = PageRequest::new(ListKind::Groups, query.limit.as_deref(), &[text])?;
    let after = page
        .after(query.r#continue.as_deref())?
        .map(|key| String::from_utf8(key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let index = api.index().await?;
    let view = View::from(&*index);
    let groups = view.fleet.groups(after.as_deref());
    let groups = groups.filter(|group| name_contains(&group.name, text));
    let (items, next) = take(groups, &page, |group| group.name.as_bytes());
    let names: Vec<_> = items.iter().map(|group| Arc::clone(&group.name)).collect();
    let keys = names.iter().map(|name| (name.as_bytes().to_vec(), name.as_bytes().to_vec())).collect();
    let member_counts = api.scan(move |_| count_members_by_group(&index, &names)).await?;
    let items = items
        .into_iter()
        .map(|group| {
            let member_counts = member_counts.get(&group.name).cloned().unwrap_or_default();
            GroupBody::of(&view.fleet, group, &member_counts).redacted_for(reader.caller.role)
        })
        .collect();
    let list = GroupList { applied_index: view.applied_index, r#continue: next, items };
    Ok((Extension(PageKeys { page, keys }), Json(list)))
}

/// Returns whether `name`, which must be lowercase, contains `text` in any case. Returns `true` if `text` is `None`.
pub(crate) fn name_contains(name: &str, text: Option<&str>) -> bool {
    text.is_none_or(|text| name.contains(&*text.to_lowercase()))
}

/// `GET /groups/{name}`.
pub(crate) async fn show(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    reader: ReadRequest,
) -> Result<Response, Problem> {
    let view = api.backend.view();
    let group = view
        .fleet
        .group(&name)
        .cloned()
        .ok_or_else(|| Problem::new(Code::GroupNotFound, format_args!("there is no group {name:?}")))?;
    let role = reader.caller.role;
    Ok(group_response(&api, StatusCode::OK, &group, role).await)
}

/// Builds the response for one group, with its counts and `ETag`, redacted for `role`.
async fn group_response(api: &Api, status: StatusCode, group: &Arc<Group>, role: Role) -> Response {
    let view = api.backend.view();
    let GroupCounts { members, taken_by } = counts::of_group(&view, group).await;
    let mut body = GroupBody::of(&view.fleet, group, &members).redacted_for(role);
    body.taken_by = Some(GroupAgents::of(taken_by));
    body.warnings = Some(warnings::of(api, &view.fleet, group).await);
    body.applied_index = Some(view.applied_index);
    let mut response = (status, Json(body)).into_response();
    if let Some(tag) = precondition::etag(group.revision) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}

/// Returns the revision of a group, if it exists.
fn current_revision(api: &Api, name: &str) -> Option<u64> {
    let view = api.backend.view();
    view.fleet.group(name).map(|group| group.revision)
}

/// A request to create or update a group. Omitted fields are unchanged.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PutGroup)]
pub(crate) struct PutGroupBody {
    /// Selects the members. Required for a new group.
    #[schema(format = "ampora-selector")]
    selector: Option<String>,
    /// An agent belongs to the matching group with the highest priority. New groups default to 0.
    priority: Option<i32>,
    /// The version to assign, or null to remove the assignment.
    #[serde(default, deserialize_with = "deserialize_present")]
    #[schema(value_type = Option<NewAssignment>)]
    configuration: Option<Option<NewAssignment>>,
    /// `slow-start` or `all-at-once`.
    #[schema(pattern = "^(slow-start|all-at-once)$")]
    pace: Option<String>,
    /// Replaces all values for `${ampora:NAME}`: at most 64, with 8 KiB in total. A change is rolled
    /// out like a new version.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    variables: Option<Variables>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    pub(crate) max_affected: Option<usize>,
    /// Assigns the version even if connected agents lack some of its components, instead of failing
    /// with 409 `components_missing`.
    #[serde(default)]
    pub(crate) allow_missing: bool,
}

/// A version to assign.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Assignment)]
pub(crate) struct NewAssignment {
    pub(crate) name: String,
    /// The version number. Defaults to the currently newest version.
    pub(crate) version: Option<u32>,
}

/// Distinguishes a null field from an absent one.
fn deserialize_present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<NewAssignment>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

impl PutGroupBody {
    /// Validates the request and converts it into a change of the group `name`.
    pub(crate) fn into_change(self, name: Arc<str>, revision: Option<u64>) -> Result<GroupChange, Problem> {
        self.variables.as_ref().map_or(Ok(()), render::validate)?;
        let selector = self.selector.map(|text| parse_group_selector(&text, "/selector")).transpose()?;
        let pace = match self.pace.as_deref() {
            None => None,
            Some("all-at-once") => Some(Pace::AllAtOnce),
            Some("slow-start") => Some(Pace::SlowStart),
            Some(_) => {
                return Err(Problem::at(Code::ValidationFailed, "/pace", "pace must be all-at-once or slow-start"));
            }
        };
        let assign = match self.configuration {
            None => Assign::Keep,
            Some(None) => Assign::Nothing,
            Some(Some(version)) => Assign::Version { configuration: Arc::from(version.name), version: version.version },
        };
        let group = PutGroup { name, revision, selector, priority: self.priority, assign, pace, rendered: None };
        Ok(GroupChange { group, variables: self.variables })
    }
}

/// `PUT /groups/{name}`. New groups default to slow start.
pub(crate) async fn put(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let name = validate_name(&name)?;
    let body: PutGroupBody = write.json()?;
    let query = query.with_max_affected(body.max_affected);
    let allow_missing = body.allow_missing;
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let is_new = current_revision(&api, &name).is_none();
    let mut change = body.into_change(Arc::clone(&name), revision)?;
    change.group.pace = change.group.pace.or(is_new.then_some(Pace::SlowStart));
    let outdated_rejection = Outcome::Rejected(Rejection::RenderingOutdated(Arc::clone(&name)));
    for _ in 0..RENDER_ATTEMPTS {
        let view = api.backend.view();
        let prepared = change.clone().prepare(&api, &view.fleet, &BTreeMap::new()).await?;
        // Ignore a rejection by the local copy, which may be outdated. Only the committed outcome counts.
        let simulation = dry_run::apply_to_copy(&api, &view, write.step_origin(), &prepared.proposal);
        if !allow_missing && let Ok((after, _)) = simulation {
            prepared.check_components(&api, &after.fleet, &name).await?;
        }
        let dry_run = dry_run::run_on_view(&api, &view, query, &write, &prepared.proposal).await?;
        if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
            return dry_run_response(&api, dry_run).await;
        }
        let outcome = write.propose(&api, prepared.proposal).await?.outcome;
        if outcome != outdated_rejection {
            return committed_response(&api, outcome).await;
        }
        change.pin_version(&api.backend.view().fleet);
    }
    Err(outcome_error(outdated_rejection))
}

/// Proposes or dry-runs a change to a group, and responds with the group.
async fn change_group(
    api: &Api,
    query: ChangeQuery,
    write: WriteRequest,
    proposal: Proposal,
) -> Result<Response, Problem> {
    let dry_run = dry_run::run_if_requested(api, query, &write, &proposal).await?;
    if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
        return dry_run_response(api, dry_run).await;
    }
    committed_response(api, write.propose(api, proposal).await?.outcome).await
}

/// Builds the response to a committed change of a group.
async fn committed_response(api: &Api, outcome: Outcome) -> Result<Response, Problem> {
    let Outcome::Group { group, created } = outcome else {
        return Err(outcome_error(outcome));
    };
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    Ok(group_response(api, status, &group, Role::Operator).await)
}

async fn dry_run_response(api: &Api, dry_run: DryRun) -> Result<Response, Problem> {
    let Outcome::Group { group, .. } = dry_run.outcome else {
        return Err(outcome_error(dry_run.outcome));
    };
    let mut body = GroupBody::of(&dry_run.view.fleet, &group, &dry_run.counts.members);
    body.taken_by = Some(GroupAgents::of(dry_run.counts.taken_by));
    body.warnings = Some(warnings::of(api, &dry_run.view.fleet, &group).await);
    body.dry_run = Some(true);
    body.would_change = Some(WouldChange::of(dry_run.affected));
    Ok(Json(body).into_response())
}

/// `DELETE /groups/{name}`: deletes a group. Its agents move to the next group that matches them.
pub(crate) async fn delete(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<ChangeQuery>,
    write: WriteRequest,
) -> Result<Response, Problem> {
    let revision = precondition::expected_revision(&write.headers, current_revision(&api, &name))?;
    let name: Arc<str> = Arc::from(name);
    let proposal = Proposal::DeleteGroup(DeleteGroup { name: Arc::clone(&name), revision });
    let dry_run = dry_run::run_if_requested(&api, query, &write, &proposal).await?;
    if let Some(dry_run) = dry_run.filter(|_| query.is_dry_run()) {
        let body = DeleteDryRun { dry_run: true, name, would_change: WouldChange::of(dry_run.affected) };
        return Ok(Json(body).into_response());
    }
    let committed = write.propose(&api, proposal).await?;
    if committed.outcome != Outcome::Done {
        return Err(outcome_error(committed.outcome));
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}
