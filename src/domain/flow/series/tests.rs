//! Tests of the series of a week.

use super::*;
use crate::testing::{encoded_bytes, second};

fn series(minutes: impl IntoIterator<Item = u64>, rate: impl Fn(u64) -> f64) -> Series {
    let mut series = Series::default();
    for minute in minutes {
        series.record(second(minute * 60), &PerSignal::from_fn(|_| Rates::from_array([rate(minute); 5])));
    }
    series
}

fn sent(series: &Series, since_minute: u64, now_minute: u64) -> Vec<f64> {
    let points = series.points(second(since_minute * 60), second(now_minute * 60));
    points.iter().map(|point| point.signals.logs.sent).collect()
}

#[test]
fn a_week_is_kept_in_coarser_steps_and_a_fixed_size() {
    let end = 8 * 24 * 60 - 1;
    let series =
        series((0..=end).filter(|minute| minute % 10 < 2), |minute| [100.0, 300.0][usize::from(minute % 2 == 1)]);
    assert_eq!(sent(&series, end - 19, end), [100.0, 300.0, 100.0, 300.0]);
    assert_eq!(sent(&series, end - 24 * 60, end), [200.0; 145]);
    assert_eq!(sent(&series, 0, end), [200.0; 169]);
    assert_eq!(Series::step_ms(second(0), second(24 * 3600)), 10 * MINUTE_MS);
    assert_eq!(series.tiers.each_ref().map(BTreeMap::len), TIERS.map(|(_, slots)| slots));
    assert!(encoded_bytes(&series) <= 26_000);
}

#[test]
fn a_copy_fills_the_gaps_of_another() {
    let rate = |minute| if minute % 10 < 5 { 10.0 } else { 30.0 };
    let complete = series(0..300, rate);
    let mut returned = series((0..23).chain(295..300), rate);
    returned.fill_from(&series(0..295, rate));
    assert_eq!(sent(&returned, 0, 300), [20.0; 30]);
    assert_eq!(sent(&returned, 200, 300), sent(&complete, 200, 300));
    assert_eq!(returned.latest(), complete.latest());
}

#[test]
fn one_reading_of_a_wrong_clock_erases_nothing() {
    assert_eq!(sent(&series([0, 1, 9_000_000, 2], |_| 1.0), 0, 2), [1.0; 3]);
}
