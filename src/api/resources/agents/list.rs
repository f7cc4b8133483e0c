//! `GET /agents`: lists agents from this node's in-memory index, filtered, sorted and paginated.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_live::index::{AgentIndex, IndexedAgent, Trigrams};
use ampora_live::query::{AgentFilter, Order, SortKey, contains_ignoring_case, reserved_key};
use ampora_live::row::AgentRow;
use ampora_live::state::AgentState;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::Role;
use ampora_raft::selector::{Key, Selector};
use axum::extract::State;
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::faults::FaultCache;
use super::filter::{parse_uids, query_filter, split_list};
use super::past::{self, PastAgentList};
use super::response::{Agent, AgentPresenter};
use super::{authorize_selector, parse_selector};
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::invalid_parameter;
use crate::http::extract::{QueryParams, ReadRequest};
use crate::http::paging::PageKeys;
use crate::http::paging::{ListKind, PageRequest, take};
use crate::http::problem::Problem;

/// The maximum number of label keys in the query parameter `labels`.
const LABELS_MAX: usize = 32;

/// The query of `GET /agents`. An agent is listed if it meets all conditions.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct AgentListQuery {
    /// A selector that can also use the keys `state`, `config`, `group`, `configuration`, `rollout`, `error` and
    /// `text`.
    #[param(format = "ampora-selector", max_length = 4096, example = "state=unhealthy, env=prod")]
    filter: Option<String>,
    /// `uid` (the default), `name`, `state` or `config` (worst first), `group`, `agent_version`, `last_change` or a
    /// label.
    ///
    /// A leading `-` sorts in descending order. An agent whose value changes between two pages may be listed twice or
    /// skipped.
    #[param(pattern = "^-?[^-]", example = "-last_change")]
    sort: Option<String>,
    /// At most 200 instance uids, separated by commas.
    #[param(pattern = "^([0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}(,|$))*$")]
    uids: Option<String>,
    /// `row` returns the short form of each agent.
    #[param(pattern = "^row$", example = "row")]
    fields: Option<String>,
    /// The labels to include in rows: at most 32 keys, separated by commas.
    #[param(example = "env,region")]
    labels: Option<String>,
    /// A selector over labels, such as `env in (prod,staging), !legacy`.
    #[param(format = "ampora-selector", min_length = 1, max_length = 4096, example = "env=prod")]
    selector: Option<String>,
    /// A part of the name, uid, type or version, ignoring case.
    #[param(example = "edge")]
    q: Option<String>,
    /// `connected`, `stale` or `disconnected`.
    #[param(pattern = "^(connected|stale|disconnected)$", example = "connected")]
    state: Option<String>,
    /// The exact name of a group.
    #[param(example = "edge")]
    group: Option<String>,
    /// Lists agents from the history, as they were at this RFC 3339 time. Allows only `limit` and `continue`.
    #[param(format = DateTime, example = "2026-11-24T17:00:00Z")]
    at: Option<String>,
    pub(super) limit: Option<String>,
    pub(super) r#continue: Option<String>,
}

impl AgentListQuery {
    /// Returns the parameters that determine the items and their order, each paired with its JSON pointer for error
    /// responses.
    pub(super) fn criteria(&self) -> [(Option<&str>, &'static str); 8] {
        [
            (self.filter.as_deref(), "/query/filter"),
            (self.sort.as_deref(), "/query/sort"),
            (self.uids.as_deref(), "/query/uids"),
            (self.fields.as_deref(), "/query/fields"),
            (self.selector.as_deref(), "/query/selector"),
            (self.q.as_deref(), "/query/q"),
            (self.state.as_deref(), "/query/state"),
            (self.group.as_deref(), "/query/group"),
        ]
    }
}

/// Current or past agents.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum AgentPage {
    /// Without `at`.
    Current(AgentList),
    /// With `at`.
    Past(PastAgentList),
}

/// A page of agents.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AgentList {
    items: Vec<AgentItem>,
    r#continue: Option<String>,
    applied_index: u64,
    /// The number of agents, if the list is not filtered.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    total: Option<usize>,
}

/// An agent in full, or in its short form if `fields=row` is set.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum AgentItem {
    Full(Box<Agent>),
    Row(Box<AgentRow>),
}

/// The parsed conditions of a list.
struct Criteria {
    role: Role,
    filter: AgentFilter,
    uids: Option<BTreeSet<InstanceUid>>,
    /// The requested selector, if it uses a label name such as `state` that has a special meaning in filters. Any other
    /// selector is merged into `filter`.
    selector: Option<Selector>,
    /// The search text, in lower case.
    text: Option<String>,
    /// The trigrams of `text`.
    trigrams: Trigrams,
    state: Option<AgentState>,
    group: Option<String>,
}

impl Criteria {
    fn parse(query: &AgentListQuery, role: Role) -> Result<Self, Problem> {
        let mut filter = query_filter(query.filter.as_deref(), role)?;
        let selector = query.selector.as_deref().map(|text| parse_selector(text, "/query/selector"));
        let mut selector = selector.transpose()?;
        if let Some(mergeable) = selector.take_if(|selector| reserved_key(selector).is_none()) {
            filter = filter.and(mergeable.expr()).map_err(|rule| invalid_parameter("selector", &rule))?;
        }
        let state = query.state.as_deref().map(|name| {
            let state = AgentState::ALL.iter().copied().find(|state| state.as_str() == name);
            state.ok_or_else(|| invalid_parameter("state", "is connected, stale or disconnected"))
        });
        let text = query.q.as_deref().filter(|q| !q.is_empty()).map(str::to_lowercase);
        let mut trigrams = Trigrams::default();
        trigrams.add(text.as_deref().unwrap_or_default());
        Ok(Self {
            role,
            filter,
            uids: query.uids.as_deref().map(parse_uids).transpose()?,
            selector,
            text,
            trigrams,
            state: state.transpose()?,
            group: query.group.clone(),
        })
    }

