//! Tests the commands that show data, with simulated agents that send their own metrics.

use ampora_api_types::flow::SHOW_AGENT_LOGS;
use ampora_test_kit::{Node, Process, Signal, eventually};

use super::{assert_contains, command_for, json, run_line, run_with_input};
use crate::AMPORA;

const CONFIG: &str = "\
receivers: {otlp: {protocols: {grpc: }}}
exporters: {otlphttp: {endpoint: 'https://logs.example.com'}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlphttp]}}}
";

/// Returns a node whose agents run `edge@1` and deliver their logs. `edge@2` loses them.
fn flowing_fleet(count: usize) -> (Node, Process) {
    let node = AMPORA.start(&[]);
    for text in [CONFIG.to_owned(), format!("{CONFIG}# simulate-loss\n")] {
        run_with_input(&node, &["configs", "put", "edge", "-"], &text).ok();
    }
    run_line(&node, "groups put prod --selector * --config edge@1 --plan all-at-once --observe flow").ok();
    let agents = node.simulate_agents(&format!("--count {count} --own-metrics --export-seconds 0.5 --traffic 200"));
    let flowing = || run_line(&node, "agents list --filter flow=flowing -o name").ok().lines().count();
    eventually("the first reports", || flowing() == count);
    (node, agents)
}

#[test]
fn the_data_and_the_log_of_an_agent_are_shown() {
    let (node, _agents) = flowing_fleet(1);
    assert_contains(&run_line(&node, "agents list").ok(), &["flowing"]);
    assert_contains(&run_line(&node, "agents show host-000000").ok(), &["flowing"]);
    assert_contains(&run_line(&node, "agents flow host-000000").ok(), &["otlphttp", "logs.example.com:443"]);
    eventually("the destination", || run_line(&node, "flow").ok().contains("logs.example.com:443"));

    assert_contains(&run_line(&node, "agents logs host-000000").failed(1), &["the collector restarts", "--yes"]);
    let uid = run_line(&node, "agents list -o name").ok();
    let stream = SHOW_AGENT_LOGS.at([uid.trim()]);
    assert_eq!(node.call(&stream).until, None);
    let mut command = command_for(&node, &["agents", "logs", "host-000000", "--yes"]);
    let directory = tempfile::tempdir().unwrap();
    let logs = Process::with_log(&mut command, &directory.path().join("logs.log"));
    eventually("the first lines", || logs.log().contains("Everything is ready"));
    logs.signal(Signal::INT);
    assert!(logs.wait_for_exit().success());
    assert_eq!(node.call(&stream).until, None);
}

mod nightly {
    use ampora_test_kit::TIMEOUT;

    use super::*;

    #[test]
    fn a_rollout_that_loses_data_is_stopped_and_explained() {
        let (node, _agents) = flowing_fleet(4);
        let replaces = node.group("prod").rollout.map(|id| format!("--replaces {id}")).unwrap_or_default();
        let started =
            json(&node, &format!("groups put prod --once --config edge@2 --plan 50,100 --soak 1h {replaces}"));
        let id = started["id"].as_str().unwrap();
        node.within(4 * TIMEOUT).until_rollout(id, "the rollback", |rollout| rollout.ended_at.is_some());
        let details = run_line(&node, &format!("rollouts show {id}")).ok();
        assert_contains(&details, &["rolled back", "data          losing", "logs.example.com:443", "second try"]);
        assert_eq!(details.matches("The new revision loses logs").count(), 1, "{details}");
    }
}
