//! Metrics for Postgres queries.

use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::observability::names;
use ampora_storage_history::postgres::{Observer, ServerRole};

/// Records the duration of queries in a histogram.
pub(super) struct QueryMetrics;

impl Observer for QueryMetrics {
    fn now(&self) -> Duration {
        Duration::from_micros(SystemClock.micros())
    }

    fn query(&self, name: &'static str, target: ServerRole, seconds: f64) {
        metrics::histogram!(names::DB_QUERY_DURATION, "query" => name, "target" => target.as_str()).record(seconds);
    }
}
