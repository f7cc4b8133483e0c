//! Tests the data gate from the export of an agent's metrics to its revert, its second try and the rollback.
//!
//! The clock of a collector advances by a whole interval with each export, so minutes pass for the gate in seconds.

use std::net::SocketAddr;
use std::time::Duration;

use ampora_api_types::agents::SHOW_AGENT;
use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::flow::{SHOW_FLOW, Signal, Switch};
use ampora_api_types::groups::{Part, PutGroup};
use ampora_api_types::rollout_plans::{GroupPlan, NewRollout, NewStage, StagedPlan};
use ampora_api_types::rollouts::{Gate, RESUME_ROLLOUT, Rollout, RolloutState, SHOW_ROLLOUT, START_ROLLOUT};
use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_proto::wire::AgentRemoteConfig;
use ampora_test_kit::requests::{assigning, assigning_at_once, put_group, stage, version};
use ampora_test_kit::{Agent, Api, Cluster, Node, Stopwatch, TIMEOUT, Wait, sum_of_samples, within};
use ampora_time::WallTime;

use super::fleet::ROLLOUT_TIMEOUT;
use crate::AMPORA;

/// The log records that a collector receives between two exports.
const RECORDS: u64 = 100;

/// The time between two exports, on the clock of the collector.
const INTERVAL_MS: u64 = 10_000;

/// How long the collectors work, and how often each exports.
const WAIT: Wait = within(ROLLOUT_TIMEOUT).every(Duration::from_millis(100));

/// Lets another node take the planning over soon after a kill.
const SHORT_LEASE: &str = "dispatch.leader_lease_seconds=1";

/// An agent whose collector restarts with every offer of other files.
struct Collector {
    agent: Agent,
    /// The node to which it connects.
    owner: Api,
    address: SocketAddr,
    answered_offers: usize,
    running: Option<AgentRemoteConfig>,
    /// The number of its starts, including the first.
    restarts: usize,
    process: Process,
}

/// One run of a collector.
#[derive(Default)]
struct Process {
    started: WallTime,
    exported_at: WallTime,
    exports: usize,
    sent: u64,
    failed: u64,
    refused: u64,
    /// The requests in its queue. It queues all records while this is not 0.
    queued: u64,
}

/// The trouble that collectors have, whatever their files say.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    BackendDown,
    /// Collectors whose files say `tight` refuse all records.
    Peak,
}

/// Canaries and other agents.
struct Site {
    collectors: Vec<Collector>,
    node: Api,
    clock: Stopwatch,
    interval_ms: u64,
    trouble: Option<Trouble>,
}

impl Collector {
    fn connect(&mut self) {
        self.agent.connect(self.address);
        self.agent.hello();
    }

    /// Applies a new offer, or else passes some log records on and exports its counters.
    fn work(&mut self, now: WallTime, interval_ms: u64, trouble: Option<Trouble>) {
        self.agent.listen();
        if self.answered_offers < self.agent.offers.len() {
            self.answered_offers = self.agent.offers.len();
            if self.running.as_ref() != self.agent.offers.last() {
                self.running = self.agent.offers.last().cloned();
                self.restarts += 1;
                self.process = Process { started: now, ..Process::default() };
            }
            self.agent.apply();
        } else if self.process.exports > 0 {
            self.receive_records(trouble);
            self.export(self.process.exported_at + interval_ms);
        } else if self.is_confirmed() {
            // The first export has the true age of the process, from which the owner learns when it began.
            self.export(now);
        }
    }

    /// Returns `true` if the owner knows which files the collector runs. A real one exports only seconds later.
    fn is_confirmed(&self) -> bool {
        self.running.as_ref().is_some_and(|offer| {
            let agent = self.owner.try_call(&SHOW_AGENT.at([&self.agent.uid.to_string()]));
            agent.is_ok_and(|agent| agent.config.reported_hash == Some(hex::encode(&offer.config_hash)))
        })
    }

    fn files_say(&self, word: &str) -> bool {
        let maps = self.running.iter().filter_map(|offer| offer.config.as_ref());
        maps.flat_map(|map| map.config_map.values()).any(|file| String::from_utf8_lossy(&file.body).contains(word))
    }

