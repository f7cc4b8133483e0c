//! `GET /groups/{name}/preview`: lists the members and affected agents of a current or proposed
//! group, without changing anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Assign, Origin, PutGroup};
use ampora_raft::records::{AgentRecord, Group, Pace};
use ampora_view::redact;
use axum::Json;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::counts::{OverlapCounts, agent_would_change, is_outdated};
use super::render::GroupChange;
use super::response::{GroupAgents, GroupVersion};
use super::scan::AgentScan;
use super::{dry_run, warnings};
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{PathParams, QueryParams, ReadRequest};
use crate::http::paging::{ListKind, PageRequest};
use crate::http::problem::{Code, Problem};
use crate::http::reject::{outcome_error, validate_name};
use crate::resources::agents::filter::parse_group_selector;
use crate::resources::secret_guessing;

/// The proposed change and the pagination parameters.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct PreviewQuery {
    /// The proposed selector.
    #[param(format = "ampora-selector", example = "env=prod")]
    selector: Option<String>,
    /// The proposed priority.
    priority: Option<i32>,
    /// The proposed assignment as `NAME` or `NAME@VERSION`; empty to remove the assignment.
    #[param(pattern = "^([a-z0-9][a-z0-9._-]{0,62}(@[1-9][0-9]{0,8})?)?$", example = "edge@1")]
    configuration: Option<String>,
    limit: Option<String>,
    r#continue: Option<String>,
}

impl PreviewQuery {
    /// Returns the proposed change, or `None` to preview the current group. `exists` is whether the group `name`
    /// exists already.
    fn proposed_change(&self, name: &Arc<str>, exists: bool) -> Result<Option<PutGroup>, Problem> {
        let is_change = self.selector.is_some() || self.priority.is_some() || self.configuration.is_some();
        if !is_change {
            return Ok(None);
        }
        let selector = self.selector.as_deref();
        Ok(Some(PutGroup {
            name: Arc::clone(name),
            revision: None,
            selector: selector.map(|text| parse_group_selector(text, "/query/selector")).transpose()?,
            priority: self.priority,
            assign: self.configuration.as_deref().map_or(Ok(Assign::Keep), parse_assignment)?,
            pace: (!exists).then_some(Pace::SlowStart),
            rendered: None,
        }))
    }
}

/// Parses `NAME` or `NAME@VERSION`. An empty string removes the assignment.
fn parse_assignment(text: &str) -> Result<Assign, Problem> {
    if text.is_empty() {
        return Ok(Assign::Nothing);
    }
    let (name, version) = match text.split_once('@') {
        None => (text, None),
        Some((name, version)) => {
            let number = version.parse::<u32>().map_err(|_| {
                Problem::at(
                    Code::InvalidParameter,
                    "/query/configuration",
                    "configuration must be NAME or NAME@VERSION",
                )
            })?;
            (name, Some(number))
        }
    };
    Ok(Assign::Version { configuration: Arc::from(name), version })
}

/// A page of a group's members and affected agents, in UID order.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = GroupPreview)]
pub(crate) struct Preview {
    applied_index: u64,
    r#continue: Option<String>,
    /// The number of disconnected agents that would change, in addition to `would_change`.
    disconnected: usize,
    items: Vec<PreviewAgent>,
    /// The number of members.
    matched: usize,
    name: Arc<str>,
    /// Other groups that contain agents matching the selector, largest overlap first.
    taken_by: Vec<GroupAgents>,
    warnings: Vec<String>,
    /// Connected agents that would change.
    would_change: usize,
}

/// An agent in a group preview.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PreviewAgent {
    /// Whether the agent's configuration would change.
    changes: bool,
    /// The agent's current target version.
    from: Option<GroupVersion>,
    /// The agent's current group.
    group: Option<Arc<str>>,
    #[schema(value_type = String, format = "uuid")]
    instance_uid: InstanceUid,
    /// Whether the agent belongs to the previewed group.
    matches: bool,
    name: Arc<str>,
    /// The agent's target version after the change.
    to: Option<GroupVersion>,
}

/// The fleet before and after a proposed change.
struct FleetComparison {
    before: Fleet,
    after: Fleet,
    /// The name of the previewed group.
    name: Arc<str>,
    /// Whether the query proposes a change. If not, `before` and `after` are equal.
    is_change: bool,
}

impl FleetComparison {
    /// Returns whether the agent belongs to the group, and whether it would change.
    fn classify(&self, record: &AgentRecord) -> (bool, bool) {
        let desired = self.after.desired(record);
        let group = desired.group.as_deref();
        let is_member = group.is_some_and(|group| group.name == self.name);
        let is_affected = if self.is_change {
            agent_would_change(&self.before, &self.after, record)
        } else {
            is_member && is_outdated(&self.after, &desired, record)
        };
        (is_member, is_affected)
    }

