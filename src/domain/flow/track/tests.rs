//! Tests of an agent's rates, state and series.

use std::{collections::BTreeSet, sync::Arc};

use super::*;
use crate::{
    Kind,
    testing::{encoded_bytes, healthy, reading, real, second},
};

/// Records a sample that arrives at a second, and returns the interval's length in seconds and its accepted items.
fn record(track: &mut Track, sample: &Export, arrival: u64) -> Option<(u64, u64)> {
    track.record(sample, second(arrival)).map(|delta| (delta.elapsed_ms / 1000, delta.signals.logs.accepted))
}

fn started() -> Track {
    let mut track = Track::new(second(0));
    assert_eq!(record(&mut track, &healthy(1000, 1060, 600), 60), Some((60, 600)));
    track
}

fn report_of(names: &[&str]) -> Report {
    let (mut track, mut now) = (Track::new(WallTime::ZERO), WallTime::ZERO);
    for sample in names.iter().map(|name| real(name)) {
        now = sample.at;
        track.record(&sample, now).unwrap();
    }
    track.report(now).unwrap()
}

#[test]
fn real_exports_give_rates_and_states() {
    let report = report_of(&["healthy-1", "healthy-2"]);
    assert_eq!((report.state, report.stale), (State::Flowing, false));
    assert_eq!(report.signals.traces.map(|rate| (rate * 60.0).round()).into_array(), [1180.0, 0.0, 0.0, 1190.0, 0.0]);
    assert!(report.cpu_cores.is_some_and(|cores| cores > 0.0 && cores < 0.1));

    let report = report_of(&["exporter-down-1", "exporter-down-2"]);
    assert_eq!((report.state, report.exporters[0].queue_share), (State::Losing, Some(0.237)));
    assert_eq!(report.loss.unwrap().to_string(), "exporter `otlp_http/out` queues traces and sends none");

    let report = report_of(&["filter-drops-all-1", "filter-drops-all-2"]);
    assert_eq!((report.state, report.processors[0].filtered), (State::Flowing, report.receivers[0].accepted));
    assert_eq!(report_of(&["nothing-arrives"]).state, State::Idle);
}

#[test]
fn duplicates_and_overtaken_samples_count_nothing() {
    let mut track = started();
    assert_eq!(record(&mut track, &healthy(1000, 1060, 600), 100), None);
    assert_eq!(record(&mut track, &healthy(1000, 1180, 1800), 180), Some((120, 1200)));
    assert_eq!(record(&mut track, &healthy(1000, 1120, 1200), 181), None);
    assert_eq!(record(&mut track, &healthy(1000, 1240, 2400), 240), Some((60, 600)));
}

#[test]
fn a_restart_counts_from_zero_and_the_old_process_stays_behind() {
    let mut track = started();
    assert_eq!(record(&mut track, &healthy(1070, 1130, 60), 130), Some((60, 60)));
    assert_eq!(record(&mut track, &healthy(1000, 1069, 690), 131), None);
    assert_eq!(record(&mut track, &healthy(1070, 1190, 90), 190), Some((60, 30)));
    // The host comes back with its clock set back.
    assert_eq!(record(&mut track, &healthy(5, 65, 7), 300), Some((60, 7)));
}

#[test]
fn counters_that_fall_or_leap_give_no_rate() {
    for wrong in [5, 1 << 40, u64::MAX] {
        let mut track = started();
        assert_eq!(record(&mut track, &healthy(1000, 1120, wrong), 120), None);
        assert_eq!(track.state(second(120)), None);
        assert_eq!(record(&mut track, &healthy(1121, 1181, 60), 181), Some((60, 60)));
    }
}

#[test]
fn a_clock_that_jumps_does_not_change_the_rate() {
    for at in [1061, 90_000, 3] {
        let mut track = started();
        assert_eq!(record(&mut track, &healthy(1000, at, 1200), 120), Some((60, 600)), "{at}");
        assert_eq!(record(&mut track, &healthy(1000, at + 60, 1800), 180), Some((60, 600)), "{at}");
    }
}

#[test]
fn a_new_owner_does_not_count_the_past_again() {
    let mut track = Track::new(second(5000));
    assert_eq!(record(&mut track, &healthy(0, 5020, 50_200), 5020), None);
    assert_eq!(record(&mut track, &healthy(0, 5080, 50_800), 5080), Some((60, 600)));
}

