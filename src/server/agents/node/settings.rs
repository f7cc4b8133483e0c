//! The settings for serving agents.

use std::time::Duration;

use ampora_base::config::{Auth, Config};

/// The settings for serving agents.
#[derive(Clone, Debug)]
pub struct AgentSettings {
    /// `opamp.max_message_bytes`, which limits both received and sent messages.
    pub message_bytes_max: usize,
    /// `opamp.heartbeat_window_seconds`.
    pub heartbeat_window_ms: u64,
    /// `opamp.auth: token`: agents need an enrollment token.
    pub needs_token: bool,
    /// `agents.max_per_token`.
    pub agents_per_token_max: Option<u32>,
    /// `opamp.path`.
    pub path: String,
    /// `opamp.heartbeat_interval_seconds`.
    pub heartbeat_interval: Option<Duration>,
    /// `opamp.heartbeat_budget_per_second`.
    pub heartbeat_budget: u32,
    /// `agents.certificate_lifetime_seconds`.
    pub certificate_lifetime_ms: u64,
    /// `packages.concurrent_downloads`.
    pub downloads_max: usize,
    /// `packages.mirror_url`.
    pub mirror_url: Option<String>,
}

impl From<&Config> for AgentSettings {
    fn from(config: &Config) -> Self {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self {
            message_bytes_max: usize::try_from(config.opamp.max_message_bytes).unwrap_or(usize::MAX),
            heartbeat_window_ms: ms(config.opamp.heartbeat_window),
            needs_token: config.opamp.auth == Some(Auth::Token),
            agents_per_token_max: config.agents.max_per_token,
            path: config.opamp.path.clone(),
            heartbeat_interval: config.opamp.heartbeat_interval,
            heartbeat_budget: config.opamp.heartbeat_budget_per_second,
            certificate_lifetime_ms: ms(config.agents.certificate_lifetime),
            downloads_max: config.packages.concurrent_downloads as usize,
            mirror_url: config.packages.mirror_url.clone(),
        }
    }
}

impl Default for AgentSettings {
    fn default() -> Self {
        Self::from(&Config::default())
    }
}
