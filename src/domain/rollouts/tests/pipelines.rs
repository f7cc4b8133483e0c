//! The gates on other pipelines than OTLP in and out, and the queues that a restart would discard.

use ampora_fleet::proposal::Change;
use ampora_fleet::records::{ExpectedDrop, Gates};
use ampora_flow::Verdict;
use ampora_test_pipelines::{Edit as Edited, Outage, Pipeline};

use super::data_gate::{ROLLED_BACK, SUCCEEDED, reporting_with, status, until_reverted, until_stopped};
use super::traffic::Pattern;
use super::*;

/// Returns two canaries and two other agents, whose version 2 has this edit.
fn editing(pipeline: Pipeline, edit: Edited) -> World {
    editing_at(pipeline, edit, 100)
}

fn editing_at(pipeline: Pipeline, edit: Edited, items_per_second: u64) -> World {
    let mut world = reporting_with(pipeline, 2, 2);
    world.traffic.edits.insert(2, edit);
    world.traffic.pattern = Pattern::Exactly(items_per_second);
    world.run(300);
    world
}

fn start(world: &mut World) {
    world.edit(put("prod").version(2).start(canaries_first(0)));
}

fn text(world: &World) -> &str {
    &world.rollout("prod").progress.data.as_ref().unwrap().judgment.text
}

#[test]
fn a_source_that_dries_up_is_rolled_back_unless_the_drop_is_declared() {
    for (pipeline, source) in [
        (Pipeline::Scraping, "receiver `prometheus`"),
        (Pipeline::LogFiles, "receiver `file_log`"),
        (Pipeline::SpanMetrics, "exporter `otlp_http/metrics`"),
    ] {
        let mut world = editing(pipeline, Edited::DrySource);
        let mut declared = world.clone();
        start(&mut world);
        assert!(until_reverted(&mut world) <= 200);
        world.finish();
        assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 2), "{pipeline:?}");
        assert!(text(&world).contains(source), "{}", text(&world));

        let expected_drop = Some(ExpectedDrop { metrics: 100, logs: 90, ..ExpectedDrop::default() });
        let edit = Edit::from(put("prod").version(2).start(canaries_first(0)));
        declared.change(Change { expected_drop, ..edit.into() }).unwrap();
        declared.finish();
        assert_eq!(status(&declared), SUCCEEDED, "{pipeline:?}");
    }
}

#[test]
fn less_input_is_no_loss_if_the_receiver_is_unchanged_or_the_control_falls_too() {
    for edit in [Edited::OtherBackend, Edited::Rename] {
        let mut world = editing(Pipeline::LogFiles, edit);
        start(&mut world);
        world.traffic.pattern = Pattern::Exactly(5);
        world.finish();
        assert_eq!(status(&world), SUCCEEDED, "{edit:?}");
    }
}

#[test]
fn an_exporter_that_confirms_nothing_cannot_be_judged_until_its_queue_overflows() {
    // One request a second fills the gateway's queue in 1 000 s.
    let mut world = editing_at(Pipeline::LoadBalancing, Edited::DeadPort, 50);
    let mut strict = world.clone();
    start(&mut world);
    world.finish();
    assert_eq!(status(&world), (RolloutState::Succeeded, None, Some(Verdict::CannotBeJudged)));
    assert!(text(&world).contains("cannot be judged") && text(&world).contains("sending_queue"), "{}", text(&world));
    world.run_until(700, "the watch reverts an agent", |world| world.running(2) < 4);

    let gates = Gates { requires_data: true, ..Gates::default() };
    strict.edit(put("prod").version(2).start(StagedPlan { gates, ..canaries_first(0) }));
    strict.run(600);
    assert_eq!((strict.reached(2), strict.rollout("prod").progress.obstacle), (2, Some(Obstacle::NoData)));
}

