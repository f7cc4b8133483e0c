//! Tests that scripts for version 0.3.0 keep working, and that each old spelling names its replacement.

use std::fs;

use ampora_test_kit::{Output, eventually};

use super::changes::fleet_on_first_version;
use super::{CAPABLE, assert_contains, connect_agent, run_line};
use crate::AMPORA;

const CONFIG: &str = "\
receivers:
  otlp: {protocols: {http: {endpoint: \"127.0.0.1:11401\"}}}
exporters:
  otlp_http: {endpoint: \"http://127.0.0.1:11400\"}
service:
  pipelines:
    logs: {receivers: [otlp], exporters: [otlp_http]}
";

/// Each old command line, the replacement that it must name, its exit code, and a text that it prints.
const OLD: &[(&str, &str, i32, &str)] = &[
    ("agents history 01010101", "ampora timeline --agent AGENT", 0, "KIND"),
    ("agents restart --selector a=b --pace all-at-once", "--plan", 0, "no agent matched"),
    ("agents watch --group none", "ampora agents list --watch", 1, "group_not_found"),
    ("audit verify", "ampora admin audit", 0, "intact"),
    ("authority list -o json", "ampora admin authority", 0, "{"),
    ("backup save fleet.backup", "ampora cluster backup", 0, "fleet.backup"),
    ("change-requests approve 9", "ampora rollouts", 1, "code: "),
    ("change-requests list --all", "ampora rollouts list --requests", 0, "no such change requests"),
    ("change-requests show 9", "ampora rollouts review", 1, "change_request_not_found"),
    ("change-requests wait 9", "ampora rollouts review --watch", 1, "change_request_not_found"),
    ("check capacity --url http://127.0.0.1:1", "ampora cluster capacity", 1, "cannot reach"),
    ("check collector edge.yaml", "ampora configs check", 0, "exporters: otlp_http"),
    ("check config", "ampora serve --check", 0, "data_dir"),
    ("dispatch cancel 1", "ampora agents cancel", 0, "restart"),
    ("dispatch list -o name", "ampora timeline --kind agent", 0, "1\n"),
    ("dispatch show 1", "ampora timeline", 0, "restart"),
    ("enrollment list", "ampora admin enrollment", 0, "no enrollment tokens"),
    ("groups lift prod", "ampora rollouts retry", 1, "nothing_quarantined"),
    ("groups preview prod --config edge@2", "ampora groups put --dry-run", 0, "prod would have 1 agent"),
    ("groups put lab --selector env=lab --config edge --var a=1 --stages 50,100", "--plan", 0, "in stages"),
    ("groups put lab --priority 1 --emergency why", "--skip-approval", 0, "lab changed"),
    ("groups put lab --config edge@1 --now why", "--skip-plan", 0, "by slow start"),
    ("groups put lab --no-plan", "--unset plan", 0, "lab changed"),
    ("groups put lab --pace all-at-once", "--plan", 0, "lab changed"),
    ("groups put lab --telemetry on", "--observe flow", 0, "lab changed"),
    ("groups put lab --unset-var a", "--unset var.NAME", 0, "lab changed"),
    ("groups put lab --unset-part a", "--unset part.NAME", 2, "the group has no part a"),
    ("groups put lab --no-address", "--unset address", 0, "env=lab"),
    ("groups put lab --no-admit", "--unset admit", 0, "env=lab"),
    ("groups put lab --no-config", "--unset config", 0, "nothing is assigned"),
    ("groups revert prod --to 2 --dry-run", "ampora rollouts rollback", 0, "nothing was changed"),
    ("migrate", "ampora cluster migrate", 2, "Postgres is not configured"),
    ("notifications list", "ampora admin notifications", 0, "no notifications"),
    ("people list -o json", "ampora admin people", 0, "\"items\""),
    ("regions list", "ampora cluster regions", 0, "no regions"),
    ("role-bindings list", "ampora admin role-bindings", 0, "no role bindings"),
    ("rollouts cancel 999999", "ampora rollouts rollback", 1, "rollout_not_found"),
    ("rollouts start prod --config edge@2 --dry-run", "ampora groups put --once", 0, "prod would change from"),
    ("simulate agents --opamp-url ws://127.0.0.1:1/ --seconds 1", "ampora agents simulate", 1, "no agent reached"),
    ("teams list", "ampora admin teams", 0, "no teams"),
    ("tokens list", "ampora admin tokens", 0, "admin"),
];

#[test]
fn every_old_spelling_works_and_names_its_replacement() {
    let (node, _agent) = fleet_on_first_version();
    fs::write(node.home().join("edge.yaml"), CONFIG).unwrap();
    for &(line, replacement, code, text) in OLD {
        let output = run_line(&node, line);
        assert_eq!(output.code, Some(code), "{line}: {output:?}");
        let notes: Vec<_> = output.err.lines().filter(|line| line.contains("` is now `")).collect();
        assert!(notes.len() == 1 && notes[0].contains(&format!("is now `{replacement}`")), "{line}: {output:?}");
        assert!(output.printed().replace(notes[0], "").contains(text), "{line}: {output:?}");
    }
}

/// Where the tutorial waits for the data gate, this test pauses the rollout.
#[test]
fn the_commands_of_the_old_tutorial_work() {
    let node = AMPORA.start(&[]);
    let run = |line: &str| Output::succeeded(run_line(&node, line));
    let shows = |line: &str, text: &str| run(line).split_whitespace().collect::<Vec<_>>().join(" ").contains(text);
    assert!(shows("status", "status ok"));
    fs::write(node.home().join("edge.yaml"), CONFIG).unwrap();
    run("configs put edge edge.yaml");
    run("groups put dev --selector env=prod --config edge --telemetry on");
    let mut agent = connect_agent(&node, 1, CAPABLE);
    agent.wait_for_offers(1);
    agent.apply();
    eventually("the first revision", || shows("groups show dev", "agents 1 agent, 1 up to date"));
    node.until_group("dev", "the end of its rollout", |group| group.settled.is_some());
    assert_contains(&run("flow"), &["reporting"]);

    fs::write(node.home().join("edge.yaml"), CONFIG.replace("11400", "11499")).unwrap();
    run("configs put edge edge.yaml");
    run("groups put dev --config edge");
    let rollout = run("rollouts list --limit 1 -o name");
    run(&format!("rollouts pause {rollout}"));
    assert!(shows(&format!("rollouts show {rollout}"), "state paused"));
    assert_contains(&run("agents list"), &["healthy"]);
    run("groups revert dev");
    eventually("the end of the rollout", || {
        agent.send_heartbeat();
        agent.apply();
        shows(&format!("rollouts show {rollout}"), "state rolled back")
    });
}
