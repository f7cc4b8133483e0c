//! Tests own telemetry and the data gate with official supervisors and collectors under traffic.

mod nightly;
mod reporting;
pub(super) mod site;
mod soak;
pub(super) mod traffic;
