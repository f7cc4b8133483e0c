//! The options that make a collector on this machine run as it does on the agents' hosts.

use super::groups::variables::parse_variable;

/// The environment and the feature gates of a local collector.
#[derive(Debug, Default, clap::Args)]
pub(super) struct HostArgs {
    /// For the collector on this machine: a variable that the agents' hosts have; may be repeated
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    pub(super) environment: Vec<(String, String)>,
    /// For the collector on this machine: the feature gates of the agents, separated by commas
    #[arg(long, value_name = "LIST", allow_hyphen_values = true)]
    pub(super) feature_gates: Option<String>,
}

impl HostArgs {
    pub(super) fn is_empty(&self) -> bool {
        self.environment.is_empty() && self.feature_gates.is_none()
    }
}
