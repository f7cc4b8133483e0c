//! Tests the commands that show connected agents, assign configurations to them, and restart them.

use std::process::Stdio;

use ampora_api_types::dispatches::LIST_DISPATCHES;
use ampora_proto::capabilities::agent::REPORTS_STATUS;
use ampora_proto::wire;
use ampora_test_kit::{Process, Signal, eventually};

use super::{CAPABLE, assert_contains, command_for, connect_agent, json, run, run_line, run_with_input};
use crate::AMPORA;

#[test]
fn agents_can_be_listed_and_filtered() {
    let node = AMPORA.start(&[]);
    let first = connect_agent(&node, 1, CAPABLE);
    let second = connect_agent(&node, 2, REPORTS_STATUS);
    let list = run_line(&node, "agents list").ok();
    assert_eq!(list.lines().count(), 3, "{list}");
    assert_contains(&list, &[&first.uid.to_string(), "connected  healthy"]);
    assert_contains(&list, &["host-1\\u{1b}[2J"]);
    assert!(!list.contains('\u{1b}'), "{list}");
    let names = |words: &str| run_line(&node, &format!("agents list {words} -o name")).ok();
    let both = format!("{}\n{}\n", first.uid, second.uid);
    assert_eq!(names("--selector env=prod"), both);
    assert_eq!(names("-q HOST-2"), format!("{}\n", second.uid));
    assert_eq!(names("--state disconnected"), "");
    let none = run_line(&node, "agents list --group none").failed(1);
    assert_contains(&none, &["code: group_not_found"]);
    let mistyped = run_line(&node, "agents list --selector prod").ok();
    assert_contains(&mistyped, &["no agents\nhint: `prod` selects agents that have a label named prod"]);
    for (selector, hint) in [("env=prod*", "use `=~`"), ("server.address=db", "quote a")] {
        assert_contains(&run_line(&node, &format!("agents list --selector {selector}")).ok(), &[hint]);
    }
    let limited = run_line(&node, "agents list --limit 1");
    assert_eq!(limited.out.lines().count(), 2, "{limited:?}");
    assert_contains(&limited.err, &["there are more"]);
}

#[test]
fn an_agent_can_be_selected_by_its_name_or_a_prefix_of_its_uid() {
    let node = AMPORA.start(&[]);
    let first = connect_agent(&node, 1, CAPABLE);
    connect_agent(&node, 2, CAPABLE);
    let uid = first.uid.to_string();
    let name = json(&node, &format!("agents show {uid}"))["name"].clone();
    let name = name.as_str().unwrap();
    for text in [name, &uid, &uid.to_uppercase()] {
        let output = run(&node, &["agents", "show", text, "-o", "name"]).ok();
        assert_eq!(output.trim(), uid, "{text}");
    }
    let unknown = run_line(&node, "agents restart web-1").failed(1);
    assert_contains(&unknown, &["no agent is named `web-1`", "agents list -q web-1"]);
    let labelled = run(&node, &["agents", "label", name, "team=core"]).ok();
    assert_contains(&labelled, &["team=core"]);
}

#[test]
fn restarting_many_agents_requires_confirmation() {
    let node = AMPORA.start(&[]);
    let agents: Vec<_> = (1..=11).map(|n| connect_agent(&node, n, CAPABLE)).collect();
    let restart = "agents restart --selector env=prod --no-wait -o name";
    let refused = run_line(&node, restart).failed(1);
    assert_contains(&refused, &["11 agents would be restarted", "--max-affected 11 or --yes"]);
    let dry_run = run_line(&node, "agents restart --selector env=prod --dry-run").ok();
    assert_contains(&dry_run, &["nothing was done: 11 agents would be restarted\n"]);
    let over_limit = run_line(&node, &format!("{restart} --max-affected 10")).failed(1);
    assert_contains(&over_limit, &["code: too_many_affected"]);
    assert!(node.call(&LIST_DISPATCHES.call()).items.is_empty());
    run_line(&node, &format!("{restart} --max-affected 11")).ok();
    run_line(&node, &format!("{restart} --yes")).ok();
    drop(agents);
}

#[test]
fn an_empty_group_gets_a_hint_about_the_group_that_takes_precedence() {
    let node = AMPORA.start(&[]);
    let _agent = connect_agent(&node, 1, CAPABLE);
    let none = run_line(&node, "groups put lab --selector env=lab").ok();
    assert_contains(&none, &["0 agents", "hint: no agent has these labels yet"]);
    run_line(&node, "groups put first --selector env=prod").ok();
    let late = run_line(&node, "groups put late --selector env=prod").ok();
    let hint = "hint: 1 agent matches, but group first has it: a higher --priority makes it a member of late\n";
    assert_contains(&late, &[hint]);
    assert_contains(&run_line(&node, "groups put late --selector env=prod --dry-run").succeeded(), &[hint]);
    let higher = run_line(&node, "groups put late --priority 1").ok();
    assert_contains(&higher, &["1 agent, "]);
}

#[test]
fn agents_can_be_shown_completely_and_in_parts() {
    let node = AMPORA.start(&[]);
    let uid = connect_agent(&node, 1, CAPABLE).uid.to_string();
    let output = run_line(&node, &format!("agents show {uid}")).ok();
    assert_contains(&output, &["AcceptsRestartCommand", "env=prod"]);
    assert_contains(&output, &["connected by http to node 1"]);
    let health = run_line(&node, &format!("agents show {uid} --health")).ok();
    assert_contains(&health, &["agent healthy"]);
    for part in ["--effective-config", "--components"] {
        let none = run_line(&node, &format!("agents show {uid} {part}")).failed(1);
        assert_contains(&none, &["code: not_reported"]);
    }
}

