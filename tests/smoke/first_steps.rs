//! Takes the first steps of the README: starts the demo, and changes what an agent runs from the command line.

use std::fs;

use ampora_test_kit::{Agent, Node, Process, Signal, eventually, runs_desired};

use crate::AMPORA;

#[test]
fn the_demo_has_agents_and_removes_its_data_on_ctrl_c() {
    let home = tempfile::tempdir().unwrap();
    let mut command = AMPORA.command(home.path());
    command.args(["demo", "--no-open"]).env("TMPDIR", home.path());
    let demo = Process::with_log(&mut command, &home.path().join("demo.log"));
    let data_dir = eventually("the demo names its data directory", || {
        demo.assert_running();
        let printed = demo.log();
        let (_, rest) = printed.split_once("--data-dir ")?;
        let (data_dir, _) = rest.split_once('\n')?;
        Some(data_dir.to_owned())
    });
    eventually("the demo has agents", || {
        let listed = AMPORA.run(home.path(), &["agents", "list", "--output", "name", "--data-dir", &data_dir]);
        !listed.succeeded().is_empty()
    });

    demo.signal(Signal::INT);
    assert!(demo.wait_for_exit().success(), "{}", demo.log());
    assert!(!fs::exists(&data_dir).unwrap());
}

#[test]
fn a_configuration_is_rolled_out_and_can_be_rolled_back_after_a_crash() {
    let mut node = AMPORA.start(&[]);
    let mut agent = Agent::connected("edge", node.opamp_addr);
    for text in ["a: 1\n", "a: 2\n"] {
        fs::write(node.home().join("collector.yaml"), text).unwrap();
        node.run(&["configs", "put", "edge", "collector.yaml"]);
        node.run(&["groups", "put", "dev", "--selector", "conf=edge", "--config", "edge", "--plan", "all-at-once"]);
        apply_offer(&node, &mut agent, text);
    }

    node.kill();
    node.start_again();
    agent.connect(node.opamp_addr);
    agent.hello();
    node.run(&["rollouts", "rollback", "dev", "--to-revision", "1"]);
    apply_offer(&node, &mut agent, "a: 1\n");
}

/// Waits until the agent is offered a file with this text, applies it, and waits until the node knows that.
fn apply_offer(node: &Node, agent: &mut Agent, text: &str) {
    agent.wait_until("the offer", |agent| {
        let offered = agent.offers.last().and_then(|offer| offer.config.as_ref());
        offered.is_some_and(|files| files.config_map.values().any(|file| file.body == text))
    });
    agent.apply();
    node.until_agent(agent.uid, "the agent runs the file", runs_desired);
}
