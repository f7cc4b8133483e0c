//! Changes keep plans and blocked revisions, take effect together, and announce their effect.

use ampora_fleet::proposal::Change;
use ampora_fleet::records::{RolloutPlan, Stage};

use super::agent::Files;
use super::*;

fn next_week(world: &World) -> StagedPlan {
    StagedPlan { start_at: Some(world.wall_time_in(7 * 24 * 3_600)), ..canaries_first(60) }
}

/// Returns a world in which version 3 is blocked in `prod`, whose plan is all at once.
fn with_blocked_version() -> World {
    let mut world = prod(2, 4);
    world.spoil(3, Flaw::Rejected);
    world.settle(put("prod").version(3).gateway(1).plan_preset(PlanPreset::AllAtOnce));
    assert_eq!((world.rollout("prod").state, world.running(1)), (RolloutState::RolledBack, 6));
    world
}

#[test]
fn a_changed_variable_keeps_the_start_time() {
    let mut world = prod(3, 9);
    world.edit(put("prod").version(3).gateway(1).start(next_week(&world)));
    let scheduled = world.rollout("prod").clone();
    let impact = world.edit(put("prod").gateway(2).plan_preset(PlanPreset::AllAtOnce));
    world.run(300);
    assert_eq!((impact.changed, impact.at_once), (12, 0));
    assert_eq!((world.reached(3), world.rollout("prod").plan_of), (0, Some(scheduled.id)));
    assert_eq!(world.rollout("prod").plan, scheduled.plan);
}

#[test]
fn a_small_edit_keeps_the_approval_and_begins_at_the_first_stage() {
    let mut world = prod(2, 8);
    let stages = plan([canaries(5), Stage { is_manual: true, ..percent(50, 5) }, percent(100, 0)]);
    world.edit(put("prod").version(2).start(stages));
    world.run(60);
    world.edit(put("prod").version(3).plan_preset(PlanPreset::AllAtOnce));
    assert_eq!(world.running(1), 10);
    world.run(2);
    assert_eq!((world.running(3), world.running(1)), (2, 8));
    world.run(300);
    assert_eq!(world.reached(3), 5);
}

#[test]
fn only_replaces_or_skip_plan_ends_a_plan() {
    let mut world = prod(3, 9);
    world.edit(put("prod").version(2).start(next_week(&world)));
    let refused = world.try_edit(put("prod").version(3).start(None));
    assert!(matches!(refused, Err(Rejection::RolloutOpen { .. })));
    for (mut world, version) in [(world, 3), (soaking(3, 9, 60), 2), (soaking(3, 9, 60), 3)] {
        world.edit(put("prod").plan_preset(PlanPreset::AllAtOnce));
        let (old, change) = (world.rollout("prod").id, Change::from(Edit::from(put("prod").version(version))));
        for (change, plan) in [
            (Change { replaces: vec![old], ..change.clone() }, RolloutPlan::AllAtOnce),
            (Change { skip_plan: Some("an incident".into()), ..change }, RolloutPlan::SlowStart),
        ] {
            let mut world = world.clone();
            world.change(change).unwrap();
            assert_eq!(world.fleet.rollout(old).unwrap().state, RolloutState::Replaced);
            world.finish();
            let new = world.rollout("prod");
            assert_eq!((&new.plan, new.plan_of, world.running(version)), (&plan, None, 12));
        }
    }
}

#[test]
fn every_change_follows_the_standing_plan() {
    let mut world = prod(2, 4);
    assert_eq!(world.edit(put("prod").standing_plan(canaries_first(60))).affected(), 0);
    world.edit(put("prod").gateway(1));
    let offers = world.offers();
    world.run(50);
    assert_eq!(world.offers(), offers + 2);
    world.finish();
    assert_eq!(world.offers(), offers + 6);
}

#[test]
fn a_blocked_version_with_another_value_uses_slow_start() {
    let mut world = with_blocked_version();
    let offers = world.offers();
    world.settle(put("prod").gateway(2));
    assert_eq!(world.offers(), offers + 4, "two agents are sent the version and their rollback target");
}

