//! Holds back offers and commands while a supervisor starts.
//!
//! A supervisor connects before it has loaded its stored configuration. If an offer arrives in between, the supervisor
//! may run the stored configuration and report the offered one as applied. See
//! `docs/adr/2026-12-29-starting-supervisors.md`.
//!
//! An agent that can send its own metrics is also given time to report its effective configuration, because the first
//! offer would hide the readers of its host.

use ampora_time::BootTime;

use crate::capabilities::agent::REPORTS_OWN_METRICS;
use crate::wire;

/// The longest wait for a sign that the agent has started. A supervisor gives one within a second.
pub const STARTUP_WAIT_MS: u64 = 5_000;

/// The status with which a collector reports its health before it reports its effective configuration.
const STARTING_STATUS: &str = "StatusStarting";

/// The wait for a starting agent.
#[derive(Debug, Default)]
pub(super) struct Startup {
    /// The end of the wait; [`BootTime::ZERO`] if there is none, because an `Option` would enlarge every session.
    until: BootTime,
}

impl Startup {
    /// Begins the wait if an agent's first message has no effective configuration, and a health report that is empty or
    /// says that a collector with own metrics is starting. Any other health report ends the wait.
    pub(super) fn observe(&mut self, message: &wire::AgentToServer, capabilities: u64, now: BootTime) {
        let Some(health) = &message.health else {
            return;
        };
        let mut files = message
            .effective_config
            .iter()
            .flat_map(|config| &config.config_map)
            .flat_map(|files| files.config_map.values());
        let lacks_files = files.all(|file| file.body.is_empty());
        let awaits_files = lacks_files && health.status == STARTING_STATUS && capabilities & REPORTS_OWN_METRICS != 0;
        if *health != wire::ComponentHealth::default() && !awaits_files {
            self.until = self.until.min(now);
        } else if message.sequence_num == 0 && lacks_files {
            self.until = now + STARTUP_WAIT_MS;
        }
    }

    pub(super) fn is_over(&self, now: BootTime) -> bool {
        self.until <= now
    }

    /// Returns the time at which the messages that were held back are due.
    pub(super) fn due_at(&self) -> Option<BootTime> {
        Some(self.until).filter(|until| *until != BootTime::ZERO)
    }

    pub(super) fn handle_timeout(&mut self, now: BootTime) {
        if self.is_over(now) {
            self.until = BootTime::ZERO;
        }
    }
}
