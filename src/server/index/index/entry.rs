//! The entry that the agent index stores for each agent.

use std::collections::HashSet;
use std::sync::Arc;

use ampora_api_types::agents::{AgentState, Condition, ConfigCondition, ConfigState};
use ampora_api_types::packages::{AgentCollector, CollectorState};
use ampora_fleet::records::{AgentRecord, ClassifiedError, Group, RevisionSpecRef, Role};
use ampora_fleet::state::{Fleet, Reason};
use ampora_ids::{InstanceUid, NodeId, RolloutId};

use super::Trigrams;
use super::redaction::redact_record;
use crate::collector::agent_collector;
use crate::flow::{FlowStatus, FlowStatuses};
use crate::state::{StateContext, condition, config_condition, config_error, is_stranded, runs_expired_part, withheld};

/// An agent's record, together with the values that depend on the rest of the fleet, such as its group and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedAgent {
    /// The trigrams of the texts that any role can search.
    pub trigrams: Trigrams,
    /// The start of the agent's name, padded with zeros. With it, sorting by name reads few records.
    name_prefix: [u8; 16],
    /// The replicated record, with its secrets.
    pub record: Arc<AgentRecord>,
    /// The record with secrets redacted from its description, labels and errors; `None` if it has no secrets.
    redacted: Option<Arc<AgentRecord>>,
    /// The agent's group and desired version.
    pub assignment: Arc<Assignment>,
    /// Whether the agent can be reached.
    pub state: AgentState,
    /// The state combined with the reported health.
    pub condition: Condition,
    /// Whether the agent runs its desired version, or why it does not.
    pub config: ConfigCondition,
    /// Whether the agent's data arrives.
    pub flow: FlowStatus,
}

// Sixteen entries share an allocation of 1536 bytes. The allocator's next size is 1792.
const _: () = assert!(size_of::<Option<IndexedAgent>>() <= 88);

/// An agent's node, its group, and the configuration that it should run. Many members of a group share one value.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Assignment {
    /// The node that owns the agent's session.
    pub owner: Option<NodeId>,
    /// The agent's team. This and the next two fields are copied from the record, so that a scan of all agents need not
    /// read the records.
    pub team: Option<Arc<str>>,
    /// See [`AgentRecord::accepts_config`].
    pub accepts_config: bool,
    /// See [`AgentRecord::reports_own_metrics`].
    pub reports_own_metrics: bool,
    pub group: Option<Arc<str>>,
    pub desired: Option<RevisionSpecRef>,
    /// The group's revision, if the agent is not offered it.
    pub withheld: Option<RevisionSpecRef>,
    /// Whether the group's revision has failed on the agent.
    pub has_failed: bool,
    /// Whether its record has any exits of its collector.
    pub has_exited: bool,
    /// Whether the agent keeps a withdrawn revision for lack of a rollback target.
    pub is_stranded: bool,
    /// Whether the agent keeps a temporary part that has ended.
    pub runs_expired_part: bool,
    /// Why the agent does not run the target revision of its group, although it accepts remote configuration.
    pub shortfall: Option<Shortfall>,
    /// The latest rollout of the group.
    pub rollout: Option<RolloutId>,
    /// The rollout that made the agent's last offer, or that continues it.
    pub offered_in: Option<RolloutId>,
    /// The agent's collector, if its group names one.
    pub collector: Option<Box<AgentCollector>>,
}

/// The reason why a member does not run the target revision of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Shortfall {
    /// The member can run the revision.
    Outdated,
    /// The member cannot run the revision, for this reason.
    Unable(Reason),
}

impl Shortfall {
    /// Returns the shortfall of a member of `group`; `None` if it has none, or accepts no remote configuration.
    pub fn of(fleet: &Fleet, group: &Group, member: &AgentRecord) -> Option<Self> {
        let target = fleet.target_spec(group)?;
        if !member.accepts_config() {
            return None;
        }
        match member.check_can_run(target) {
            Ok(()) => (!member.runs(target)).then_some(Self::Outdated),
            Err(reason) => Some(Self::Unable(reason)),
        }
    }
}

/// The distinct assignments of the agents in one update of the index.
#[derive(Default)]
pub(super) struct Assignments {
    all: HashSet<Arc<Assignment>>,
    last: Option<Arc<Assignment>>,
}

impl Assignments {
    fn intern(&mut self, assignment: Assignment) -> Arc<Assignment> {
        // Neighbors are usually alike, and comparing is faster than hashing.
        let last = self.last.take().filter(|last| **last == assignment);
        let shared = last.or_else(|| self.all.get(&assignment).cloned()).unwrap_or_else(|| {
            let shared = Arc::new(assignment);
            self.all.insert(Arc::clone(&shared));
            shared
        });
        Arc::clone(self.last.insert(shared))
    }
}

