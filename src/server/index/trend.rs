//! The health of the fleet over the last 24 hours, as this node has observed it since it started.

use std::collections::BTreeMap;

use ampora_api_types::summary::TrendPoint;
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;

const MINUTE_MS: u64 = 60_000;
const MINUTES_KEPT: u64 = 24 * 60;
/// The number of points in a full trend: one for each quarter of an hour.
const POINTS_PER_DAY: u64 = 96;

/// The number of agents in each condition at one point in time.
#[derive(Clone, Copy, Debug)]
pub struct HealthSample {
    /// Connected agents that report good health.
    pub healthy: usize,
    /// Connected agents that report bad health.
    pub unhealthy: usize,
    /// Agents that are disconnected and have not left on purpose.
    pub disconnected: usize,
}

/// The last sample of each minute, keyed by minutes since the Unix epoch.
#[derive(Debug, Default)]
pub struct Trend(BTreeMap<u64, HealthSample>);

impl Trend {
    /// Keeps `sample` as the last one of its minute, and forgets the samples that are older than a day.
    pub fn record(&mut self, wall_time: WallTime, sample: HealthSample) {
        let now_minute = wall_time.as_ms() / MINUTE_MS;
        if self.0.insert(now_minute, sample).is_none() {
            // Remove expired samples, and samples from the future, which exist if the clock was set back.
            self.0.retain(|minute, _| *minute <= now_minute && now_minute - minute < MINUTES_KEPT);
        }
    }

    /// Returns at most 97 points, oldest first. The interval grows from 1 to 15 minutes during the first day.
    pub fn points(&self) -> Vec<TrendPoint> {
        let samples: Vec<_> = self.0.iter().collect();
        let span_minutes = samples.first().zip(samples.last()).map_or(0, |(first, last)| last.0 - first.0);
        let period_minutes = span_minutes / POINTS_PER_DAY + 1;
        let points = samples.chunk_by(|a, b| a.0 / period_minutes == b.0 / period_minutes).filter_map(|period| {
            let (minute, worst) = period.iter().max_by_key(|(_, sample)| sample.unhealthy + sample.disconnected)?;
            Some(TrendPoint {
                at: rfc3339(WallTime::from_ms(*minute / period_minutes * period_minutes * MINUTE_MS)),
                healthy: worst.healthy,
                unhealthy: worst.unhealthy,
                disconnected: worst.disconnected,
            })
        });
        points.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trend_covers_one_day_and_keeps_short_outages() {
        let mut trend = Trend::default();
        for minute in 0..2 * MINUTES_KEPT {
            let unhealthy = usize::from(minute % MINUTES_KEPT == 20);
            trend
                .record(WallTime::from_ms(minute * MINUTE_MS), HealthSample { healthy: 9, unhealthy, disconnected: 0 });
        }
        let points = trend.points();
        assert_eq!(points.len(), 96);
        let outages = points.iter().filter(|point| point.unhealthy > 0);
        assert!(outages.map(|point| &*point.at).eq(["1970-01-02T00:15:00.000Z"]));
    }
}