    fn receive_records(&mut self, trouble: Option<Trouble>) {
        if self.process.queued > 0 {
            self.process.queued += 1;
        } else if trouble == Some(Trouble::Peak) && self.files_say("tight") {
            self.process.refused += RECORDS;
        } else if trouble == Some(Trouble::BackendDown) || self.files_say("wrong") {
            self.process.failed += RECORDS;
        } else if !self.files_say("elsewhere") {
            self.process.sent += RECORDS;
        }
    }

    fn export(&mut self, at: WallTime) {
        let Process { started, sent, failed, refused, queued, .. } = self.process;
        let counters = [
            ("receiver_accepted_log_records", ["receiver", "otlp"], sent + failed + queued * RECORDS),
            ("receiver_refused_log_records", ["receiver", "otlp"], refused),
            ("exporter_queue_size", ["exporter", "otlp_http"], queued),
            ("exporter_sent_log_records", ["exporter", "otlp_http"], sent),
            ("exporter_send_failed_log_records", ["exporter", "otlp_http"], failed),
        ];
        self.agent.export(started, at, &counters);
        self.process.exported_at = at;
        self.process.exports += 1;
    }
}

impl Site {
    /// Connects one canary and one other agent to each node.
    fn start([one, other]: [&Node; 2]) -> Self {
        Self::of(&[("canary", one), ("canary", other), ("other", one), ("other", other)], INTERVAL_MS)
    }

    /// Connects agents with these labels to these nodes. Each also has its position as the label `number`.
    fn of(agents: &[(&str, &Node)], interval_ms: u64) -> Self {
        let collectors = agents.iter().enumerate().map(|(number, &(label, node))| {
            let mut agent = Agent::new(label);
            agent.labels.push(("number".to_owned(), number.to_string()));
            agent.capabilities |= REPORTS_OWN_METRICS;
            let mut collector = Collector {
                agent,
                owner: node.within(TIMEOUT),
                address: node.opamp_addr,
                answered_offers: 0,
                running: None,
                restarts: 0,
                process: Process::default(),
            };
            collector.connect();
            collector
        });
        let collectors = collectors.collect();
        let node = agents[0].1.within(TIMEOUT);
        node.create_version("edge", "good: 1\n");
        let group = PutGroup { flow: Some(Switch::On), ..assigning_at_once("edge", "*") };
        let id = node.call(&put_group("all", &group)).rollout.unwrap();
        let mut site = Self { collectors, node, clock: Stopwatch::now(), interval_ms, trouble: None };
        site.work_until(&id, "all agents deliver", |rollout| {
            rollout.counts.up_to_date as usize == agents.len() && has_verdict(rollout, &DataVerdict::Ok)
        });
        site.work_until_each("all agents have a past", |collector| collector.process.exports > 3);
        site
    }

    /// Creates a version, and returns the request for its rollout to the canaries and then to all.
    fn new_rollout(&self, yaml: &str, soak_seconds: Option<u32>) -> NewRollout {
        self.node.create_version("edge", yaml);
        let stages = Some(canaries_first(soak_seconds));
        NewRollout { stages, ..NewRollout::new("all".to_owned(), version("edge", None)) }
    }

    fn roll_out(&self, yaml: &str, soak_seconds: Option<u32>) -> String {
        self.node.call(&START_ROLLOUT.call().body(&self.new_rollout(yaml, soak_seconds))).id
    }

    fn work(&mut self) {
        for collector in &mut self.collectors {
            let now = WallTime::from_ms(1_800_000_000_000) + u64::try_from(self.clock.elapsed().as_millis()).unwrap();
            collector.work(now, self.interval_ms, self.trouble);
        }
    }

    fn work_until(&mut self, id: &str, what: &str, holds: impl Fn(&Rollout) -> bool) -> Rollout {
        WAIT.until(what, || {
            self.work();
            let rollout = self.node.call(&SHOW_ROLLOUT.at([id]));
            if holds(&rollout) { Ok(rollout) } else { Err(format!("{:?} {rollout:?}", self.restarts())) }
        })
    }

