//! Tests the commands that change what agents run: their effect, standing plans, confirmations and exit codes.

use std::process::Stdio;

use ampora_test_kit::{Agent, Node, Process, eventually};

use super::{CAPABLE, assert_contains, command_for, connect_agent, json, run_line, run_with_input};
use crate::AMPORA;

/// Returns a node whose group `prod` runs `edge@1` on one agent. The versions 2 and 3 exist too.
pub(super) fn fleet_on_first_version() -> (Node, Agent) {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    for text in ["a: 1\n", "a: 2\n", "a: 3\n"] {
        run_with_input(&node, &["configs", "put", "edge", "-"], text).ok();
    }
    run_line(&node, "groups put prod --selector env=prod --config edge@1 --plan all-at-once").ok();
    agent.wait_for_offers(1);
    agent.apply();
    eventually("the confirmation", || json(&node, "groups show prod")["up_to_date"] == 1);
    (node, agent)
}

/// Returns the id of the open rollout of `prod`.
fn open_rollout(node: &Node) -> String {
    node.group("prod").rollout.unwrap()
}

/// Gives `prod` a standing plan with long soaks, and assigns `edge@2`. Returns the id of the rollout.
fn start_by_standing_plan(node: &Node) -> String {
    run_line(node, "groups put prod --plan 50,100 --soak 1h").ok();
    assert_contains(
        &run_line(node, "groups put prod --config edge@2").ok(),
        &["prod rolls out revision 2 (", ") in stages"],
    );
    open_rollout(node)
}

#[test]
fn a_new_group_says_whose_agents_it_takes() {
    let (node, _agent) = fleet_on_first_version();
    let dry_run = run_line(&node, "groups put new --selector env=prod --priority 10 --dry-run").ok();
    assert_contains(&dry_run, &["new would take 1 agent from prod\n", "1 agent would become unmanaged"]);
}

#[test]
fn deleting_a_group_that_manages_agents_needs_confirmation() {
    let (node, _agent) = fleet_on_first_version();
    let refused = run_line(&node, "groups delete prod").failed(1);
    assert_contains(&refused, &["1 agent would become unmanaged", "cannot ask for confirmation", "--yes"]);
    let deleted = run_line(&node, "groups delete prod --yes").ok();
    assert_contains(&deleted, &["prod deleted\n", "1 agent will become unmanaged"]);
}

#[test]
fn a_rollback_that_leaves_nothing_assigned_needs_confirmation() {
    let (node, _agent) = fleet_on_first_version();
    run_line(&node, "groups put new --selector * --priority 10 --config edge@2 --plan 100 --soak 1h").ok();
    assert_contains(&run_line(&node, "rollouts rollback new").failed(1), &["--to-version VERSION", "--yes"]);
    assert_contains(&run_line(&node, "rollouts rollback new --yes").ok(), &["nothing is assigned"]);
}

#[test]
fn a_standing_plan_holds_until_an_option_sets_it_aside() {
    let (node, _agent) = fleet_on_first_version();
    let id = start_by_standing_plan(&node);
    assert_contains(&run_line(&node, "groups show prod").ok(), &["stage 1: 50%; soaks for 1h\n"]);
    let dry_run = run_line(&node, "groups put prod --config edge@3 --dry-run").ok();
    let ends = format!("the open rollout of prod (id {id}), started by admin, would end as replaced\n");
    assert_contains(&dry_run, &["+a: 3\n", &ends, "prod would roll out revision 3 (", ") in stages"]);

    let start = "groups put prod --once --config edge@3 --plan 100 --dry-run";
    assert_contains(&run_line(&node, start).failed(1), &["code: rollout_open", "--replaces"]);
    assert_contains(&run_line(&node, &format!("{start} --replaces {id}")).ok(), &[&ends]);

    let skipped = run_line(&node, "groups put prod --config edge@3 --skip-plan outage").ok();
    assert_contains(&skipped, &["prod rolls out revision 3 (", ") by slow start"]);
    run_line(&node, "groups put prod --unset plan").ok();
    assert_eq!(node.group("prod").plan.name(), "slow-start");
}

#[test]
fn a_second_promotion_does_not_skip_the_next_soak() {
    let (node, _agent) = fleet_on_first_version();
    let id = start_by_standing_plan(&node);
    node.until_rollout(&id, "the first stage", |rollout| rollout.stage_index == Some(0));
    let promote = |options: &str| run_line(&node, &format!("rollouts promote {id} {options}"));
    assert_contains(&promote("--stage 2").failed(1), &["has not opened"]);
    promote("--stage 1").ok();
    node.until_rollout(&id, "the second stage", |rollout| rollout.stage_index == Some(1));
    assert_contains(&promote("--stage 1").failed(0), &["nothing was changed"]);
    assert_contains(&promote("").failed(1), &["cannot ask for confirmation", "--stage 2 or --yes"]);
    assert_eq!(node.rollout(&id).stages[1].closed_at, None);
}

#[test]
fn watching_a_rollout_fails_when_it_is_rolled_back() {
    let (node, mut agent) = fleet_on_first_version();
    let id = start_by_standing_plan(&node);
    let mut command = command_for(&node, &["rollouts", "show", &id, "--watch"]);
    let watch = Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
    assert_eq!(run_line(&node, "rollouts pause --all -o name").ok(), format!("{id}\n"));
    assert_contains(&run_line(&node, &format!("rollouts rollback {id} --dry-run")).ok(), &["nothing was changed"]);
    assert_eq!(json(&node, &format!("rollouts show {id}"))["state"], "paused");
    run_line(&node, &format!("rollouts rollback {id}")).ok();
    eventually("the end of the watch", || {
        agent.send_heartbeat();
        watch.exit_status()
    });
    assert_contains(&watch.wait_for_output().failed(1), &["the rollout of prod revision 2 ended as rolled back"]);
}
