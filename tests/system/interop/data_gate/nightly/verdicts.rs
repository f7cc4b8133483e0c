//! Rolls versions out to two canaries beside two other collectors. The gate must revert the canaries of each one that
//! loses data and then block it, and must revert none for a loss that is not the version's fault.
//!
//! With `--nocapture`, the tests print the times and the texts for `docs/internals/measurements.md`.

use std::thread;
use std::time::Duration;

use ampora_api_types::data_gate::{DataVerdict, ExpectedDrop};
use ampora_api_types::flow::Signal;
use ampora_api_types::rollouts::{Gate, Rollout, StageState};
use ampora_test_kit::{eventually, label};

use super::trials::Trials;
use super::{GOOD, SHORT};
use crate::interop::clients::Supervisor;
use crate::interop::data_gate::site::{Layout, Route, Site};
use crate::interop::data_gate::traffic::Pattern;

/// Collectors with their default interval of own metrics. Many of them start at once, which takes time.
const REAL_TIME: Layout = Layout { interval: Duration::from_secs(60), apply_timeout: Duration::from_secs(20), ..SHORT };

/// Collectors that all export as often as the canaries of a rollout do.
const FREQUENT: Layout = Layout { interval: Duration::from_secs(10), ..SHORT };

/// A change of [`GOOD`] that loses data.
struct Fault {
    name: &'static str,
    replace: [&'static str; 2],
    /// The signals that are lost. The verdict names one.
    signals: &'static [Signal],
    /// The component that the verdict must name.
    place: &'static str,
    /// Whether the collector counts the loss. Otherwise the gate infers it from the rates of minutes.
    is_counted: bool,
}

const WRONG_ENDPOINT: Fault = Fault {
    name: "a wrong endpoint",
    replace: ["${env:BACKEND}/logs", "127.0.0.1:1/logs"],
    signals: &[Signal::Logs],
    place: "exporter `otlp_http/logs`",
    is_counted: true,
};

const FAULTS: [Fault; 8] = [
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
        signals: &[Signal::Traces, Signal::Logs],
        place: "receiver `otlp`",
        is_counted: false,
    },
    Fault {
        name: "a removed pipeline",
        replace: ["    logs: {receivers", "    # logs: {receivers"],
        signals: &[Signal::Logs],
        place: "receiver `otlp`",
        is_counted: false,
    },
    Fault {
        name: "an exporter that discards",
        replace: ["exporters: [otlp_http/logs]", "exporters: [nop]"],
        signals: &[Signal::Logs],
        place: "reach no exporter",
        is_counted: false,
    },
    Fault {
        name: "one of two exporters is broken",
        replace: ["${env:BACKEND}/archive", "127.0.0.1:1/archive"],
        signals: &[Signal::Traces],
        place: "exporter `otlp_http/archive`",
        is_counted: true,
    },
];

/// What follows the revert of the canaries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Blocked,
    RolledBackByOperator,
}

impl Fault {
    #[track_caller]
    fn assert_named_in(&self, text: &str) {
        let names_signal = self.signals.iter().any(|signal| text.contains(&format!("loses {signal}")));
        assert!(names_signal && text.contains(self.place), "{}: {text}", self.name);
    }
}

impl Trials {
    fn start(layout: Layout) -> Self {
        Self::new(Site::start(layout, &[]), GOOD)
    }

    /// Starts the rollout of [`GOOD`] with one text replaced.
    fn roll_out(&self, [old, new]: [&str; 2], expected_drop: Option<ExpectedDrop>) -> String {
        assert!(GOOD.contains(old), "{old}");
        self.start_rollout(&GOOD.replace(old, new), |plan| plan.expected_drop = expected_drop)
    }

    fn assert_stopped(&self, fault: &Fault, ending: Ending) {
        let name = fault.name;
        let id = self.roll_out(fault.replace, None);
        let offers_to_others = || self.site.supervisors[2..].iter().map(Supervisor::offers).sum::<usize>();
        let offers_before = offers_to_others();
        let rollout = self.until_decided(&id, name);
        assert!(rollout.counts.failed > 0 && rollout.gate.is_none(), "{name}: no canary was reverted: {rollout:#?}");
        let data = rollout.data.as_ref().unwrap();
        assert_eq!((&data.verdict, rollout.stage_index), (&DataVerdict::Losing, Some(0)), "{name}: {rollout:#?}");
        assert!(fault.signals.contains(&data.signal.unwrap()) && data.old.agents >= 2, "{name}: {rollout:#?}");
        fault.assert_named_in(&data.text);
        if ending == Ending::Blocked {
            let rollout = self.until_rolled_back(&id);
            assert_eq!((&rollout.gate, rollout.stage_index), (&Some(Gate::Data), Some(0)), "{name}: {rollout:#?}");
            fault.assert_named_in(rollout.reason.as_ref().unwrap());
        } else {
            self.roll_back(&id);
        }
        assert_eq!(offers_to_others(), offers_before, "{name}: the version has reached more than the canaries");
    }