#[test]
fn load_balancing_to_a_dead_port_is_stopped_in_the_first_stage_at_five_requests_a_second() {
    let mut world = editing_at(Pipeline::LoadBalancing, Edited::DeadPort, 250);
    start(&mut world);
    assert!(until_reverted(&mut world) <= 240);
    world.finish();
    assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 2));
    assert!(text(&world).contains("exporter `load_balancing` fails"), "{}", text(&world));
}

#[test]
fn stages_wait_for_the_queues_of_load_balancing_only_if_the_exporter_has_changed() {
    for (edit, seconds) in [(Edited::Nothing, 0..150), (Edited::OtherBackend, 400..600)] {
        let mut world = editing(Pipeline::LoadBalancing, edit);
        start(&mut world);
        let elapsed = world.finish();
        assert!(seconds.contains(&elapsed), "{edit:?}: {elapsed}");
        assert_eq!(status(&world), (RolloutState::Succeeded, None, Some(Verdict::CannotBeJudged)), "{edit:?}");
    }
}

#[test]
fn a_wrong_endpoint_behind_a_write_ahead_log_is_rolled_back() {
    for edit in [Edited::DeadPort, Edited::Rejected] {
        let mut world = editing(Pipeline::RemoteWriteWithLog, edit);
        start(&mut world);
        assert!(until_reverted(&mut world) <= 70, "{edit:?}");
        world.finish();
        assert_eq!((status(&world), world.reached(2)), (ROLLED_BACK, 2), "{edit:?}");
        assert!(text(&world).contains("exporter `prometheus_remote_write`"), "{}", text(&world));
    }
}

#[test]
fn a_good_revision_with_a_write_ahead_log_passes() {
    for edit in [Edited::Nothing, Edited::OtherBackend] {
        let mut world = editing(Pipeline::RemoteWriteWithLog, edit);
        start(&mut world);
        assert!(world.finish() <= 150, "{edit:?}");
        assert_eq!(status(&world), SUCCEEDED, "{edit:?}");
    }
}

#[test]
fn a_filter_before_an_exporter_that_confirms_nothing_is_still_found() {
    let mut world = editing(Pipeline::LoadBalancing, Edited::DropAll);
    start(&mut world);
    world.finish();
    assert_eq!(status(&world), ROLLED_BACK);
}

#[test]
fn a_new_source_of_which_a_tenth_is_kept_is_no_loss() {
    for pipeline in [Pipeline::Otlp, Pipeline::LogFiles, Pipeline::Split] {
        let mut world = editing(pipeline, Edited::NewSource);
        start(&mut world);
        world.finish();
        assert_eq!(status(&world), SUCCEEDED, "{pipeline:?}");
    }
}

#[test]
fn an_outage_of_kafka_is_not_blamed_whenever_it_begins() {
    for lead_seconds in [None, Some(0), Some(120)] {
        let mut world = editing(Pipeline::Kafka, Edited::Rename);
        world.traffic.outage = lead_seconds.map(|_| Outage::Unreachable);
        world.run(lead_seconds.unwrap_or(0));
        start(&mut world);
        world.run(20);
        world.traffic.outage = Some(Outage::Unreachable);
        world.run(600);
        assert!(world.rollout("prod").is_under_way() && world.reached(2) == 2, "{lead_seconds:?}");

        let mut withdrawn = world.clone();
        withdrawn.steer("prod", RolloutCommand::RollBack).unwrap();
        withdrawn.finish();
        let rollout = withdrawn.rollout("prod");
        assert_eq!((rollout.state, rollout.progress.counts.stranded), (RolloutState::RolledBack, 0));

        world.traffic.outage = None;
        world.steer("prod", RolloutCommand::Resume).unwrap();
        world.finish();
        assert_eq!((status(&world), world.running(2)), (SUCCEEDED, 4), "{lead_seconds:?}");
    }
}

#[test]
fn an_outage_of_kafka_after_the_last_stage_only_pauses() {
    let mut world = editing(Pipeline::Kafka, Edited::Rename);
    start(&mut world);
    world.run_until(300, "all agents have it", |world| world.running(2) == 4);
    world.traffic.outage = Some(Outage::Unreachable);
    until_stopped(&mut world);
    world.run(600);
    assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Paused, 4));
}

