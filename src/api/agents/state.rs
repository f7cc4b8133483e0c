//! Pure functions that derive the connection state and configuration drift of an agent.

use std::borrow::Cow;

use ampora_raft::fleet::{Desired, Fleet};
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{AgentRecord, ReleaseReason};

use super::failure;
use crate::agents::confirmed::{accepts, is_confirmed};
use crate::api::backend::{Now, Presence};

/// The time, in addition to the liveness TTL, that agents of a stopped node have to reconnect.
const RECONNECT_GRACE_MS: u64 = 30_000;

/// The connection state of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AgentState {
    /// The agent has a valid session and a working transport.
    Connected,
    /// The agent is silent, or is moving to another node.
    Stale,
    /// The agent has left or timed out.
    Disconnected,
}

impl AgentState {
    /// Returns the API name of the state.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            AgentState::Connected => "connected",
            AgentState::Stale => "stale",
            AgentState::Disconnected => "disconnected",
        }
    }

    /// Parses the API name of a state.
    pub(crate) fn parse(word: &str) -> Option<AgentState> {
        [
            AgentState::Connected,
            AgentState::Stale,
            AgentState::Disconnected,
        ]
        .into_iter()
        .find(|state| state.as_str() == word)
    }
}

/// The owner of an agent's session, as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// This node in its current epoch. Holds `None` if the agent is not in its registry.
    Here(Option<Presence>),
    /// Another live node.
    Elsewhere {
        /// Time since the last message, if the owner was asked and the agent polls or heartbeats.
        silent_ms: Option<u64>,
    },
    /// A node whose epoch has ended.
    Dead {
        /// The estimated time since the epoch ended.
        gone_ms: u64,
    },
    /// The agent has no session.
    Unowned,
}

/// The timeouts that determine the connection state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateTimeouts {
    /// The silence after which an agent is stale. After twice as long it is disconnected.
    pub(crate) silence_ms: u64,
    /// The TTL of a node's liveness lease.
    pub(crate) ttl_ms: u64,
}

/// Derives the connection state of an agent.
pub(crate) fn agent_state(
    record: &AgentRecord,
    owner: Owner,
    now: Now,
    windows: StateTimeouts,
) -> AgentState {
    let returns_ms = windows.ttl_ms.saturating_add(RECONNECT_GRACE_MS);
    match owner {
        Owner::Here(Some(presence)) if presence.connected => silence(presence, windows),
        Owner::Here(_) => AgentState::Disconnected,
        Owner::Elsewhere { silent_ms } => silent_ms.map_or(AgentState::Connected, |silent_ms| {
            silent_for(silent_ms, windows)
        }),
        Owner::Dead { gone_ms } => stale_within(gone_ms, returns_ms),
        Owner::Unowned => match record.released {
            Some(released) => match released.reason {
                // `OwnerDied` is recorded only after the time to reconnect has passed.
                ReleaseReason::Goodbye | ReleaseReason::Lost | ReleaseReason::OwnerDied => {
                    AgentState::Disconnected
                }
                ReleaseReason::Drained => {
                    stale_within(now.fleet_ms.saturating_sub(released.at_ms), returns_ms)
                }
            },
            None => AgentState::Disconnected,
        },
    }
}

fn stale_within(gone_ms: u64, limit_ms: u64) -> AgentState {
    if gone_ms < limit_ms {
        AgentState::Stale
    } else {
        AgentState::Disconnected
    }
}

/// Applies the silence timeout, but only to agents that poll or send heartbeats.
fn silence(presence: Presence, windows: StateTimeouts) -> AgentState {
    if presence.heartbeats {
        silent_for(presence.silent_ms, windows)
    } else {
        AgentState::Connected
    }
}

fn silent_for(silent_ms: u64, windows: StateTimeouts) -> AgentState {
    if silent_ms <= windows.silence_ms {
        AgentState::Connected
    } else {
        stale_within(silent_ms, windows.silence_ms.saturating_mul(2))
    }
}

