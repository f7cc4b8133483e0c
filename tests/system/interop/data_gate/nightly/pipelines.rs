//! Ties the simulation of `tests/pipelines` to real collectors, a real Prometheus, and a broker of Kafka's protocol.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, thread};

use ampora_api_types::data_gate::DataVerdict;
use ampora_api_types::flow::{AgentFlow, FlowState, SHOW_AGENT_FLOW, SHOW_FLOW};
use ampora_api_types::rollout_plans::GateAction;
use ampora_api_types::rollouts::{Gate, RESUME_ROLLOUT, RolloutState};
use ampora_flow::{Buffer, Kind, Reading};
use ampora_test_kit::{Process, Stopwatch, eventually, fetch, label, sum_of_samples};
use ampora_test_pipelines::{Config, Edit, Pipeline, Weather};

use super::SHORT;
use super::trials::Trials;
use crate::interop::clients::{CollectorVersion, build};
use crate::interop::data_gate::site::{GROUP, Layout, Site};

/// The items that each kind of application makes in a second.
const ITEMS: u64 = 100;

/// The items that each component passes on and drops in a second.
type Rates = BTreeMap<(Kind, String), [f64; 2]>;

/// The collectors of one pipeline, and the service to which they send.
struct Bench {
    pipeline: Pipeline,
    trials: Trials,
    service: Option<Process>,
}

fn start_service(pipeline: Pipeline, site: &Site) -> Option<Process> {
    let (dir, port) = (site.dir.path(), site.service_port);
    let start = |words: &[&str]| Some(Process::with_children(dir, "service", words));
    if pipeline == Pipeline::Kafka {
        start(&[&build("kafka").join("kafka").to_string_lossy(), &port.to_string()])
    } else if pipeline == Pipeline::LoadBalancing {
        let yaml = Config::default().yaml().replace("logs/", "traces/").replace("{http:", "{grpc:");
        fs::write(dir.join("gateway.yaml"), yaml).unwrap();
        let collector = CollectorVersion::Pipelines.build("collector").join("otelcol-quiet");
        let (port, backend) = (format!("RECEIVER_PORT={port}"), format!("BACKEND={}", site.traffic.backend));
        start(&[&port, &backend, &collector.to_string_lossy(), "--config=gateway.yaml"])
    } else if matches!(pipeline, Pipeline::RemoteWrite | Pipeline::RemoteWriteWithLog) {
        let address = format!("--web.listen-address=127.0.0.1:{port}");
        let options = ["--config.file=/dev/null", "--storage.tsdb.path=data", "--web.enable-remote-write-receiver"];
        start(&[&["prometheus", &address], &options[..]].concat())
    } else {
        None
    }
}

fn simulated(config: Config) -> Rates {
    let mut process = ampora_test_pipelines::Process::start(config);
    (0..60).for_each(|_| process.run(Weather { items: ITEMS, ..Weather::default() }));
    let rates = |reading: Reading| {
        // Flow counts the items of a write-ahead log as sent when they leave it.
        let has_log = matches!(reading.buffer.as_deref(), Some(Buffer::WriteAheadLog(_)));
        let passed = if has_log { process.arrived_items() } else { reading.passed };
        ((reading.kind, reading.id.to_string()), [passed, reading.dropped].map(|items| items as f64 / 60.0))
    };
    process.readings().into_iter().map(rates).collect()
}

fn real(flow: &AgentFlow) -> Rates {
    let receivers = flow.receivers.iter().map(|it| (Kind::Receiver, &it.id, [it.accepted, it.refused]));
    let processors = flow.processors.iter().map(|it| (Kind::Processor, &it.id, [it.outgoing, it.filtered]));
    let exporters = flow.exporters.iter().map(|it| (Kind::Exporter, &it.id, [it.sent + it.unconfirmed, it.failed]));
    receivers.chain(processors).chain(exporters).map(|(kind, id, rates)| ((kind, id.to_string()), rates)).collect()
}

fn is_near(real: f64, simulated: f64) -> bool {
    (real - simulated).abs() <= simulated * 0.1
}

