//! The capability bits of agents and of the server, and their names.

use std::borrow::Cow;

/// Capabilities of an agent, named as in the specification.
pub mod agent {
    /// Reports its status. The specification requires this bit, but some clients omit it (C-081).
    pub const REPORTS_STATUS: u64 = 0x1;
    /// Accepts remote configuration.
    pub const ACCEPTS_REMOTE_CONFIG: u64 = 0x2;
    /// Reports its effective configuration.
    pub const REPORTS_EFFECTIVE_CONFIG: u64 = 0x4;
    /// Accepts packages.
    pub const ACCEPTS_PACKAGES: u64 = 0x8;
    /// Reports package statuses.
    pub const REPORTS_PACKAGE_STATUSES: u64 = 0x10;
    /// Accepts a destination for its own traces.
    pub const REPORTS_OWN_TRACES: u64 = 0x20;
    /// Accepts a destination for its own metrics.
    pub const REPORTS_OWN_METRICS: u64 = 0x40;
    /// Accepts a destination for its own logs.
    pub const REPORTS_OWN_LOGS: u64 = 0x80;
    /// Accepts settings for its OpAMP connection.
    pub const ACCEPTS_OPAMP_CONNECTION_SETTINGS: u64 = 0x100;
    /// Accepts settings for its other connections.
    pub const ACCEPTS_OTHER_CONNECTION_SETTINGS: u64 = 0x200;
    /// Accepts the restart command.
    pub const ACCEPTS_RESTART_COMMAND: u64 = 0x400;
    /// Reports its health.
    pub const REPORTS_HEALTH: u64 = 0x800;
    /// Reports the status of its remote configuration.
    pub const REPORTS_REMOTE_CONFIG: u64 = 0x1000;
    /// Sends heartbeats at the offered interval.
    pub const REPORTS_HEARTBEAT: u64 = 0x2000;
    /// Reports its components.
    pub const REPORTS_AVAILABLE_COMPONENTS: u64 = 0x4000;
    /// Reports the status of offered connection settings.
    pub const REPORTS_CONNECTION_SETTINGS_STATUS: u64 = 0x8000;
}

/// Capabilities of the server.
pub mod server {
    /// Accepts agent status. Always set (C-073).
    pub const ACCEPTS_STATUS: u64 = 0x1;
    /// Offers remote configuration.
    pub const OFFERS_REMOTE_CONFIG: u64 = 0x2;
    /// Accepts effective configurations.
    pub const ACCEPTS_EFFECTIVE_CONFIG: u64 = 0x4;
    /// Offers packages, but only to agents that report Ampora's attribute for their platform.
    pub const OFFERS_PACKAGES: u64 = 0x8;
    /// Accepts package statuses, which are summarized in the agent's record.
    pub const ACCEPTS_PACKAGES_STATUS: u64 = 0x10;
    /// Offers connection settings: own telemetry, the heartbeat interval and certificates.
    pub const OFFERS_CONNECTION_SETTINGS: u64 = 0x20;
    /// Answers certificate requests.
    pub const ACCEPTS_CONNECTION_SETTINGS_REQUEST: u64 = 0x40;

    /// The capabilities that this server announces: exactly those that it implements (C-077).
    pub const ANNOUNCED: u64 = ACCEPTS_STATUS
        | OFFERS_REMOTE_CONFIG
        | ACCEPTS_EFFECTIVE_CONFIG
        | OFFERS_PACKAGES
        | ACCEPTS_PACKAGES_STATUS
        | OFFERS_CONNECTION_SETTINGS
        | ACCEPTS_CONNECTION_SETTINGS_REQUEST;
}

/// Names of the agent bits, starting with bit 0.
const AGENT_NAMES: [&str; 16] = [
    "ReportsStatus",
    "AcceptsRemoteConfig",
    "ReportsEffectiveConfig",
    "AcceptsPackages",
    "ReportsPackageStatuses",
    "ReportsOwnTraces",
    "ReportsOwnMetrics",
    "ReportsOwnLogs",
    "AcceptsOpAMPConnectionSettings",
    "AcceptsOtherConnectionSettings",
    "AcceptsRestartCommand",
    "ReportsHealth",
    "ReportsRemoteConfig",
    "ReportsHeartbeat",
    "ReportsAvailableComponents",
    "ReportsConnectionSettingsStatus",
];

/// Returns the names of the agent bits that are set, lowest bit first. Unknown bits are named `bit16` and so on
/// (C-078).
pub fn names(bits: u64) -> Vec<Cow<'static, str>> {
    (0_usize..64)
        .filter(|bit| bits >> bit & 1 == 1)
        .map(|bit| match AGENT_NAMES.get(bit) {
            Some(name) => Cow::Borrowed(*name),
            None => Cow::Owned(format!("bit{bit}")),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_the_specification_and_unknown_bits_are_numbered() {
        assert_eq!(names(0), Vec::<&str>::new());
        assert_eq!(names(0x1_0403), ["ReportsStatus", "AcceptsRemoteConfig", "AcceptsRestartCommand", "bit16"]);
        assert_eq!(names(u64::MAX).len(), 64);
    }

    #[test]
    fn names_match_the_schema() {
        for (bit, name) in AGENT_NAMES.iter().enumerate() {
            let capability = crate::wire::AgentCapabilities::try_from(1 << bit).unwrap();
            assert_eq!(capability.as_str_name(), format!("AgentCapabilities_{name}"));
        }
    }

    /// C-076, C-077.
    #[test]
    fn only_implemented_capabilities_are_announced() {
        assert_eq!(server::ANNOUNCED, 0x7F);
    }
}