    fn work_until_each(&mut self, what: &str, holds: impl Fn(&Collector) -> bool) {
        WAIT.until(what, || {
            self.work();
            self.collectors.iter().all(&holds)
        });
    }

    fn work_until_rolled_back(&mut self, id: &str) -> Rollout {
        let rollout = self.work_until(id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
        assert_eq!(rollout.gate, Some(Gate::Data), "{rollout:#?}");
        assert!(self.collectors.iter().all(|collector| collector.files_say("good: 1")), "{:?}", self.restarts());
        rollout
    }

    /// Returns the number of starts of each collector. One that was reverted has three, and after a second try five.
    fn restarts(&self) -> Vec<usize> {
        self.collectors.iter().map(|collector| collector.restarts).collect()
    }

    /// Kills the leader, starts it again, and reconnects its agents.
    fn restart_leader(&mut self, cluster: &mut Cluster, downtime: Duration) {
        let leader = cluster[1].leader();
        let address = cluster[leader].opamp_addr;
        cluster.keep_addresses(leader);
        cluster.kill(leader);
        std::thread::sleep(downtime);
        cluster.start_again(leader);
        for collector in self.collectors.iter_mut().filter(|collector| collector.address == address) {
            collector.connect();
        }
    }
}

fn canaries_first(soak_seconds: Option<u32>) -> Vec<NewStage> {
    vec![NewStage { selector: Some("conf=canary".to_owned()), soak_seconds, ..NewStage::default() }, stage(100)]
}

fn has_verdict(rollout: &Rollout, verdict: &DataVerdict) -> bool {
    rollout.data.as_ref().is_some_and(|data| data.verdict == *verdict)
}

/// Asserts that all of these canaries were reverted, and that one of them had a second try.
#[track_caller]
fn assert_one_second_try(restarts: &[usize]) {
    let mut restarts = restarts.to_vec();
    restarts.sort_unstable();
    assert_eq!(restarts, [vec![3; restarts.len() - 1], vec![5]].concat());
}

#[test]
fn the_figures_of_a_deleted_group_leave_its_name_before_the_next_export() {
    let node = AMPORA.start(&[]);
    let _site = Site::start([&node; 2]);
    node.run(&["groups", "delete", "all", "--yes"]);
    within(TIMEOUT).until("the figures belong to no group", || {
        let flow = node.get("/flow");
        flow["groups"][0].is_null() && flow["signals"]["logs"]["sent"].as_f64() > Some(0.0)
    });
}

#[test]
fn a_part_that_loses_data_on_a_minority_of_the_canaries_is_rolled_back() {
    let node = AMPORA.start(&[]);
    let mut site = Site::of(&[&[("canary", &node); 5][..], &[("other", &node); 2]].concat(), INTERVAL_MS);
    node.create_version("vendor", "wrong: key\n");
    node.create_version("edge", "good: 2\n");
    let selector = Some("number in (3,4,5,6)".to_owned());
    let parts = Some(vec![Part { name: "vendor".to_owned(), selector, ..Part::default() }]);
    let plan = Some(Some(GroupPlan::Staged(StagedPlan { stages: canaries_first(None), ..StagedPlan::default() })));
    let id = node.call(&put_group("all", &PutGroup { parts, plan, ..assigning("edge", None) })).rollout.unwrap();
    let reason = site.work_until_rolled_back(&id).reason.unwrap();
    assert!(reason.contains("exporter `otlp_http` fails to send logs"), "{reason}");
    let restarts = site.restarts();
    assert_eq!(restarts[..3], [3; 3], "the canaries without the part return only in the rollback");
    assert_one_second_try(&restarts[3..5]);
    assert!(restarts[5..].iter().all(|count| *count <= 3), "a reproduced loss needs no further try: {restarts:?}");
}

#[test]
fn a_version_that_loses_data_is_reverted_tried_again_and_rolled_back() {
    let node = AMPORA.start(&[]);
    let mut site = Site::start([&node; 2]);
    let id = site.roll_out("wrong: key\n", None);
    let rollout = site.work_until_rolled_back(&id);
    let data = rollout.data.unwrap();
    assert_eq!((data.verdict, data.signal), (DataVerdict::Losing, Some(Signal::Logs)));
    assert!(data.text.contains("exporter `otlp_http` fails to send logs"), "{}", data.text);
    // The evidence is that of the second try, in which the other canary is part of the control.
    assert_eq!((data.new.losing, data.new.examples.len(), data.old.active, data.old.losing), (1, 1, 3, 0));
    assert!(data.new.before.unwrap().logs.sent > 0.0 && data.new.signals.logs.failed > 0.0);
    let reason = rollout.reason.unwrap();
    let finding = "The new revision loses logs on 2 agents: exporter `otlp_http` fails to send logs";
    assert!(reason.starts_with(finding) && reason.contains("second try"), "{reason}");
    assert_eq!(site.node.group("all").blocked.unwrap().reason, reason);
    assert_one_second_try(&site.restarts()[..2]);
    assert_eq!(site.restarts()[2..], [1, 1]);
    let fired = sum_of_samples(&site.node.metrics(), "ampora_rollout_gate_fired_total", &["\"data\""]);
    assert!(fired >= 1.0, "{fired}");
}

#[test]
fn a_backend_that_is_down_for_all_holds_the_stage_back_and_is_not_blamed_on_the_version() {
    let node = AMPORA.start(&[]);
    let mut site = Site::start([&node; 2]);
    site.trouble = Some(Trouble::BackendDown);
    let id = site.roll_out("good: 2\n", None);
    let is_held = |it: &Rollout| it.reason.as_ref().is_some_and(|reason| reason.contains("data may be lost"));
    let rollout = site.work_until(&id, "the stage waits", |it| has_verdict(it, &DataVerdict::Backend) && is_held(it));
    assert_eq!((rollout.gate, rollout.stage_index), (None, Some(0)));
    site.trouble = None;
    let rollout = site.work_until(&id, "the next stage", |rollout| rollout.stage_index == Some(1));
    assert_eq!(rollout.gate, None);
    assert_eq!(site.restarts()[..2], [2, 2], "no canary was reverted");
}

#[test]
fn the_next_leader_gathers_the_evidence_of_a_soak_from_all_owners() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let mut site = Site::start([1, 2].map(|distance| &cluster[(leader + distance - 1) % 3 + 1]));
    let id = site.roll_out("tight: limit\n", Some(3600));
    site.work_until(&id, "the verdict", |it| has_verdict(it, &DataVerdict::Ok));
    cluster.stop(leader);
    site.trouble = Some(Trouble::Peak);
    let data = site.work_until_rolled_back(&id).data.unwrap();
    assert!(data.text.contains("receiver `otlp` refuses logs"), "{}", data.text);
    assert_eq!((data.new.active, data.old.active), (1, 3), "{data:#?}");
}

