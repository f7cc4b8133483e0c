//! Simulated operators that roll out versions in stages, and tell the oracle which offers they have allowed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ampora_fleet::outcome::Outcome;
use ampora_fleet::proposal::{Arrival, Assign, Change, Edit, Proposal, PutGroup, RolloutCommand, SetLabels, Start};
use ampora_fleet::records::{Gates, PlanPreset, Stage, StageScope, StageState, StagedPlan};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::{ConfigHash, RolloutId};
use ampora_rollouts::phase::SOAK_MIN_MS;
use anyhow::{Context, bail};
use tokio::sync::oneshot;

use super::{AGENTS, Clients, Operator, Quality, assign};
use crate::invariants::{Allowed, StageBounds};
use crate::rng::Rng;
use crate::world::true_wall_time;

/// Number of agents in the first stage before the pause. The version works on them.
const EARLY_CANARIES: usize = 2;

/// Number of agents in the first stage after the pause. The version fails on half of them, which stops the rollout.
const CANARIES: usize = 8;

/// The most agents that a stage of 25 percent may reach. Agents that are reconnecting when it opens come on top of its
/// share.
const QUARTER_MAX: usize = AGENTS / 4 + 2;

/// The time until a scheduled rollout starts.
const SCHEDULED_IN_MS: u64 = 5_000;

/// The largest error of the wall time on which the nodes agree.
const CLOCK_ERROR_MS: u64 = 3_000;

/// How long an operator leaves a rollout in a state in which it must not reach further agents.
const PAUSE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Rolls out a version that fails on some agents. The first stage begins without agents, and gains more of them during a
/// pause. Signals `ready` once fault injection may begin. Returns the hash of the version to which all must return.
pub(crate) async fn roll_out_to_canaries(
    clients: Clients,
    rng: Rng,
    ready: oneshot::Sender<()>,
) -> anyhow::Result<ConfigHash> {
    let mut operator = Operator { clients, rng, name: "canaries".to_owned(), calls: 0 };
    let settled = operator.settle_fleet().await?;
    let (version, hash) = operator.create_version(0, Quality::Fragile).await.context("no fragile version")?;
    operator.allow(hash, Allowed::Canaries { covered: EARLY_CANARIES, paused_from: None });
    let plan = StagedPlan {
        gates: Gates { min_agents: 0, ..Gates::default() },
        ..two_stages(StageScope::Selector(Selector::parse("canary")?), 0)
    };
    let rollout = operator.start(version, plan).await?;
    operator.until_first_stage(rollout, |_| true).await;
    // The empty stage must stay open beyond its soak time.
    tokio::time::sleep(Duration::from_millis(SOAK_MIN_MS) + PAUSE / 2).await;
    operator.label(0..EARLY_CANARIES).await;
    ready.send(()).ok();

    operator.steer(rollout, RolloutCommand::Pause).await;
    operator.allow(hash, Allowed::Canaries { covered: CANARIES, paused_from: Some(EARLY_CANARIES) });
    operator.label(EARLY_CANARIES..CANARIES).await;
    tokio::time::sleep(PAUSE).await;
    operator.allow(hash, Allowed::Canaries { covered: CANARIES, paused_from: None });
    operator.steer(rollout, RolloutCommand::Resume).await;
    Ok(settled)
}

/// Assigns the settled version, and then the blocked one again: in its group, and in a new one that takes all agents.
pub(crate) async fn assign_blocked(clients: Clients, rng: Rng) -> anyhow::Result<()> {
    let mut operator = Operator { clients, rng, name: "blocked".to_owned(), calls: 0 };
    let fleet = operator.clients.oracle.fleet();
    let group = fleet.group("all").context("no group")?;
    let blocked = &fleet.blocked_assignment(group).context("no blocked revision")?.spec;
    operator.allow(blocked.hash, Allowed::Blocked);
    for spec in group.settled.iter().chain([blocked]) {
        operator.propose_retrying(assign(spec.version, PlanPreset::AllAtOnce)).await;
    }
    let heir = PutGroup {
        assign: Assign::version("edge", Some(blocked.version)),
        plan_preset: Some(PlanPreset::AllAtOnce),
        ..overriding_group("heir", Selector::everyone())
    };
    let arrival = Arrival {
        group: Arc::clone(&heir.name),
        sources: vec![Arc::clone(&group.name)],
        only_source: Some(Arc::clone(&group.name)),
        specs: vec![group.settled.as_ref().map(|settled| settled.id)],
    };
    let edits = vec![Edit::PutGroup(heir), Edit::Arrive(arrival)];
    operator.propose_retrying(Change { edits, ..Change::default() }.into()).await;
    tokio::time::sleep(PAUSE / 2).await;
    Ok(())
}