    fn is_empty(&self) -> bool {
        self.filter.is_all()
            && self.uids.is_none()
            && self.selector.is_none()
            && self.text.is_none()
            && self.state.is_none()
            && self.group.is_none()
    }

    /// Checks the conditions other than `filter` and `uids`.
    fn meets_other_conditions(&self, agent: &IndexedAgent) -> bool {
        let record = agent.visible_to(self.role);
        let contains = |part: &str| {
            let description = &record.description;
            let texts =
                [&*description.name, &description.agent_type, &description.agent_version, &agent.uid.to_string()];
            texts.iter().any(|text| contains_ignoring_case(text, part))
        };
        agent.trigrams.may_contain(&self.trigrams)
            && self.state.is_none_or(|state| agent.state == state)
            && self.group.as_deref().is_none_or(|group| agent.assignment.group.as_deref() == Some(group))
            && self.selector.as_ref().is_none_or(|selector| selector.matches(record))
            && self.text.as_deref().is_none_or(contains)
    }

    /// Returns the first `limit` matching agents that follow the key `after` in `order`.
    fn find(&self, index: &AgentIndex, order: &Order, after: Option<&SortKey>, limit: usize) -> Vec<Arc<IndexedAgent>> {
        let matches = |agent: &&Arc<IndexedAgent>| self.filter.matches(agent) && self.meets_other_conditions(agent);
        if let Some(uids) = &self.uids {
            let selected = uids.iter().filter_map(|uid| index.agent(*uid));
            order.first(index, selected.filter(matches), after, limit)
        } else if order.is_by_uid() {
            self.filter.first(index, after.map(|key| key.uid), limit, |agent| self.meets_other_conditions(agent))
        } else {
            order.first(index, index.agents(None).filter(matches), after, limit)
        }
    }
}

/// `GET /agents`.
pub(crate) async fn list(
    State(api): State<Api>,
    QueryParams(query): QueryParams<AgentListQuery>,
    reader: ReadRequest,
) -> Result<(Option<Extension<PageKeys>>, Json<AgentPage>), Problem> {
    let role = reader.caller.role;
    authorize_selector(query.selector.as_deref(), role)?;
    if let Some(at) = query.at.as_deref() {
        return Ok((None, Json(AgentPage::Past(past::list(&api, &query, at).await?))));
    }
    let (keys, list) = list_current(&api, &query, role).await?;
    Ok((Some(Extension(keys)), Json(AgentPage::Current(list))))
}

async fn list_current(api: &Api, query: &AgentListQuery, role: Role) -> Result<(PageKeys, AgentList), Problem> {
    let criteria = Criteria::parse(query, role)?;
    let order = Order::parse(query.sort.as_deref().unwrap_or("uid"), role);
    let order = order.ok_or_else(|| invalid_parameter("sort", "is a key such as name, state or -last_change"))?;
    if query.fields.as_deref().is_some_and(|fields| fields != "row") {
        return Err(invalid_parameter("fields", "can only be `row`"));
    }
    let labels = split_list(query.labels.as_deref(), "labels", LABELS_MAX)?;
    let page = PageRequest::new(ListKind::Agents, query.limit.as_deref(), &query.criteria().map(|(value, _)| value))?;
    let after = page.after(query.r#continue.as_deref())?;
    let after = after.map(|key| SortKey::from_bytes(&key).ok_or_else(|| page.invalid_token())).transpose()?;
    let is_unfiltered = criteria.is_empty() && query.selector.is_none();
    let scan = api.scan(move |index| {
        let found = criteria.find(&index, &order, after.as_ref(), page.limit + 1);
        let key_of = |agent: &Arc<IndexedAgent>| order.key(agent);
        let (agents, next_token) = take(found.into_iter(), &page, |agent| key_of(agent).to_bytes());
        let keys = agents.iter().map(key_of).map(|key| (key.to_ordered_bytes(), key.to_bytes())).collect();
        (agents, next_token, keys, index)
    });
    let (agents, next_token, keys, index) = scan.await?;
    let view = View::from(&*index);
    let mut presenter = AgentPresenter::new(api, &view);
    let records: Vec<_> = agents.iter().map(|agent| Arc::clone(&agent.record)).collect();
    presenter.fetch_live_details(&records).await;
    let items = agents.iter().map(|agent| {
        if query.fields.is_none() {
            let full = presenter.agent_in_state(&agent.record, agent.state);
            return AgentItem::Full(Box::new(full.redacted_for(role)));
        }
        let mut row = AgentRow::of(agent, role, api.state::<FaultCache>().get(&agent.record));
        row.last_seen = Some(presenter.last_seen(&agent.record).0);
        row.labels.extend(labels.iter().filter_map(|key| {
            let value = Key::named(key).value(agent.visible_to(role))??;
            Some(((*key).to_owned(), value.to_owned()))
        }));
        AgentItem::Row(Box::new(row))
    });
    let list = AgentList {
        items: items.collect(),
        r#continue: next_token,
        applied_index: index.applied_index,
        total: is_unfiltered.then(|| index.total()),
    };
    Ok((PageKeys { page, keys }, list))
}
