//! Counts the recipients of a dispatch, for `dry_run` and `max_affected`.

use ampora_raft::fleet::can_take;
use ampora_raft::proposal::CreateDispatch;
use ampora_raft::records::Target;
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::Api;
use crate::api::agents::STRIDE;
use crate::api::groups::dry_run::ChangeQuery;
use crate::api::problem::{Code, Problem};

/// The result of a dry run of a dispatch.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DispatchDryRun {
    /// Always true.
    dry_run: bool,
    /// The number of agents that would receive the instruction, now or when they connect.
    eligible: usize,
    /// Matching agents that would not receive the instruction.
    skipped: Vec<SkippedAgents>,
}

/// Agents that would not get the instruction.
#[derive(Debug, Serialize, ToSchema)]
struct SkippedAgents {
    count: usize,
    /// `lacks_capability`.
    reason: &'static str,
}

/// Counts the recipients of a dispatch if `dry_run` or `max_affected` is set.
///
/// # Errors
///
/// Returns 409 `too_many_affected` if they exceed `max_affected`.
pub(super) async fn count_if_requested(
    api: &Api,
    query: ChangeQuery,
    dispatch: &CreateDispatch,
) -> Result<Option<DispatchDryRun>, Problem> {
    if !query.is_dry_run() && query.max().is_none() {
        return Ok(None);
    }
    let (eligible, lacking) = count(api, dispatch).await;
    match query.max() {
        Some(max) if eligible > max => Err(Problem::at(
            Code::TooManyAffected,
            "/max_affected",
            format_args!("{eligible} agents would get this, {max} are allowed"),
        )),
        Some(_) | None => Ok(Some(DispatchDryRun {
            dry_run: true,
            eligible,
            skipped: (lacking > 0)
                .then_some(SkippedAgents {
                    count: lacking,
                    reason: "lacks_capability",
                })
                .into_iter()
                .collect(),
        })),
    }
}

/// Counts the matching agents with and without the required capability.
async fn count(api: &Api, dispatch: &CreateDispatch) -> (usize, usize) {
    let view = api.backend.view();
    let is_capable = |agent| can_take(agent, &dispatch.action, dispatch.requires);
    let selector = match &dispatch.target {
        Target::Agent(uid) => {
            let agent = view.fleet.agent(*uid);
            let is_able = agent.is_some_and(|agent| is_capable(agent));
            return (usize::from(is_able), usize::from(!is_able));
        }
        Target::Selector(selector) => selector,
    };
    let search = view.fleet.search(Some(selector));
    let (mut eligible, mut lacking, mut after) = (0, 0, None);
    loop {
        let stride = search.stride(after, STRIDE);
        let able = stride
            .agents
            .iter()
            .filter(|agent| is_capable(agent))
            .count();
        eligible += able;
        lacking += stride.agents.len() - able;
        if stride.next.is_none() {
            return (eligible, lacking);
        }
        after = stride.next;
        tokio::task::yield_now().await;
    }
}
