//! Rolls versions out to two canaries beside two other collectors. The gate must stop each one that loses data, and must
//! blame none for a loss that is not its fault.

use std::time::Duration;

use ampora_rest::data_gate::{DataVerdict, ExpectedDrop};
use ampora_rest::flow::{Signal, Telemetry};
use ampora_rest::groups::PutGroup;
use ampora_rest::rollout_plans::{NewRollout, NewStage, StageAdvance};
use ampora_rest::rollouts::{Gate, ROLL_BACK_ROLLOUT, Rollout, RolloutState, START_ROLLOUT, StageState};
use ampora_test_kit::requests::{assigning_at_once, put_group, stage, version};
use ampora_test_kit::{TIMEOUT, free_port, is_healthy, runs};

use super::traffic::{Pattern, Traffic};
use crate::interop::clients::{CollectorVersion, Supervisor};
use crate::interop::testbed::Testbed;

const GOOD: &str = include_str!("good.yaml");

/// The time within which the gate must have decided.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(300);

/// The interval of own metrics in the tests that do not use the collector's default.
const SHORT_INTERVAL: Duration = Duration::from_secs(3);

/// A change of [`GOOD`] that loses data.
struct Fault {
    name: &'static str,
    replace: [&'static str; 2],
    signal: Signal,
    /// The component that the verdict must name.
    place: &'static str,
    /// The result. Receivers that fall silent are weak evidence, which only pauses.
    state: RolloutState,
}

const WRONG_ENDPOINT: Fault = Fault {
    name: "a wrong endpoint",
    replace: ["${env:BACKEND}/logs", "127.0.0.1:1/logs"],
    signal: Signal::Logs,
    place: "exporter `otlp_http/logs`",
    state: RolloutState::RolledBack,
};

const FAULTS: [Fault; 7] = [
    WRONG_ENDPOINT,
    Fault { name: "a backend that answers 401", replace: ["known-for-logs", "unknown"], ..WRONG_ENDPOINT },
    Fault {
        name: "a TLS mismatch",
        replace: ["http://${env:BACKEND}/logs", "https://${env:BACKEND}/logs"],
        ..WRONG_ENDPOINT
    },
    Fault {
        name: "a filter that drops all",
        replace: ["log.body ==", "log.body !="],
        place: "processor `filter/noise`",
        ..WRONG_ENDPOINT
    },
    Fault {
        name: "a moved receiver",
        replace: ["${env:RECEIVER_PORT}", "0"],
        signal: Signal::Traces,
        place: "receiver `otlp`",
        state: RolloutState::Paused,
    },
    Fault {
        name: "a removed pipeline",
        replace: ["    logs: {receivers", "    # logs: {receivers"],
        signal: Signal::Logs,
        place: "receiver `otlp`",
        state: RolloutState::Paused,
    },
    Fault {
        name: "one of two exporters is broken",
        replace: ["${env:BACKEND}/archive", "127.0.0.1:1/archive"],
        signal: Signal::Traces,
        place: "exporter `otlp_http/archive`",
        state: RolloutState::RolledBack,
    },
];

/// Four supervised collectors under traffic, of which the first two are the canaries.
struct Site {
    supervisors: [Supervisor; 4],
    traffic: Traffic,
    testbed: Testbed,
    interval: Duration,
    good_hash: String,
}

impl Site {
    /// `interval` is that of the collectors' own metrics; `None` leaves their default of a minute.
    fn start(interval: Option<Duration>) -> Self {
        let (testbed, traffic) = (Testbed::new(&[]), Traffic::start());
        let supervisors = [0, 1, 2, 3].map(|index| start_supervisor(&testbed, &traffic, index, interval));
        for agent in testbed.node.until_agents("four agents", |agents| agents.len() == 4) {
            // A supervisor that is still starting may overwrite an offer with its initial configuration.
            testbed.wait_effective(&agent.instance_uid.to_string(), "opamp");
        }
        let (_, good_hash) = testbed.node.create_version("edge", GOOD);
        let group = PutGroup { telemetry: Some(Telemetry::On), ..assigning_at_once("edge", "*") };
        testbed.node.call(&put_group("everyone", &group));
        Self { supervisors, traffic, testbed, interval: interval.unwrap_or(Duration::from_secs(60)), good_hash }
    }

