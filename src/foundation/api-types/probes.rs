//! `/health/*` and `/metrics`: what monitoring systems call.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Check liveness
    LIVE = GET "/health/live" -> Liveness;
    /// Check whether the node can serve agents
    READY = GET "/health/ready" -> HealthReport;
    /// Check whether startup is complete
    STARTUP = GET "/health/startup" -> HealthReport;
    /// Get Prometheus metrics
    METRICS = GET "/metrics";
}

named_enum! {
    /// How well a node or a subsystem works. Only a node can be `starting`.
    HealthStatus {
        Starting = "starting",
        Ok = "ok",
        Degraded = "degraded",
        Failed = "failed",
    }
}

/// The response of the liveness probe.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Liveness {
    /// Always `ok`.
    pub status: String,
}

/// The health of a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HealthReport {
    /// `starting`, or the worst status of any subsystem.
    pub status: HealthStatus,
    pub subsystems: Subsystems,
}

/// The health of each subsystem.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Subsystems {
    pub history: SubsystemReport,
    pub opamp: SubsystemReport,
    pub raft: SubsystemReport,
    pub storage: SubsystemReport,
}

/// The health of one subsystem.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SubsystemReport {
    /// The cause of a degraded or failed status; otherwise empty.
    pub reason: String,
    pub status: HealthStatus,
}
