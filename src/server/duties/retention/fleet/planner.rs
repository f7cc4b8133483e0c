//! Decides which expired data to remove next, from the replicated state and the current time. Performs no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use ampora_fleet::proposal::Retention;
use ampora_fleet::records::{AgentRecord, SessionRecord};
use ampora_fleet::state::limits::{AGENTS_STEP, DISPATCHES_MAX, DISPATCHES_STEP, KEY_KEPT_MS};
use ampora_fleet::state::{Fleet, is_past_retention};
use ampora_ids::{DispatchId, Epoch, InstanceUid, NodeId};
use ampora_time::FleetTime;

use crate::retention::exported::ExportProgress;

/// The number of records scanned before yielding, which takes a few milliseconds.
const SCANNED_MAX: usize = 4_096;

/// The default retention of disconnected agents: one week.
const AGENT_RETENTION_DEFAULT_MS: u64 = 604_800_000;

/// The maximum retention of bare agents, which have neither a configuration nor a label: one day.
const BARE_AGENT_RETENTION_MAX_MS: u64 = 86_400_000;

/// How long the agents of a dead node may take to reconnect, in addition to the liveness TTL.
const RECONNECT_GRACE_MS: u64 = 30_000;

/// The minimum retention of an upload that no version uses.
const UPLOAD_RETENTION_MS: u64 = 3_600_000;

/// Above this many dispatches, expired dispatches are removed even if they have not been exported to Postgres.
const DISPATCHES_SOFT_MAX: usize = DISPATCHES_MAX / 2;

/// How long disconnected agents are kept, in fleet time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AgentRetention {
    after_ms: u64,
    /// The retention of agents that have neither a configuration nor a label.
    bare_ms: u64,
}

/// The configured retention rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionRules {
    /// `None` keeps all agents forever.
    agent_retention: Option<AgentRetention>,
    /// The duration of a node's liveness lease (`dispatch.ownership_ttl_seconds`).
    liveness_ttl_ms: u64,
}

impl RetentionRules {
    /// Creates the rules from `agents.forget_after_seconds`. `None` selects the default, and zero keeps agents forever.
    pub fn new(forget_after: Option<Duration>, liveness_ttl: Duration) -> Self {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let agent_retention = match forget_after.map(ms) {
            None => Some(AgentRetention { after_ms: AGENT_RETENTION_DEFAULT_MS, bare_ms: BARE_AGENT_RETENTION_MAX_MS }),
            Some(0) => None,
            Some(after_ms) => Some(AgentRetention { after_ms, bare_ms: after_ms.min(BARE_AGENT_RETENTION_MAX_MS) }),
        };
        Self { agent_retention, liveness_ttl_ms: ms(liveness_ttl) }
    }

    /// Returns how long the agents of a dead node may take to reconnect.
    fn reconnect_grace_ms(self) -> u64 {
        self.liveness_ttl_ms.saturating_add(RECONNECT_GRACE_MS)
    }

    /// Returns the interval between passes: one minute, or less for short retention periods.
    pub(crate) fn period(self) -> Duration {
        let shortest_ms = self.agent_retention.map_or(u64::MAX, |retention| retention.bare_ms / 4);
        Duration::from_millis(shortest_ms.clamp(1_000, 60_000))
    }
}

/// The result of one planning step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RetentionStep {
    /// Propose this removal.
    Propose(Retention),
    /// The step found nothing to remove, and the pass continues.
    Continue,
    /// The pass is over.
    Done,
}

/// The part of the fleet that a pass examines next.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PassPhase {
    /// Scanning the agents after this UID.
    Agents(Option<InstanceUid>),
    /// Scanning the configurations after this name.
    Versions(Option<String>),
    Dispatches,
    IdempotencyKeys,
    ChangeRequests,
    Uploads,
    Over,
}

/// The state of the planner between steps.
#[derive(Debug)]
pub(super) struct RetentionPlanner {
    rules: RetentionRules,
    export_progress: ExportProgress,
    /// The node epochs that have ended but still have agent sessions, with the time at which each was first noticed.
    ///
    /// A node starts a new epoch whenever it registers. The map has at most one entry per agent.
    ended_epochs: BTreeMap<(NodeId, Epoch), FleetTime>,
    /// The value of `ended_epochs` at the end of the previous pass.
    previously_ended_epochs: BTreeMap<(NodeId, Epoch), FleetTime>,
    phase: PassPhase,
    /// A proposal to repeat because it reached the row limit of an entry.
    removal_to_repeat: Option<Retention>,
    /// A fleet time and the Raft log index at that time. All uploads up to that index were made by that time.
    upload_checkpoint: Option<(FleetTime, u64)>,
}