impl Bench {
    fn start(pipeline: Pipeline) -> Self {
        let site = Site::start(Layout { collector: CollectorVersion::Pipelines, ..SHORT }, &[]);
        let service = start_service(pipeline, &site);
        Self { pipeline, service, trials: Trials::new(site, &Config { pipeline, edit: Edit::Nothing }.yaml()) }
    }

    fn config(&self, edit: Edit) -> Config {
        Config { pipeline: self.pipeline, edit }
    }

    /// Returns the number of items that have arrived, by the count of their destination.
    fn delivered(&self) -> f64 {
        let site = &self.trials.site;
        match (self.pipeline, &self.service) {
            (Pipeline::Kafka, Some(broker)) => broker.log().lines().last().unwrap().parse().unwrap(),
            (Pipeline::RemoteWrite | Pipeline::RemoteWriteWithLog, _) => {
                let metrics = fetch(&format!("http://127.0.0.1:{}/metrics", site.service_port)).body;
                sum_of_samples(metrics.as_str().unwrap(), "prometheus_tsdb_head_samples_appended_total", &[])
            }
            _ => site.traffic.delivered().into(),
        }
    }

    /// Waits until the rates of a canary are those of the simulation, and returns its flow.
    fn until_as_simulated(&self, edit: Edit) -> AgentFlow {
        let (node, expected) = (self.trials.site.node(), simulated(self.config(edit)));
        let canary = node.agents().into_iter().find(|agent| label(agent, "canary") == Some("true")).unwrap();
        let what = format!("the rates are {expected:?}");
        node.call_until(&SHOW_AGENT_FLOW.at([&canary.instance_uid.to_string()]), &what, |flow| {
            let found = real(flow);
            found.keys().chain(expected.keys()).all(|key| {
                let [found, expected] = [&found, &expected].map(|rates| rates.get(key).copied().unwrap_or_default());
                is_near(found[0], expected[0]) && is_near(found[1], expected[1])
            })
        })
    }

    /// Checks the counters of the good version against the simulation, and against the count of the destination.
    fn assert_delivers(&self) {
        self.trials.until_settled();
        let flow = self.until_as_simulated(Edit::Nothing);
        let state = if self.pipeline.is_unconfirmed() { FlowState::CannotBeJudged } else { FlowState::Flowing };
        assert_eq!(flow.state, state.into(), "{flow:#?}");
        let signals = flow.signals.as_ref().unwrap();
        let kept = if self.pipeline == Pipeline::TailSampling { 0.1 } else { 1.0 };
        let (accepted, filtered) = [&signals.traces, &signals.metrics, &signals.logs]
            .iter()
            .fold((0.0, 0.0), |(accepted, filtered), it| (accepted + it.accepted, filtered + it.filtered));
        assert!(is_near(accepted - filtered, accepted * kept), "{signals:?}");

        let exporters =
            simulated(self.config(Edit::Nothing)).into_iter().filter(|((kind, _), _)| *kind == Kind::Exporter);
        let expected = exporters.map(|(_, [sent, _])| sent).sum::<f64>() * SHORT.collectors as f64;
        eventually(&format!("the destination gets {expected} items a second"), || {
            let (before, began) = (self.delivered(), Stopwatch::now());
            thread::sleep(Duration::from_secs(10));
            is_near((self.delivered() - before) / began.elapsed().as_secs_f64(), expected)
        });
    }

    /// Starts a rollout that pauses at a gate, so that the canaries keep their version.
    fn roll_out(&self, edit: Edit) -> String {
        self.trials.start_rollout(&self.config(edit).yaml(), |plan| plan.on_gate = Some(GateAction::Pause))
    }

    fn assert_stopped(&self, fault: Edit, place: &str) {
        let id = self.roll_out(fault);
        let rollout = self.trials.until_decided(&id, &format!("{:?}", self.config(fault)));
        let data = rollout.data.as_ref().unwrap();
        assert_eq!((&rollout.gate, &data.verdict), (&Some(Gate::Data), &DataVerdict::Losing), "{rollout:#?}");
        assert!(data.text.contains(place), "{}", data.text);
        self.until_as_simulated(fault);
        self.trials.roll_back(&id);
    }

