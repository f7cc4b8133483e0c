//! Runs a change: plans it, and proposes it unless the request is a dry run.

use ampora_changes::versions::{is_stored, staging_proposals};
use ampora_changes::{ChangeContext, Planned, RequestedChange};
use ampora_proto::config::Files;
use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::{Changed, Rejection};
use ampora_rest::changes::Effect;
use tokio::sync::Mutex;

use super::backend::View;
use super::extract::WriteRequest;
use super::problem::Problem;
use crate::Api;

/// How often a change is planned before the caller is asked to retry. Only a change through another node, or one that
/// needs no basis, can make an attempt fail.
const ATTEMPTS_MAX: usize = 8;

/// The note in the answer to a repeated request, whose effect is no longer known.
const REPLAY_NOTE: &str = "an earlier attempt of this request has made the change, so its effect is not shown";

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
        Ok((context.plan(view, self.clone()).await?, ()))
    }
}

/// The result of [`run_change`].
pub(crate) enum Ran<R> {
    /// The change was only tried on a copy of the fleet.
    Tried(Box<Planned>, R),
    /// The change has taken effect.
    Made(Box<Made<R>>),
}

/// A change that has taken effect.
pub(crate) struct Made<R> {
    pub(crate) outcome: Changed,
    pub(crate) effect: Effect,
    /// `None` if an earlier request with the same idempotency key made the change.
    pub(crate) report: Option<R>,
}

/// Lets a node plan and propose one change at a time, so that its changes do not make each other outdated.
#[derive(Default)]
struct ChangeLock(Mutex<()>);

/// Plans a request, and proposes it unless `is_dry_run` is set.
///
/// # Errors
///
/// Fails if the change is refused or cannot be committed. Returns 503 if other changes overtake it too often.
pub(crate) async fn run_change<P: Plannable>(
    api: &Api,
    write: &WriteRequest,
    request: &P,
    is_dry_run: bool,
) -> Result<Ran<P::Report>, Problem> {
    let context = || api.change_context_for(write.step_origin(), write.caller.role);
    if is_dry_run {
        // A dry run leaves no audit record, so another cluster must not be able to confirm guesses with it.
        let (local, is_foreign) = (context(), write.calling_cluster.is_some());
        let context =
            ChangeContext { hides_secrets: local.hides_secrets || is_foreign, chooses_versions: is_foreign, ..local };
        let (planned, report) = request.plan(&context, &api.backend.view()).await?;
        return Ok(Ran::Tried(Box::new(planned), report));
    }
    if let Some(earlier) = replay(write, &api.backend.view())? {
        return Ok(earlier);
    }
    let mut is_current = request.needs_basis();
    if is_current {
        api.backend.read_barrier().await?;
    }
    let lock = api.whole().state::<ChangeLock>();
    let _turn = if request.needs_basis() { Some(lock.0.lock().await) } else { None };
    for _ in 0..ATTEMPTS_MAX {
        let view = api.backend.view();
        if let Some(earlier) = replay(write, &view)? {
            return Ok(earlier);
        }
        let (planned, report) = match request.plan(&context(), &view).await {
            // This node may be behind, so its refusal counts only once it has caught up.
            Err(_) if !is_current => {
                api.backend.read_barrier().await?;
                is_current = true;
                continue;
            }
            result => result?,
        };
        let effect = planned.effect.clone();
        match propose(api, write, planned).await? {
            Err(Rejection::ChangeOutdated) => {}
            outcome => return Ok(Ran::Made(Box::new(Made { outcome: outcome?, effect, report: Some(report) }))),
        }
    }
    Err(Rejection::ChangeOutdated.into())
}

/// Returns the result of an earlier request with the same idempotency key. Planning could now refuse the request.
fn replay<R>(write: &WriteRequest, view: &View) -> Result<Option<Ran<R>>, Problem> {
    let Some(outcome) = write.earlier_outcome(&view.fleet)? else {
        return Ok(None);
    };
    let effect = Effect { notes: vec![REPLAY_NOTE.to_owned()], ..Effect::default() };
    Ok(Some(Ran::Made(Box::new(Made { outcome: outcome.into_result()?, effect, report: None }))))
}

/// Stages the files and edits of a change, and then proposes it. A change without edits needs no entry.
async fn propose(api: &Api, write: &WriteRequest, planned: Planned) -> Result<Result<Changed, Rejection>, Problem> {
    if planned.change.edits.is_empty() {
        return Ok(Ok(planned.outcome));
    }
    for (hash, files) in &planned.new_files {
        stage_files(api, write, *hash, files).await?;
    }
    let (parts, change) = planned.change.split(u128::from_be_bytes(api.backend.random()))?;
    for part in parts {
        write.propose_step(api, part).await??;
    }
    Ok(write.submit(api, change.into()).await?.into_result())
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
