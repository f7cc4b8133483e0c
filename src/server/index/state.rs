//! The state of an agent and of its configuration, as pure functions of the replicated fleet and the time.

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition};
use ampora_fleet::records::{
    AgentRecord, Attempt, ClassifiedError, Gate, ReleaseReason, Revert, RevisionSpecRef, SessionRecord,
};
use ampora_fleet::state::{Desired, Fleet, Reason};
use ampora_ids::NodeId;
use ampora_time::{FleetTime, WallTime};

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
    pub fn session(self, fleet: &Fleet, record: &AgentRecord) -> Option<SessionRecord> {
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

    /// Returns how long a missing agent has not been heard from; `None` if it said goodbye or was revoked.
    pub(crate) fn ms_missing(self, fleet: &Fleet, record: &AgentRecord) -> Option<u64> {
        if let Some(released) = record.released() {
            let is_missed = !matches!(released.reason, ReleaseReason::Goodbye | ReleaseReason::Revoked);
            return is_missed.then(|| self.wall_time.ms_since(released.wall_time));
        }
        let silence = fleet.silence(record).map(|silence| self.wall_time.ms_since(silence.since));
        silence.or_else(|| self.ms_without_owner(fleet, record))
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
        (AgentState::Disconnected, _) if record.has_left() => Condition::Left,
        (AgentState::Disconnected, _) => Condition::Disconnected,
    }
}

/// Returns whether an agent runs the version that it should, or why it does not.
pub fn config_condition(record: &AgentRecord, desired: &Desired, state: AgentState) -> ConfigCondition {
    let is_assigned = desired.assigned().is_some();
    let withheld = match desired.reason.and_then(condition_for) {
        Some(condition) if not_offered(record, desired).is_some() => Some(condition),
        Some(_) | None => None,
    };
    match &desired.version {
        version if !is_assigned && version.as_ref().is_none_or(|rollback_target| record.runs(rollback_target)) => {
            ConfigCondition::Unmanaged
        }
        _ if !record.accepts_config() => ConfigCondition::RemoteConfigUnsupported,
        _ if desired.has_failed() => ConfigCondition::Failed,
        Some(version) if record.runs(version) => {
            let condition = condition_from_reports(record, version);
            if condition == ConfigCondition::Diverged { condition } else { withheld.unwrap_or(condition) }
        }
        Some(version) if record.has_failed_to_apply(version) || record.download_error(version).is_some() => {
            ConfigCondition::Failed
        }
        Some(version) if state == AgentState::Connected && record.missing_package(version).is_some() => {
            ConfigCondition::Downloading
        }
        version => {
            let pending =
                if state == AgentState::Connected { ConfigCondition::Applying } else { ConfigCondition::Offline };
            if version.is_none() { withheld.unwrap_or(pending) } else { pending }
        }
    }
}

/// Returns the condition of an agent that has confirmed or was sent `version`, by checking its reports against it.
fn condition_from_reports(record: &AgentRecord, version: &RevisionSpecRef) -> ConfigCondition {
    // The expected pipelines are those of the configuration alone, and a part may remove some of them.
    if record.config.pipelines.is_some_and(|reported| !reported.covers(version.synopsis.pipelines))
        && !record.parts_of(version).any(|part| part.may_remove())
    {
        ConfigCondition::Diverged
    } else if record.reports_status() {
        ConfigCondition::Current
    } else {
        ConfigCondition::Unknown
    }
}

/// Returns the revision that is assigned to the agent's group but withheld from the agent. Returns `None` if the agent
/// is offered that revision, or keeps running it for lack of anything else to offer.
pub fn withheld<'a>(record: &AgentRecord, desired: &'a Desired) -> Option<&'a RevisionSpecRef> {
    let runs = |spec: &RevisionSpecRef| record.rollout_history.spec == Some(spec.id) && !record.runs_other_than(spec);
    not_offered(record, desired).filter(|assigned| desired.version.is_some() || !runs(assigned))
}

/// Returns the revision that is assigned to the agent's group, unless the agent is offered the same files. After a
/// backup is restored, nothing counts as withheld until the agent has reported what it runs.
fn not_offered<'a>(record: &AgentRecord, desired: &'a Desired) -> Option<&'a RevisionSpecRef> {
    let assigned = desired.assigned()?;
    if desired.reason.is_none_or(|reason| reason == Reason::Unverified) {
        return None;
    }
    let is_offered =
        desired.version.as_ref().is_some_and(|version| record.offer_of(version) == record.offer_of(assigned));
    (!is_offered).then_some(assigned)
}

/// Returns the condition that is shown for a reason; `None` if the reason withholds no revision.
fn condition_for(reason: Reason) -> Option<ConfigCondition> {
    match reason {
        Reason::Unverified | Reason::Unassigned => None,
        Reason::Failed => Some(ConfigCondition::Failed),
        Reason::WrongKind => Some(ConfigCondition::WrongKind),
        Reason::RevisionBlocked => Some(ConfigCondition::RevisionBlocked),
        Reason::CannotRender => Some(ConfigCondition::CannotRender),
        Reason::Waiting => Some(ConfigCondition::Waiting),
        Reason::Held | Reason::Forbidden => Some(ConfigCondition::Held),
    }
}

/// Returns the error that explains [`ConfigCondition::Failed`].
///
/// `version` is the desired one. `has_failed` is
/// [`Desired::has_failed`]; the agent may then have reported success with its rollback target since.
pub fn config_error<'a>(
    record: &'a AgentRecord,
    version: Option<&RevisionSpecRef>,
    has_failed: bool,
) -> ClassifiedError<'a> {
    let failure = if has_failed { record.attempt().and_then(|attempt| attempt.failure.as_ref()) } else { None };
    let download_error = || record.download_error(version?);
    let reported = ClassifiedError { text: &record.config.error, class: record.config.error_class };
    failure.map(|failure| failure.error()).or_else(download_error).unwrap_or(reported)
}

/// Returns the revert that has ended the agent's latest attempt, if that attempt failed by losing data.
pub fn revert_of_attempt(record: &AgentRecord) -> Option<&Revert> {
    let failure = record.attempt()?.failure.as_ref()?;
    if failure.gate == Gate::Data { record.rollout_history.revert.as_deref() } else { None }
}

/// Returns `true` if the agent keeps the revision of a withdrawn rollout, because there is nothing else to offer it and
/// no other rollout is on its way.
pub fn is_stranded(record: &AgentRecord, desired: &Desired, fleet: &Fleet) -> bool {
    let attempt = record.attempt().filter(|attempt| record.rollout_history.spec == Some(attempt.spec));
    let keeps_withdrawn = |attempt: &Attempt| {
        fleet.rollout_of(attempt).filter(|rollout| rollout.is_withdrawn()).is_some_and(|rollout| {
            // An agent that has failed may have refused the revision, or gone back by itself.
            attempt.failure.is_none() || !record.runs_other_than(&rollout.to)
        })
    };
    desired.has_nothing_to_offer() && desired.coming.is_none() && attempt.is_some_and(keeps_withdrawn)
}

/// Returns `true` if the agent still runs a temporary part that has ended, because it can be offered nothing.
pub fn runs_expired_part(record: &AgentRecord, desired: &Desired) -> bool {
    desired.has_nothing_to_offer()
        && record.running_hash().is_some()
        && record.rollout_history.overlay.as_ref().is_some_and(|overlay| overlay.has_expired_part())
}
