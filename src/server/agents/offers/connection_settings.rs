//! Offers settings for the OpAMP connection, and compares offered connection settings with those that agents report.
//!
//! An offer with an endpoint replaces the headers and certificates from a supervisor's file until its next restart. An
//! agent therefore gets only a heartbeat interval, unless it has asked for a certificate.

use std::sync::atomic::Ordering;

use ampora_base::config::USUAL_HEARTBEAT_INTERVAL;
use ampora_proto::capabilities::agent::{ACCEPTS_OPAMP_CONNECTION_SETTINGS, REPORTS_HEARTBEAT};
use ampora_proto::wire;
use prost::Message as _;
use sha2::{Digest, Sha256};

use super::Offers;
use crate::node::settings::AgentSettings;
use crate::sessions::agent::{ConnectionState, HashTag};

/// An interval that is stretched to fit `opamp.heartbeat_budget_per_second` is a multiple of this many seconds, so that
/// it changes rarely.
const STEP_SECONDS: u64 = 5;

/// Returns the heartbeat interval to offer on a node with this many agents, in seconds; 0 for none.
pub(crate) fn heartbeat_seconds(settings: &AgentSettings, agents: usize) -> u16 {
    let wanted = settings.heartbeat_interval.map(|interval| interval.as_secs());
    let needed = (agents as u64).div_ceil(settings.heartbeat_budget.max(1).into());
    let base = wanted.unwrap_or(USUAL_HEARTBEAT_INTERVAL.as_secs());
    // Agents must not become stale because of the offer.
    let stretched = needed.next_multiple_of(STEP_SECONDS).min(settings.heartbeat_window_ms / 1_500);
    let seconds = if needed > base && stretched > base { stretched } else { wanted.unwrap_or_default() };
    u16::try_from(seconds).unwrap_or(u16::MAX)
}

/// Adapts the heartbeat interval to the number of agents. Each agent gets it with its next reply.
pub(crate) fn adjust_heartbeats(offers: &Offers) {
    offers
        .heartbeat_seconds
        .store(heartbeat_seconds(&offers.node.settings, offers.sessions.registry.count()), Ordering::Relaxed);
}

/// Records what a message reveals about the agent's connection settings. Call this before the session handles the
/// message.
pub(crate) fn note_message(state: &mut ConnectionState, message: &wire::AgentToServer) {
    // An agent forgets the interval when it restarts, and then describes itself.
    if message.agent_description.is_some() {
        state.settings.heartbeat_seconds = 0;
    }
    if let Some(status) = &message.connection_settings_status {
        let reported = Some(tag(&status.last_connection_settings_hash));
        // Repeat an offer only when the reported hash changes, so that an agent that ignores the offer does not get it
        // forever.
        if std::mem::replace(&mut state.settings.reported, reported) != reported && state.settings.offered != reported {
            state.session.repeat_telemetry_offer();
        }
    }
}

/// Adds a certificate to a reply, or the heartbeat interval if that is due.
///
/// `is_heartbeat` says whether the message that is being answered is a heartbeat.
pub(crate) fn offer(
    offers: &Offers,
    state: &mut ConnectionState,
    reply: &mut wire::ServerToAgent,
    certificate: Option<Box<wire::OpAmpConnectionSettings>>,
    is_heartbeat: bool,
) {
    let wanted = offers.heartbeat_seconds.load(Ordering::Relaxed);
    let offered = state.settings.heartbeat_seconds;
    if certificate.is_none() {
        let capabilities = state.session.capabilities();
        // An agent that accepts settings may reconnect for each offer, so it gets at most one per heartbeat (C-179).
        let may_reconnect = capabilities & ACCEPTS_OPAMP_CONNECTION_SETTINGS != 0 && !is_heartbeat;
        if wanted == offered || capabilities & REPORTS_HEARTBEAT == 0 || may_reconnect || reply.command.is_some() {
            return;
        }
    }
    state.settings.heartbeat_seconds = wanted;
    // An interval of 0 would switch heartbeats off (C-208).
    let heartbeat_interval_seconds = if wanted == 0 { USUAL_HEARTBEAT_INTERVAL.as_secs() } else { wanted.into() };
    let opamp = wire::OpAmpConnectionSettings { heartbeat_interval_seconds, ..*certificate.unwrap_or_default() };
    attach(state, reply, wire::ConnectionSettingsOffers { opamp: Some(opamp), ..Default::default() });
}

/// Puts settings and their hash into a message, unless the agent has reported that hash. In that case, it has either
/// applied the settings or failed to (C-152).
pub(super) fn attach(
    state: &mut ConnectionState,
    message: &mut wire::ServerToAgent,
    mut offers: wire::ConnectionSettingsOffers,
) {
    offers.hash = Sha256::digest(offers.encode_to_vec()).to_vec().into();
    state.settings.offered = Some(tag(&offers.hash));
    message.connection_settings = (state.settings.reported != state.settings.offered).then(|| offers.into());
}

fn tag(hash: &[u8]) -> HashTag {
    hash.first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_interval_grows_with_the_agents_but_stays_inside_the_window() {
        let seconds = |interval: Option<u64>, agents| {
            let settings =
                AgentSettings { heartbeat_interval: interval.map(Duration::from_secs), ..Default::default() };
            heartbeat_seconds(&settings, agents)
        };
        assert_eq!([0, 60_000, 60_001, 100_000, 1_000_000].map(|agents| seconds(None, agents)), [0, 0, 35, 50, 60]);
        assert_eq!([0, 4_000, 4_001].map(|agents| seconds(Some(2), agents)), [2, 2, 5]);
        assert_eq!(seconds(Some(80), 1_000_000), 80);
    }
}