/// Fleet time stands still during the outage, so the new processes seem to be older than their offer.
#[test]
fn a_moved_receiver_is_found_after_the_leader_that_owned_the_canaries_was_killed() {
    let mut cluster = AMPORA.cluster_of_one(&[SHORT_LEASE]);
    // A dry source counts only in the first ten minutes of a process, which must not pass before the node is back.
    let mut site = Site::of(&["canary", "canary", "other", "other"].map(|label| (label, &cluster[1])), 2_000);
    let moved = "receivers: {otlp: {protocols: {http: {endpoint: 'elsewhere:4318'}}}}\nexporters: {debug: {}}\n\
                 service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";
    let id = site.roll_out(moved, None);
    site.work_until(&id, "the canaries have confirmed", |rollout| rollout.counts.up_to_date == 2);
    site.restart_leader(&mut cluster, Duration::from_secs(2));
    let rollout = site.work_until(&id, "a decision", |rollout| {
        rollout.counts.failed > 0 || rollout.gate.is_some() || rollout.stage_index != Some(0)
    });
    assert_eq!((&rollout.gate, rollout.stage_index), (&None, Some(0)), "{rollout:#?}");
    assert!(rollout.failures[0].message.contains("receiver `otlp` no longer receives logs"), "{rollout:#?}");
    site.work_until_each("the canaries have returned", |collector| collector.files_say("good: 1"));
}

/// The starts of a collector, and the exports since the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    restarts: usize,
    exports: usize,
}

