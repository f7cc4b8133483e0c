//! Staged rollouts: coverage, gates, schedules and the commands of operators.

use ampora_time::WallTime;
use proptest::prelude::*;

use super::*;
use crate::fleet::GateReading;
use crate::proposal::{Rendered, StageMove, StartRollout, SteerRollout};
use crate::records::{Gate, GateAction, Gates, OpenedStage, RolloutRules, Stage, StageScope, StagedPlan};

/// The command that ends the current stage.
const ADVANCE: RolloutCommand = RolloutCommand::Advance { stage: None };

/// Returns a request for a rollout in two stages: a manual one for `env=canary`, then one for all agents.
fn canary_request(version: u8, on_gate: GateAction) -> StartRollout {
    let scopes = [StageScope::Selector(selector("env=canary")), StageScope::Percent(100)];
    let stages =
        scopes.map(|scope| Stage { name: None, is_manual: scope != StageScope::Percent(100), scope, soak_seconds: 0 });
    StartRollout {
        group: "g".into(),
        configuration: "edge".into(),
        version: Some(version.into()),
        rendered: Rendered { hashes: Some((hash(version), hash(version))), ..Rendered::default() },
        plan: Some(Arc::new(StagedPlan { stages: stages.into(), on_gate, ..StagedPlan::default() })),
        held_until: None,
        replaces: None,
    }
}

/// Returns the step that opens the next stage, which covers this number of agents.
fn open_stage(agents: u32) -> RolloutMove {
    RolloutMove::Stage(StageMove::Open { threshold: u64::MAX, named: Vec::new(), agents })
}

fn relabel(log: &mut Log, n: u64, env: &str) {
    log.apply_batch(vec![report(n, env_update(env))]);
}

/// Returns a log in which the rollout of version 2 is in its first stage. That stage covers agents 1 and 2 of four.
fn log_in_canary_stage(on_gate: GateAction) -> Log {
    let mut log = settled_log();
    relabel(&mut log, 1, "canary");
    relabel(&mut log, 2, "canary");
    log.outcome(Proposal::StartRollout(Box::new(canary_request(2, on_gate))));
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    apply_step(&mut log, open_stage(2));
    assert_eq!(desired_versions(&log), [2, 2, 1, 1].map(Some));
    log
}

/// Asserts that no step can extend the rollout beyond the first stage.
fn assert_contained(log: &mut Log) {
    for to in [open_stage(2), full_batch(), RolloutMove::FirstBatch(vec![uid(3)]), RolloutMove::Settle] {
        assert!(matches!(log.outcome(step_proposal(log, to)), Outcome::Rejected(_)));
    }
    assert_eq!(desired_versions(log)[2..], [Some(1); 2]);
}

#[test]
fn only_an_operator_ends_a_manual_stage() {
    let mut log = log_in_canary_stage(GateAction::RollBack);
    for to in [StageMove::Soak, StageMove::EndSoak] {
        apply_step(&mut log, RolloutMove::Stage(to));
        assert_contained(&mut log);
    }
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assert_contained(&mut log);
    let end_first_stage = RolloutCommand::Advance { stage: Some(0) };
    steer(&mut log, end_first_stage);
    apply_step(&mut log, open_stage(2));
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    steer(&mut log, end_first_stage);
    assert!(!newest_record(&log).is_between_stages(), "repeating the command should not end the next stage");
    steer(&mut log, ADVANCE);
    apply_step(&mut log, RolloutMove::Settle);
}

#[test]
fn an_agent_that_leaves_its_stage_keeps_a_version_that_it_was_sent() {
    let mut log = log_in_canary_stage(GateAction::RollBack);
    report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
    relabel(&mut log, 1, "prod");
    relabel(&mut log, 2, "prod");
    assert_eq!(desired_versions(&log), [2, 1, 1, 1].map(Some));
}

#[test]
fn one_failure_rolls_back_a_small_stage_and_later_failures_are_recorded() {
    let mut log = log_in_canary_stage(GateAction::RollBack);
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    assert_eq!(desired_versions(&log), [Some(1); 4]);
    for status in [ConfigStatus::Failed, ConfigStatus::Applying, ConfigStatus::Failed] {
        report_config_status(&mut log, 2, 2, status);
    }
    let record = newest_record(&log);
    assert_eq!((record.state, record.gate), (RolloutState::RollingBack, Some(Gate::Failed)));
    assert_eq!((record.counts.failed, record.stages[0].counts.failed), (2, 2));
    let again = StartRollout { replaces: Some(record.id), ..canary_request(2, GateAction::RollBack) };
    assert_eq!(
        log.outcome(Proposal::StartRollout(Box::new(again))),
        Outcome::Rejected(Rejection::VersionQuarantined("g".into()))
    );
}