    /// Starts a harmless rollout, and waits until its canaries have confirmed.
    fn soak(&self, marker: &str) -> String {
        let id = self.roll_out(["oslo", marker], None);
        self.until(&id, "the canaries have confirmed", |rollout| rollout.counts.up_to_date == 2);
        id
    }
}

#[test]
fn every_way_to_lose_data_is_stopped_within_five_minutes_at_the_default_interval() {
    thread::scope(|scope| {
        for fault in &FAULTS {
            scope.spawn(|| Trials::start(REAL_TIME).assert_stopped(fault, Ending::Blocked));
            // The sites do not restart their collectors all at once.
            thread::sleep(Duration::from_secs(5));
        }
    });
}

#[test]
fn losses_are_stopped_one_after_another_behind_a_proxy() {
    let trials = Trials::start(Layout { route: Route::Nginx, ..SHORT });
    for fault in &FAULTS {
        // The second try of an inferred loss would take another seven minutes.
        trials.assert_stopped(fault, if fault.is_counted { Ending::Blocked } else { Ending::RolledBackByOperator });
    }
}

#[test]
fn no_version_is_blamed_for_its_traffic_or_its_backend() {
    use DataVerdict::{Backend, Ok, TooLittleTraffic};
    let trials = Trials::start(FREQUENT);
    let traffic = &trials.site.traffic;

    let sampling = ExpectedDrop { traces: Some(90), ..ExpectedDrop::default() };
    let id = trials.roll_out(["sampling_percentage: 100", "sampling_percentage: 10"], Some(sampling));
    trials.assert_passes(&id, "a declared sampling rate", &[Ok]);

    let id = trials.roll_out(["exporters: [otlp_http/logs]", "exporters: [otlp_http/archive]"], None);
    trials.assert_passes(&id, "another exporter takes the logs over", &[Ok]);

    let id = trials.roll_out(["oslo", "lisbon"], None);
    traffic.set_backend_down(true);
    let is_noticed = |rollout: &Rollout| rollout.data.as_ref().is_some_and(|data| data.verdict == Backend);
    let rollout = trials.until(&id, "the outage is noticed", is_noticed);
    assert!(rollout.gate.is_none() && rollout.stages[0].state != StageState::Waiting, "{rollout:#?}");
    traffic.set_backend_down(false);
    trials.assert_passes(&id, "the backend was down for all", &[Ok]);

    let id = trials.roll_out(["oslo", "perth"], None);
    traffic.set_pattern(Pattern::AvoidsCanaries);
    trials.assert_passes(&id, "the senders stay with the neighbours", &[Ok, TooLittleTraffic]);

    traffic.set_pattern(Pattern::Bursts);
    trials.assert_passes(&trials.roll_out(["oslo", "accra"], None), "bursts", &[Ok, TooLittleTraffic]);

    traffic.set_pattern(Pattern::Nothing);
    trials.assert_passes(&trials.roll_out(["oslo", "hanoi"], None), "no traffic", &[TooLittleTraffic]);
}

#[test]
fn no_version_is_blamed_for_a_new_leader_or_a_killed_node() {
    // The verdict takes longer than the confirmation, so that it is still open when the cluster changes.
    let mut trials = Trials::start(Layout { route: Route::Haproxy, ..FREQUENT });

    let id = trials.soak("quito");
    let node = trials.site.node();
    let successor = trials.site.cluster.other_node(node.leader()).to_string();
    eventually("a new leader", || node.try_run(&["cluster", "transfer-leader", &successor]).code == Some(0));
    trials.assert_passes(&id, "the leader has changed", &[DataVerdict::Ok]);

    let id = trials.soak("tunis");
    let agents = trials.site.node().agents();
    let canary = agents.iter().find(|agent| label(agent, "canary") == Some("true")).unwrap();
    trials.site.cluster.kill(canary.owner_node.unwrap());
    trials.assert_passes(&id, "the owner of a canary was killed", &[DataVerdict::Ok]);
}
