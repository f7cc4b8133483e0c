//! Nodes with wrong clocks, which libfaketime shifts, and nodes that are paused.

use std::fs;
use std::process::Command;

use ampora_base::clock::SystemClock;
use ampora_test_kit::{Agent, Api, Node, Output, Program, Signal, eventually};
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::AMPORA;

/// The wall clock of a machine.
pub(crate) struct MachineClock(TempDir);

impl MachineClock {
    /// Creates a clock with an error such as `+2h`.
    pub(crate) fn new(error: &str) -> Self {
        let clock = Self(tempfile::tempdir().unwrap());
        clock.set(error);
        clock
    }

    /// Steps the clock, also for processes that are running.
    pub(crate) fn set(&self, error: &str) {
        ampora_files::replace(&self.0.path().join("error"), error.as_bytes()).unwrap();
    }

    /// Returns a program that runs on this machine.
    pub(crate) fn program(&self) -> Program {
        let library =
            Output::of(Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"])).succeeded();
        AMPORA.under(&[
            "env",
            &format!("LD_PRELOAD={}", library.trim()),
            &format!("FAKETIME_TIMESTAMP_FILE={}", self.0.path().join("error").display()),
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
        ])
    }
}

/// Creates an API token, and returns its secret.
fn create_token(node: &Node, lifetime: &str) -> String {
    let created =
        node.try_run(&["admin", "tokens", "create", "job", "--role", "viewer", "--ttl", lifetime, "-o", "json"]);
    serde_json::from_str::<Value>(&created.succeeded()).unwrap()["token"].as_str().unwrap().to_owned()
}

fn is_accepted(node: &Node, token: &str) -> bool {
    let mut caller = Api::clone(node);
    token.clone_into(&mut caller.token);
    caller.try_get("/groups").is_success()
}

fn events_of(node: &Node, agent: &Agent) -> Vec<Value> {
    node.get(&format!("{}/history", agent.path()))["items"].as_array().unwrap().clone()
}

/// Starts a rollout that soaks for three seconds to the group `edge`. Returns the hash of its configuration.
fn roll_out(node: &Node, yaml: &str) -> String {
    let (version, hash) = node.create_version("edge", yaml);
    let config = format!("edge@{version}");
    node.run(&[
        "groups",
        "put",
        "edge",
        "--selector",
        "conf=edge",
        "--config",
        &config,
        "--plan",
        "100",
        "--soak",
        "3s",
    ]);
    hash
}

/// Waits until the stage of that rollout has succeeded, and returns the rollout.
fn wait_for_stage(node: &Node) -> Value {
    let has_succeeded = |list: &Value| list["items"][0]["stages"][0]["state"] == "succeeded";
    node.until("/rollouts", "the stage succeeds", has_succeeded)["items"][0].clone()
}

/// The state of a cluster that its users can see.
#[derive(Debug, PartialEq)]
struct Outcome {
    rollout_counts: Value,
    incident_kinds: Vec<Value>,
    event_kinds: Vec<Value>,
    /// Whether each node accepts a token that was created before the fault, and one that was created during it.
    accepted_tokens: Vec<bool>,
    /// The times of stages, events, audit records and incidents that are not within the run.
    wrong_times: Vec<String>,
}

/// Runs a cluster whose leader starts with a clock that is off by `at_start`, and later by `later`. Meanwhile, an agent of the
/// leader gets a revision, and another becomes unhealthy. Then the clock is corrected.
fn run_with_clock(at_start: &str, later: &str) -> Outcome {
    let began = rfc3339(SystemClock.wall_time() - 1_000);
    let clock = MachineClock::new("+0");
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let mut tokens = vec![create_token(&cluster[2], "1h")];
    cluster.stop(1);
    clock.set(at_start);
    cluster.program = clock.program();
    cluster.start_again(1);
    eventually("node 1 leads", || {
        cluster[2].post("/cluster/leader", &json!({"node_id": 1})).is_success() && cluster[2].leader() == 1
    });
    clock.set(later);
    eventually("the clock has stepped", || {
        (cluster[1].metric("ampora_clock_offset_seconds") / 3600.0).round()
            == later.trim_end_matches('h').parse::<f64>().unwrap()
    });

    tokens.push(create_token(&cluster[1], "1h"));
    let mut agent = Agent::connected("edge", cluster[1].opamp_addr);
    let hash = roll_out(&cluster[1], "first: 1\n");
    agent.wait_for_offer_of(&hash);
    agent.apply();
    let rollout = wait_for_stage(&cluster[2]);
    // A member of the group would race against the end of the rollout, and so cause one of two kinds of incident.
    let mut outsider = Agent::connected("other", cluster[1].opamp_addr);
    outsider.report_unhealthy("broken");
    cluster[2].until_agent(outsider.uid, "the report arrives", |view| ampora_test_kit::is_healthy(view) == Some(false));
    let accepted_tokens = [1, 2, 3].into_iter().flat_map(|slot| tokens.iter().map(move |token| (slot, token)));
    let accepted_tokens = accepted_tokens.map(|(slot, token)| is_accepted(&cluster[slot], token)).collect();
    clock.set("+0");

    let incidents = cluster[2].until("/incidents", "an incident", |list| {
        agent.listen();
        outsider.listen();
        // During an election, which a busy machine can cause, the list begins with `no_quorum`.
        list["items"][0].is_object() && list["items"][0]["kind"] != "no_quorum"
    });
    let ended = rfc3339(SystemClock.wall_time() + 1_000);
    let column =
        |list: &Value, field: &str| Vec::from_iter(list.as_array().unwrap().iter().map(|item| item[field].clone()));
    let events = Value::from(events_of(&cluster[3], &agent));
    let times = [
        column(&rollout["stages"], "closed_at"),
        column(&events, "at"),
        column(&cluster[2].get("/audit")["items"], "at"),
        column(&incidents["items"], "since"),
    ];
    let times = times.concat().into_iter().map(|time| time.as_str().unwrap().to_owned());
    let mut event_kinds = column(&events, "kind");
    event_kinds.sort_by_key(Value::to_string);
    event_kinds.dedup();
    Outcome {
        rollout_counts: rollout["counts"].clone(),
        incident_kinds: column(&incidents["items"], "kind"),
        event_kinds,
        accepted_tokens,
        wrong_times: times.filter(|time| !(&began..=&ended).contains(&time)).collect(),
    }
}

/// Asserts that a cluster with a wrong clock behaves like one without.
fn assert_outvoted(at_start: &str, later: &str) {
    std::thread::scope(|scope| {
        let control = scope.spawn(|| run_with_clock("+0", "+0"));
        let outcome = run_with_clock(at_start, later);
        assert_eq!(outcome, control.join().unwrap());
        assert!(outcome.wrong_times.is_empty() && outcome.accepted_tokens == [true; 6], "{outcome:?}");
    });
}

#[test]
fn one_clock_of_three_that_is_fast_from_the_start_changes_nothing() {
    assert_outvoted("+960h", "+960h");
}

#[test]
fn a_single_node_that_starts_with_a_fast_clock_deletes_nothing() {
    let clock = MachineClock::new("+0");
    let mut node = clock.program().start(&[]);
    let token = create_token(&node, "1h");
    let agent = Agent::connected("edge", node.opamp_addr);
    node.until(&format!("{}/history", agent.path()), "events", |page| page["items"][0].is_object());
    node.stop();

    // The second start finds the wrong time in the log, and must doubt it all the same.
    clock.set("+40d");
    for _ in 0..2 {
        node.start_again();
        let newcomer = Agent::connected("edge", node.opamp_addr);
        node.until(&format!("{}/history", newcomer.path()), "the writer has begun", |page| {
            page["items"][0].is_object()
        });
        assert!(!is_accepted(&node, &token) && !events_of(&node, &agent).is_empty());
        assert_eq!(node.metric("ampora_clock_in_doubt"), 1.0);
        node.stop();
    }
    node.start_again();
    clock.set("+0");
    eventually("the corrected clock restores the token", || is_accepted(&node, &token));
    assert!(!events_of(&node, &agent).is_empty());
}

#[test]
fn a_corrected_jump_leaves_a_temporary_part_and_a_queued_restart() {
    let clock = MachineClock::new("+0");
    let node = clock.program().start(&[]);
    node.assign("edge", "first: 1\n");
    node.create_version("debug", "second: 2\n");
    node.run(&["groups", "put", "edge", "--part", "debug", "--for", "1h"]);
    let mut agent = Agent::connected("other", node.opamp_addr);
    node.until_agent(agent.uid, "the agent is served", |view| view.owner_node.is_some());
    agent.leave();
    node.until_agent(agent.uid, "the agent has left", |view| view.owner_node.is_none());
    node.run(&["agents", "restart", "--selector", "conf=other", "--include-offline", "--no-wait", "--yes"]);

    clock.set("+40d");
    eventually("the jump is recorded", || node.metric("ampora_clock_in_doubt") == 1.0);
    agent.connect(node.opamp_addr);
    agent.hello();
    node.until_agent(agent.uid, "the agent is back", |view| view.owner_node.is_some());
    agent.listen();
    assert_eq!(agent.restarts, 0, "the restart looks expired");

    clock.set("+0");
    eventually("the restart arrives", || {
        agent.listen();
        agent.restarts == 1
    });
    let group = node.run(&["groups", "show", "edge"]);
    assert!(group.contains("debug@1"), "{group}");
}

#[test]
fn deadlines_pass_while_a_single_node_is_paused() {
    let node = AMPORA.start(&[]);
    let token = create_token(&node, "6s");
    node.process.signal(Signal::STOP);
    let resume_at = SystemClock.boot_time() + 6_000;
    eventually("the token's lifetime is over", || SystemClock.boot_time() > resume_at);
    node.process.signal(Signal::CONT);
    assert!(!is_accepted(&node, &token));
}

#[test]
fn a_change_window_that_closed_during_an_outage_holds_offers() {
    let clock = MachineClock::new("+0");
    let mut cluster = clock.program().cluster_of_three(&[]);
    let node = &cluster[1];
    let first = roll_out(node, "first: 1\n");
    let mut agents = [(); 2].map(|()| Agent::connected("edge", node.opamp_addr));
    for agent in &mut agents {
        agent.wait_for_offer_of(&first);
        agent.apply();
    }
    wait_for_stage(node);
    let [mut present, mut absent] = agents;
    absent.leave();
    let time_of_day = |offset_ms: i64| rfc3339(SystemClock.wall_time().offset_by(offset_ms))[11..16].to_owned();
    let days = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
    let window =
        json!({"days": days, "from": time_of_day(-3_600_000), "to": time_of_day(3_600_000), "time_zone": "UTC"});
    fs::write(node.home().join("plan.yaml"), json!({"stages": [{"percent": 100}], "window": window}).to_string())
        .unwrap();
    let (version, second) = node.create_version("edge", "second: 2\n");
    node.try_run(&["groups", "put", "edge", "--config", &format!("edge@{version}"), "--plan", "plan.yaml"]).succeeded();
    present.wait_for_offer_of(&second);
    [1, 2, 3].into_iter().for_each(|slot| cluster.kill(slot));

    clock.set("+6h");
    // The founder holds the lease of the planner. While it is down, nothing holds the rollout until that lease ends.
    cluster.start_together(&[2, 3]);
    let node = &cluster[2];
    absent.connect(node.opamp_addr);
    absent.hello();
    node.until_agent(absent.uid, "the agent is back", |view| view.owner_node.is_some());
    // A node that has just started makes no offer until it has renewed its lease. A restart needs that lease too.
    node.restart(absent.uid);
    eventually("the node acts for the agent", || {
        absent.listen();
        absent.restarts == 1
    });
    absent.send_heartbeat();
    absent.listen();
    assert!(absent.offers.iter().all(|offer| hex::encode(&offer.config_hash) == first));
}

mod nightly {
    use super::*;

    #[test]
    fn an_outage_is_recorded_even_if_the_leader_keeps_its_term() {
        let cluster = AMPORA.cluster_of_three(&[]);
        cluster[1].put_group("edge");
        let leader = cluster[1].leader();
        let followers = || [1, 2, 3].into_iter().filter(|slot| *slot != leader).map(|slot| &cluster[slot].process);
        followers().for_each(|process| process.signal(Signal::STOP));
        for _ in 0..3 {
            let until = SystemClock.boot_time() + 30_000;
            eventually("half a minute has passed", || SystemClock.boot_time() > until);
        }
        followers().for_each(|process| process.signal(Signal::CONT));
        cluster[leader].until("/incidents?state=all", "the outage is recorded", |list| {
            list["items"].as_array().unwrap().iter().any(|incident| incident["kind"] == "monitoring_gap")
        });
    }

    #[test]
    fn one_clock_of_three_that_is_slow_from_the_start_or_steps_either_way_changes_nothing() {
        for (at_start, later) in [("-2h", "-2h"), ("+0", "+2h"), ("+0", "-2h")] {
            assert_outvoted(at_start, later);
        }
    }
}
