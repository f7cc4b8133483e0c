//! Golden test of a page of the file that holds the series of the data flow.

use ampora_flow::{PerSignal, Rates, Series};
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
