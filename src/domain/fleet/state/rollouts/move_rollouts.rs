//! `MoveRollouts`: records the progress of rollouts, and carries out the steps that the planner derived from it.
//!
//! The *census* of a rollout is the planner's count of its agents by state.

use std::sync::Arc;

use ampora_ids::{InstanceUid, RolloutId};
use ampora_text::truncate_bytes;
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::reverts::LosingAgent;
use super::{NO_EXPLANATION, ROLLOUT_ACTOR};
use crate::effect::Effect;
use crate::outcome::Rejection;
use crate::proposal::{Command, ProposerKind};
use crate::records::{
    AcceptedLoss, AuditAction, BlockedRevision, ErrorClass, Gate, GateAction, NO_REASON, OpenedStage, PauseCause,
    Progress, RefusalCause, RefusedTarget, RejectedInput, RevertOutcome, Rollout, RolloutState, StageState,
    StoppedTeam,
};
use crate::state::Fleet;
use crate::state::audit::{AuditedChange, Json};
use crate::state::context::Context;
use crate::state::limits::{
    AUDIT_ROWS, DETAIL_BYTES_MAX, FAILED_STEP, FREQUENT_REPORTERS_MAX, KEY_BYTES_MAX, NOTICE_ROWS, PROGRESS_BYTES_MAX,
    REVERTS_STEP_MAX, ROLLOUT_MOVES_MAX, STAGE_NAMED_MAX,
};
use crate::state::sizes::encoded_bytes;

/// The rows that a step may change besides those of agents: the rollout, its group, two rows of blocked revisions, an
/// audit record and a notice.
const ROWS_PER_STEP: usize = 4 + AUDIT_ROWS + NOTICE_ROWS;

/// Advances rollouts. A move that is outdated or does not fit into the entry is ignored; the planner repeats it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRollouts {
    /// At most [`ROLLOUT_MOVES_MAX`].
    pub moves: Vec<RolloutMove>,
}

/// The census of one rollout, and the step that is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutMove {
    pub rollout: RolloutId,
    /// The [`Rollout::resource_version`] that the planner saw.
    pub resource_version: u64,
    /// The [`Rollout::failures_seen`] that the planner saw.
    pub failures_seen: u32,
    /// The census, at most [`PROGRESS_BYTES_MAX`] bytes.
    pub progress: Progress,
    /// The step, if one is due.
    pub step: Option<Step>,
}

/// A step of a rollout. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Stops offers until this wall time, or allows them again.
    Hold(Option<WallTime>),
    /// Opens the next stage.
    Open {
        /// See [`OpenedStage::threshold`]. It never decreases.
        threshold: u64,
        /// See [`OpenedStage::named`].
        named: Vec<InstanceUid>,
        /// See [`OpenedStage::size`].
        size: u32,
        /// See [`Rollout::frequent_reporters`]. Only the first stage sets them.
        frequent_reporters: Vec<InstanceUid>,
    },
    /// Replaces the named agents of the current stage, because some have left.
    Replace(Vec<InstanceUid>),
    /// Starts or continues the soak time of the current stage.
    Soak,
    /// Stops the clock of the soak time.
    Suspend,
    /// Ends the soak time. The stage closes, or waits for an operator.
    Pass,
    /// Makes the revision the settled one of the group.
    Settle,
    /// Records the failure of agents whose bad health has lasted too long, at most [`FAILED_STEP`].
    MarkFailed(Vec<InstanceUid>),
    /// Pauses the rollout or blocks its revision, as its plan says.
    Stop {
        /// The gate that has reached its limit.
        gate: Gate,
        /// The number of agents that the gates count.
        agents: u32,
    },
    /// Ends a rollout whose revision has settled, or a rollback.
    End,
    /// Like [`Self::Stop`], for evidence that the planner has compared with the agents on the previous revision.
    Halt {
        gate: Gate,
        /// The number of agents that are blamed on the revision.
        agents: u32,
        /// The evidence as text.
        reason: Arc<str>,
        /// Whether the revision is proven to be worse. Otherwise the rollout only pauses.
        may_roll_back: bool,
    },
    /// Pauses the rollout for this reason, so that resuming it restarts the agents with a stuck queue.
    AskToRestart(Arc<str>),
    /// Ends the offers to one of the group's teams, while the rollout goes on for the others.
    StopTeam(StoppedTeam),
    /// Ends the pause of [`Self::AskToRestart`], because no queue is stuck any more.
    Continue,
    /// Returns agents that lose data to their rollback target, at most [`REVERTS_STEP_MAX`].
    Revert(Vec<LosingAgent>),
    /// Records what reverted agents have shown on the old revision, at most [`FAILED_STEP`].
    NoteOutcomes(Vec<(InstanceUid, RevertOutcome)>),
    /// Lets reverted agents get the revision a second time, at most [`FAILED_STEP`].
    OfferAgain(Vec<InstanceUid>),
    /// Removes a team from [`Rollout::withheld_from`].
    ResumeOffers(Option<Arc<str>>),
    /// Keeps the gates from returning agents to a revision. The rollout task proposes this in place of the planner's
    /// step, because the planner reads no files.
    RefuseTarget(RefusedTarget),
}

