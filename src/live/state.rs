//! The state of an agent and of its configuration, as pure functions of the replicated fleet and the time.

use ampora_raft::fleet::{Desired, Fleet};
use ampora_raft::ids::NodeId;
use ampora_raft::records::{AgentRecord, ReleaseReason, ReleaseRef, Session};
use ampora_rest::agents::{AgentState, Condition, ConfigCondition};
use ampora_time::{FleetTime, WallTime};
use ampora_view::confirmed::{accepts_config, is_confirmed, reports_status};

/// The grace period, in addition to the liveness TTL, in which the agents of a stopped node may reconnect.
const RECONNECT_GRACE_MS: u64 = 30_000;

/// The values, other than the fleet, from which an agent's state is computed.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateContext {
    /// The current fleet time.
    pub fleet_time: FleetTime,
    /// The current wall time.
    pub wall_time: WallTime,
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
            return is_drained.then(|| self.fleet_time.ms_since(released.at));
        };
        let node = fleet.node(session.node)?;
        if node.epoch > session.epoch {
            // The node has restarted. Only the wall time of its registration is recorded.
            return Some(self.wall_time.ms_since(node.registered_at));
        }
        let lost_at = fleet.liveness(node.id).and_then(|lease| lease.lost_at);
        Some(lost_at.map_or(0, |lost_at| self.fleet_time.ms_since(lost_at)))
    }
}

/// Combines the state of an agent with the health that it reports.
pub(crate) fn condition(record: &AgentRecord, state: AgentState) -> Condition {
    match (state, &record.health) {
        (AgentState::Connected, Some(health)) if health.healthy => Condition::Healthy,
        (AgentState::Connected, Some(_)) => Condition::Unhealthy,
        (AgentState::Connected, None) => Condition::Unknown,
        (AgentState::Stale, _) => Condition::Stale,
        (AgentState::Disconnected, _) => Condition::Disconnected,
    }
}

/// Returns whether an agent runs the version that it should, or why it does not.
pub fn config_condition(record: &AgentRecord, desired: &Desired, fleet: &Fleet, state: AgentState) -> ConfigCondition {
    match (&desired.version, why_withheld(record, desired, fleet)) {
        (None, None) => ConfigCondition::Unmanaged,
        _ if !accepts_config(record) => ConfigCondition::NoCapability,
        (None, Some(withheld)) => withheld,
        (Some(version), withheld) if is_confirmed(record, version.hash) => {
            let condition = evidence(record, version);
            withheld.filter(|_| condition != ConfigCondition::Diverged).unwrap_or(condition)
        }
        (Some(version), _) if record.config.failed_hash == Some(version.hash) => ConfigCondition::Failed,
        (Some(_), _) if state == AgentState::Connected => ConfigCondition::Applying,
        (Some(_), _) => ConfigCondition::Offline,
    }
}

/// Returns how far the reports of an agent show that it runs `version`, which it has confirmed or was sent.
fn evidence(record: &AgentRecord, version: &ReleaseRef) -> ConfigCondition {
    if record.config.pipelines.is_some_and(|reported| !reported.covers(version.synopsis.pipelines)) {
        ConfigCondition::Diverged
    } else if reports_status(record) {
        ConfigCondition::Current
    } else {
        ConfigCondition::Unknown
    }
}

/// Returns the reason why an agent is not offered the version that was last assigned to its group, if there is one.
fn why_withheld(record: &AgentRecord, desired: &Desired, fleet: &Fleet) -> Option<ConfigCondition> {
    let group = desired.group.as_deref()?;
    let assigned = group.assigned()?;
    if desired.version.as_ref().map(|version| version.hash) == Some(assigned.hash) {
        None
    } else if !record.can_run(assigned) {
        Some(ConfigCondition::WrongKind)
    } else if fleet.is_next_quarantined(group) {
        Some(ConfigCondition::Quarantined)
    } else {
        Some(ConfigCondition::Waiting)
    }
}