    /// Waits until all collectors run the good version and have a past with it. Then starts a rollout of the changed
    /// version, whose first stage waits for an operator once it has passed, and returns its ID.
    fn roll_out(&self, [old, new]: [&str; 2], expected_drop: Option<ExpectedDrop>) -> String {
        let node = &self.testbed.node;
        node.within(2 * TIMEOUT).until_agents("all collectors run the good version", |agents| {
            agents.iter().all(|agent| runs(agent, &self.good_hash) && is_healthy(agent) == Some(true))
        });
        std::thread::sleep(2 * self.interval + Duration::from_secs(10));
        assert!(GOOD.contains(old), "{old}");
        node.create_version("edge", &GOOD.replace(old, new));
        let selector = Some("canary=true".to_owned());
        let canaries = NewStage { selector, advance: Some(StageAdvance::Manual), ..NewStage::default() };
        let plan = NewRollout {
            replaces: node.group("everyone").rollout,
            stages: Some(vec![canaries, stage(100)]),
            expected_drop,
            ..NewRollout::new("everyone".to_owned(), version("edge", None))
        };
        node.call(&START_ROLLOUT.call().body(&plan)).id
    }

    /// Waits until a gate has stopped the rollout, or its first stage has passed.
    fn until_decided(&self, id: &str, what: &str) -> Rollout {
        let is_decided = |rollout: &Rollout| rollout.gate.is_some() || rollout.stages[0].state == StageState::Waiting;
        self.testbed.node.within(VERDICT_TIMEOUT).until_rollout(id, what, is_decided)
    }

    fn until_rolled_back(&self, id: &str) -> Rollout {
        let is_over = |rollout: &Rollout| rollout.state == RolloutState::RolledBack;
        self.testbed.node.within(2 * TIMEOUT).until_rollout(id, "the canaries have returned", is_over)
    }

    fn roll_back(&self, id: &str) {
        self.testbed.node.call(&ROLL_BACK_ROLLOUT.at([id]));
        self.until_rolled_back(id);
    }

    fn assert_stopped(&self, fault: &Fault) {
        let (name, id) = (fault.name, self.roll_out(fault.replace, None));
        let offers_to_others = || self.supervisors[2..].iter().map(Supervisor::offers).sum::<usize>();
        let offers_before = offers_to_others();
        let mut rollout = self.until_decided(&id, name);
        assert_eq!((&rollout.gate, rollout.stage), (&Some(Gate::Data), Some(0)), "{name}: {rollout:#?}");
        if fault.state == RolloutState::RolledBack {
            rollout = self.until_rolled_back(&id);
        }
        let data = rollout.data.as_ref().unwrap();
        let found = (&rollout.state, &data.verdict, data.signal, data.old.agents);
        assert_eq!(found, (&fault.state, &DataVerdict::Losing, Some(fault.signal), 2), "{name}: {rollout:#?}");
        for text in [&data.text, rollout.reason.as_ref().unwrap()] {
            assert!(text.contains(fault.place) && text.contains(&format!("loses {}", fault.signal)), "{name}: {text}");
        }
        if fault.state == RolloutState::Paused {
            self.roll_back(&id);
        }
        assert_eq!(offers_to_others(), offers_before, "{name}: the version has reached more than the canaries");
    }