/// Schedules a good version for a quarter of the agents, takes those out of the group, and promotes it to all once others
/// have replaced them. Signals `ready` once fault injection may begin. Returns the hash of the version.
pub(crate) async fn roll_out_by_percent(
    clients: Clients,
    rng: Rng,
    ready: oneshot::Sender<()>,
) -> anyhow::Result<ConfigHash> {
    let mut operator = Operator { clients, rng, name: "percent".to_owned(), calls: 0 };
    operator.settle_fleet().await?;
    let (version, hash) = operator.create_version(u64::MAX, Quality::Good).await.context("no good version")?;
    let trace = operator.clients.trace.clone();
    let from_us = trace.now_us() + (SCHEDULED_IN_MS - CLOCK_ERROR_MS) * 1_000;
    operator.allow(hash, Allowed::Share { agents: QUARTER_MAX, from_us });
    let start_at = Some(true_wall_time(&trace) + SCHEDULED_IN_MS);
    let rollout = operator.start(version, StagedPlan { start_at, ..two_stages(StageScope::Percent(25), 2) }).await?;
    operator.until_first_stage(rollout, |state| state != StageState::Running).await;

    let fleet = operator.clients.oracle.fleet();
    let size = fleet.rollout(rollout).and_then(|it| it.stages.first()).context("no stage")?.size as usize;
    let leavers = operator.runners(&fleet, hash);
    let gone = leavers.len();
    operator.label(leavers).await;
    operator.allow(hash, Allowed::Share { agents: gone + QUARTER_MAX, from_us });
    operator.propose_retrying(Edit::PutGroup(overriding_group("leavers", Selector::parse("canary")?)).into()).await;
    // Faults begin once the new canaries have answered, because other agents may take the place of one that is cut off.
    operator.until(|fleet| operator.runners(fleet, hash).len() >= gone + size).await;
    ready.send(()).ok();

    operator.until_first_stage(rollout, |state| state == StageState::Waiting).await;
    tokio::time::sleep(PAUSE).await;
    operator.allow(hash, Allowed::Share { agents: AGENTS, from_us });
    operator.steer(rollout, RolloutCommand::Promote { stage_index: Some(0) }).await;
    Ok(hash)
}

/// Returns a plan whose first stage waits for an operator, and whose second stage covers all agents.
fn two_stages(scope: StageScope, soak_seconds: u32) -> StagedPlan {
    let first = Stage { name: None, scope, soak_seconds, is_manual: true };
    let rest = Stage { name: None, scope: StageScope::Percent(100), soak_seconds: 0, is_manual: false };
    StagedPlan { stages: vec![first, rest], ..StagedPlan::default() }
}

/// Returns a group without an assignment that takes its agents from the group `all`.
fn overriding_group(name: &str, selector: Selector) -> PutGroup {
    PutGroup { name: name.into(), selector: Some(selector), priority: Some(1), ..PutGroup::default() }
}

impl Operator {
    /// Makes all agents healthy, and has them run a new version. Returns its hash.
    async fn settle_fleet(&mut self) -> anyhow::Result<ConfigHash> {
        self.clients.must_heal.store(true, Ordering::Relaxed);
        let (version, hash) = self.create_version(0, Quality::Good).await.context("no good version")?;
        self.propose_retrying(assign(version, PlanPreset::AllAtOnce)).await;
        self.until(|fleet| {
            let works = fleet.agents(None).filter(|agent| agent.running_hash() == Some(hash) && !agent.is_unhealthy());
            works.filter(|agent| fleet.session_valid(agent)).count() >= AGENTS
        })
        .await;
        Ok(hash)
    }

    /// Returns the numbers of the agents that have confirmed a version.
    fn runners(&self, fleet: &Fleet, hash: ConfigHash) -> Vec<usize> {
        let agents = self.clients.agents.lock();
        let runs_it = |uid| fleet.agent_record(uid).is_some_and(|record| record.running_hash() == Some(hash));
        (0..AGENTS).filter(|number| runs_it(agents[*number].uid)).collect()
    }

    fn allow(&self, hash: ConfigHash, allowed: Allowed) {
        self.clients.oracle.set_stage_bounds(StageBounds { hash: hash.0, allowed });
    }

    /// Starts a rollout in place of the open one.
    async fn start(&mut self, version: u32, plan: StagedPlan) -> anyhow::Result<RolloutId> {
        let put = Edit::PutGroup(PutGroup {
            name: "all".into(),
            assign: Assign::version("edge", Some(version)),
            start: Some(Start { plan: Some(Arc::new(plan)) }),
            ..PutGroup::default()
        });
        let replaces = self.clients.oracle.fleet().open_rollouts().map(|open| open.id).collect();
        let outcome = self.propose_retrying(Change { replaces, ..put.into() }.into()).await;
        let Outcome::Changed { rollout: Some(rollout), .. } = outcome else {
            bail!("the staged rollout did not start: {outcome:?}");
        };
        Ok(rollout)
    }

    async fn steer(&mut self, rollout: RolloutId, command: RolloutCommand) {
        self.propose_retrying(Edit::Steer { rollout, command }.into()).await;
    }

    async fn until(&self, condition: impl Fn(&Fleet) -> bool) {
        while !condition(&self.clients.oracle.fleet()) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Waits until the first stage has been opened, and its state meets a condition.
    async fn until_first_stage(&self, id: RolloutId, condition: impl Fn(StageState) -> bool) {
        self.until(|fleet| fleet.rollout(id).and_then(|it| it.stages.first()).is_some_and(|it| condition(it.state)))
            .await;
    }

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

    /// Gives agents the label `canary`.
    async fn label(&mut self, numbers: impl IntoIterator<Item = usize>) {
        for number in numbers {
            let agent = self.clients.agents.lock()[number].uid;
            let labels = vec![("canary".into(), "yes".into())];
            self.propose_retrying(Edit::SetLabels(SetLabels { agent, labels }).into()).await;
        }
    }
}