#[test]
fn resuming_resets_the_counters_of_a_gate_that_paused_the_rollout() {
    let mut log = log_in_canary_stage(GateAction::Pause);
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    assert_eq!(desired_versions(&log), [2, 1, 1, 1].map(Some));
    assert_eq!(steer(&mut log, ADVANCE), Outcome::Rejected(Rejection::GateExceeded(newest_record(&log).id)));
    steer(&mut log, RolloutCommand::Resume);
    // `counted` holds the failures that count toward the gates, whereas `counts` holds the progress of the stage.
    let stage = newest_record(&log).stages.remove(0);
    assert_eq!((stage.counted.failed, stage.counts.failed), (0, 1));
    apply_step(&mut log, RolloutMove::Count { unhealthy: vec![uid(2)], members: 4 });
    assert_eq!(newest_record(&log).gate, Some(Gate::Unhealthy));
}

#[test]
fn a_closed_window_stops_offers_even_after_resuming_and_advancing() {
    let mut log = log_in_canary_stage(GateAction::RollBack);
    report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
    steer(&mut log, RolloutCommand::Pause);
    // The change window closes until wall time 9, which stops offers.
    apply_step(&mut log, RolloutMove::Stage(StageMove::Hold(Some(WallTime::from_ms(9)))));
    steer(&mut log, RolloutCommand::Resume);
    steer(&mut log, ADVANCE);
    assert_contained(&mut log);
    assert_eq!(desired_versions(&log), [2, 1, 1, 1].map(Some));
    apply_step(&mut log, RolloutMove::Stage(StageMove::Hold(None)));
    assert_eq!(desired_versions(&log), [2, 2, 1, 1].map(Some));
    assert_eq!(
        steer(&mut log, RolloutCommand::Cancel),
        Outcome::Rejected(Rejection::RolloutStarted(newest_record(&log).id))
    );
}

#[test]
fn the_limit_of_a_gate_grows_with_the_covered_agents() {
    let limit = |sizes: &[u32]| {
        let mut stages = vec![OpenedStage::default(); sizes.len()];
        for (stage, size) in stages.iter_mut().zip(sizes) {
            (stage.counts.agents, stage.counted.failed) = (*size, 1);
        }
        GateReading::of(Gate::Failed, Gates::default(), &stages, RolloutRules::default()).limit
    };
    // Each case lists the number of agents in each opened stage. The default gate is 5 % of the covered agents.
    let sizes: [&[u32]; 5] = [&[2], &[3], &[100, 101], &[100, 2], &[50_000]];
    assert_eq!(sizes.map(limit), [1, 3, 11, 2, 1_000]);
}

#[test]
fn a_new_plan_for_the_same_version_inherits_offers_unless_they_were_rolled_back() {
    for is_rolled_back in [false, true] {
        let mut log = log_in_canary_stage(GateAction::RollBack);
        report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
        if is_rolled_back {
            steer(&mut log, RolloutCommand::RollBack);
        }
        let again = StartRollout {
            replaces: Some(newest_record(&log).id),
            held_until: Some(WallTime::from_ms(9)),
            ..canary_request(2, GateAction::RollBack)
        };
        log.outcome(Proposal::StartRollout(Box::new(again)));
        assert_eq!(desired_versions(&log)[0] == Some(1), is_rolled_back);
        steer(&mut log, RolloutCommand::Cancel);
        assert_eq!(newest_record(&log).state == RolloutState::Cancelled, is_rolled_back);
    }
}

#[test]
fn a_rollback_restores_only_the_version_that_the_rollout_started_from() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assign_version(&mut log, 3, Pace::SlowStart);
    assign_version(&mut log, 2, Pace::SlowStart);
    steer(&mut log, RolloutCommand::RollBack);
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    log.put_group("g", 0, "*", Assign::Nothing);
    assign_version(&mut log, 3, Pace::AllAtOnce);
    steer(&mut log, RolloutCommand::RollBack);
    assert_eq!(desired_versions(&log), [None; 4]);
}

#[test]
fn a_revert_during_a_rollback_changes_nothing() {
    let mut log = settled_log();
    assign_version(&mut log, 2, Pace::AllAtOnce);
    assign_version(&mut log, 3, Pace::SlowStart);
    steer(&mut log, RolloutCommand::RollBack);
    assert_eq!(log.outcome(revert()), Outcome::Rejected(Rejection::NothingToRevert("g".into())));
    assert_eq!(desired_versions(&log), [Some(2); 4]);
    note_end(&mut log);
    log.outcome(revert());
    assert_eq!(desired_versions(&log), [Some(1); 4], "the rollback has ended");
}

