//! The state of an agent and of its configuration, as pure functions of the replicated fleet and the time.

use ampora_raft::fleet::{Desired, Fleet};
use ampora_raft::ids::NodeId;
use ampora_raft::records::{AgentRecord, ReleaseReason, Session};
use ampora_view::confirmed::{accepts_config, is_confirmed};
use serde::Serialize;
use utoipa::ToSchema;

/// The grace period, in addition to the liveness TTL, in which the agents of a stopped node may reconnect.
const RECONNECT_GRACE_MS: u64 = 30_000;

/// Defines an enum whose variants have names in the API.
macro_rules! named_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $text:tt,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
        pub enum $name {
            $($(#[$doc])* #[serde(rename = $text)] $variant,)*
        }

        impl $name {
            /// All variants, in order.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// The name in the API.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }
    };
}
pub(super) use named_enum;

named_enum! {
    /// Whether an agent can be reached.
    AgentState {
        /// The agent has a valid session.
        Connected = "connected",
        /// The agent has stopped sending messages, or has lost its node and is expected to reconnect.
        Stale = "stale",
        /// The agent has left, or has been stale for too long.
        Disconnected = "disconnected",
    }
}

named_enum! {
    /// The combined state and health of an agent, ordered from worst to best. These are the values of the filter key
    /// `state`.
    Condition {
        Unhealthy = "unhealthy",
        Stale = "stale",
        Disconnected = "disconnected",
        /// The agent is connected and reports no health.
        Unknown = "unknown",
        Healthy = "healthy",
    }
}

named_enum! {
    /// Whether an agent runs the configuration of its group, or why it does not. The worst comes first.
    ConfigCondition {
        /// The desired version failed on the agent.
        Failed = "failed",
        /// The next version of the group failed on too many agents.
        Quarantined = "quarantined",
        /// The agent has not confirmed the desired version yet.
        Applying = "applying",
        /// The rollout has not reached the agent yet.
        Waiting = "waiting",
        /// The agent is not connected. It is offered the desired version when it reconnects.
        Offline = "offline",
        /// The agent does not accept remote configuration.
        NoCapability = "no_capability",
        /// The agent runs the version of its group.
        Current = "current",
        /// No configuration is assigned to the agent.
        Unmanaged = "unmanaged",
    }
}

/// The values, other than the fleet, from which an agent's state is computed.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateContext {
    pub fleet_ms: u64,
    pub wall_ms: u64,
    /// The duration of a node's liveness lease.
    pub ttl_ms: u64,
    /// This node's ID while it is starting. Its sessions are then ignored, because those of its previous process look
    /// valid until the node registers.
    pub starting_node: Option<NodeId>,
}

impl StateContext {
    /// Returns the agent's session if a running node owns it.
    pub fn session(self, fleet: &Fleet, record: &AgentRecord) -> Option<Session> {
        fleet.valid_session(record).filter(|session| Some(session.node) != self.starting_node)
    }

    /// Returns the state of an agent.
    pub fn state(self, fleet: &Fleet, record: &AgentRecord) -> AgentState {
        if self.session(fleet, record).is_some() {
            return match fleet.silence(record) {
                None => AgentState::Connected,
                Some(silence) if silence.is_long => AgentState::Disconnected,
                Some(_) => AgentState::Stale,
            };
        }
        match self.ms_without_owner(fleet, record) {
            Some(ms) if ms < self.ttl_ms.saturating_add(RECONNECT_GRACE_MS) => AgentState::Stale,
            Some(_) | None => AgentState::Disconnected,
        }
    }

    /// Returns the time since the agent's node stopped or died, or `None` if the agent is not expected to reconnect.
    fn ms_without_owner(self, fleet: &Fleet, record: &AgentRecord) -> Option<u64> {
        let Some(session) = record.session else {
            let released = record.released()?;
            let is_drained = released.reason == ReleaseReason::Drained;
            return is_drained.then(|| self.fleet_ms.saturating_sub(released.at_ms));
        };
        let node = fleet.node(session.node)?;
        if node.epoch > session.epoch {
            // The node has restarted. Only the wall time of its registration is recorded.
            return Some(self.wall_ms.saturating_sub(node.registered_ms));
        }
        let lost_ms = fleet.liveness(node.id).and_then(|lease| lease.lost_ms);
        Some(lost_ms.map_or(0, |lost_ms| self.fleet_ms.saturating_sub(lost_ms)))
    }
}

impl Condition {
    pub fn of(record: &AgentRecord, state: AgentState) -> Self {
        match (state, &record.health) {
            (AgentState::Connected, Some(health)) if health.healthy => Self::Healthy,
            (AgentState::Connected, Some(_)) => Self::Unhealthy,
            (AgentState::Connected, None) => Self::Unknown,
            (AgentState::Stale, _) => Self::Stale,
            (AgentState::Disconnected, _) => Self::Disconnected,
        }
    }
}

impl ConfigCondition {
    pub fn of(record: &AgentRecord, desired: &Desired, fleet: &Fleet, state: AgentState) -> Self {
        match (&desired.version, Self::why_next_is_withheld(desired, fleet)) {
            (None, None) => Self::Unmanaged,
            _ if !accepts_config(record) => Self::NoCapability,
            (None, Some(withheld)) => withheld,
            (Some(version), withheld) if is_confirmed(record, version.hash) => withheld.unwrap_or(Self::Current),
            (Some(version), _) if record.config.failed_hash == Some(version.hash) => Self::Failed,
            (Some(_), _) if state == AgentState::Connected => Self::Applying,
            (Some(_), _) => Self::Offline,
        }
    }

    /// Returns the reason why an agent is not offered the next version of its group, if there is one.
    fn why_next_is_withheld(desired: &Desired, fleet: &Fleet) -> Option<Self> {
        let group = desired.group.as_deref()?;
        let next = group.assignment.as_ref()?.next.as_ref()?;
        if desired.version.as_ref().map(|version| version.hash) == Some(next.hash) {
            None
        } else if fleet.is_next_quarantined(group) {
            Some(Self::Quarantined)
        } else {
            Some(Self::Waiting)
        }
    }

    /// Returns `true` if the agent accepts configuration and has not confirmed the desired version.
    pub fn is_drifted(self) -> bool {
        matches!(self, Self::Failed | Self::Applying | Self::Offline)
    }
}
