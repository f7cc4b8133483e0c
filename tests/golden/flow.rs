//! Golden tests of the pages of the files that hold the last week of flow and volume.

use ampora_flow::volume::{Amount, ByteCount, GroupIdentity, History, ResourceNames, Stream, Usage};
use ampora_flow::{PerSignal, Rates, Series, Signal};
use ampora_index::flow::Subject;
use ampora_storage::codec::EnvelopeKind;
use ampora_time::WallTime;

#[test]
fn the_format_of_series_is_unchanged() {
    let rates = |accepted| Rates { accepted, refused: 2.0, filtered: 3.0, sent: 4.0, failed: 5.0 };
    let mut series = Series::default();
    let signals = PerSignal { logs: rates(0.25), metrics: rates(1e6), ..PerSignal::default() };
    series.record(WallTime::from_ms(1_700_000_000_000), &signals);
    let others = [
        Subject::Group(Some("g".into())),
        Subject::Destination("d".into()),
        Subject::Edge(Some("g".into()), "d".into()),
    ];
    let mut page = vec![(Subject::Fleet, series)];
    page.extend(others.map(|subject| (subject, Series::default())));
    super::check_round_trip("flow.txt", "flow.page", EnvelopeKind::FlowSeries, &page);
}

#[test]
fn the_format_of_volume_is_unchanged() {
    let at = WallTime::from_ms(1_700_000_000_000);
    let names = ResourceNames::of([("service.name", "s"), ("k8s.namespace.name", "n"), ("k8s.pod.name", "w-0")]);
    let stream = Stream { signal: Signal::Logs, destination: "d".into(), producer: names.to_producer() };
    let usage =
        Usage { minutes: 1, dropped_exports: 2, streams: vec![(stream, Amount::new(3, ByteCount::Estimated(4.0)))] };
    let mut history = History::default();
    history.record(&GroupIdentity { name: "g".into(), created_at: at }, at, usage, 1);
    super::check_round_trip("volume.txt", "volume.page", EnvelopeKind::VolumeHistory, &history.page(None));
}
