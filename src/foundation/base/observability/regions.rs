//! The metrics of calls to other regions.

use std::sync::Arc;
use std::time::Duration;

use metrics::{Unit, describe_gauge, describe_histogram, gauge, histogram};

use super::names;

pub(super) fn register() {
    describe_gauge!(
        names::REGION_REACHABLE,
        "1 if this node's last contact with a region succeeded, 0 if it failed, NaN after the region was removed"
    );
    describe_histogram!(names::REGION_REQUEST_DURATION, Unit::Seconds, "Duration of requests to other regions");
}

/// Records whether a region is reachable. `None` marks a removed region with NaN, because a series cannot be deleted.
pub fn set_reachable(region: &Arc<str>, is_reachable: Option<bool>) {
    gauge!(names::REGION_REACHABLE, "region" => Arc::clone(region)).set(is_reachable.map_or(f64::NAN, f64::from));
}

/// Records a finished request.
pub fn record_request(region: &Arc<str>, outcome: &'static str, took: Duration) {
    histogram!(names::REGION_REQUEST_DURATION, "region" => Arc::clone(region), "outcome" => outcome).record(took);
}
