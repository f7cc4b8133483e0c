//! Tests the data gate from the export of an agent's metrics to the rollback.

use std::time::Duration;

use ampora_api_types::changes::ChangeQuery;
use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::flow::{SHOW_FLOW, Signal, Switch};
use ampora_api_types::groups::{Part, PutGroup};
use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{Gate, RESUME_ROLLOUT, Rollout, RolloutState, START_ROLLOUT};
use ampora_proto::capabilities::agent::REPORTS_OWN_METRICS;
use ampora_test_kit::requests::{assigning, assigning_at_once, put_group, stage, version};
use ampora_test_kit::{Agent, Api, Node, Stopwatch, TIMEOUT, sum_of_samples, within};
use ampora_time::WallTime;

use crate::AMPORA;

/// The log records that a collector receives between two exports.
const RECORDS: u64 = 100;

/// An agent whose collector restarts with every offer.
struct Collector {
    agent: Agent,
    applied_offers: usize,
    started: WallTime,
    sent: u64,
    failed: u64,
    /// The requests in its queue. It queues all records while this is not 0.
    queued: u64,
}

/// Canaries and other agents.
struct Site {
    collectors: Vec<Collector>,
    node: Api,
    clock: Stopwatch,
    /// The number of collectors that cannot reach the backend, beginning with the canaries.
    cut_off: usize,
}

impl Collector {
    /// Applies a new offer, or else passes some log records on and exports its counters.
    fn work(&mut self, clock: Stopwatch, is_backend_down: bool) {
        self.agent.listen();
        let now = WallTime::from_ms(1_800_000_000_000) + u64::try_from(clock.elapsed().as_millis()).unwrap();
        if self.applied_offers < self.agent.offers.len() {
            (self.applied_offers, self.started, self.sent, self.failed) = (self.agent.offers.len(), now, 0, 0);
            self.queued = 0;
            self.agent.apply();
        } else if let Some(offer) = self.agent.offers.last() {
            let files = || offer.config.iter().flat_map(|files| files.config_map.values());
            let says = |word| files().any(|file| String::from_utf8_lossy(&file.body).contains(word));
            let counter = if is_backend_down || says("wrong") { &mut self.failed } else { &mut self.sent };
            *counter += if says("elsewhere") || self.queued > 0 { 0 } else { RECORDS };
            self.queued += u64::from(self.queued > 0);
            let counters = [
                (
                    "receiver_accepted_log_records",
                    ["receiver", "otlp"],
                    self.sent + self.failed + self.queued * RECORDS,
                ),
                ("exporter_queue_size", ["exporter", "otlp_http"], self.queued),
                ("exporter_sent_log_records", ["exporter", "otlp_http"], self.sent),
                ("exporter_send_failed_log_records", ["exporter", "otlp_http"], self.failed),
            ];
            self.agent.export(self.started, now, &counters);
        }
    }
}

impl Site {
    /// Connects one canary and one other agent to each node.
    fn start([one, other]: [&Node; 2]) -> Self {
        Self::of(&[("canary", one), ("canary", other), ("other", one), ("other", other)])
    }

    /// Connects agents with these labels to these nodes. Each also has its position as the label `number`.
    fn of(agents: &[(&str, &Node)]) -> Self {
        let collectors = agents.iter().enumerate().map(|(number, &(label, node))| {
            let mut agent = Agent::new(label);
            agent.labels.push(("number".to_owned(), number.to_string()));
            agent.capabilities |= REPORTS_OWN_METRICS;
            agent.connect(node.opamp_addr);
            agent.hello();
            Collector { agent, applied_offers: 0, started: WallTime::ZERO, sent: 0, failed: 0, queued: 0 }
        });
        let (collectors, node) = (collectors.collect(), agents[0].1.within(TIMEOUT));
        node.create_version("edge", "good: 1\n");
        let group = PutGroup { flow: Some(Switch::On), ..assigning_at_once("edge", "*") };
        let id = node.call(&put_group("all", &group)).rollout.unwrap();
        let mut site = Self { collectors, node, clock: Stopwatch::now(), cut_off: 0 };
        site.work_until(&id, "all agents deliver", |it| {
            it.counts.up_to_date as usize == agents.len() && has_verdict(it, &DataVerdict::Ok)
        });
        site
    }

