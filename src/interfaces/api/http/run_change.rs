//! Runs a change: plans it, and then proposes it or requests its approval, unless the request is a dry run.
//!
//! The *basis* of a change is the Raft log index of the state from which it was planned. The fleet rejects a change as
//! outdated if another has been applied since then. Teams plan at the same time, so a change gets a later basis if the
//! changes in between affect only other teams, and is otherwise planned again.
//! See `docs/adr/2027-01-02-work-of-callers.md`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use ampora_api_types::change_requests::{ChangeRequest, SHOW_CHANGE_REQUEST};
use ampora_api_types::changes::Effect;
use ampora_base::tasks::Requester;
use ampora_changes::members::GroupCounts;
use ampora_changes::versions::{is_stored, staging_proposals};
use ampora_changes::{ChangeContext, ChangeError, Planned, RequestedChange};
use ampora_fleet::outcome::{ApprovalRejection, Changed, Outcome, Rejection};
use ampora_fleet::proposal::{Change, Proposal, RequestChange};
use ampora_fleet::records::Role;
use ampora_fleet::state::Fleet;
use ampora_ids::{ChangeRequestId, ConfigHash};
use ampora_proto::config::Files;
use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::approval::describe_change_request;
use super::backend::View;
use super::extract::WriteRequest;
use super::problem::{Code, Problem};
use super::reject::unknown_group;
use super::validation::{try_for_approver, try_in_collectors};
use crate::Api;

/// How often a change is planned, and how often one plan is proposed, before the caller is asked to retry.
const ATTEMPTS_MAX: usize = 8;

/// The note in the answer to a repeated request, whose effect is no longer known.
const REPEATED_NOTE: &str = "an earlier attempt of this request has made the change, so its effect is not shown";

/// A request that can be planned from any state of the fleet.
pub(crate) trait Plannable: Sync {
    /// The part of the answer that only planning knows.
    type Report: Send;

    /// See [`RequestedChange::needs_basis`].
    fn needs_basis(&self) -> bool {
        true
    }

    /// Plans the request from `view`.
    fn plan(
        &self,
        context: &ChangeContext<'_>,
        view: &View,
    ) -> impl Future<Output = Result<(Planned, Self::Report), Problem>> + Send;
}

impl Plannable for RequestedChange {
    type Report = ();

    fn needs_basis(&self) -> bool {
        RequestedChange::needs_basis(self)
    }

    async fn plan(&self, context: &ChangeContext<'_>, view: &View) -> Result<(Planned, ()), Problem> {
        let planned = context.plan(view, self.clone()).await.map_err(|error| refusal(view, error))?;
        Ok((planned, ()))
    }
}

/// Converts an error of planning. If a group does not exist, the problem suggests a similar one in `view`.
fn refusal(view: &View, error: ChangeError) -> Problem {
    if let ChangeError::InGroup { error, .. } = error {
        refusal(view, *error)
    } else if let ChangeError::Rejected(Rejection::UnknownGroup(name)) = &error {
        unknown_group(&view.fleet, name)
    } else {
        error.into()
    }
}

/// The result of [`run_change`].
pub(crate) enum ChangeOutcome<R> {
    /// The change was only tried on a copy of the fleet.
    DryRun(Box<Planned>, R),
    /// The change has taken effect.
    Applied(Box<AppliedChange<R>>),
}

/// A change that has taken effect.
pub(crate) struct AppliedChange<R> {
    pub(crate) outcome: Changed,
    pub(crate) effect: Effect,
    /// See [`Planned::counts`].
    pub(crate) counts: Option<GroupCounts>,
    /// `None` if an earlier request with the same idempotency key made the change.
    pub(crate) report: Option<R>,
}

/// The reason why a change has not been made. As the error of a handler, it becomes the response.
pub(crate) enum NotApplied {
    /// The change was refused, or has failed.
    Failed(Problem),
    /// The change needs approval, and is stored in this request.
    Requested(Box<ChangeRequest>),
}

