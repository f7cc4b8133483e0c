//! Tests rollouts that proceed in stages. The agents themselves count the offers that they receive.

use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{Gate, LIST_ROLLOUTS, RolloutState, START_ROLLOUT, StageState};
use ampora_simulate::{Profile, SimulationPlan};
use ampora_test_kit::{Api, Cluster, requests, within};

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

    /// Returns the API of a node, with time to wait for a rollout.
    fn node(&self, slot: u64) -> Api {
        self.cluster[slot].within(ROLLOUT_TIMEOUT)
    }

    fn until_all_run(&self, version: u32) {
        self.node(1).until_group("edge", "all agents run the settled version", |group| {
            group.settled.as_ref().is_some_and(|settled| settled.version == version) && group.up_to_date == self.size
        });
    }

    fn newest_rollout_id(&self) -> String {
        self.cluster[1].read(&LIST_ROLLOUTS.call()).items.remove(0).id
    }

    /// Starts a rollout to the canaries and then to all. Returns its ID.
    fn start(&self, soak_seconds: u32) -> String {
        let canaries = NewStage {
            selector: Some("ring=canary".to_owned()),
            soak_seconds: Some(soak_seconds),
            ..NewStage::default()
        };
        let plan = NewRollout {
            replaces: Some(self.newest_rollout_id()),
            stages: Some(vec![canaries, requests::stage(100)]),
            ..NewRollout::new("edge".to_owned(), requests::version("edge", Some(2)))
        };
        self.cluster[1].call(&START_ROLLOUT.call().body(&plan)).id
    }

    /// Waits for the rollback, and checks that only canaries have ever received the version.
    fn assert_contained(&self, id: &str, gate: Gate) {
        let rollout = self.node(1).until_rollout(id, "the rollout has ended", |rollout| rollout.ended_at.is_some());
        assert_eq!(
            (&rollout.state, &rollout.gate, &rollout.stages[0].state, &rollout.stages[1].state),
            (&RolloutState::RolledBack, &Some(gate), &StageState::Stopped, &StageState::Pending),
            "{rollout:#?}"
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
    rings.assert_contained(&rings.start(0), Gate::Failed);
}

#[test]
fn agents_that_vanish_during_the_soak_time_roll_the_version_back() {
    let cluster = AMPORA.cluster_of_one(&["rollout.confirm_timeout_seconds=1"]);
    let mut rings = Rings::new(cluster, &[1], 100, Profile::Idle);
    let id = rings.start(3_600);
    rings.node(1).until_rollout(&id, "the canaries soak", |rollout| {
        rollout.state == RolloutState::Soaking && rollout.stages[0].up_to_date == 10
    });
    rings.size -= rings.agents.remove(1).leave().agents;
    rings.assert_contained(&id, Gate::Disconnected);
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
    let stages = "[{percent: 25, promotion: manual}, {percent: 50}, {percent: 100}]";
    std::fs::write(&file, format!("start_at: {soon}\nstages: {stages}")).unwrap();
    let (file, first) = (file.to_str().unwrap(), rings.newest_rollout_id());
    let run = |args: &[&str]| rings.cluster[1].run(&[&["rollouts"], args].concat());
    let put = |args: &[&str]| rings.cluster[1].run(&[&["groups", "put", "edge", "--once"], args].concat());
    let start = ["--config=edge@2", "--plan", file, "--replaces", &first, "--output=name"];
    let preview = put(&[&start[..], &["--dry-run"]].concat());
    let id = put(&start).trim().to_owned();
    let rollout = rings.node(1).until_rollout(&id, "the first stage waits", |rollout| {
        rollout.state == RolloutState::Waiting && rollout.stages[0].up_to_date == 25
    });
    let [start, opened] = [&rollout.start_at, &rollout.stages[0].opened_at].map(|time| time.as_ref().unwrap());
    assert!(start <= opened, "{rollout:#?}");
    let agents = rings.cluster[1].agents().into_iter();
    let reached = agents.filter(|agent| agent.config.desired.as_ref().is_some_and(|desired| desired.version == 2));
    let mut reached: Vec<_> = reached.map(|agent| agent.instance_uid.to_string()).collect();
    reached.sort_unstable();
    assert_eq!(reached, preview.lines().take(25).collect::<Vec<_>>());
    assert_eq!(rings.offers().iter().sum::<u64>(), 25);
    let output = run(&["show", &id]);
    assert!(output.contains("waiting  ########## 25 of 25"), "{output}");
    run(&["promote", &id]);
    rings.until_all_run(2);

    // A confirmed rollout does not block the next one while it watches for late failures.
    rings.node(1).until_rollout(&id, "all agents are counted", |rollout| rollout.counts.up_to_date == 100);
    put(&["--config=edge@1", "--plan=100"]);
    assert_eq!(rings.cluster[1].rollout(&id).state, RolloutState::Succeeded);
}

mod nightly {
    use super::*;

    /// Unhealthy agents count as failed only after 30 s, so the faults occur between the offers and the decision to
    /// roll back.
    #[test]
    fn a_bad_version_stays_within_its_stage_despite_a_leader_crash_and_a_partition() {
        let mut rings = Rings::new(AMPORA.cluster_on_a_net(&[]), &[1, 2, 3], 2_000, Profile::Breaking);
        let id = rings.start(0);
        within(ROLLOUT_TIMEOUT).until("the first offer", || rings.agents[0].summary().bad_offers > 0);
        for slot in 1..=3 {
            rings.node(slot).until_rollout(&id, "every node has the rollout", |_| true);
        }
        let leader = rings.cluster[1].leader();
        rings.cluster.keep_addresses(leader);
        rings.cluster.kill(leader);
        let cut_off = rings.cluster.other_node(leader);
        rings.cluster.net().isolate(cut_off);
        assert_eq!(rings.cluster[cut_off].rollout(&id).gate, None);
        rings.cluster.start_again(leader);
        rings.node(leader).until_rollout(&id, "the majority stops the rollout", |rollout| rollout.gate.is_some());
        rings.cluster.net().heal();
        rings.assert_contained(&id, Gate::Unhealthy);
    }
}