#[test]
fn no_change_offers_a_blocked_release_and_a_corrected_one_replaces_it() {
    let mut world = prod(0, 6);
    world.spoil(2, Flaw::Rejected);
    world.settle(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    let refused = world.try_edit(put("prod").version(2).start(None));
    assert!(matches!(refused, Err(Rejection::RevisionBlocked(_))));
    for version in [2, 1, 2, 1] {
        world.settle(put("prod").version(version));
        assert_eq!((world.reached(2), world.running(1), world.offers()), (6, 6, 18));
    }
    assert!(matches!(world.try_edit(roll_back("prod", Some(2))), Err(Rejection::RevisionBlocked(_))));
    world.settle(put("prod").version(3));
    assert_eq!((world.rollout("prod").state, world.running(3)), (RolloutState::Succeeded, 6));
}

#[test]
fn a_retry_offers_again_by_slow_start_even_on_the_agents_that_failed() {
    let mut world = with_blocked_version();
    let mut unrepaired = world.clone();
    unrepaired.settle(retry("prod"));
    assert_eq!((unrepaired.rollout("prod").failures_seen, unrepaired.running(1)), (2, 6));
    let resource_version = world.fleet.group("prod").unwrap().resource_version;
    world.agents.iter_mut().for_each(|agent| agent.flaws.clear());
    let impact = world.edit(retry("prod"));
    assert_eq!((impact.changed, impact.at_once), (6, 0));
    assert!(world.fleet.group("prod").unwrap().resource_version > resource_version);
    world.run(1);
    assert_eq!(world.running(3), 2);
    world.finish();
    assert_eq!((world.rollout("prod").state, world.running(3)), (RolloutState::Succeeded, 6));
    assert_eq!(world.rollout("prod").failures_seen, 0);
}

#[test]
fn a_retry_replaces_a_rollback_that_has_not_ended() {
    let mut world = prod(0, 3);
    world.spoil(2, Flaw::Rejected);
    world.edit(put("prod").version(2));
    world.run_until(5, "the gate fires", |world| world.rollout("prod").state == RolloutState::RollingBack);
    let stopped = world.rollout("prod").id;
    world.edit(retry("prod"));
    assert_eq!(world.fleet.rollout(stopped).unwrap().state, RolloutState::Replaced);
}

#[test]
fn a_blocked_revision_follows_the_agents_into_any_group() {
    let new = put("new").selector("env=prod").version(3).gateway(1).plan_preset(PlanPreset::AllAtOnce);
    let changes: [&[&[Edit]]; 4] = [
        &[&[new.clone().into(), delete("prod")]],
        &[&[new.clone().selector("canary=yes").priority(1).into()]],
        &[&[delete("prod")], &[new.into()]],
        &[&[delete("prod")], &[put("prod").selector("env=prod").version(3).gateway(1).into()]],
    ];
    for changes in changes {
        let mut world = with_blocked_version();
        let offers = world.offers();
        for edits in changes {
            assert_eq!(world.apply(*edits).changed, 0);
        }
        world.run(120);
        assert_eq!((world.offers(), world.fleet.rollouts(None).count()), (offers, 2), "{changes:?}");
        assert!(world.fleet.groups(None).all(|group| world.fleet.blocked_assignment(group).is_some()));
    }
}

#[test]
fn a_renamed_group_keeps_its_plan_and_its_canaries() {
    let mut world = soaking(2, 4, 60);
    let (offers, old) = (world.offers(), world.rollout("prod").clone());
    let rename = |version| [put("new").selector("env=prod").version(version).into(), delete("prod")];
    world.apply(rename(2));
    let new = world.rollout("new");
    assert_eq!((&new.plan, new.plan_of, &new.from), (&old.plan, Some(old.id), &old.from));
    let mut failing = world.clone();
    failing.spoil_on([0], 2, Flaw::Rejected);
    failing.run(1);
    assert_eq!((failing.rollout("new").failures_seen, failing.agents[0].files().unwrap().version), (1, 1));
    world.run(50);
    assert_eq!((world.offers(), world.runners(2)), (offers, vec![0, 1]));
    world.finish();
    assert_eq!((world.rollout("new").state, world.running(2)), (RolloutState::Succeeded, 6));
    let mut settled = prod(2, 4);
    assert_eq!((settled.apply(rename(1)).affected(), settled.fleet.rollouts(None).count()), (0, 1));
}

#[test]
fn apply_sends_no_agent_through_another_group() {
    let mut world = World::new();
    world.join(3, Kind::Supervisor, "env=prod,tier=web");
    world.join(3, Kind::Supervisor, "env=prod,tier=db");
    let main = put("main").selector("env=prod").priority(10).version(1);
    let legacy = put("legacy").selector("tier=db").priority(5).version(2).plan_preset(PlanPreset::AllAtOnce);
    world.apply([main.into(), legacy.into(), put("rest").selector("*").version(1).into()]);
    world.run(120);
    let web = put("web").selector("env=prod").priority(10).version(3).plan_preset(PlanPreset::AllAtOnce);
    for (edits, changed) in [
        ([put("main").selector("tier=web").into(), delete("legacy")], 0),
        ([web.into(), put("main").selector("tier=db").priority(20).into()], 3),
    ] {
        let mut world = world.clone();
        assert_eq!(world.apply(edits).changed, changed);
        world.run(120);
        assert_eq!(world.offers(), 6 + changed);
    }
}

#[test]
fn agents_that_an_edit_moves_follow_the_plan_of_their_new_group() {
    let mut world = prod(3, 3);
    world.join(3, Kind::Supervisor, "env=test");
    world.settle(put("test").selector("env=test").version(2));
    let mut staged = world.clone();
    let impact = world.edit(put("test").selector("*").priority(1));
    assert_eq!((impact.changed, impact.at_once, impact.moved.into_values().sum()), (6, 0, 6));
    world.run(1);
    assert_eq!((world.running(2), world.running(1)), (5, 4));
    world.finish();
    assert_eq!(world.running(2), 9);

    staged.edit(put("test").selector("*").priority(1).standing_plan(canaries_first(60)));
    assert_eq!(staged.rollout("test").from.as_ref(), Some(&staged.rollout("test").to));
    let new = staged.create(1, Kind::Supervisor, "env=prod");
    staged.agents[new.start].offers.push((0, Files { version: 7, gateway: 0 }));
    staged.connect(new);
    staged.run(5);
    assert_eq!(staged.runners(1), [3, 4, 5], "a new agent does not wait, whatever it runs");
    assert_eq!(staged.running(2), 7);
    staged.set_sick(0..3, true);
    staged.finish();
    assert_eq!((staged.rollout("test").state, staged.runners(1)), (RolloutState::RolledBack, vec![0, 1, 2, 3, 4, 5]));
}

#[test]
fn agents_that_bring_the_new_release_along_are_not_sent_the_settled_one() {
    let mut world = prod(0, 3);
    world.join(3, Kind::Supervisor, "env=test");
    world.settle(put("test").selector("env=test").version(2));
    world.settle(put("prod").selector("*").priority(1).version(2));
    assert_eq!((world.reached(1), world.running(2)), (3, 6));
}

#[test]
fn former_members_that_an_edit_brings_back_follow_the_plan() {
    let mut world = prod(1, 0);
    world.join(5, Kind::Supervisor, "env=prod");
    world.run(2);
    world.settle(put("prod").selector("canary=yes").version(2));
    assert_eq!(world.edit(put("prod").selector("env=prod")).at_once, 0);
}

#[test]
fn the_effect_counts_agents_that_failed_with_the_settled_release() {
    let mut world = prod(0, 6);
    world.spoil_on([0], 2, Flaw::Rejected);
    world.settle(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    assert_eq!(world.edit(put("prod").version(3).plan_preset(PlanPreset::SlowStart)).changed, 6);
}

#[test]
fn an_agent_whose_own_labels_change_gets_the_settled_release_at_once() {
    let mut world = prod(0, 2);
    world.join(1, Kind::Supervisor, "env=test");
    world.settle(put("test").selector("env=test").version(2).standing_plan(plan([percent(100, 60)])));
    world.relabel(0, "env=test");
    assert_eq!(world.runners(2), [0, 2]);
}

#[test]
fn the_effect_counts_agents_that_lose_their_group() {
    let mut world = prod(0, 15);
    world.disconnect(0..2, ReleaseReason::Lost);
    for edit in [put("prod").selector("env=prd").into(), delete("prod")] {
        let impact = world.clone().edit(edit);
        assert_eq!((impact.changed, impact.unmanaged, impact.affected()), (0, 13, 13));
    }
    let impact = world.edit(put("prod").version(2));
    assert_eq!((impact.changed, impact.offline, impact.unmanaged), (13, 2, 0));
}

#[test]
fn an_agent_that_returns_and_loses_its_group_is_counted_once() {
    for edit in [delete("prod"), put("prod").selector("env=prd").version(1).into()] {
        let impact = soaking(2, 4, 60).edit(edit);
        assert_eq!((impact.changed, impact.unmanaged, impact.affected_by_group["prod"]), (2, 4, 6));
    }
}

#[test]
fn the_effect_counts_the_agents_that_run_something_and_have_no_rollback_target() {
    let mut world = World::new();
    world.join(3, Kind::Supervisor, "env=prod");
    let first = world.edit(put("prod").selector("env=prod").version(1));
    assert_eq!((first.at_once, first.without_rollback_target, world.offers()), (3, 0, 3));
    world.run(1);
    assert_eq!(world.clone().edit(put("prod").version(2)).without_rollback_target, 3);
    world.finish();
    assert_eq!(world.edit(put("prod").version(2)).without_rollback_target, 0);
}

#[test]
fn the_effect_names_the_agents_that_return_at_once_when_a_later_rollout_replaces_theirs() {
    let mut world = prod(0, 20);
    world.edit(put("prod").version(2).start(plan([percent(90, 3_600), percent(100, 0)])));
    world.run(5);
    let (edits, replaces) =
        (vec![put("prod").version(3).start(next_week(&world)).into()], vec![world.rollout("prod").id]);
    let impact = world.change(Change { edits, replaces, ..Change::default() }).unwrap();
    assert_eq!((impact.changed, impact.at_once, world.running(1)), (20, 18, 20));
}

#[test]
fn cancel_keeps_the_variables_that_were_changed_since() {
    let mut world = prod(2, 2);
    world.settle(put("prod").gateway(1));
    world.edit(put("prod").version(2).start(next_week(&world)));
    world.edit(put("prod").gateway(2));
    world.steer("prod", RolloutCommand::Cancel).unwrap();
    assert_eq!(world.rollout("prod").state, RolloutState::Cancelled);
    assert_eq!(&*world.fleet.variables("prod")["gateway"], "2");
}

#[test]
fn a_block_that_agents_bring_along_also_holds_for_the_settled_revision_of_their_new_group() {
    let mut world = prod(2, 4);
    world.edit(put("new").selector("env=none").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.spoil(2, Flaw::Rejected);
    world.edit(put("prod").version(2).plan_preset(PlanPreset::AllAtOnce));
    world.run(60);
    world.edit(put("new").selector("canary=yes").priority(1).version(3).plan_preset(PlanPreset::SlowStart));
    world.run(2);
    assert_eq!(world.running(3), 1);
    world.edit(put("new").version(4));
    assert_eq!((world.running(1), world.running(2)), (6, 0));
}

#[test]
fn a_group_keeps_its_rollout_when_it_takes_the_name_of_one_that_was_just_deleted() {
    let mut world = prod(0, 4);
    world.edit(put("old").selector("env=none").version(3));
    world.apply([put("prod").version(2).into(), delete("old")]);
    world.apply([put("old").selector("env=prod").version(2).into(), delete("prod")]);
    world.finish();
    assert_eq!((world.rollout("old").state, world.running(2)), (RolloutState::Succeeded, 4));
}