impl IndexedAgent {
    /// Computes an entry. `previous` is the agent's earlier one, if its description and labels have not changed since.
    pub(super) fn new(
        fleet: &Fleet,
        record: &Arc<AgentRecord>,
        previous: Option<&Self>,
        group: Option<&Arc<Group>>,
        context: StateContext,
        flow_statuses: &FlowStatuses,
        assignments: &mut Assignments,
    ) -> Self {
        let state = context.state(fleet, record);
        let desired = fleet.desired_in(group.cloned(), record);
        let redacted = match previous {
            Some(previous) if Arc::ptr_eq(&previous.record, record) => previous.redacted.clone(),
            previous => redact_record(record, previous.map(Self::redacted)),
        };
        let (trigrams, name_prefix) = previous.map_or_else(
            || search_keys(record, redacted.as_deref()),
            |previous| (previous.trigrams, previous.name_prefix),
        );
        let may_have_collector =
            desired.assigned().iter().copied().chain(&desired.version).any(|spec| spec.collector().is_some());
        let collector = may_have_collector
            .then(|| agent_collector(record, &desired))
            .filter(|collector| collector.desired.is_some());
        Self {
            record: Arc::clone(record),
            name_prefix,
            trigrams,
            redacted,
            state,
            condition: condition(record, state),
            config: config_condition(record, &desired, state),
            flow: flow_statuses.of(record, desired.version.as_ref(), state),
            assignment: assignments.intern(Assignment {
                owner: context.session(fleet, record).map(|session| session.node),
                team: record.team().cloned(),
                accepts_config: record.accepts_config(),
                reports_own_metrics: record.reports_own_metrics(),
                group: group.map(|group| Arc::clone(&group.name)),
                withheld: withheld(record, &desired).cloned(),
                has_failed: desired.has_failed(),
                has_exited: !record.rollout_history.exits.is_empty(),
                is_stranded: is_stranded(record, &desired, fleet),
                runs_expired_part: runs_expired_part(record, &desired),
                shortfall: group.and_then(|group| Shortfall::of(fleet, group, record)),
                collector: collector.map(Box::new),
                desired: desired.version,
                rollout: group.and_then(|group| group.rollout),
                offered_in: record
                    .attempt()
                    .and_then(|attempt| fleet.rollout_of(attempt).map(|rollout| rollout.id).or(attempt.rollout)),
            }),
        }
    }

    /// Returns the agent's uid.
    pub fn uid(&self) -> InstanceUid {
        self.record.uid
    }

    /// Returns the node that owns the agent's session.
    pub fn owner(&self) -> Option<NodeId> {
        self.assignment.owner
    }

    /// Returns the record as viewers see it.
    pub(crate) fn redacted(&self) -> &AgentRecord {
        self.redacted.as_ref().unwrap_or(&self.record)
    }

    /// Returns `true` if the entries share the same record allocation, and their other fields are equal.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.record, &other.record) && self == other
    }

    /// Returns `true` if the entries differ only in their records, which no count of the index may read.
    pub(super) fn counts_like(&self, other: &Self) -> bool {
        let Self { trigrams: _, name_prefix: _, record: _, redacted: _, assignment, state, condition, config, flow } =
            self;
        (*state, *condition, *config, *flow) == (other.state, other.condition, other.config, other.flow)
            && *assignment == other.assignment
    }

    /// Returns the state of the agent's configuration.
    pub fn config_state(&self) -> ConfigState {
        self.config.state(self.assignment.is_stranded || self.assignment.runs_expired_part)
    }

    /// Returns the agent's progress in installing the collector of its group.
    pub fn collector_state(&self) -> CollectorState {
        self.assignment.collector.as_ref().map_or(CollectorState::Unmanaged, |collector| collector.state)
    }

    /// Returns the record as `role` may see it: redacted for viewers, and unchanged for other roles.
    ///
    /// Queries read only this record, so no filter, order or count depends on a secret that the caller cannot read.
    pub fn visible_to(&self, role: Role) -> &AgentRecord {
        if role > Role::Viewer { &self.record } else { self.redacted() }
    }

    /// Returns the name that a role may see.
    pub fn name(&self, role: Role) -> &str {
        self.visible_to(role).description.name()
    }

    /// Returns the first 16 bytes of the name as a big-endian number, unless the role sees a redacted record.
    pub(crate) fn name_prefix(&self, role: Role) -> Option<u128> {
        std::ptr::eq(self.visible_to(role), &*self.record).then(|| u128::from_be_bytes(self.name_prefix))
    }

    /// Returns the agent's redacted configuration error, if its configuration has failed.
    pub(crate) fn config_error(&self) -> Option<ClassifiedError<'_>> {
        (self.config == ConfigCondition::Failed)
            .then(|| config_error(self.redacted(), self.assignment.desired.as_ref(), self.assignment.has_failed))
    }

    /// Returns the agent's redacted configuration error, or else its health error.
    pub fn error(&self) -> Option<&Arc<str>> {
        self.classified_error().map(|error| error.text)
    }

    /// Returns [`Self::error`] with its class.
    pub(crate) fn classified_error(&self) -> Option<ClassifiedError<'_>> {
        let unhealthy = self.redacted().shown_health().filter(|health| !health.healthy);
        let health_error = unhealthy.map(|health| ClassifiedError {
            text: &health.last_error,
            class: health.error_class().unwrap_or_default(),
        });
        self.config_error().into_iter().chain(health_error).find(|error| !error.text.is_empty())
    }

    /// Returns `true` if the agent lost its node and is expected to reconnect. If it does not reconnect in time, it
    /// counts as disconnected.
    pub(super) fn is_awaiting_reconnect(&self) -> bool {
        self.state == AgentState::Stale && self.owner().is_none()
    }

    /// Returns `true` if the agent's state or owner has changed although its record has not.
    pub(super) fn is_outdated(&self, fleet: &Fleet, context: StateContext) -> bool {
        let owner = context.session(fleet, &self.record).map(|session| session.node);
        owner != self.owner() || context.state(fleet, &self.record) != self.state
    }
}

/// Returns the trigrams of an agent, and the start of its name.
fn search_keys(record: &AgentRecord, redacted: Option<&AgentRecord>) -> (Trigrams, [u8; 16]) {
    // If the description contains a secret, disable the trigram shortcut. Otherwise the duration of a viewer's search
    // could reveal the secret.
    let has_secret = redacted.is_some_and(|redacted| redacted.description != record.description);
    let name = record.description.name().as_bytes();
    let name_prefix = std::array::from_fn(|at| name.get(at).copied().unwrap_or(0));
    (if has_secret { Trigrams::ALL } else { Trigrams::of_agent(record) }, name_prefix)
}
