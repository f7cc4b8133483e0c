//! Reads from the nodes' histograms how long a dispatch (such as a restart of agents) takes from being accepted
//! to being written to the agent's socket.

use crate::operator::Operator;

const BUCKET: &str = "ampora_dispatch_envelope_age_seconds_bucket{le=\"";

/// Cumulative buckets: each has an upper bound in seconds and the number of dispatches that took at most that long.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatencyHistogram(Vec<(f64, f64)>);

impl LatencyHistogram {
    /// Reads and sums the histograms of the nodes in `slots`.
    pub(crate) async fn read_from(operator: &Operator, slots: &[u64]) -> Self {
        let mut total = Self::default();
        for slot in slots {
            total.add(&operator.metrics(*slot).await);
        }
        total
    }

    fn add(&mut self, text: &str) {
        let lines = text.lines().filter_map(|line| line.strip_prefix(BUCKET));
        for line in lines {
            let Some((bound, count)) = line.split_once("\"} ") else {
                continue;
            };
            // the parser accepts `+Inf` as a number as well
            let (Ok(bound), Ok(count)) = (bound.parse::<f64>(), count.parse::<f64>()) else {
                continue;
            };
            match self.0.iter_mut().find(|(bucket_bound, _)| *bucket_bound == bound) {
                Some((_, sum)) => *sum += count,
                None => self.0.push((bound, count)),
            }
        }
    }

    /// Returns the difference to an earlier reading.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let before = |bound: f64| {
            let bucket = earlier.0.iter().find(|(bucket_bound, _)| *bucket_bound == bound);
            bucket.map_or(0.0, |(_, count)| *count)
        };
        let counts = self.0.iter().map(|(bound, count)| (*bound, count - before(*bound)));
        Self(counts.collect())
    }

    /// Returns the number of dispatches.
    pub(crate) fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// Returns a quantile in milliseconds, interpolated linearly within a bucket.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> f64 {
        let rank = self.count() * quantile;
        let (mut low, mut count_below) = (0.0, 0.0);
        for (bound, count) in &self.0 {
            if *count >= rank && *count > count_below {
                let fraction = (rank - count_below) / (count - count_below);
                let high = if bound.is_finite() { *bound } else { low };
                return 1000.0 * (low + (high - low) * fraction);
            }
            (low, count_below) = (*bound, *count);
        }
        f64::NAN
    }
}

#[test]
fn quantiles_lie_between_the_bounds_of_their_buckets() {
    let mut histogram = LatencyHistogram::default();
    let text = format!("{BUCKET}0.01\"}} 50\n{BUCKET}0.1\"}} 100\n{BUCKET}+Inf\"}} 100\n");
    histogram.add(&text);
    assert_eq!(histogram.count(), 100.0);
    assert!((histogram.quantile_ms(0.5) - 10.0).abs() < 1e-9);
    assert!((histogram.quantile_ms(0.75) - 55.0).abs() < 1e-9);
    assert_eq!(histogram.since(&histogram.clone()).count(), 0.0);
}
