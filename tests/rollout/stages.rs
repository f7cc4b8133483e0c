//! Tests rollouts that proceed in stages. The agents themselves count the offers that they receive.

use ampora_simulate::{Profile, SimulationPlan};
use ampora_test_kit::{Cluster, within};
use reqwest::Method;
use serde_json::{Value, json};

use super::fleet::{BAD_CONFIG, GOOD_CONFIG, ROLLOUT_TIMEOUT, plan};
use crate::AMPORA;
use crate::simulated::Fleet;

/// A cluster with the group `edge`, whose agents run a good version.
///
/// A tenth of the agents has the label `ring=canary`, the others `ring=rest`. In each ring, 30 % are *fragile*: their
/// profile determines how they react to the bad second version.
struct Rings {
    cluster: Cluster,
    /// Four sets of agents: fragile canaries, robust canaries, other fragile agents, and other robust agents.
    agents: Vec<Fleet>,
    size: usize,
}

impl Rings {
    fn new(cluster: Cluster, slots: &[u64], size: usize, fragile: Profile) -> Self {
        let nodes: Vec<_> = slots.iter().map(|slot| &cluster[*slot]).collect();
        let parts =
            [("canary", 3, fragile), ("canary", 7, Profile::Idle), ("rest", 27, fragile), ("rest", 63, Profile::Idle)];
        let agents = (1..)
            .zip(parts)
            .map(|(seed, (ring, percent, profile))| {
                let plan = SimulationPlan {
                    labels: vec![("ring".to_owned(), ring.to_owned())],
                    per_socket: 5,
                    seed,
                    ..plan(&nodes, size * percent / 100, profile)
                };
                Fleet::start(plan)
            })
            .collect();
        cluster[1].assign_to("edge", "*", GOOD_CONFIG);
        cluster[1].create_version("edge", BAD_CONFIG);
        let rings = Self { cluster, agents, size };
        rings.until_all_run(1);
        rings
    }

    fn until(&self, slot: u64, path: &str, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        self.cluster[slot].until_within(ROLLOUT_TIMEOUT, path, what, condition)
    }

    fn until_all_run(&self, version: u32) {
        self.until(1, "/groups/edge", "all agents run the settled version", |group| {
            group["settled"]["version"] == version && group["confirmed"] == self.size
        });
    }

    fn newest_rollout_id(&self) -> String {
        self.cluster[1].get("/rollouts")["items"][0]["id"].as_str().unwrap().to_owned()
    }

    /// Starts a rollout to the canaries and then to all. Returns its path.
    fn start(&self, soak_seconds: u32) -> String {
        let body = json!({
            "group": "edge",
            "configuration": {"name": "edge", "version": 2},
            "replaces": self.newest_rollout_id(),
            "stages": [{"selector": "ring=canary", "soak_seconds": soak_seconds}, {"percent": 100}],
        });
        let rollout = self.cluster[1].change(Method::POST, "/rollouts", &body).expect_status(201);
        format!("/rollouts/{}", rollout["id"].as_str().unwrap())
    }

    /// Waits for the rollback, and checks that only canaries have ever received the version.
    fn assert_contained(&self, path: &str, gate: &str) {
        let rollout = self.until(1, path, "the rollout has ended", |rollout| rollout["ended_at"].is_string());
        let stages = &rollout["stages"];
        assert_eq!(
            [&rollout["state"], &rollout["gate"], &stages[0]["state"], &stages[1]["state"]],
            ["rolled_back", gate, "stopped", "pending"],
            "{rollout:#}"
        );
        self.until_all_run(1);
        let offers = self.offers();
        assert!(offers[0] > 0 && offers.ends_with(&[0, 0]), "{offers:?}");
    }

    /// Returns how often each set in `agents` was offered the second version.
    fn offers(&self) -> Vec<u64> {
        let parts = self.agents.iter();
        parts.map(|part| part.summary().bad_offers).collect()
    }
}

#[test]
fn a_version_that_some_agents_reject_is_stopped_inside_its_stage() {
    let rings = Rings::new(AMPORA.cluster_of_three(&[]), &[1, 2, 3], 100, Profile::Refusing);
    rings.assert_contained(&rings.start(0), "failed");
}

