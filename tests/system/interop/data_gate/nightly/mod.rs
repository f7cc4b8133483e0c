//! The tests that take minutes.

mod earlier_build;
mod harm;
mod outages;
mod pipelines;
mod rebalancing;
mod trials;
mod upgrades;
mod verdicts;

use std::time::Duration;

use super::site::{Layout, Route};
use crate::interop::clients::CollectorVersion;

const GOOD: &str = include_str!("good.yaml");

/// Two canaries and two other collectors, which export their metrics often.
const SHORT: Layout = Layout {
    route: Route::OnlyNode,
    collector: CollectorVersion::Common,
    collectors: 4,
    interval: Duration::from_secs(3),
    apply_timeout: Duration::from_secs(8),
};
