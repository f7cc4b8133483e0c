//! Tests of exporters with buffers, against a model of the reader of a write-ahead log.

use std::sync::Arc;

use crate::{
    AfterRevert, AgentVerdict, Buffer, Canary, Cause, Change, Comparison, CounterSemantics, Export, LogCounters, Loss,
    MeasuredLoss, Signal, State, Track,
    testing::{healthy, second},
};

const ENTRY_ITEMS: u64 = 100;
const ENTRY_BYTES: u64 = 5_000;
const BATCH_ENTRIES_MAX: u64 = 300;
const RETRY_SECONDS: u64 = 300;
const LAG_PERIOD_SECONDS: u64 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backend {
    Working,
    /// It answers two requests a second.
    Slow,
    Unreachable,
    /// It answers 404, so the batch stays in the log.
    Refusing,
    /// It answers 400, so a collector from 0.165 on discards the batch.
    Rejecting,
}

/// A collector that writes an entry to its log every second.
#[derive(Debug)]
struct Collector {
    backend: Backend,
    /// The setting `truncate_frequency`.
    batch_seconds: u64,
    interval_seconds: u64,
    seconds: u64,
    entries: u64,
    /// The entries at the front of the log that have been read.
    batch_entries: u64,
    batch_began: u64,
    /// The seconds for which the reader has been sending its batch.
    sending_seconds: Option<u64>,
    counters: LogCounters,
    track: Track,
}

impl Collector {
    fn new(backend: Backend, batch_seconds: u64, interval_seconds: u64, inherited_entries: u64) -> Self {
        Self {
            backend,
            batch_seconds,
            interval_seconds,
            seconds: 0,
            entries: inherited_entries,
            batch_entries: 0,
            batch_began: 0,
            sending_seconds: None,
            counters: LogCounters::default(),
            track: Track::new(second(0)),
        }
    }

    /// Returns the collectors with the starter's and the default `truncate_frequency`, with both intervals between
    /// exports, and with no, few and many entries of an earlier process.
    fn variants(backend: Backend) -> impl Iterator<Item = Self> {
        let timings = [(5, 10), (5, 60), (60, 10), (60, 60)].into_iter();
        timings.flat_map(move |(batch, interval)| {
            [0, 3, 5_000].map(|inherited_entries| Self::new(backend, batch, interval, inherited_entries))
        })
    }

    fn read(&mut self) {
        let entries = self.entries.min(BATCH_ENTRIES_MAX);
        self.counters.read_bytes += (entries - self.batch_entries) * ENTRY_BYTES;
        self.batch_entries = entries;
        if entries == BATCH_ENTRIES_MAX || self.seconds >= self.batch_began + self.batch_seconds {
            self.sending_seconds = Some(0);
        }
    }

    fn send(&mut self, sending_seconds: u64) {
        let is_finished = match self.backend {
            Backend::Working | Backend::Refusing | Backend::Rejecting => {
                self.counters.requests += self.batch_entries;
                true
            }
            Backend::Slow => {
                self.counters.requests += 2;
                sending_seconds * 2 >= self.batch_entries
            }
            Backend::Unreachable => {
                self.counters.requests += if sending_seconds.is_power_of_two() { 5 } else { 0 };
                sending_seconds >= RETRY_SECONDS
            }
        };
        if !is_finished {
            self.sending_seconds = Some(sending_seconds + 1);
            return;
        }
        if self.backend == Backend::Rejecting {
            self.counters.rejected_samples += self.batch_entries * ENTRY_ITEMS;
        }
        if !matches!(self.backend, Backend::Unreachable | Backend::Refusing) {
            self.entries -= self.batch_entries;
        }
        self.batch_entries = 0;
        self.batch_began = self.seconds;
        self.sending_seconds = None;
    }

    /// Runs until the next export, and returns the state after it.
    fn export(&mut self) -> State {
        for _ in 0..self.interval_seconds {
            self.seconds += 1;
            self.entries += 1;
            self.counters.writes += 1;
            self.counters.written_bytes += ENTRY_BYTES;
            if let Some(sending_seconds) = self.sending_seconds {
                self.send(sending_seconds);
            }
            if self.sending_seconds.is_none() {
                self.read();
            }
            if self.seconds.is_multiple_of(LAG_PERIOD_SECONDS) {
                self.counters.lag = Some((self.entries - self.batch_entries).saturating_sub(1));
            }
        }
        let mut export = with_buffer(self.seconds, Buffer::WriteAheadLog(self.counters));
        let exporter = &mut export.readings[1];
        exporter.dropped = self.counters.rejected_samples.min(exporter.passed);
        exporter.passed -= exporter.dropped;
        self.track.record(&export, export.at).unwrap();
        self.track.state(export.at).unwrap()
    }

    /// Runs until the second `end`, and returns the states on the way.
    fn states_until(&mut self, end: u64) -> Vec<State> {
        let exports = (end - self.seconds) / self.interval_seconds;
        (0..exports).map(|_| self.export()).collect()
    }

    fn verdict(&mut self) -> AgentVerdict {
        verdict(&mut self.track, self.seconds, true)
    }
}

fn with_buffer(seconds: u64, buffer: Buffer) -> Export {
    let mut export = healthy(0, seconds, seconds * ENTRY_ITEMS);
    export.readings[1].buffer = Some(Box::new(buffer));
    export
}