    fn assert_passes(&self, edit: Edit) {
        let verdict = if self.pipeline.is_unconfirmed() { DataVerdict::CannotBeJudged } else { DataVerdict::Ok };
        self.trials.assert_passes(&self.roll_out(edit), &format!("{:?}", self.config(edit)), &[verdict]);
    }
}

/// Checks the counters of a pipeline, a faulty rollout whose verdict must name `place`, and a harmless one.
fn check(pipeline: Pipeline, fault: Edit, place: &str, harmless: Edit) -> Bench {
    let bench = Bench::start(pipeline);
    bench.assert_delivers();
    bench.assert_stopped(fault, place);
    bench.assert_passes(harmless);
    bench
}

#[test]
fn otlp() {
    check(Pipeline::Otlp, Edit::Rejected, "exporter `otlp_http`", Edit::Rename);
}

#[test]
fn scraping() {
    check(Pipeline::Scraping, Edit::DrySource, "receiver `prometheus`", Edit::Rename);
}

#[test]
fn log_files() {
    check(Pipeline::LogFiles, Edit::DrySource, "receiver `file_log`", Edit::Rename);
}

#[test]
fn filters_that_split() {
    check(Pipeline::Split, Edit::DeadPort, "exporter `otlp_http`", Edit::OtherBackend);
}

#[test]
fn tail_sampling() {
    check(Pipeline::TailSampling, Edit::Rejected, "exporter `otlp_http`", Edit::OtherBackend);
}

#[test]
fn span_metrics() {
    check(Pipeline::SpanMetrics, Edit::DrySource, "exporter `otlp_http/metrics`", Edit::Rename);
}

#[test]
fn load_balancing() {
    check(Pipeline::LoadBalancing, Edit::DropAll, "processor `filter`", Edit::Rename).assert_passes(Edit::DeadPort);
}

#[test]
fn remote_write() {
    check(Pipeline::RemoteWrite, Edit::Rejected, "exporter `prometheus_remote_write`", Edit::OtherBackend);
}

#[test]
fn remote_write_with_a_log() {
    check(Pipeline::RemoteWriteWithLog, Edit::DrySource, "receiver `prometheus`", Edit::OtherBackend)
        .assert_stopped(Edit::DeadPort, "exporter `prometheus_remote_write`");
}

#[test]
fn kafka() {
    check(Pipeline::Kafka, Edit::DropAll, "processor `filter`", Edit::OtherBackend);
}

#[test]
fn during_an_outage_of_kafka_no_queue_is_discarded_unasked_and_no_version_is_blamed() {
    let mut bench = Bench::start(Pipeline::Kafka);
    bench.trials.until_settled();
    bench.service = None;
    let (trials, site) = (&bench.trials, &bench.trials.site);
    let node = site.node();
    node.call_until(&SHOW_FLOW.call(), "all queues are stuck", |flow| flow.agents.losing == SHORT.collectors);
    thread::sleep(2 * SHORT.interval);
    let processes = site.processes();

    let id = trials.start_at_once(&bench.config(Edit::Rename).yaml(), |_| ());
    let rollout = trials.until(&id, "the rollout asks the operator", |it| it.state == RolloutState::Paused);
    assert!(rollout.reason.as_ref().unwrap().contains("stuck queue"), "{rollout:#?}");
    assert_eq!((&rollout.state, site.processes()), (&RolloutState::Paused, processes));

    node.call(&RESUME_ROLLOUT.at([&id]));
    // A supervisor calls the version failed, and the gate of failures would act 30 s later.
    thread::sleep(SHORT.apply_timeout + Duration::from_secs(60));
    let rollout = node.rollout(&id);
    assert_eq!((&rollout.state, rollout.counts.failed), (&RolloutState::Running, 0), "{rollout:#?}");
    assert!(node.group(GROUP).blocked.is_none());

    let _broker = start_service(Pipeline::Kafka, site);
    trials.assert_passes(&id, "Kafka is back", &[DataVerdict::Ok]);
}