/// The points at which the leader is killed. Each follows a restart, or the export that makes the next step due.
const KILLS: [Point; 5] = [
    // The first revert, and the recovery.
    Point { restarts: 3, exports: 0 },
    Point { restarts: 3, exports: 3 },
    // The second try, and its loss.
    Point { restarts: 4, exports: 0 },
    Point { restarts: 4, exports: 3 },
    // The second revert.
    Point { restarts: 5, exports: 0 },
];

/// Rolls out a version that loses data to a canary on each of these nodes, and kills the leader at every point of
/// [`KILLS`].
fn check_kills(mut cluster: Cluster, slots: [u64; 3]) {
    let canaries = slots.map(|slot| ("canary", &cluster[slot]));
    let others = [slots[0], slots[1]].map(|slot| ("other", &cluster[slot]));
    let mut site = Site::of(&[&canaries[..], &others[..]].concat(), INTERVAL_MS);
    let id = site.roll_out("wrong: key\n", None);
    for point in KILLS {
        WAIT.until(&format!("{point:?}"), || {
            site.work();
            let has_passed = |collector: &Collector| {
                Point { restarts: collector.restarts, exports: collector.process.exports } >= point
            };
            if site.collectors.iter().any(has_passed) { Ok(()) } else { Err(format!("{:?}", site.restarts())) }
        });
        site.restart_leader(&mut cluster, Duration::ZERO);
        cluster[1].until_cluster("all nodes are live", |view| view.quorum && view.nodes.iter().all(|node| node.live));
    }
    let reason = site.work_until_rolled_back(&id).reason.unwrap();
    assert!(reason.contains("second try"), "{reason}");
    assert_one_second_try(&site.restarts()[..3]);
    assert_eq!(site.restarts()[3..], [1, 1]);
}

#[test]
fn a_leader_that_is_killed_during_a_revert_or_a_second_try_causes_no_further_restart() {
    check_kills(AMPORA.cluster_of_three(&[SHORT_LEASE]), [1, 2, 3]);
}

/// Returns files whose exporter is `otlp_http`.
fn pipeline(endpoint: &str, processors: &str) -> String {
    format!(
        "receivers: {{file_log: {{include: [app.log]}}}}\nprocessors: {{batch: , filter: }}\n\
         exporters: {{otlp_http: {{endpoint: 'https://{endpoint}'}}}}\n\
         service: {{pipelines: {{logs: {{receivers: [file_log], processors: [{processors}], exporters: [otlp_http]}}}}}}\n"
    )
}

#[test]
fn a_dry_run_warns_of_a_changed_exporter_that_cannot_be_judged() {
    let cluster = AMPORA.cluster_of_three(&["rollout.confirm_timeout_seconds=5"]);
    let leader = cluster[1].leader();
    let mut site = Site::start([&cluster[leader], &cluster[cluster.other_node(leader)]]);
    let scraped = |port: u16, processors: &str| {
        format!(
            "receivers: {{otlp: {{protocols: {{http: }}}}}}\nprocessors: {{batch: }}\n\
             exporters: {{prometheus: {{endpoint: 'localhost:{port}'}}}}\n\
             service: {{pipelines: {{metrics: {{receivers: [otlp], processors: [{processors}], exporters: [prometheus]}}}}}}\n"
        )
    };
    let id = site.roll_out(&scraped(9464, ""), None);
    site.work_until(&id, "all agents have the files", |rollout| {
        rollout.state == RolloutState::Succeeded && rollout.counts.up_to_date == 4
    });

    for (files, is_changed) in [(scraped(9464, "batch"), false), (scraped(9465, ""), true)] {
        let node = site.node.within(TIMEOUT);
        node.create_version("edge", &files);
        let query = ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() };
        let dry_run = put_group("all", &assigning_at_once("edge", "*")).query(&query);
        let notes = node.call(&dry_run).effect.unwrap().notes.join("\n");
        assert_eq!(notes.contains("prometheus changes in all"), is_changed, "{notes}");
    }
}