/// The reason why an agent does not run the version assigned to its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DriftReason {
    /// The agent runs the version, or none is assigned.
    None,
    /// The agent does not accept remote configuration.
    NoCapability,
    /// The agent is not connected.
    Offline,
    /// The agent has not confirmed the version yet.
    Applying,
    /// The agent rejected the version or failed with it.
    Failed,
    /// The rollout has not reached the agent yet.
    OutsideWindow,
    /// The group's next version failed on too many agents.
    Quarantined,
}

impl DriftReason {
    /// Returns the API name of the reason.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            DriftReason::None => "none",
            DriftReason::NoCapability => "no_capability",
            DriftReason::Offline => "offline",
            DriftReason::Applying => "applying",
            DriftReason::Failed => "failed",
            DriftReason::OutsideWindow => "outside_window",
            DriftReason::Quarantined => "quarantined",
        }
    }

    /// Returns a suggested action, given the agent's reported error and the name of its group.
    pub(crate) fn hint(self, uid: InstanceUid, error: &str, group: &str) -> Cow<'static, str> {
        let text = match self {
            DriftReason::None => "",
            DriftReason::NoCapability => {
                "the agent does not announce AcceptsRemoteConfig: put `capabilities: accepts_remote_config: true` \
                 into its supervisor's file and restart the supervisor, or take the agent out of the group"
            }
            DriftReason::Offline => {
                "the agent is not connected: it gets the configuration when it returns"
            }
            DriftReason::Applying => {
                "the agent was offered the configuration and has not confirmed it yet: wait, or read its log"
            }
            DriftReason::OutsideWindow => {
                "the rollout has not reached this agent yet: wait, or set the pace of the group to \
                 all-at-once"
            }
            DriftReason::Failed => return Cow::Owned(failure::config_hint(uid, error)),
            DriftReason::Quarantined => {
                return Cow::Owned(format!(
                    "the next configuration failed on too many agents of group {group} and is not offered there: \
                     assign a corrected version, give it up with `ampora groups revert {group}`, or offer it \
                     again with `ampora groups lift {group}`"
                ));
            }
        };
        Cow::Borrowed(text)
    }
}

/// The state of an agent relative to its desired configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DriftStatus {
    /// Whether the agent accepts remote configuration but has not confirmed the desired hash.
    pub(crate) drifted: bool,
    /// Whether the agent's last failure concerns the desired hash.
    pub(crate) failed: bool,
    /// The reason why the agent does not run its group's version.
    pub(crate) why: DriftReason,
}

/// Compares an agent's reports with its desired configuration.
pub(crate) fn drift_status(
    record: &AgentRecord,
    desired: &Desired,
    fleet: &Fleet,
    state: AgentState,
) -> DriftStatus {
    let still = |why| DriftStatus {
        drifted: false,
        failed: false,
        why,
    };
    let waits = withheld_reason(desired, fleet);
    let Some(version) = &desired.version else {
        return still(match waits {
            Some(_) if !accepts(record) => DriftReason::NoCapability,
            Some(why) => why,
            None => DriftReason::None,
        });
    };
    if !accepts(record) {
        return still(DriftReason::NoCapability);
    }
    if is_confirmed(record, version.hash) {
        return still(waits.unwrap_or(DriftReason::None));
    }
    let failed = record.config.failed_hash == Some(version.hash);
    let why = if failed {
        DriftReason::Failed
    } else if state == AgentState::Connected {
        DriftReason::Applying
    } else {
        DriftReason::Offline
    };
    DriftStatus {
        drifted: true,
        failed,
        why,
    }
}

/// Returns the reason why the group's next version is withheld from an agent, if it is.
fn withheld_reason(desired: &Desired, fleet: &Fleet) -> Option<DriftReason> {
    let group = desired.group.as_deref()?;
    let next = group.assignment.as_ref()?.next.as_ref()?;
    let wants = desired.version.as_ref().map(|version| version.hash);
    if wants == Some(next.hash) {
        None
    } else if fleet.is_held(group) {
        Some(DriftReason::Quarantined)
    } else {
        Some(DriftReason::OutsideWindow)
    }
}
