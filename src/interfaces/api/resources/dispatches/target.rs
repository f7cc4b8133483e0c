//! Parses the target of a new dispatch and finds the agents that it selects.
//!
//! If the target is a fixed set of agents, further proposals add them to the dispatch after it has been created.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_api_types::dispatches::{NewTarget, UidText};
use ampora_changes::names::parse_selector;
use ampora_changes::scan::STRIDE;
use ampora_fleet::bulk::FIRST_BATCH;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{DispatchMove, MoveDispatch};
use ampora_fleet::records::{Bulk, BulkProgress, Dispatch, DispatchState, Role, Selection, Target};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::limits::DELIVERIES_PER_ENTRY_MAX;
use ampora_ids::{DispatchId, InstanceUid};
use ampora_index::index::IndexedAgent;
use futures_util::future::try_join_all;

use super::recipients::Recipients;
use crate::Api;
use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};
use crate::resources::agents::filter::parse_filter;

/// Maximum number of UIDs in `agents`.
const AGENTS_MAX: usize = 10_000;

/// Maximum number of UIDs in `except`.
const EXCEPT_MAX: usize = 1_000;

/// The number of proposals that are submitted concurrently when adding agents, so that they share a Raft log write.
const CONCURRENT_ADDS: usize = 16;

/// Maximum number of attempts to add one chunk of agents. If the fleet is at its limit of deliveries, each attempt
/// evicts about 250 old deliveries to make room.
const ADD_ATTEMPTS: usize = 8;

/// How a request chooses its agents.
pub(super) enum TargetChoice {
    One(InstanceUid),
    Many(Selection),
}

/// Parses the target, and returns it with the distinct agents that it currently selects.
///
/// # Errors
///
/// Returns 422 for an invalid uid, selector or filter, for too many uids, and for an invalid combination of
/// fields.
pub(super) async fn resolve(target: NewTarget, api: &Api) -> Result<(TargetChoice, Vec<InstanceUid>), Problem> {
    match (target.agent, target.selector, target.agents, target.filter, target.except) {
        (Some(text), None, None, None, None) => {
            let uid = parse_uid(&text, "/target/agent")?;
            Ok((TargetChoice::One(uid), vec![uid]))
        }
        (None, Some(text), None, None, None) => {
            let selector = parse_selector(&text, "/target/selector")?;
            let chosen = matching_agents(api, &selector).await;
            Ok((TargetChoice::Many(Selection::Selector(selector)), chosen))
        }
        (None, None, Some(texts), None, None) => {
            let chosen = parse_uids(&texts, AGENTS_MAX, "/target/agents")?;
            Ok((TargetChoice::Many(Selection::Agents), Vec::from_iter(chosen)))
        }
        (None, None, None, Some(text), except) => {
            let except = parse_uids(&except.unwrap_or_default(), EXCEPT_MAX, "/target/except")?;
            // Only operators and administrators can create dispatches, and filters work the same for both roles.
            let filter = parse_filter(Some(&text), "/target/filter", Role::Operator)?;
            let scan = api.scan(move |index| {
                let agents = index.first(None, None, usize::MAX, |agent| filter.matches(agent));
                agents.into_iter().map(IndexedAgent::uid).collect::<Vec<_>>()
            });
            let mut chosen = scan.await?;
            chosen.retain(|uid| !except.contains(uid));
            let selection = Selection::Filter {
                text: text.into(),
                excluded_count: u32::try_from(except.len()).unwrap_or(u32::MAX),
            };
            Ok((TargetChoice::Many(selection), chosen))
        }
        _ => Err(Problem::at(
            Code::ValidationFailed,
            "/target",
            "target must have one of agent, selector, agents and filter; except belongs to filter",
        )),
    }
}

impl TargetChoice {
    /// Returns `true` if the dispatch waits for agents that are not connected.
    pub(super) fn waits_for_offline(&self) -> bool {
        matches!(self, Self::One(_) | Self::Many(Selection::Selector(_)))
    }