impl Step {
    /// Returns `true` if a failure that the planner has not seen might forbid the step.
    fn relies_on_evidence(&self) -> bool {
        matches!(self, Self::Open { .. } | Self::Replace(_) | Self::Pass | Self::Settle | Self::End)
    }

    /// Returns the number of agents whose records the step may change.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other steps change no agents")]
    fn changed_agents(&self) -> usize {
        match self {
            Self::MarkFailed(agents) | Self::OfferAgain(agents) => agents.len(),
            Self::Revert(agents) => agents.len(),
            Self::NoteOutcomes(outcomes) => outcomes.len(),
            _ => 0,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other steps share one limit")]
    fn is_too_large(&self) -> bool {
        match self {
            Self::Open { named, frequent_reporters, .. } => {
                named.len() > STAGE_NAMED_MAX || frequent_reporters.len() > FREQUENT_REPORTERS_MAX
            }
            Self::Replace(named) => named.len() > STAGE_NAMED_MAX,
            Self::Revert(agents) => agents.len() > REVERTS_STEP_MAX,
            Self::RefuseTarget(RefusedTarget { cause: RefusalCause::Policy(name), .. }) => name.len() > KEY_BYTES_MAX,
            _ => self.changed_agents() > FAILED_STEP,
        }
    }

    /// Returns `true` if the step can follow the success of a rollout, during its watch.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other steps need an open rollout")]
    fn may_follow_success(&self) -> bool {
        match self {
            Self::Revert(_)
            | Self::NoteOutcomes(_)
            | Self::OfferAgain(_)
            | Self::ResumeOffers(_)
            | Self::RefuseTarget(_)
            | Self::Stop { .. } => true,
            Self::Halt { may_roll_back, .. } => *may_roll_back,
            Self::StopTeam(stop) => stop.is_returned,
            _ => false,
        }
    }
}

impl Command for MoveRollouts {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<(), Rejection> {
        let is_too_large = |rollout_move: &RolloutMove| {
            encoded_bytes(&rollout_move.progress) > PROGRESS_BYTES_MAX
                || rollout_move.step.as_ref().is_some_and(Step::is_too_large)
        };
        if self.moves.len() > ROLLOUT_MOVES_MAX || self.moves.iter().any(is_too_large) {
            return Err(Rejection::TooLarge("moves of rollouts".into()));
        }
        for rollout_move in &self.moves {
            let stored = fleet
                .rollout(rollout_move.rollout)
                .filter(|stored| stored.resource_version == rollout_move.resource_version)
                .filter(|stored| stored.is_open() || fleet.is_watched(stored, cx.fleet_time));
            let agent_rows = rollout_move.step.as_ref().map_or(0, Step::changed_agents);
            let Some(stored) = stored.cloned() else { continue };
            if cx.rows_left() < ROWS_PER_STEP + agent_rows {
                continue;
            }
            let rollout = Rollout { progress: rollout_move.progress.clone(), ..(*stored).clone() };
            if rollout != *stored {
                cx.effect(Effect::RolloutChanged { rollout: rollout.id });
                fleet.rollouts.put(cx, rollout.id, rollout.clone());
            }
            if let Some(step) = &rollout_move.step
                && (rollout_move.failures_seen == stored.failures_seen || !step.relies_on_evidence())
            {
                fleet.take_step(cx, rollout, step);
            }
        }
        Ok(())
    }
}

/// The reason why a gate stops a rollout, and how.
#[derive(Clone, Copy)]
struct GateStop<'a> {
    gate: Gate,
    /// The number of agents that are blamed on the revision.
    failures: u32,
    message: &'a str,
    /// The classification of `message`, if that is an agent's own text.
    error_class: ErrorClass,
    /// Whether the evidence is strong enough to block the revision. Otherwise the rollout pauses, whatever its plan says.
    may_roll_back: bool,
}

impl Fleet {
    /// Takes a step, unless the state of the rollout forbids it.
    fn take_step(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, step: &Step) {
        let is_in_watch = rollout.state == RolloutState::Succeeded && step.may_follow_success();
        if !rollout.is_active() && !is_in_watch && *step != Step::End {
            return;
        }
        match *step {
            Step::Hold(until) => {
                rollout.held_until = until;
                rollout.offering_since = cx.fleet_time;
                self.put_rollout(cx, rollout);
            }
            Step::Open { threshold, ref named, size, ref frequent_reporters } => {
                let stage = OpenedStage { threshold, named: sorted(named), size, ..OpenedStage::default() };
                self.open_next_stage(cx, rollout, stage, frequent_reporters);
            }
            Step::Replace(_) | Step::Soak | Step::Suspend | Step::Pass => {
                if move_stage(cx, &mut rollout, step).is_some() {
                    self.put_rollout(cx, rollout);
                }
            }
            Step::Settle => self.settle_rollout(cx, rollout),
            Step::End => self.end_rollout(cx, rollout),
            Step::Stop { gate, agents } => {
                let most_frequent = rollout.progress.failures.first().cloned();
                let message = most_frequent.as_ref().map_or(NO_REASON, |failure| &failure.message);
                let error_class = most_frequent.as_ref().map(|failure| failure.error_class).unwrap_or_default();
                let stop = GateStop { gate, failures: agents, message, error_class, may_roll_back: true };
                self.stop_at_gate(cx, rollout, stop);
            }
            Step::Halt { gate, agents, ref reason, may_roll_back } => {
                let error_class = ErrorClass::default();
                let stop = GateStop { gate, failures: agents, message: reason, error_class, may_roll_back };
                self.stop_at_gate(cx, rollout, stop);
            }
            Step::StopTeam(ref stop) => self.stop_team(cx, rollout, stop),
            Step::AskToRestart(ref reason) => self.pause_for_stuck_queues(cx, rollout, reason),
            Step::Continue => self.continue_after_stuck_queues(cx, rollout),
            Step::MarkFailed(ref agents) => {
                for uid in agents {
                    self.fail_if_due(cx, *uid);
                }
            }
            Step::Revert(ref agents) => self.revert_agents(cx, &rollout, agents),
            Step::NoteOutcomes(ref outcomes) => {
                for (uid, outcome) in outcomes {
                    self.note_revert_outcome(cx, &rollout, *uid, *outcome);
                }
            }
            Step::OfferAgain(ref agents) => {
                for uid in agents {
                    self.offer_again(cx, &rollout, *uid);
                }
            }
            Step::ResumeOffers(ref team) => {
                rollout.withheld_from.retain(|withheld| withheld != team);
                self.put_rollout(cx, rollout);
            }
            Step::RefuseTarget(ref refused) => self.refuse_target(cx, rollout, refused),
        }
    }

