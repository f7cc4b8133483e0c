//! The metrics of calls to other regions.

use std::sync::Arc;
use std::time::Duration;

use metrics::{gauge, histogram};

use super::names;

/// Records whether a region is reachable. `None` marks a removed region with NaN, because a series cannot be deleted.
pub fn set_reachable(region: &Arc<str>, is_reachable: Option<bool>) {
    gauge!(names::REGION_REACHABLE, "region" => Arc::clone(region)).set(is_reachable.map_or(f64::NAN, f64::from));
}

/// Records a finished request.
pub fn record_request(region: &Arc<str>, outcome: &'static str, took: Duration) {
    histogram!(names::REGION_REQUEST_DURATION, "region" => Arc::clone(region), "outcome" => outcome).record(took);
}
