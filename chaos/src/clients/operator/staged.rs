//! A simulated operator that rolls out a failing version in stages, and adds agents to the first stage while the
//! rollout is paused.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::Outcome;
use ampora_raft::proposal::{Proposal, Rendered, RolloutCommand, SetLabels, StartRollout, SteerRollout};
use ampora_raft::records::{Gates, Pace, Stage, StageScope, StagedPlan};
use ampora_raft::selector::Selector;
use anyhow::{Context, bail};
use tokio::sync::oneshot;

use super::{Clients, Operator, assign};
use crate::invariants::StageBounds;
use crate::rng::Rng;

/// Number of agents in the first stage before the pause. They are too few to exceed the failure limit (the gate) of the
/// rollout.
const EARLY_CANARIES: usize = 2;

/// Number of agents in the first stage after the pause.
const CANARIES: usize = 8;

const PAUSE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Starts the rollout, pauses it, adds agents to its first stage and resumes it. Signals `started` once the rollout
/// exists and fault injection may begin.
pub(crate) async fn roll_out(clients: Clients, rng: Rng, started: oneshot::Sender<()>) -> anyhow::Result<()> {
    let oracle = clients.oracle.clone();
    let mut operator = Operator { clients, rng, name: "stages".to_owned(), calls: 0 };
    let (good, settled) = operator.create_version(0, false).await.context("no good version")?;
    let (bad, hash) = operator.create_version(0, true).await.context("no bad version")?;
    operator.propose_retrying(assign(good, Pace::AllAtOnce)).await;
    let mut bounds = StageBounds { hash: hash.0, settled: settled.0, covered: EARLY_CANARIES, paused_from: None };
    oracle.set_stage_bounds(bounds);
    operator.label(0..EARLY_CANARIES).await;
    let request =
        StartRollout { replaces: oracle.fleet().open_rollout("all").map(|open| open.id), ..start_request(bad, hash)? };
    let outcome = operator.propose_retrying(Proposal::StartRollout(Box::new(request))).await;
    let Outcome::Rollout(record) = outcome else {
        bail!("the staged rollout did not start: {outcome:?}");
    };
    started.send(()).ok();
    while oracle.fleet().rollout(record.id).is_some_and(|record| record.stages.is_empty()) {
        tokio::time::sleep(RETRY_DELAY).await;
    }

    let steer = |to| Proposal::SteerRollout(SteerRollout { rollout: record.id, to });
    operator.propose_retrying(steer(RolloutCommand::Pause)).await;
    (bounds.covered, bounds.paused_from) = (CANARIES, Some(EARLY_CANARIES));
    oracle.set_stage_bounds(bounds);
    operator.label(EARLY_CANARIES..CANARIES).await;
    tokio::time::sleep(PAUSE).await;
    bounds.paused_from = None;
    oracle.set_stage_bounds(bounds);
    operator.propose_retrying(steer(RolloutCommand::Resume)).await;
    Ok(())
}

fn start_request(version: u32, hash: ConfigHash) -> anyhow::Result<StartRollout> {
    let scopes = [StageScope::Selector(Selector::parse("canary")?), StageScope::Percent(100)];
    let plan = StagedPlan {
        stages: scopes.map(|scope| Stage { name: None, scope, soak_seconds: 0, is_manual: false }).into(),
        gates: Gates { min_agents: 0, ..Gates::default() },
        ..StagedPlan::default()
    };
    Ok(StartRollout {
        group: "all".into(),
        configuration: "edge".into(),
        version: Some(version),
        rendered: Rendered { hashes: Some((hash, hash)), ..Rendered::default() },
        plan: Some(Arc::new(plan)),
        held_until: None,
        replaces: None,
    })
}

impl Operator {
    /// Repeats a request with one idempotency key until there is a response.
    async fn propose_retrying(&mut self, proposal: Proposal) -> Outcome {
        let origin = self.origin();
        loop {
            if let Ok(committed) = self.propose_once(&origin, &proposal).await {
                self.note(format_args!("{} is done", origin.request_id));
                return committed.outcome;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Puts agents into the first stage.
    async fn label(&mut self, numbers: Range<usize>) {
        for number in numbers {
            let agent = self.clients.agents.lock()[number].uid;
            let labels = vec![("canary".into(), "yes".into())];
            self.propose_retrying(Proposal::SetLabels(SetLabels { agent, labels })).await;
        }
    }
}