#[test]
fn a_change_names_its_costs_and_spares_a_stuck_queue_unless_it_alters_that_exporter() {
    let cluster = AMPORA.cluster_of_three(&["rollout.confirm_timeout_seconds=5"]);
    let leader = cluster[1].leader();
    let mut site = Site::start([&cluster[leader], &cluster[cluster.other_node(leader)]]);
    let has_all = |it: &Rollout| it.state == RolloutState::Succeeded && it.counts.up_to_date == 4;
    let id = site.roll_out(&pipeline("old.example.com", ""), None);
    site.work_until(&id, "all agents have the files", has_all);

    for (endpoint, is_spared) in [("old.example.com", true), ("new.example.com", false)] {
        site.collectors[3].process.queued = 1;
        let node = site.node.within(TIMEOUT);
        site.work_until(&id, "the queue is stuck", |_| node.call(&SHOW_FLOW.call()).agents.losing == 1);
        node.create_version("edge", &pipeline(endpoint, "filter"));
        let change = put_group("all", &assigning_at_once("edge", "*"));
        let dry_run = change.clone().query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() });
        let notes = || node.call(&dry_run).effect.unwrap().notes.join("\n");
        site.work_until(&id, "the effect counts it", |_| notes().contains("1 agent has a stuck queue"));
        assert!(notes().contains("file_log skips the lines"), "{}", notes());
        assert_eq!(notes().contains("--expect-drop logs="), is_spared, "{}", notes());

        let restarts = site.collectors[3].restarts;
        let id = node.call(&change).rollout.unwrap();
        if is_spared {
            site.work_until(&id, "the pause", |it| it.state == RolloutState::Paused);
            site.collectors[3].connect();
            let rollout = site.work_until(&id, "the agent has reconnected", |_| true);
            assert_eq!(rollout.state, RolloutState::Paused);
            assert!(rollout.reason.unwrap().contains("stuck queue") && site.collectors[3].restarts == restarts);
            node.call(&RESUME_ROLLOUT.at([&id]));
        }
        site.work_until(&id, "all agents have the files", has_all);
    }
}

mod nightly {
    use ampora_api_types::rollout_plans::GateAction;
    use serde_json::Value;

    use super::*;
    use crate::notifications::receiver::{ALLOW_RECEIVERS, Receiver};

    /// Each kill also takes the planner, and all that the owners know about their agents.
    #[test]
    fn the_only_node_that_is_killed_during_a_revert_or_a_second_try_causes_no_further_restart() {
        check_kills(AMPORA.cluster_of_one(&[SHORT_LEASE]), [1; 3]);
    }

    /// Lets `lose_data` begin a loss of logs, and returns the first message about it.
    fn announcement(lose_data: impl FnOnce(&mut Site)) -> Value {
        let node = AMPORA.start(&[ALLOW_RECEIVERS]);
        let receiver = Receiver::start();
        receiver.subscribe(&node, "pager", &["data_loss"]);
        let mut site = Site::start([&node; 2]);
        lose_data(&mut site);
        let message = WAIT.until("the message", || {
            site.work();
            receiver.messages().into_iter().next()
        });
        assert_eq!((&message["type"], &message["data"]["signals"]), (&"data_loss".into(), &["logs"].into()));
        assert!(site.restarts().iter().all(|count| *count <= 2), "an agent was reverted: {:?}", site.restarts());
        message
    }

    #[test]
    fn a_lasting_outage_is_announced() {
        let message = announcement(|site| site.trouble = Some(Trouble::BackendDown));
        assert!(message["text"].as_str().unwrap().starts_with("all loses logs"), "{message}");
        assert!(message["reason"].as_str().unwrap().contains("4 agents lose logs"), "{message}");
    }

    #[test]
    fn a_loss_that_goes_on_during_a_pause_is_announced() {
        let message = announcement(|site| {
            let pausing = NewRollout { on_gate: Some(GateAction::Pause), ..site.new_rollout("wrong: key\n", None) };
            site.node.call(&START_ROLLOUT.call().body(&pausing));
        });
        assert_eq!(message["text"], "all loses logs on revision 2.");
        let reason = message["reason"].as_str().unwrap();
        assert!(reason.contains("fails to send logs") && reason.contains("The rollout is paused."), "{reason}");
    }
}
