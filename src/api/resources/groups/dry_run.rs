//! Implements `dry_run` and `max_affected` by applying a proposal to a local copy of the fleet.

use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Entry, Origin, Proposal};
use serde::Deserialize;
use utoipa::IntoParams;

use super::counts::{self, AffectedAgents, GroupCounts};
use crate::Api;
use crate::http::backend::View;
use crate::http::extract::WriteRequest;
use crate::http::problem::{Code, Problem};
use crate::http::reject::outcome_error;

/// Query parameters that preview or limit a change.
#[derive(Clone, Copy, Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChangeQuery {
    /// Reports the affected agents without changing anything.
    dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    max_affected: Option<usize>,
}

impl ChangeQuery {
    /// Returns whether a dry run is requested.
    pub(crate) fn is_dry_run(self) -> bool {
        self.dry_run == Some(true)
    }

    /// Returns the maximum number of agents that may change.
    pub(crate) fn max_affected(self) -> Option<usize> {
        self.max_affected
    }

    /// Returns 409 `too_many_affected` if `agents` exceeds the limit.
    pub(crate) fn check(self, agents: usize) -> Result<(), Problem> {
        match self.max_affected {
            Some(max) if agents > max => Err(Problem::at(
                Code::TooManyAffected,
                "/max_affected",
                format_args!("{agents} agents would change, {max} are allowed"),
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Sets the limit to `max_affected` from the request body, unless the query has a lower limit.
    pub(crate) fn with_max_affected(self, max_affected: Option<usize>) -> ChangeQuery {
        ChangeQuery { max_affected: self.max_affected.into_iter().chain(max_affected).min(), ..self }
    }
}

/// The result of applying a proposal to a copy of the fleet.
pub(crate) struct DryRun {
    /// The fleet after the proposal.
    pub(crate) view: View,
    /// The outcome of applying the proposal.
    pub(crate) outcome: Outcome,
    /// The affected agents.
    pub(crate) affected: AffectedAgents,
    /// The counts of the group in `outcome`; empty if the outcome is not a group.
    pub(super) counts: GroupCounts,
}

/// Performs a dry run if `dry_run` or `max_affected` is set.
///
/// The limit is checked before the proposal is submitted, so it does not count agents that connect
/// in between.
///
/// # Errors
///
/// Fails if the proposal would be rejected, or with 409 `too_many_affected`.
pub(crate) async fn run_if_requested(
    api: &Api,
    query: ChangeQuery,
    write: &WriteRequest,
    proposal: &Proposal,
) -> Result<Option<DryRun>, Problem> {
    run_on_view(api, &api.backend.view(), query, write, proposal).await
}

/// Like [`run_if_requested`], but starts from `view`, the state from which the proposal was prepared.
pub(crate) async fn run_on_view(
    api: &Api,
    view: &View,
    query: ChangeQuery,
    write: &WriteRequest,
    proposal: &Proposal,
) -> Result<Option<DryRun>, Problem> {
    if !query.is_dry_run() && query.max_affected.is_none() {
        return Ok(None);
    }
    let origin = write.step_origin();
    let dry_run = run(api, view, origin, proposal).await?;
    query.check(dry_run.affected.connected)?;
    Ok(Some(dry_run))
}

/// Applies a proposal to a copy of `view` and finds the affected agents.
///
/// # Errors
///
/// Fails if the proposal would be rejected.
pub(super) async fn run(api: &Api, view: &View, origin: Origin, proposal: &Proposal) -> Result<DryRun, Problem> {
    let (after, outcome) = apply_to_copy(api, view, origin, proposal)?;
    let group = if let Outcome::Group { group, .. } = &outcome { Some(&**group) } else { None };
    let (affected, counts) = counts::of_change(&view.fleet, &after.fleet, group).await;
    Ok(DryRun { view: after, outcome, affected, counts })
}

/// Applies a proposal to a copy of `view`, and returns the copy and the outcome.
///
/// # Errors
///
/// Fails if the proposal would be rejected.
pub(crate) fn apply_to_copy(
    api: &Api,
    view: &View,
    origin: Origin,
    proposal: &Proposal,
) -> Result<(View, Outcome), Problem> {
    let mut copy = view.clone();
    let now = api.backend.now();
    let entry = Entry { time_ms: now.fleet_ms, wall_ms: now.wall_ms, origin, proposal: proposal.clone() };
    let applied = copy.fleet.apply(view.applied_index.saturating_add(1), &entry);
    if matches!(applied.outcome, Outcome::Rejected(_)) {
        return Err(outcome_error(applied.outcome));
    }
    Ok((copy, applied.outcome))
}