    /// Builds the list item for an agent from the result of [`Self::classify`].
    fn item(&self, record: &AgentRecord, (is_member, is_affected): (bool, bool)) -> PreviewAgent {
        let (old, new) = (self.before.desired(record), self.after.desired(record));
        let version = |fleet: &Fleet, group: Option<&Group>| {
            group.and_then(|group| fleet.target_version(group)).map(GroupVersion::of)
        };
        PreviewAgent {
            changes: is_affected,
            from: version(&self.before, old.group.as_deref()),
            group: old.group.as_ref().map(|group| group.name.clone()),
            instance_uid: record.uid,
            matches: is_member,
            name: redact::shared(&record.description.name),
            to: version(&self.after, new.group.as_deref()),
        }
    }
}

/// `GET /groups/{name}/preview`.
pub(crate) async fn preview(
    State(api): State<Api>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<PreviewQuery>,
    reader: ReadRequest,
) -> Result<Json<Preview>, Problem> {
    let name = validate_name(&name)?;
    let priority = query.priority.map(|priority| priority.to_string());
    let page = PageRequest::new(
        ListKind::Preview,
        query.limit.as_deref(),
        &[Some(&name), query.selector.as_deref(), priority.as_deref(), query.configuration.as_deref()],
    )?;
    let after_uid = page
        .after(query.r#continue.as_deref())?
        .map(|key| InstanceUid::from_slice(&key).map_err(|_| page.invalid_token()))
        .transpose()?;
    let view = api.backend.view();
    let (selector, role) = (query.selector.as_deref(), reader.caller.role);
    secret_guessing::authorize(&view.fleet, selector, role, "/query/selector").await?;
    let fleets = compare_fleets(&api, &view, &query, &name).await?;
    let (mut matched, mut would_change, mut disconnected) = (0, 0, 0);
    let mut items = Vec::new();
    let (mut last_uid, mut has_more) = (None, false);
    let mut scan = AgentScan::of_change(&fleets.before, &fleets.after, Some(&name));
    let mut overlap = OverlapCounts::default();
    let group = fleets.after.group(&name);
    while let Some(agents) = scan.next().await {
        for record in agents {
            let (is_member, is_affected) = fleets.classify(record);
            if !is_member && group.is_some_and(|group| group.selector.matches(record)) {
                overlap.add(&name, &fleets.after.desired(record));
            }
            matched += usize::from(is_member);
            let is_connected = fleets.before.session_valid(record);
            would_change += usize::from(is_affected && is_connected);
            disconnected += usize::from(is_affected && !is_connected);
            let is_listed = (is_member || is_affected) && after_uid.is_none_or(|uid| record.uid > uid);
            if !is_listed {
                continue;
            }
            if items.len() < page.limit {
                items.push(fleets.item(record, (is_member, is_affected)));
                last_uid = Some(record.uid);
            } else {
                has_more = true;
            }
        }
    }
    let warnings = match group {
        Some(group) => warnings::of(&api, &fleets.after, group).await,
        None => Vec::new(),
    };
    Ok(Json(Preview {
        applied_index: view.applied_index,
        r#continue: last_uid.filter(|_| has_more).map(|uid| page.token(uid.as_bytes())),
        disconnected,
        items,
        matched,
        name,
        taken_by: GroupAgents::of(overlap),
        warnings,
        would_change,
    }))
}

/// Applies the change in the query, if any, to a copy of the fleet, and returns both states.
async fn compare_fleets(
    api: &Api,
    view: &View,
    query: &PreviewQuery,
    name: &Arc<str>,
) -> Result<FleetComparison, Problem> {
    let exists = view.fleet.group(name).is_some();
    let Some(group) = query.proposed_change(name, exists)? else {
        if !exists {
            let detail = format_args!("there is no group {name:?}: specify a selector to preview it");
            return Err(Problem::new(Code::GroupNotFound, detail));
        }
        return Ok(FleetComparison {
            before: view.fleet.clone(),
            after: view.fleet.clone(),
            name: Arc::clone(name),
            is_change: false,
        });
    };
    let origin = Origin { actor: Arc::from("preview"), request_id: Arc::from(""), idempotency: None };
    let change = GroupChange { group, variables: None };
    let prepared = change.prepare(api, &view.fleet, &BTreeMap::new()).await?;
    let (after, outcome) = dry_run::apply_to_copy(api, view, origin, &prepared.proposal)?;
    if !matches!(outcome, Outcome::Group { .. }) {
        return Err(outcome_error(outcome));
    }
    Ok(FleetComparison { before: view.fleet.clone(), after: after.fleet, name: Arc::clone(name), is_change: true })
}