#[test]
fn a_wrong_broker_is_blamed() {
    let mut world = editing(Pipeline::Kafka, Edited::DeadPort);
    start(&mut world);
    assert!(until_reverted(&mut world) <= 35);
    world.finish();
    assert_eq!(world.fleet.blocked_revisions("prod").len(), 1);
}

#[test]
fn a_past_incident_holds_nothing_back() {
    for calm_seconds in [0, 60, 300] {
        let mut world = editing(Pipeline::TailSampling, Edited::Rename);
        world.traffic.has_incident = true;
        world.run(1_800);
        world.traffic.has_incident = false;
        world.run(calm_seconds);
        start(&mut world);
        world.finish();
        assert_eq!(status(&world), SUCCEEDED, "{calm_seconds} s after the incident");
    }
}

#[test]
fn agents_with_a_stuck_queue_come_last_and_wait_for_an_operator() {
    for stages in [None, Some(plan([percent(20, 30), percent(100, 0)]))] {
        let mut world = prod(0, 10);
        world.agents[..8].iter_mut().for_each(|agent| agent.is_stuck = true);
        world.edit(put("prod").version(2).start(stages));
        world.run(600);
        let rollout = world.rollout("prod");
        assert_eq!((rollout.state, world.runners(2)), (RolloutState::Paused, vec![8, 9]), "{rollout:#?}");
        assert!(rollout.reason.contains("stuck queue") && rollout.reason.contains("agent"), "{}", rollout.reason);
        let mut replaced = world.clone();
        let again = Edit::from(put("prod").start(plan([percent(100, 0)])));
        replaced.change(Change { replaces: vec![rollout.id], ..again.into() }).unwrap();
        replaced.run(100);
        assert_eq!((replaced.rollout("prod").state, replaced.running(2)), (RolloutState::Paused, 2));

        world.steer("prod", RolloutCommand::Resume).unwrap();
        world.finish();
        assert_eq!((world.rollout("prod").state, world.running(2)), (RolloutState::Succeeded, 10));
    }
}

#[test]
fn a_stuck_queue_does_not_hold_a_rollback() {
    let mut world = soaking(2, 2, 600);
    world.agents.iter_mut().for_each(|agent| agent.is_stuck = true);
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.finish();
    assert_eq!(world.running(1), 4);

    world.agents.iter_mut().for_each(|agent| agent.is_stuck = false);
    world.settle(put("prod").version(4));
    world.agents.iter_mut().for_each(|agent| agent.is_stuck = true);
    world.settle(roll_back("prod", None));
    assert_eq!(world.running(1), 4);
}

#[test]
fn the_canaries_of_a_rolled_back_rollout_are_spared_by_the_next() {
    let mut world = soaking(2, 2, 600);
    world.steer("prod", RolloutCommand::RollBack).unwrap();
    world.finish();
    world.agents.iter_mut().for_each(|agent| agent.is_stuck = true);
    world.edit(put("prod").version(4).start(canaries_first(0)));
    world.run(200);
    assert_eq!((world.rollout("prod").state, world.reached(4)), (RolloutState::Paused, 0));
}

#[test]
fn a_stuck_queue_elsewhere_does_not_pause_an_empty_stage() {
    let mut world = prod(0, 10);
    world.agents[0].is_stuck = true;
    start(&mut world);
    world.run(200);
    assert_eq!(world.rollout("prod").progress.obstacle, Some(Obstacle::NoAgent));
}

#[test]
fn a_filter_is_found_in_the_last_stage_after_a_resume() {
    let mut world = editing(Pipeline::Otlp, Edited::DropAll);
    world.edit(put("prod").version(2).start(plan([canaries(0), percent(100, 600)])));
    for command in [RolloutCommand::Promote { stage_index: None }, RolloutCommand::Pause, RolloutCommand::Resume] {
        world.run(10);
        world.steer("prod", command).unwrap();
    }
    until_stopped(&mut world);
}