impl<E: Into<Problem>> From<E> for NotApplied {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl IntoResponse for NotApplied {
    fn into_response(self) -> Response {
        match self {
            Self::Failed(problem) => problem.into_response(),
            Self::Requested(request) => {
                let location = [(header::LOCATION, SHOW_CHANGE_REQUEST.at([&request.id]).request.path)];
                (StatusCode::ACCEPTED, location, Json(request)).into_response()
            }
        }
    }
}

/// Lets a node propose one change at a time, so that its changes do not make each other outdated.
#[derive(Default)]
struct ChangeLock(Mutex<()>);

/// Lets a team plan and propose one change at a time. The callers without a team share one turn.
#[derive(Default)]
struct TeamTurn(Mutex<()>);

/// Must be held to propose a change of a team. A caller without a team holds it while it plans a change for that team
/// again, so that the team cannot keep that change outdated.
#[derive(Default)]
struct TeamLock(Arc<Mutex<()>>);

impl TeamLock {
    async fn acquire(api: &Api) -> OwnedMutexGuard<()> {
        Arc::clone(&api.state::<Self>().0).lock_owned().await
    }
}

/// Plans a request, and proposes it unless `is_dry_run` is set.
///
/// # Errors
///
/// Fails if the change is refused, needs approval or cannot be committed. Returns 503 if concurrent changes make it
/// outdated too often.
pub(crate) async fn run_change<P: Plannable>(
    api: &Api,
    write: &WriteRequest,
    request: &P,
    is_dry_run: bool,
) -> Result<ChangeOutcome<P::Report>, NotApplied> {
    if is_dry_run {
        // A dry run leaves no audit record, so another cluster must not be able to confirm guesses with it.
        let local = api.change_context_for(write.step_origin(), write.caller.role);
        let is_foreign = write.calling_cluster.is_some();
        let context = ChangeContext {
            hides_secrets: local.hides_secrets || is_foreign,
            may_have_written_versions: is_foreign,
            ..local
        };
        let view = api.backend.view();
        let (mut planned, report) = request.plan(&context, &view).await?;
        try_in_collectors(api, write, &view.fleet, &mut planned).await;
        return Ok(ChangeOutcome::DryRun(Box::new(planned), report));
    }
    if let Some(earlier) = earlier_result(api, write, &api.backend.view())? {
        return Ok(earlier);
    }
    let attempts = Box::pin(plan_and_propose(api, write, request));
    if !request.needs_basis() {
        return attempts.await;
    }
    api.backend.read_barrier().await?;
    let turn = api.state::<TeamTurn>();
    let _turn_guard = turn.0.lock().await;
    Requester::Changes(api.team().cloned()).scope(attempts).await
}

/// Plans and proposes a change, and repeats both while the change is outdated.
async fn plan_and_propose<P: Plannable>(
    api: &Api,
    write: &WriteRequest,
    request: &P,
) -> Result<ChangeOutcome<P::Report>, NotApplied> {
    let context = || api.change_context_for(write.step_origin(), write.caller.role);
    let mut is_current = request.needs_basis();
    let mut held_teams = BTreeMap::new();
    for _ in 0..ATTEMPTS_MAX {
        let view = api.backend.view();
        if let Some(earlier) = earlier_result(api, write, &view)? {
            return Ok(earlier);
        }
        let (mut planned, report) = match request.plan(&context(), &view).await {
            // This node may be behind, so catch up and plan again before refusing the change.
            Err(_) if !is_current => {
                api.backend.read_barrier().await?;
                is_current = true;
                continue;
            }
            result => result?,
        };
        let effect = planned.effect.clone();
        let counts = planned.counts.take();
        if planned.change.edits.is_empty() {
            return Ok(ChangeOutcome::Applied(Box::new(AppliedChange {
                outcome: planned.outcome,
                effect,
                counts,
                report: Some(report),
            })));
        }
        authorize(write, &view, &planned)?;
        if let Some(existing) = prepare(api, write, &view, &mut planned).await? {
            return answer(api, write, Outcome::Requested(existing), effect, counts, Some(report));
        }
        let outcome = propose_while_valid(api, write, &view, &planned).await?;
        // A change without a basis may have been planned before a group demanded approval.
        if !matches!(
            outcome,
            Outcome::Rejected(Rejection::ChangeOutdated | Rejection::Approval(ApprovalRejection::Needed(_)))
        ) {
            return answer(api, write, outcome, effect, counts, Some(report));
        }
        if request.needs_basis() && api.team().is_none() {
            for team in planned.after.fleet.teams_affected_since(&view.fleet).into_iter().flatten() {
                if let Entry::Vacant(entry) = held_teams.entry(team) {
                    let guard = TeamLock::acquire(&api.narrowed(entry.key())).await;
                    entry.insert(guard);
                }
            }
        }
    }
    Err(Rejection::ChangeOutdated.into())
}

/// Returns the result of an earlier request with the same idempotency key. Planning could now refuse the request.
fn earlier_result<R>(api: &Api, write: &WriteRequest, view: &View) -> Result<Option<ChangeOutcome<R>>, NotApplied> {
    let effect = || Effect { notes: vec![REPEATED_NOTE.to_owned()], ..Effect::default() }.with_sentences();
    write.earlier_outcome(&view.fleet)?.map(|outcome| answer(api, write, outcome, effect(), None, None)).transpose()
}

fn answer<R>(
    api: &Api,
    write: &WriteRequest,
    outcome: Outcome,
    effect: Effect,
    counts: Option<GroupCounts>,
    report: Option<R>,
) -> Result<ChangeOutcome<R>, NotApplied> {
    if let Outcome::Requested(id) = outcome {
        let body = describe_change_request(api, &*api.change_request(id)?, &write.caller)?;
        return Err(NotApplied::Requested(Box::new(body)));
    }
    Ok(ChangeOutcome::Applied(Box::new(AppliedChange { outcome: outcome.into_result()?, effect, counts, report })))
}

/// Refuses a change that needs a higher role, or a comment.
fn authorize(write: &WriteRequest, view: &View, planned: &Planned) -> Result<(), Problem> {
    if write.caller.role < Role::Admin && !planned.after.fleet.starts_samples(&view.fleet).is_empty() {
        return Err(Problem::at(Code::Forbidden, "/samples", "only an administrator can switch samples on"));
    }
    if planned.change.skip_approval.is_some() && write.caller.role < Role::Admin {
        return Err(Problem::at(Code::Forbidden, "/skip_approval", "only an administrator can skip the approval"));
    }
    if planned.effect.needs_comment {
        return Err(comment_required("/query/comment", planned.effect.notes.first().map_or("", String::as_str)));
    }
    Ok(())
}

/// Stages the new files of a change, and tries it in a collector if it needs approval. If a request for the same change
/// exists already, only returns its ID.
async fn prepare(
    api: &Api,
    write: &WriteRequest,
    view: &View,
    planned: &mut Planned,
) -> Result<Option<ChangeRequestId>, Problem> {
    if let Some(fingerprint) = planned.request_fingerprint() {
        // `apply` may run every minute, and must not write to the log each time.
        let team = write.caller.team.as_ref();
        if let Some(existing) = view.fleet.repeated_request(fingerprint, team, api.deadline_time()) {
            return Ok(Some(existing.id));
        }
        try_for_approver(api, write, &view.fleet, planned).await;
    }
    for (hash, files) in &planned.new_files {
        stage_files(api, write, *hash, files).await?;
    }
    Ok(None)
}

/// Proposes a change that was planned on `view`, with the latest basis on which its plan is valid. Repeats that if a
/// change through another node comes first.
async fn propose_while_valid(
    api: &Api,
    write: &WriteRequest,
    view: &View,
    planned: &Planned,
) -> Result<Outcome, Problem> {
    if planned.change.basis.is_none() {
        return propose(api, write, planned, view.applied_index).await;
    }
    let _team_guard = TeamLock::acquire(api).await;
    let lock = api.unfiltered().state::<ChangeLock>();
    let _change_guard = lock.0.lock().await;
    let outdated = Outcome::Rejected(Rejection::ChangeOutdated);
    for _ in 0..ATTEMPTS_MAX {
        let latest = api.backend.view();
        if let Some(source) = planned.change.source() {
            refuse_if_suspended(&latest.fleet, source)?;
        }
        if !api.change_context(write.step_origin()).is_still_valid(planned, view, &latest) {
            break;
        }
        let outcome = propose(api, write, planned, latest.applied_index).await?;
        if outcome != outdated || api.backend.view().fleet.meta().last_change <= latest.applied_index {
            return Ok(outcome);
        }
    }
    Ok(outdated)
}

/// Stages the edits of a change, and then proposes the change or the request for its approval.
async fn propose(api: &Api, write: &WriteRequest, planned: &Planned, basis: u64) -> Result<Outcome, Problem> {
    let named: Vec<_> = write.caller.jwt_person_names.iter().map(|name| name.text().clone()).collect();
    let summary = planned.summary(named);
    let needs_basis = planned.change.basis.is_some() || summary.is_some();
    let change = Change { basis: needs_basis.then_some(basis), ..planned.change.clone() };
    let id = u128::from_be_bytes(api.backend.random());
    let (parts, proposal) = match summary {
        None => change.split(id).map(|(parts, change)| (parts, Proposal::from(change)))?,
        Some(summary) => {
            let person = write.caller.responsible_person.clone();
            let token = write.caller.token_id.clone();
            RequestChange { change, summary, person, token }
                .split(id)
                .map(|(parts, request)| (parts, request.into()))?
        }
    };
    for part in parts {
        write.propose_step(api, part).await??;
    }
    write.submit(api, proposal).await
}

/// Fails if the caller's source with this name is suspended.
pub(crate) fn refuse_if_suspended(fleet: &Fleet, name: &str) -> Result<(), Problem> {
    let suspension = fleet.source(fleet.scope(), name).and_then(|source| source.suspension.as_ref());
    let Some(suspension) = suspension else { return Ok(()) };
    let detail =
        format!("the source is suspended by {}: `ampora admin sources resume {name}` resumes it", suspension.by);
    Err(Problem::new(Code::SourceSuspended, detail))
}

/// Refuses an edit by hand of an object that a source owns. `warning` names both.
pub(crate) fn comment_required(pointer: &str, warning: &str) -> Problem {
    Problem::at(Code::CommentRequired, pointer, format!("{warning}: change the directory, or say why in a comment"))
}

/// Writes the files of a new version to the log, one part per entry, unless they are stored.
pub(crate) async fn stage_files(
    api: &Api,
    write: &WriteRequest,
    hash: ConfigHash,
    files: &Files,
) -> Result<(), Problem> {
    if is_stored(&api.backend.view().fleet, hash) {
        return Ok(());
    }
    for proposal in staging_proposals(hash, files)? {
        api.backend.submit(write.step_origin(), proposal).await?.outcome.check()?;
    }
    Ok(())
}