#[test]
fn agents_that_vanish_during_the_soak_time_roll_the_version_back() {
    let cluster = AMPORA.cluster_of_one(&["rollout.confirm_timeout_seconds=1"]);
    let mut rings = Rings::new(cluster, &[1], 100, Profile::Idle);
    let path = rings.start(3_600);
    rings.until(1, &path, "the canaries soak", |rollout| {
        rollout["state"] == "soaking" && rollout["stages"][0]["confirmed"] == 10
    });
    rings.size -= rings.agents.remove(1).leave().agents;
    rings.assert_contained(&path, "disconnected");
    for name in [
        r#"ampora_rollout_gate_fired_total{gate="disconnected"}"#,
        r#"ampora_rollout_state_transitions_total{from="soaking",to="rolling_back"}"#,
        r#"ampora_rollouts{state="rolled_back"}"#,
    ] {
        within(ROLLOUT_TIMEOUT).until(name, || rings.cluster[1].metric(name) == 1.0);
    }
}

#[test]
fn a_plan_from_the_command_line_reaches_the_agents_of_its_preview() {
    let rings = Rings::new(AMPORA.cluster_of_one(&[]), &[1], 100, Profile::Idle);
    let file = rings.cluster.home_of(1).join("plan.yaml");
    let soon = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(1);
    let stages = "[{percent: 25, advance: manual}, {percent: 50}, {percent: 100}]";
    std::fs::write(&file, format!("start_at: {soon}\nstages: {stages}")).unwrap();
    let (file, first) = (file.to_str().unwrap(), rings.newest_rollout_id());
    let run = |args: &[&str]| rings.cluster[1].run(&[&["rollouts"], args].concat());
    let start = ["start", "edge", "--config=edge@2", "--plan", file, "--replaces", &first, "--output=name"];
    let preview = run(&[&start[..], &["--dry-run"]].concat());
    let id = run(&start).trim().to_owned();
    let rollout = rings.until(1, &format!("/rollouts/{id}"), "the first stage waits", |rollout| {
        rollout["state"] == "waiting" && rollout["stages"][0]["confirmed"] == 25
    });
    let [start, opened] = [&rollout["start_at"], &rollout["stages"][0]["opened_at"]].map(|time| time.as_str().unwrap());
    assert!(start <= opened, "{rollout:#}");
    let agents = rings.cluster[1].get("/agents?limit=100");
    let agents = agents["items"].as_array().unwrap().iter();
    let reached = agents.filter(|agent| agent["config"]["desired"]["version"] == 2);
    let mut reached: Vec<_> = reached.filter_map(|agent| agent["instance_uid"].as_str()).collect();
    reached.sort_unstable();
    assert_eq!(reached, preview.lines().take(25).collect::<Vec<_>>());
    assert_eq!(rings.offers().iter().sum::<u64>(), 25);
    let output = run(&["show", &id]);
    assert!(output.contains("waiting  ########## 25 of 25"), "{output}");
    run(&["advance", &id]);
    rings.until_all_run(2);

    // A confirmed rollout does not block the next one while it watches for late failures.
    let path = format!("/rollouts/{id}");
    rings.until(1, &path, "all agents are counted", |rollout| rollout["counts"]["confirmed"] == 100);
    run(&["start", "edge", "--config=edge@1", "--stages=100"]);
    assert_eq!(rings.cluster[1].get(&path)["state"], "succeeded");
}

mod nightly {
    use super::*;

    /// Unhealthy agents count as failed only after 30 s, so the faults occur between the offers and the decision to
    /// roll back.
    #[test]
    fn a_bad_version_stays_within_its_stage_despite_a_leader_crash_and_a_partition() {
        let mut rings = Rings::new(AMPORA.cluster_on_a_net(&[]), &[1, 2, 3], 2_000, Profile::Breaking);
        let path = rings.start(0);
        within(ROLLOUT_TIMEOUT).until("the first offer", || rings.agents[0].summary().bad_offers > 0);
        for slot in 1..=3 {
            rings.until(slot, &path, "every node has the rollout", |_| true);
        }
        let leader = rings.cluster[1].leader();
        rings.cluster.keep_addresses(leader);
        rings.cluster.kill(leader);
        let cut_off = rings.cluster.other_node(leader);
        rings.cluster.net().isolate(cut_off);
        assert_eq!(rings.cluster[cut_off].get(&path)["gate"], Value::Null);
        rings.cluster.start_again(leader);
        rings.until(leader, &path, "the majority stops the rollout", |rollout| rollout["gate"].is_string());
        rings.cluster.net().heal();
        rings.assert_contained(&path, "unhealthy");
    }
}