    fn open_next_stage(
        &mut self,
        cx: &mut Context<'_>,
        mut rollout: Rollout,
        stage: OpenedStage,
        frequent_reporters: &[InstanceUid],
    ) {
        let planned = rollout.staged_plan().map(|plan| plan.stages.len());
        let has_stage_left = planned.is_none_or(|planned| rollout.stages.len() < planned);
        let may_open = has_stage_left && rollout.is_under_way() && rollout.may_offer() && rollout.is_between_stages();
        if !may_open {
            return;
        }
        if rollout.stages.is_empty() {
            rollout.frequent_reporters = sorted(frequent_reporters);
        }
        let threshold = rollout.stages.last().map_or(0, |last| last.threshold).max(stage.threshold);
        rollout.stages.push(OpenedStage {
            threshold,
            opened_at: cx.wall_time,
            opened_at_fleet: cx.fleet_time,
            ..stage
        });
        rollout.current_stage = rollout.current_stage.saturating_add(1);
        rollout.offering_since = cx.fleet_time;
        if let Some(planned) = planned {
            let text = Json::Text(format!("stage {} of {planned}", rollout.stages.len()));
            self.record_rollout_event(cx, AuditAction::RolloutStageOpened, &rollout, [("reason", text)]);
        }
        self.put_rollout(cx, rollout);
    }