impl RetentionPlanner {
    pub(super) fn new(rules: RetentionRules, export_progress: ExportProgress) -> Self {
        Self {
            rules,
            export_progress,
            ended_epochs: BTreeMap::new(),
            previously_ended_epochs: BTreeMap::new(),
            phase: PassPhase::Over,
            removal_to_repeat: None,
            upload_checkpoint: None,
        }
    }

    /// Begins a pass.
    pub(super) fn begin(&mut self) {
        self.phase = PassPhase::Agents(None);
        self.removal_to_repeat = None;
        self.previously_ended_epochs = std::mem::take(&mut self.ended_epochs);
    }

    /// Records that a proposal was applied. If `must_repeat` is set, the next step proposes it again.
    pub(super) fn record_applied(&mut self, removal: Retention, must_repeat: bool) {
        self.removal_to_repeat = must_repeat.then_some(removal);
    }

    /// Counts the finished deliveries that a proposal removed although their export had not been confirmed.
    pub(super) fn unexported_removals(&self, before: &Fleet, after: &Fleet, removal: &Retention) -> u64 {
        let Retention::RetireDispatches { dispatches } = removal else {
            return 0;
        };
        let removed = dispatches.iter().filter(|id| {
            let is_unexported = !self.export_progress.may_delete_dispatch(**id);
            is_unexported && after.dispatch(**id).is_none()
        });
        let finished = removed.filter_map(|id| before.dispatch(*id)).map(|dispatch| {
            let counts = &dispatch.counts;
            u64::from(counts.succeeded + counts.failed + counts.expired + counts.cancelled)
        });
        finished.sum()
    }

    /// Advances the pass by one step.
    pub(super) fn next(&mut self, fleet: &Fleet, index: u64, now: FleetTime) -> RetentionStep {
        if let Some(removal) = self.removal_to_repeat.take() {
            return RetentionStep::Propose(removal);
        }
        match std::mem::replace(&mut self.phase, PassPhase::Over) {
            PassPhase::Agents(after) => self.scan_agents(fleet, after, now),
            PassPhase::Versions(after) => self.scan_versions(fleet, after.as_deref()),
            PassPhase::Dispatches => {
                self.phase = PassPhase::IdempotencyKeys;
                let dispatches = self.due_dispatches(fleet, now);
                if dispatches.len() == DISPATCHES_STEP {
                    self.phase = PassPhase::Dispatches;
                }
                propose_if(!dispatches.is_empty(), || Retention::RetireDispatches { dispatches })
            }
            PassPhase::IdempotencyKeys => {
                self.phase = PassPhase::ChangeRequests;
                let is_due = |at: FleetTime| at + KEY_KEPT_MS <= now;
                propose_if(fleet.oldest_key_at().is_some_and(is_due), || Retention::ExpireKeys)
            }
            PassPhase::ChangeRequests => {
                self.phase = PassPhase::Uploads;
                propose_if(fleet.has_requests_to_sweep(now), || Retention::ChangeRequests)
            }
            PassPhase::Uploads => self.scan_uploads(fleet, index, now),
            PassPhase::Over => RetentionStep::Done,
        }
    }

    /// Returns the next expired dispatches. Unexported dispatches are included, oldest first, only while the fleet has
    /// more than [`DISPATCHES_SOFT_MAX`] dispatches.
    fn due_dispatches(&self, fleet: &Fleet, now: FleetTime) -> Vec<DispatchId> {
        let mut unexpired_count: usize = 0;
        let mut due = Vec::new();
        let mut unexported = Vec::new();
        for dispatch in fleet.dispatches(None) {
            if !is_past_retention(dispatch, now) {
                unexpired_count += 1;
            } else if self.export_progress.may_delete_dispatch(dispatch.id) {
                due.push(dispatch.id);
            } else {
                unexported.push(dispatch.id);
            }
        }
        let excess = (unexpired_count + unexported.len()).saturating_sub(DISPATCHES_SOFT_MAX);
        // `unexported` is ordered newest first.
        due.extend(unexported.into_iter().rev().take(excess));
        due.truncate(DISPATCHES_STEP);
        due
    }

