//! Tests own telemetry and the data gate with official supervisors and collectors under traffic.

mod nightly;
mod reporting;
mod site;
mod soak;
mod traffic;