    /// Asserts that the first stage passes with one of these verdicts, and returns the canaries to the good version.
    fn assert_passes(&self, id: &str, name: &str, verdicts: &[DataVerdict]) {
        let rollout = self.until_decided(id, name);
        let is_expected = rollout.data.as_ref().is_some_and(|data| verdicts.contains(&data.verdict));
        assert!(rollout.gate.is_none() && is_expected, "{name}: {rollout:#?}");
        self.roll_back(id);
    }
}

fn start_supervisor(testbed: &Testbed, traffic: &Traffic, index: usize, interval: Option<Duration>) -> Supervisor {
    let (port, is_canary) = (free_port(), index < 2);
    let interval = interval.map(|it| format!("OTEL_METRIC_EXPORT_INTERVAL: '{}'", it.as_millis())).unwrap_or_default();
    let settings = format!(
        "server: {{endpoint: 'ws://{opamp}/v1/opamp'}}
capabilities: {{accepts_remote_config: true, reports_available_components: true}}
agent:
  executable: {wrapper}
  config_apply_timeout: 8s
  bootstrap_timeout: 30s
  orphan_detection_interval: 1s
  env:
    OTELCOL_DIR: {collectors}
    RECEIVER_PORT: '{port}'
    BACKEND: '{backend}'
    {interval}
  description: {{non_identifying_attributes: {{canary: '{is_canary}'}}}}
storage: {{directory: ./supervisor-store}}
telemetry: {{logs: {{level: debug, output_paths: [stdout]}}}}
",
        opamp = testbed.opamp,
        wrapper = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/data_gate/otelcol-reporting.sh"),
        collectors = CollectorVersion::Common.build("collector").display(),
        backend = traffic.backend,
    );
    traffic.send_to(port, is_canary);
    Supervisor::run(&testbed.client_dir(&format!("agent-{index}")), CollectorVersion::Common, &settings)
}

#[test]
fn every_way_to_lose_data_is_stopped_in_the_first_stage() {
    let site = Site::start(Some(SHORT_INTERVAL));
    for fault in &FAULTS {
        site.assert_stopped(fault);
    }
}

#[test]
fn a_loss_is_stopped_within_five_minutes_at_the_default_interval() {
    Site::start(None).assert_stopped(&WRONG_ENDPOINT);
}

#[test]
fn no_version_is_blamed_for_a_loss_that_is_not_its_fault() {
    use DataVerdict::{Backend, Ok, TooLittleTraffic};
    let mut site = Site::start(Some(SHORT_INTERVAL));

    let sampling = ExpectedDrop { traces: Some(90), ..ExpectedDrop::default() };
    let id = site.roll_out(["sampling_percentage: 100", "sampling_percentage: 10"], Some(sampling));
    site.assert_passes(&id, "a declared sampling rate", &[Ok]);

    let id = site.roll_out(["exporters: [otlp_http/logs]", "exporters: [otlp_http/archive]"], None);
    site.assert_passes(&id, "another exporter takes the logs over", &[Ok]);

    let id = site.roll_out(["oslo", "lisbon"], None);
    site.traffic.set_backend_down(true);
    let rollout = site.testbed.node.within(VERDICT_TIMEOUT).until_rollout(&id, "the outage is noticed", |rollout| {
        rollout.gate.is_some() || rollout.data.as_ref().is_some_and(|data| data.verdict == Backend)
    });
    assert!(rollout.gate.is_none() && rollout.stages[0].state != StageState::Waiting, "{rollout:#?}");
    site.traffic.set_backend_down(false);
    site.assert_passes(&id, "the backend was down for all", &[Ok]);

    let id = site.roll_out(["oslo", "quito"], None);
    site.testbed.node.until_rollout(&id, "the canaries have confirmed", |rollout| rollout.counts.confirmed == 2);
    site.testbed.node.kill();
    site.testbed.node.start_again();
    site.assert_passes(&id, "the node was killed", &[Ok, TooLittleTraffic]);

    let id = site.roll_out(["oslo", "perth"], None);
    site.traffic.set_pattern(Pattern::AvoidsCanaries);
    site.assert_passes(&id, "the senders stay with the neighbours", &[Ok, TooLittleTraffic]);

    site.traffic.set_pattern(Pattern::Bursts);
    site.assert_passes(&site.roll_out(["oslo", "accra"], None), "bursts", &[Ok, TooLittleTraffic]);

    site.traffic.set_pattern(Pattern::Nothing);
    site.assert_passes(&site.roll_out(["oslo", "hanoi"], None), "no traffic", &[TooLittleTraffic]);
}