    fn settle_rollout(&mut self, cx: &mut Context<'_>, mut rollout: Rollout) {
        if !may_settle(&rollout) {
            return;
        }
        let Some(mut group) = self.groups.get(&rollout.group).map(|group| (**group).clone()) else {
            return;
        };
        rollout.settle(&mut group, cx.fleet_time);
        rollout.held_until = None;
        self.put_group_record(cx, group);
        self.put_rollout(cx, rollout);
    }

    fn pause_for_stuck_queues(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, reason: &str) {
        if rollout.state == RolloutState::Running {
            // This takes effect when an operator resumes the rollout.
            rollout.accepted_loss.get_or_insert(AcceptedLoss::StuckQueues);
            self.pause_for(cx, rollout, PauseCause::StuckQueues, truncate_bytes(reason, DETAIL_BYTES_MAX));
        }
    }

    fn continue_after_stuck_queues(&mut self, cx: &mut Context<'_>, mut rollout: Rollout) {
        if rollout.pause_cause == Some(PauseCause::StuckQueues) {
            rollout.accepted_loss.take_if(|accepted| *accepted == AcceptedLoss::StuckQueues);
            rollout.offering_since = cx.fleet_time;
            self.record_rollout_event(cx, AuditAction::RolloutContinued, &rollout, []);
            self.set_rollout_state(cx, rollout, RolloutState::Running, NO_EXPLANATION);
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no other state can end")]
    fn end_rollout(&mut self, cx: &mut Context<'_>, rollout: Rollout) {
        let counts = rollout.progress.counts;
        let (state, action) = match rollout.state {
            RolloutState::Running if rollout.settled_at.is_some() => {
                (RolloutState::Succeeded, AuditAction::RolloutSucceeded)
            }
            RolloutState::RollingBack if counts.stranded > 0 => (RolloutState::Failed, AuditAction::RolloutFailed),
            RolloutState::RollingBack => (RolloutState::RolledBack, AuditAction::RolloutRolledBack),
            _ => return,
        };
        let detail = if counts.stranded > 0 {
            ("stranded", Json::from(counts.stranded))
        } else {
            ("confirmed", Json::from(counts.confirmed))
        };
        let mut details = vec![detail];
        let reverted = rollout.progress.reverts.gone_back();
        if state == RolloutState::Succeeded && reverted > 0 {
            details.push(("reverted", Json::from(reverted)));
        }
        if state == RolloutState::Succeeded && rollout.has_returned_team() {
            details.push(("team_returned", Json::from(true)));
        }
        self.record_rollout_event(cx, action, &rollout, details);
        // The notice of a success must not hide the teams that were left out.
        let reason = if state == RolloutState::Succeeded {
            rollout.teams_left_out().map(StoppedTeam::sentence).reduce(|all, next| format!("{all}; {next}"))
        } else {
            None
        };
        let reason = reason.unwrap_or_else(|| rollout.reason.to_string());
        self.set_rollout_state(cx, rollout, state, &reason);
    }

    fn pause_for(&mut self, cx: &mut Context<'_>, rollout: Rollout, cause: PauseCause, reason: &str) {
        let detail = ("reason", Json::Text(reason.to_owned()));
        self.record_rollout_event(cx, AuditAction::RolloutGatePaused, &rollout, [detail]);
        self.set_paused(cx, rollout, cause, reason);
    }

    /// Blocks the revision and rolls it back, or pauses the rollout unless a gate has paused it already.
    fn stop_at_gate(&mut self, cx: &mut Context<'_>, mut rollout: Rollout, stop: GateStop<'_>) {
        let GateStop { gate, failures, message, error_class, may_roll_back } = stop;
        let rolls_back = may_roll_back && rollout.on_gate() == GateAction::RollBack;
        if !rolls_back && rollout.gate.is_some() {
            return;
        }
        let message = truncate_bytes(message, DETAIL_BYTES_MAX).into();
        let twin = Some(rollout.to.twin()).filter(|twin| rollout.from.as_ref().is_none_or(|from| from.id != *twin));
        let blocked = BlockedRevision {
            spec: rollout.to.clone(),
            twin,
            gate,
            message,
            failures,
            since: cx.wall_time,
            error_class,
            rejected_inputs: RejectedInput::between(&rollout.to, rollout.from.as_ref()),
        };
        // A pause for an outage blames no agent, so its message is all of its reason.
        let reason = if failures == 0 { blocked.message.to_string() } else { blocked.reason() };
        rollout.gate = Some(gate);
        if !rolls_back {
            let reason = match rollout.why_no_rollback() {
                Some(cause) if gate == Gate::Data => format!("The rollout only pauses, because {cause}. {reason}"),
                Some(_) | None => reason,
            };
            return self.pause_for(cx, rollout, PauseCause::Gate, &reason);
        }
        let before = Json::or_null(self.groups.get(&rollout.group).map(|group| &**group));
        let revision =
            self.revision_of(&rollout.group, rollout.to.id).map(|revision| ("revision_name", Json::text(revision)));
        let subject = self.rollout_subject(&rollout);
        let Some(group) = self.roll_back(cx, rollout, &reason) else {
            return;
        };
        let fields = [("group", Json::from(&group)), ("reason", Json::Text(reason))];
        let after = Json::Object(fields.into_iter().chain(revision).collect());
        let team = group.team.clone();
        let target = Arc::clone(&group.name);
        let change = AuditedChange { team, action: AuditAction::GroupBlock, target, before, after, subject };
        self.record_event(cx, ROLLOUT_ACTOR, change);
        self.block_revision(cx, &group.name, blocked);
        self.put_group_record(cx, group);
    }
}

/// Returns `true` if the revision may settle. No stage of an operator's plan is skipped, unless the revision replaces
/// no other files: all members may have it already.
fn may_settle(rollout: &Rollout) -> bool {
    let replaces_files = rollout.from.as_ref().is_some_and(|from| from.hash != rollout.to.hash);
    let has_stages_left = rollout
        .staged_plan()
        .is_some_and(|plan| !rollout.is_between_stages() || replaces_files && rollout.stages.len() < plan.stages.len());
    rollout.is_under_way() && rollout.state == RolloutState::Running && !has_stages_left
}

/// Takes a step within the current stage. Returns `None` if the step is not one, or is not valid in its state.
fn move_stage(cx: &Context<'_>, rollout: &mut Rollout, step: &Step) -> Option<()> {
    let is_manual = rollout.planned_stage(rollout.stages.len().checked_sub(1)?).is_some_and(|stage| stage.is_manual);
    let may_offer = rollout.may_offer();
    let is_running = rollout.state == RolloutState::Running;
    let stage = rollout.stages.last_mut()?;
    match (step, stage.state) {
        (Step::Replace(named), StageState::Running | StageState::Soaking { .. }) if may_offer => {
            stage.named = sorted(named);
        }
        (Step::Soak, StageState::Running) => stage.state = StageState::Soaking { since: cx.fleet_time },
        (Step::Suspend, StageState::Soaking { since }) => {
            stage.soaked_ms = stage.soaked_ms.saturating_add(cx.fleet_time.ms_since(since));
            stage.state = StageState::Running;
        }
        (Step::Pass, StageState::Soaking { .. }) if is_running => {
            stage.state = if is_manual { StageState::Waiting } else { StageState::Closed { closed_at: cx.wall_time } };
        }
        _ => return None,
    }
    Some(())
}

fn sorted(agents: &[InstanceUid]) -> Vec<InstanceUid> {
    let mut agents = agents.to_vec();
    agents.sort_unstable();
    agents.dedup();
    agents
}