#[test]
fn the_export_at_shutdown_gives_no_spike() {
    let mut track = started();
    assert_eq!(record(&mut track, &healthy(1000, 1061, 1220), 61), Some((1, 620)));
    assert_eq!(track.report(second(61)).unwrap().signals.logs.accepted, 20.0);
}

#[test]
fn a_track_is_stale_after_three_of_its_own_intervals() {
    let mut track = Track::new(second(0));
    record(&mut track, &healthy(0, 5, 50), 5);
    record(&mut track, &healthy(0, 10, 100), 10);
    assert_eq!((track.state(second(34)), track.state(second(35))), (Some(State::Flowing), None));
    assert!(track.delta(second(35)).is_none() && track.report(second(35)).unwrap().stale);
}

#[test]
fn a_frequent_reporter_has_time_for_the_usual_interval_after_an_offer() {
    let mut track = Track::new(second(0));
    for at in [10, 20, 30] {
        record(&mut track, &healthy(0, at, at * 10), at);
    }
    assert_eq!(track.stale_at(), Some(second(70)));
    track.expect_restart();
    // The old process exports once more.
    record(&mut track, &healthy(0, 35, 350), 35);
    assert_eq!(track.state(second(95)), Some(State::Flowing));
    record(&mut track, &healthy(36, 96, 600), 96);
    assert_eq!(track.stale_at(), Some(second(96 + 190)));

    track.expect_restart();
    for at in [110, 120, 130] {
        record(&mut track, &healthy(100, at, at), at);
    }
    assert_eq!(track.stale_at(), Some(second(170)));
}

#[test]
fn the_series_has_means_by_the_minute_and_gaps() {
    let mut track = Track::new(second(0));
    for (start, at, items) in [(0, 20, 200), (0, 40, 800), (0, 100, 800), (300, 360, 60)] {
        record(&mut track, &healthy(start, at, items), at);
    }
    let sent = |now| -> Vec<_> {
        track.series(second(now)).iter().map(|point| (point.at.ms_since(second(0)), point.signals.logs.sent)).collect()
    };
    assert_eq!(sent(360), [(0, 20.0), (60_000, 0.0), (360_000, 1.0)]);
    assert_eq!(sent(3700), [(360_000, 1.0)]);
}

#[test]
fn a_collector_with_three_pipelines_takes_about_3_kb() {
    let mut track = Track::new(second(0));
    for minute in 1..=100 {
        let (mut sample, start) = (real("three-pipelines"), (minute - 1) / 40 * 40);
        (sample.start, sample.at, sample.cpu_ms) = (second(start * 60), second(minute * 60), Some(minute * 100));
        for reading in &mut sample.readings {
            reading.passed *= minute - start;
            reading.queue_size = u32::from(reading.kind == Kind::Exporter);
        }
        track.record(&sample, sample.at).unwrap();
    }
    let (components, past) = (&track.process.components, &track.earlier.as_ref().unwrap().past.components);
    let names = components.iter().flat_map(|component| component.destination.iter().chain([&component.id]));
    let names: BTreeSet<_> = names.map(|name| (Arc::as_ptr(name).addr(), 16 + name.len())).collect();
    // The earlier process has its own copies of the names.
    let names = 2 * names.iter().map(|(_, bytes)| bytes).sum::<usize>();
    let bytes = size_of::<Track>() + size_of_val(&components[..]) + size_of_val(&past[..]) + names;
    assert!(bytes + track.hour.heap_bytes() <= 3072, "{bytes} + {}", track.hour.heap_bytes());
    assert!(encoded_bytes(&track.evidence(second(4790), second(6000))) < 700);
}

#[test]
fn copies_that_another_pipeline_takes_are_not_filtered_and_unconfirmed_items_are_not_sent() {
    let mut sample = healthy(0, 60, 600);
    sample.readings.extend(
        [("low", 400, 200), ("high", 140, 460)].map(|(id, kept, dropped)| reading(Kind::Processor, id, kept, dropped)),
    );
    let mut wiring = CounterSemantics::default();
    wiring.copies.logs.insert("otlp".into(), 1);
    wiring.unconfirmed.insert("out".into(), "");
    let mut track = Track::new(second(0));
    track.set_wiring(&Arc::new(wiring));
    track.record(&sample, second(60));
    let report = track.report(second(60)).unwrap();
    assert_eq!((report.state, report.signals.logs.into_array()), (State::CannotBeJudged, [10.0, 0.0, 1.0, 0.0, 0.0]));
}