    fn scan_agents(&mut self, fleet: &Fleet, after: Option<InstanceUid>, now: FleetTime) -> RetentionStep {
        self.phase = PassPhase::Versions(None);
        // Even if agents are never forgotten, those of a failed node are marked as disconnected.
        let retention = self.rules.agent_retention.unwrap_or(AgentRetention { after_ms: u64::MAX, bare_ms: u64::MAX });
        let AgentRetention { after_ms, bare_ms: bare_after_ms } = retention;
        let mut agents = Vec::new();
        let mut scanned = 0;
        for record in fleet.agent_records(after) {
            if scanned == SCANNED_MAX || agents.len() == AGENTS_STEP {
                break;
            }
            scanned += 1;
            self.phase = PassPhase::Agents(Some(record.uid));
            if self.is_expired(fleet, record, retention, now) {
                agents.push(record.uid);
            }
        }
        if scanned == 0 {
            self.phase = PassPhase::Versions(None);
        }
        propose_if(!agents.is_empty(), || Retention::ForgetAgents { agents, after_ms, bare_after_ms })
    }

    /// Returns whether an agent has been disconnected for its retention, or has not reconnected in time after its node
    /// failed.
    fn is_expired(
        &mut self,
        fleet: &Fleet,
        record: &AgentRecord,
        AgentRetention { after_ms, bare_ms }: AgentRetention,
        now: FleetTime,
    ) -> bool {
        match (record.session, record.released()) {
            (Some(_), _) if fleet.session_valid(record) => false,
            (Some(session), _) => self.ms_since_epoch_ended(session, now) >= self.rules.reconnect_grace_ms(),
            (None, Some(released)) => released.at + fleet.retention_ms(record, after_ms, bare_ms) <= now,
            (None, None) => true,
        }
    }

    /// Returns the time since this planner first noticed that the session's epoch had ended. The fleet does not record
    /// when the epoch of a restarted node ended.
    fn ms_since_epoch_ended(&mut self, session: SessionRecord, now: FleetTime) -> u64 {
        let node_epoch = (session.node, session.epoch);
        let before = self.previously_ended_epochs.get(&node_epoch).copied();
        let noticed_at = self.ended_epochs.entry(node_epoch).or_insert(before.unwrap_or(now));
        now.ms_since(*noticed_at)
    }

    fn scan_versions(&mut self, fleet: &Fleet, after: Option<&str>) -> RetentionStep {
        self.phase = PassPhase::Dispatches;
        for (scanned, configuration) in fleet.configurations(after).enumerate() {
            if scanned == SCANNED_MAX {
                return RetentionStep::Continue;
            }
            self.phase = PassPhase::Versions(Some(configuration.name.to_string()));
            if !fleet.removable_versions(configuration).is_empty() {
                let configuration = configuration.name.clone();
                return RetentionStep::Propose(Retention::TrimVersions { configuration });
            }
        }
        self.phase = PassPhase::Dispatches;
        RetentionStep::Continue
    }

    /// Finds expired uploads. They have no timestamp, so their age is inferred from their log
    /// index.
    fn scan_uploads(&mut self, fleet: &Fleet, index: u64, now: FleetTime) -> RetentionStep {
        let Some(oldest) = fleet.oldest_staged_index() else {
            self.upload_checkpoint = None;
            return RetentionStep::Continue;
        };
        match self.upload_checkpoint {
            Some((since, _)) if now < since + UPLOAD_RETENTION_MS => RetentionStep::Continue,
            Some((_, until_index)) => {
                self.upload_checkpoint = Some((now, index));
                propose_if(oldest <= until_index, || Retention::DropStaged { until_index })
            }
            None => {
                self.upload_checkpoint = Some((now, index));
                RetentionStep::Continue
            }
        }
    }
}

fn propose_if(is_due: bool, removal: impl FnOnce() -> Retention) -> RetentionStep {
    if is_due { RetentionStep::Propose(removal()) } else { RetentionStep::Continue }
}