#[test]
fn a_watched_list_is_printed_again_when_it_changes() {
    let node = AMPORA.start(&[]);
    let output_file = node.data_dir().join("shown");
    let read = || std::fs::read_to_string(&output_file).unwrap_or_default();
    let output = std::fs::File::create(&output_file).unwrap();
    let mut command =
        command_for(&node, &["agents", "list", "--watch", "--filter", "state=connected", "--sort", "-name"]);
    let watch = Process::spawn(command.stdout(output));
    eventually("the empty list", || read().starts_with("no agents\n"));
    let mut agent = connect_agent(&node, 1, REPORTS_STATUS);
    eventually("the list with the agent", || {
        let text = read();
        text.contains("LAST SEEN") && text.contains(&agent.uid.to_string())
    });
    agent.leave();
    eventually("the list without the agent", || read().matches("no agents\n").count() > 1);
    watch.signal(Signal::INT);
    assert_eq!(watch.wait_for_exit().code(), Some(0));
}

#[test]
fn a_configuration_reaches_the_agents_of_a_group() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 1\n").ok();
    let put = "groups put all --selector * --config edge";
    let dry_run = run_line(&node, &format!("{put} --dry-run")).ok();
    assert_contains(&dry_run, &["1 agent would get another configuration", "all would take 1 agent without a group"]);
    assert_contains(&dry_run, &["all would have 1 agent\n"]);
    let over_limit = run_line(&node, &format!("{put} --max-affected 0")).failed(1);
    assert_contains(&over_limit, &["code: too_many_affected"]);
    let created = run_line(&node, put).ok();
    assert_contains(&created, &["1 agent, 0 up to date, 1 outdated"]);

    agent.wait_for_offers(1);
    agent.apply();
    eventually("a confirmation", || json(&node, "groups show all")["up_to_date"] == 1);
    let list = run_line(&node, "agents list -o wide").ok();
    assert_contains(&list, &["up to date", "revision 1"]);
    eventually("a settled version", || json(&node, "groups show all")["settled"]["version"] == 1);

    run_with_input(&node, &["configs", "put", "edge", "-"], "a: 2\n").ok();
    run_line(&node, "groups put all --config edge").ok();
    let rolled_back = run_line(&node, "rollouts rollback all --dry-run").ok();
    assert_contains(&rolled_back, &["nothing was changed"]);
    let rolled_back = run_line(&node, "rollouts rollback all").ok();
    assert_contains(&rolled_back, &["all changed: *\nruns    revision 1: "]);
    assert_eq!(node.group("all").configuration.unwrap().version, 1);
}

#[test]
fn the_restart_command_waits_until_the_agent_has_restarted() {
    let node = AMPORA.start(&[]);
    let mut agent = connect_agent(&node, 1, CAPABLE);
    let mut command = command_for(&node, &["agents", "restart", &agent.uid.to_string()]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let restart = Process::spawn(&mut command);
    eventually("the command", || {
        let command = agent.send_heartbeat().command?;
        assert_eq!(command.r#type, i32::from(wire::CommandType::Restart));
        Some(())
    });
    assert_eq!(restart.exit_status(), None, "the command waits for the result");
    agent.report_unhealthy("");
    agent.report_healthy();
    let printed = restart.wait_for_output().ok();
    assert_contains(&printed, &["agents    1 succeeded\n", "target    host-1", "\nhost-1"]);
}

#[test]
fn an_interrupted_command_reports_that_the_dispatch_continues() {
    let node = AMPORA.start(&["log.level=debug"]);
    let agent = connect_agent(&node, 1, CAPABLE);
    let mut command = command_for(&node, &["agents", "restart", &agent.uid.to_string()]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let restart = Process::spawn(&mut command);
    node.wait_for_log("/api/v1/dispatches/1");
    restart.signal(Signal::INT);
    let printed = restart.wait_for_output().failed(1);
    assert_contains(&printed, &["`ampora timeline 1`"]);
}

#[test]
fn a_command_fails_if_a_dispatch_does_not_succeed_everywhere() {
    let node = AMPORA.start(&[]);
    let incapable = connect_agent(&node, 1, REPORTS_STATUS);
    let refused = run_line(&node, &format!("agents restart {}", incapable.uid)).failed(1);
    assert_contains(&refused, &["code: lacks_capability"]);
    let skipped = run_line(&node, "agents restart --selector env=prod").failed(1);
    assert_contains(&skipped, &["reached no agent: 1 without the capability"]);
    let selected = run_line(&node, "agents restart -l env=prod --include-offline");
    assert_contains(&selected.out, &["lacks_capability"]);
    assert_contains(&selected.failed(1), &["1 of 1 agent did not succeed"]);
}

#[test]
fn a_queued_delivery_can_be_cancelled_or_expire() {
    let node = AMPORA.start(&[]);
    let agent = connect_agent(&node, 1, CAPABLE);
    let restart = format!("agents restart {}", agent.uid);
    let id = run_line(&node, &format!("{restart} --no-wait -o name")).ok();
    let output = json(&node, &format!("timeline {id}"));
    assert_eq!(output["counts"]["queued"], 1, "{output}");
    let cancelled = run_line(&node, &format!("agents cancel {id}")).ok();
    assert_contains(&cancelled, &["agents    1 cancelled\n"]);
    let expired = run_line(&node, &format!("{restart} --ttl 1"));
    assert_contains(&expired.out, &["agents    1 expired\n"]);
    assert_contains(&expired.failed(1), &["did not succeed"]);
}