#[test]
fn a_stage_can_reopen_once_and_again_after_each_pause_until_an_operator_ends_it() {
    let try_reopen =
        |log: &mut Log| log.outcome(step_proposal(log, RolloutMove::Stage(StageMove::Reopen))) == Outcome::Done;
    let mut log = log_in_canary_stage(GateAction::RollBack);
    for _ in 0..2 {
        assert!(try_reopen(&mut log));
        apply_step(&mut log, RolloutMove::Stage(StageMove::Soak));
        assert!(!try_reopen(&mut log));
        steer(&mut log, RolloutCommand::Pause);
        steer(&mut log, RolloutCommand::Resume);
    }
    steer(&mut log, ADVANCE);
    steer(&mut log, RolloutCommand::Pause);
    assert!(!try_reopen(&mut log));
}

#[test]
fn a_recovered_agent_is_subtracted_from_the_gate_and_stage_that_counted_it() {
    let mut log = log_in_canary_stage(GateAction::Pause);
    steer(&mut log, ADVANCE);
    apply_step(&mut log, open_stage(20));
    report_config_status(&mut log, 3, 2, ConfigStatus::Failed);
    let unhealthy = vec![uid(1)];
    apply_step(&mut log, RolloutMove::Count { unhealthy, members: 4 });
    let gate_counts = |log: &Log| {
        let stages = newest_record(log).stages;
        [0, 1].map(|index| (stages[index].counted.failed, stages[index].counted.unhealthy))
    };
    assert_eq!(gate_counts(&log), [(0, 1), (1, 0)]);
    relabel(&mut log, 1, "prod");
    report_config_status(&mut log, 1, 2, ConfigStatus::Failed);
    report_config_status(&mut log, 1, 2, ConfigStatus::Applied);
    assert_eq!(gate_counts(&log), [(0, 0), (1, 0)]);
    let counts = newest_record(&log).counts;
    assert_eq!((counts.failed, counts.unhealthy), (1, 0));
}

/// Applies the step, command or report that `action` selects. Asserts that a rejected proposal changes nothing, and
/// that every changed row is marked dirty.
///
/// Depending on the action, `n` is a version, the number of an agent, or the size of a stage.
fn apply_action(log: &mut Log, action: usize, n: u8) {
    let moves =
        [StageMove::Soak, StageMove::EndSoak, StageMove::Hold(Some(WallTime::from_ms(1))), StageMove::Hold(None)]
            .map(RolloutMove::Stage);
    let moves = [&moves[..], &[open_stage(n.into()), RolloutMove::Settle, RolloutMove::Fail]].concat();
    let commands =
        [RolloutCommand::Pause, RolloutCommand::Resume, RolloutCommand::RollBack, RolloutCommand::Cancel, ADVANCE];
    let rollout = newest_record(log).id;
    let proposal = match action {
        0..7 => step_proposal(log, moves[action].clone()),
        7..12 => Proposal::SteerRollout(SteerRollout { rollout, to: commands[action - 7] }),
        12 | 13 => Proposal::StartRollout(Box::new(StartRollout {
            replaces: Some(rollout),
            ..canary_request(n, [GateAction::RollBack, GateAction::Pause][action - 12])
        })),
        14 => return assign_version(log, n.into(), Pace::AllAtOnce),
        _ => return report_config_status(log, n.into(), 2, ConfigStatus::Failed),
    };
    let before = log.fleet.clone();
    let applied = log.apply(proposal);
    assert!(!matches!(applied.outcome, Outcome::Rejected(_)) || log.fleet == before);
    for (key, row) in log.fleet.rows() {
        assert!(before.row(&key) == Some(row) || applied.dirty.contains(&key));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn records_match_their_groups_after_any_commands(
        actions in prop::collection::vec((0..16_usize, 1..4_u8), 0..40),
    ) {
        let mut log = log_in_canary_stage(GateAction::Pause);
        for (action, n) in actions {
            apply_action(&mut log, action, n);
            let fleet = &log.fleet;
            let open: Vec<_> = fleet.rollouts(None).filter(|record| record.is_open()).collect();
            prop_assert_eq!(&open, &Vec::from_iter(fleet.open_rollout("g")));
            let target = fleet.target_release(fleet.group("g").unwrap());
            for open in open {
                prop_assert_eq!(target == Some(&open.to), open.state != RolloutState::RollingBack);
            }
        }
    }
}