    /// Builds the target of the proposal. The dispatch is sent in batches if `is_paced` is `true` and there are
    /// more than `FIRST_BATCH` recipients.
    pub(super) fn into_target(self, recipients: &Recipients, is_paced: bool) -> Target {
        let eligible = u32::try_from(recipients.agents.len()).unwrap_or(u32::MAX);
        let in_batches = is_paced && eligible > FIRST_BATCH;
        match self {
            Self::One(uid) => Target::Agent(uid),
            Self::Many(Selection::Selector(selector)) if !in_batches => Target::Selector(selector),
            Self::Many(selection) => Target::Bulk(Box::new(Bulk {
                selection,
                eligible,
                offline: recipients.offline,
                incapable: recipients.incapable,
                in_batches,
                progress: BulkProgress::default(),
            })),
        }
    }
}

fn parse_uid(text: &str, pointer: &str) -> Result<InstanceUid, Problem> {
    InstanceUid::parse_str(text)
        .map_err(|_| Problem::at(Code::ValidationFailed, pointer, "the agent UID must be a UUID"))
}

fn parse_uids(texts: &[UidText], max: usize, pointer: &str) -> Result<BTreeSet<InstanceUid>, Problem> {
    if texts.len() > max {
        let detail = format_args!("the list has more than {max} uids");
        return Err(Problem::at(Code::ValidationFailed, pointer, detail));
    }
    let texts = texts.iter().enumerate();
    texts.map(|(index, text)| parse_uid(&text.0, &format!("{pointer}/{index}"))).collect()
}

/// Returns the UIDs of the agents that match `selector`. Yields to the runtime regularly during the search.
async fn matching_agents(api: &Api, selector: &Selector) -> Vec<InstanceUid> {
    let view = api.backend.view();
    let search = view.fleet.search(Some(selector));
    let mut found = Vec::new();
    let mut after = None;
    loop {
        let step = search.step(after, STRIDE);
        found.extend(step.agents.iter().map(|agent| agent.uid));
        after = step.next;
        if after.is_none() {
            return found;
        }
        tokio::task::yield_now().await;
    }
}

/// Adds a fixed set of agents to a dispatch, and returns the updated dispatch.
///
/// Does nothing if the dispatch targets one agent or a selector. A retry with the same idempotency key resumes an
/// interrupted request, and adds nothing if the request had finished.
///
/// # Errors
///
/// Fails if a proposal is rejected or its commit is not confirmed. The dispatch then reaches no agent, because it
/// starts only once all agents are added. The exception is a last proposal that took effect despite the error.
pub(super) async fn add_agents(
    api: &Api,
    write: &WriteRequest,
    created: Arc<Dispatch>,
    agents: &[InstanceUid],
) -> Result<Arc<Dispatch>, Problem> {
    if created.target.bulk().is_none() || created.target.selector().is_some() {
        return Ok(created);
    }
    let current_dispatch = || Arc::clone(api.backend.view().fleet.dispatch(created.id).unwrap_or(&created));
    for chunk in agents.chunks(DELIVERIES_PER_ENTRY_MAX * CONCURRENT_ADDS) {
        if !matches!(current_dispatch().state, DispatchState::Expanding { .. }) {
            break;
        }
        let steps = chunk.chunks(DELIVERIES_PER_ENTRY_MAX);
        try_join_all(steps.map(|step| propose_add(api, write, created.id, step))).await?;
    }
    Ok(current_dispatch())
}

/// Proposes adding `agents` to a dispatch, and repeats the proposal while the fleet is making room for them.
async fn propose_add(
    api: &Api,
    write: &WriteRequest,
    dispatch: DispatchId,
    agents: &[InstanceUid],
) -> Result<(), Problem> {
    for _ in 0..ADD_ATTEMPTS {
        let to = DispatchMove::Add(agents.to_vec());
        match write.propose_step(api, MoveDispatch { dispatch, to }).await? {
            Ok(added) if added.more => {}
            // `CursorMoved` is not an error: the dispatch already has all its agents, or was cancelled.
            Ok(_) | Err(Rejection::CursorMoved) => return Ok(()),
            Err(rejection) => return Err(rejection.into()),
        }
    }
    Err(Problem::new(Code::Overloaded, "there is no room for more deliveries"))
}