    fn roll_out(&self, yaml: &str, soak_seconds: Option<u32>) -> String {
        self.node.create_version("edge", yaml);
        let plan = NewRollout {
            stages: Some(vec![
                NewStage { selector: Some("conf=canary".to_owned()), soak_seconds, ..NewStage::default() },
                stage(100),
            ]),
            ..NewRollout::new("all".to_owned(), version("edge", None))
        };
        self.node.call(&START_ROLLOUT.call().body(&plan)).id
    }

    fn work_until(&mut self, id: &str, what: &str, holds: impl Fn(&Rollout) -> bool) -> Rollout {
        within(TIMEOUT).every(Duration::from_millis(100)).until(what, || {
            for (index, collector) in self.collectors.iter_mut().enumerate() {
                collector.work(self.clock, index < self.cut_off);
            }
            let rollout = self.node.rollout(id);
            if holds(&rollout) { Ok(rollout) } else { Err(format!("{rollout:?}")) }
        })
    }
}

fn has_verdict(rollout: &Rollout, verdict: &DataVerdict) -> bool {
    rollout.data.as_ref().is_some_and(|data| data.verdict == *verdict)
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
    let mut site = Site::of(&[&[("canary", &node); 5][..], &[("other", &node); 2]].concat());
    site.roll_out("good: 2\n", Some(600));
    node.create_version("vendor", "wrong: key\n");
    node.create_version("edge", "good: 3\n");
    let selector = Some("number in (3,4,5,6)".to_owned());
    let parts = Some(vec![Part { name: "vendor".to_owned(), selector, ..Part::default() }]);
    let id = node.call(&put_group("all", &PutGroup { parts, ..assigning("edge", None) })).rollout.unwrap();
    let rollout = site.work_until(&id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
    let text = rollout.data.unwrap().text;
    assert!(text.contains("on 2 of 2 agents") && text.ends_with("the same parts."), "{text}");
}

#[test]
fn a_version_that_loses_data_is_rolled_back() {
    let node = AMPORA.start(&[]);
    let mut site = Site::start([&node; 2]);
    let id = site.roll_out("wrong: key\n", None);
    let rollout = site.work_until(&id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
    let data = rollout.data.unwrap();
    assert_eq!((rollout.gate, data.verdict, data.signal), (Some(Gate::Data), DataVerdict::Losing, Some(Signal::Logs)));
    assert!(data.text.contains("exporter `otlp_http` fails to send logs"), "{}", data.text);
    assert_eq!((data.new.losing, data.new.examples.len(), data.old.active, data.old.losing), (2, 2, 2, 0));
    assert!(data.new.before.unwrap().logs.sent > 0.0 && data.new.signals.logs.failed > 0.0);
    assert_eq!(rollout.reason.as_ref(), Some(&data.text));
    assert_eq!(site.node.group("all").blocked.unwrap().reason, data.text);
    assert_eq!(Vec::from_iter(site.collectors.iter().map(|collector| collector.applied_offers)), [3, 3, 1, 1]);
    let fired = sum_of_samples(&site.node.metrics(), "ampora_rollout_gate_fired_total", &["\"data\""]);
    assert!(fired >= 1.0, "{fired}");
}

#[test]
fn a_backend_that_is_down_for_all_holds_the_stage_back_and_is_not_blamed_on_the_version() {
    let node = AMPORA.start(&[]);
    let mut site = Site::start([&node; 2]);
    site.cut_off = 4;
    let id = site.roll_out("good: 2\n", None);
    let is_held = |it: &Rollout| it.reason.as_ref().is_some_and(|reason| reason.contains("data may be lost"));
    let rollout = site.work_until(&id, "the stage waits", |it| has_verdict(it, &DataVerdict::Backend) && is_held(it));
    assert_eq!((rollout.gate, rollout.stage_index), (None, Some(0)));
    site.cut_off = 0;
    let rollout = site.work_until(&id, "the next stage", |rollout| rollout.stage_index == Some(1));
    assert_eq!(rollout.gate, None);
}

#[test]
fn the_next_leader_gathers_the_evidence_of_a_soak_from_all_owners() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let mut site = Site::start([1, 2].map(|distance| &cluster[(leader + distance - 1) % 3 + 1]));
    let id = site.roll_out("good: 2\n", Some(3600));
    let has_all_agents =
        |it: &Rollout| it.data.as_ref().is_some_and(|data| (data.new.active, data.old.active) == (2, 2));
    site.work_until(&id, "the verdict", |it| has_verdict(it, &DataVerdict::Ok));
    cluster.stop(leader);
    site.cut_off = 2;
    let rollout = site.work_until(&id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
    assert!(rollout.gate == Some(Gate::Data) && has_all_agents(&rollout), "{rollout:#?}");
}

/// Fleet time stands still during the outage, so the new processes seem to be older than their offer.
#[test]
fn a_moved_receiver_is_found_after_the_leader_that_owned_the_canaries_was_killed() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    cluster.keep_addresses(1);
    let mut site = Site::start([&cluster[1]; 2]);
    let moved = "receivers: {otlp: {protocols: {http: {endpoint: 'elsewhere:4318'}}}}\nexporters: {debug: {}}\n\
                 service: {pipelines: {logs: {receivers: [otlp], exporters: [debug]}}}\n";
    let id = site.roll_out(moved, None);
    site.work_until(&id, "the canaries have confirmed", |rollout| rollout.counts.up_to_date == 2);
    cluster.kill(1);
    std::thread::sleep(Duration::from_secs(2));
    cluster.start_again(1);
    for Collector { agent, .. } in &mut site.collectors {
        agent.connect(cluster[1].opamp_addr);
        agent.hello();
    }
    let rollout =
        site.work_until(&id, "a decision", |rollout| rollout.gate.is_some() || rollout.stage_index != Some(0));
    assert_eq!((&rollout.gate, rollout.stage_index), (&Some(Gate::Data), Some(0)), "{rollout:#?}");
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
        site.collectors[3].queued = 1;
        let node = site.node.within(TIMEOUT);
        site.work_until(&id, "the queue is stuck", |_| node.call(&SHOW_FLOW.call()).agents.losing == 1);
        node.create_version("edge", &pipeline(endpoint, "filter"));
        let change = put_group("all", &assigning_at_once("edge", "*"));
        let dry_run = change.clone().query(&ChangeQuery { dry_run: Some(true), ..ChangeQuery::default() });
        let notes = || node.call(&dry_run).effect.unwrap().notes.join("\n");
        site.work_until(&id, "the effect counts it", |_| notes().contains("1 agent has a stuck queue"));
        assert!(notes().contains("file_log skips the lines"), "{}", notes());
        assert_eq!(notes().contains("--expect-drop logs="), is_spared, "{}", notes());

        let (offers, id) = (site.collectors[3].applied_offers, node.call(&change).rollout.unwrap());
        if is_spared {
            let rollout = site.work_until(&id, "the pause", |it| it.state == RolloutState::Paused);
            let agent = &mut site.collectors[3].agent;
            agent.connect(cluster[cluster.other_node(leader)].opamp_addr);
            agent.hello();
            site.work_until(&id, "the agent has reconnected", |_| true);
            assert!(rollout.reason.unwrap().contains("stuck queue") && site.collectors[3].applied_offers == offers);
            node.call(&RESUME_ROLLOUT.at([&id]));
        }
        site.work_until(&id, "all agents have the files", has_all);
    }
}

mod nightly {
    use super::*;
    use crate::notifications::receiver::{ALLOW_RECEIVERS, Receiver};

    #[test]
    fn a_lasting_loss_of_data_is_announced() {
        let (node, receiver) = (AMPORA.start(&[ALLOW_RECEIVERS]), Receiver::start());
        receiver.subscribe(&node, "pager", &["data_loss"]);
        let mut site = Site::start([&node; 2]);
        let message = within(Duration::from_secs(180)).every(Duration::from_millis(500)).until("the message", || {
            site.collectors.iter_mut().for_each(|collector| collector.work(site.clock, true));
            receiver.messages().pop()
        });
        assert_eq!((&message["type"], &message["data"]["signals"]), (&"data_loss".into(), &["logs"].into()));
        assert_eq!(message["text"], "all loses logs on revision 1.");
        let reason = message["reason"].as_str().unwrap();
        assert!(
            reason.contains("on 4 of 4 agents") && reason.contains("automatic rollback. The rollout is paused."),
            "{reason}"
        );
    }
}