/// Judges an agent without a control, whose process has started with the revision.
fn verdict(track: &mut Track, seconds: u64, is_exporter_changed: bool) -> AgentVerdict {
    let mut change = Change::default();
    if is_exporter_changed {
        change.difference.changed_exporters.insert("out".into());
    }
    let canaries = [Canary::new(track.evidence(second(0), second(seconds)), Some(seconds * 1000))];
    let comparison = Comparison {
        canaries: &canaries,
        control: &[],
        change: &change,
        unsampled_per_minute: Some(0),
        has_waited: false,
        is_doubt_overdue: false,
    };
    comparison.assess().agents.remove(0)
}

#[test]
fn a_log_with_a_working_backend_never_loses_and_is_found_to_deliver() {
    for mut collector in Collector::variants(Backend::Working) {
        let states = collector.states_until(180);
        assert!(states.iter().all(|state| *state == State::Flowing), "{states:?} {collector:?}");
        assert_eq!(collector.verdict(), AgentVerdict::Delivers, "{collector:?}");
        assert!(collector.states_until(900).iter().all(|state| *state == State::Flowing), "{collector:?}");
    }
}

#[test]
fn a_reader_that_needs_long_for_a_batch_is_not_stuck() {
    let states = Collector::new(Backend::Slow, 60, 10, 0).states_until(900);
    assert!(states.iter().all(|state| *state == State::Flowing), "{states:?}");
}

#[test]
fn a_log_whose_backend_never_worked_loses_without_ever_seeming_to_deliver() {
    for mut collector in [Backend::Unreachable, Backend::Refusing].into_iter().flat_map(Collector::variants) {
        while !matches!(collector.verdict(), AgentVerdict::Losing { .. }) {
            collector.export();
            assert!(collector.seconds <= 300, "{collector:?}");
            assert!(collector.seconds >= 230 || collector.verdict() != AgentVerdict::Delivers, "{collector:?}");
        }
    }
}

#[test]
fn the_starter_with_a_wrong_endpoint_is_found_within_a_minute() {
    for backend in [Backend::Unreachable, Backend::Refusing, Backend::Rejecting] {
        let mut collector = Collector::new(backend, 5, 10, 3);
        collector.states_until(60);
        assert!(matches!(collector.verdict(), AgentVerdict::Losing { .. }), "{collector:?}");
    }
}

#[test]
fn a_log_that_has_delivered_has_an_outage_until_its_backend_returns() {
    for backend in [Backend::Unreachable, Backend::Refusing] {
        let mut collector = Collector::new(Backend::Working, 5, 10, 0);
        collector.states_until(60);
        collector.backend = backend;
        collector.states_until(120);
        assert!(matches!(collector.verdict(), AgentVerdict::Outage(_)), "{collector:?}");
        assert!(collector.states_until(300).iter().all(|state| *state == State::Losing), "{collector:?}");
        collector.backend = Backend::Working;
        collector.states_until(360);
        assert_eq!(collector.verdict(), AgentVerdict::Delivers, "{collector:?}");
    }
}

#[test]
fn the_gate_waits_for_the_first_batch_after_a_change_of_the_exporter_and_after_a_revert() {
    let mut collector = Collector::new(Backend::Working, 60, 10, 0);
    let loss = Loss { signal: Signal::Logs, cause: Cause::Stuck, component: Some("out".into()), destination: None };
    let loss = MeasuredLoss { loss, received_per_minute: 6_000, sent_per_minute: 0 };
    for (seconds, expected, expected_after_revert) in
        [(50, AgentVerdict::Waiting, AfterRevert::Waiting), (80, AgentVerdict::Delivers, AfterRevert::Recovered)]
    {
        collector.states_until(seconds);
        assert_eq!(collector.verdict(), expected);
        assert_eq!(verdict(&mut collector.track, seconds, false), AgentVerdict::Delivers);
        let evidence = collector.track.evidence(second(0), second(seconds));
        assert_eq!(loss.after_revert(&evidence, &[], &Change::default()), expected_after_revert);
    }
}

#[test]
fn an_overflowing_gateway_queue_is_an_outage_only_if_it_has_been_drained_before() {
    for (requests_max, is_outage) in [(1_000, false), (1_500, true)] {
        let mut wiring = CounterSemantics::default();
        wiring.gateway_queues.insert("out".into(), 1_000);
        let mut track = Track::new(second(0));
        track.set_wiring(&Arc::new(wiring));
        // Each second brings ten requests.
        let end = requests_max / 10 + 30;
        for seconds in (10..=end).step_by(10) {
            let requests = requests_max.min(seconds * 10);
            let mut export = with_buffer(seconds, Buffer::GatewayQueues { requests });
            let exporter = &mut export.readings[1];
            exporter.dropped = exporter.passed - requests * ENTRY_ITEMS / 10;
            exporter.passed -= exporter.dropped;
            track.record(&export, export.at).unwrap();
        }
        let found = verdict(&mut track, end, true);
        assert_eq!(matches!(found, AgentVerdict::Outage(_)), is_outage, "{found:?}");
        assert_eq!(matches!(found, AgentVerdict::Losing { .. }), !is_outage, "{found:?}");
    }
}
