//! `GET /agents`: lists agents from this node's in-memory index, filtered, sorted and paginated.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::agents::{AgentItem, AgentList, AgentListQuery, AgentPage, AgentState, LIST_AGENTS};
use ampora_changes::names::parse_selector;
use ampora_fleet::records::Role;
use ampora_fleet::selector::{Key, Selector};
use ampora_ids::InstanceUid;
use ampora_index::index::{AgentIndex, IndexedAgent, Trigrams};
use ampora_index::query::{AgentFilter, Column, Order, SortKey, contains_ignoring_case};
use ampora_index::row::{agent_row, revision_number};
use axum::extract::State;
use axum::{Extension, Json};

use super::faults::FaultCache;
use super::filter::{parse_uids, query_filter, split_list};
use super::response::AgentPresenter;
use super::{authorize_selector, past};
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::{QueryParams, ReadRequest, invalid_parameter};
use crate::http::paging::{PageKey, PageKeys, PageRequest};
use crate::http::problem::Problem;

/// The maximum number of label keys in the query parameter `labels`.
const LABELS_MAX: usize = 32;

/// Returns the parameters that determine the items and their order, each paired with its JSON pointer for error
/// responses.
pub(super) fn criteria_parameters(query: &AgentListQuery) -> [(Option<&str>, &'static str); 8] {
    [
        (query.filter.as_deref(), "/query/filter"),
        (query.sort.as_deref(), "/query/sort"),
        (query.uids.as_deref(), "/query/uids"),
        (query.fields.as_deref(), "/query/fields"),
        (query.selector.as_deref(), "/query/selector"),
        (query.text.as_deref(), "/query/text"),
        (query.state.as_deref(), "/query/state"),
        (query.group.as_deref(), "/query/group"),
    ]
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
        if let Some(mergeable) = selector.take_if(|selector| selector.reserved_key().is_none()) {
            filter = filter.and(mergeable.expr()).map_err(|rule| invalid_parameter("selector", &rule))?;
        }
        let state = query.state.as_deref().map(|name| {
            AgentState::named(name).ok_or_else(|| invalid_parameter("state", "is connected, stale or disconnected"))
        });
        let text = query.text.as_deref().filter(|text| !text.is_empty()).map(str::to_lowercase);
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
                [description.name(), description.agent_type(), description.agent_version(), &agent.uid().to_string()];
            texts.iter().any(|text| contains_ignoring_case(text, part))
        };
        agent.trigrams.may_contain(&self.trigrams)
            && self.state.is_none_or(|state| agent.state == state)
            && self.group.as_deref().is_none_or(|group| agent.assignment.group.as_deref() == Some(group))
            && self.selector.as_ref().is_none_or(|selector| selector.matches(record))
            && self.text.as_deref().is_none_or(contains)
    }

    /// Returns the first `limit` matching agents that follow the key `after` in `order`.
    fn find(&self, index: &AgentIndex, order: &Order, after: Option<&SortKey>, limit: usize) -> Vec<IndexedAgent> {
        let matches_all = self.is_empty();
        let matches =
            |agent: &&IndexedAgent| matches_all || self.filter.matches(agent) && self.meets_other_conditions(agent);
        if let Some(uids) = &self.uids {
            let selected = uids.iter().filter_map(|uid| index.agent(*uid));
            order.first(index, selected.filter(matches), after, limit)
        } else if order.is_by_uid() {
            self.filter.first(index, after.map(|key| key.uid), limit, |agent| self.meets_other_conditions(agent))
        } else {
            order.first(index, index.unordered().filter(matches), after, limit)
        }
    }
}

/// `GET /agents`.
pub(super) async fn list(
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
    let sort = query.sort.as_deref().unwrap_or("uid");
    Column::named(sort.trim_start_matches('-')).check().map_err(|rule| invalid_parameter("sort", rule))?;
    let order = Order::parse(sort, role);
    let order = order.ok_or_else(|| invalid_parameter("sort", "is a key such as name, state or -last_change"))?;
    if query.fields.as_deref().is_some_and(|fields| fields != "row") {
        return Err(invalid_parameter("fields", "can only be `row`"));
    }
    let labels = split_list(query.labels.as_deref(), "labels", LABELS_MAX)?;
    let page = PageRequest::new(
        LIST_AGENTS.signature.path,
        query.limit.as_deref(),
        &criteria_parameters(query).map(|(value, _)| value),
    )?;
    let after: Option<SortKey> = page.after(query.r#continue.as_deref())?;
    let is_unfiltered = criteria.is_empty() && query.selector.is_none();
    let scan = api.scan(move |index| {
        let found = criteria.find(&index, &order, after.as_ref(), page.limit + 1);
        let key_of = |agent: &IndexedAgent| order.key(agent);
        let (agents, next_token) = page.take(found.into_iter(), |agent| key_of(agent).to_bytes());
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
            return AgentItem::Full(Box::new(presenter.agent_in_state(&agent.record, agent.state, role)));
        }
        let component = api.state::<FaultCache>().get(&agent.record);
        let mut row = agent_row(agent, role, component, revision_number(&view.fleet, agent));
        row.last_seen = Some(presenter.last_seen(&agent.record).time);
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
        incomplete: None,
    };
    Ok((PageKeys { page, keys }, list))
}

impl PageKey for SortKey {
    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_bytes(bytes)
    }
}
