//! Compares two states of the cluster and creates an event for each change.
//!
//! The object in an event has the same JSON form as in list responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::events::LiveKind;
use ampora_api_types::summary::FleetSummary;
use ampora_changes::members::count_members_by_group;
use ampora_ids::NodeId;
use ampora_index::events::{AgentChange, EventBatch, EventId, LiveEvent, Subject};
use ampora_index::index::AgentIndex;
use serde_json::json;

use crate::Api;
use crate::http::approval::state_name;
use crate::http::backend::{Now, Progress, RaftStatus, View};
use crate::resources::agents::faults::FaultCache;
use crate::resources::cluster;
use crate::resources::configurations;
use crate::resources::dispatches;
use crate::resources::groups;
use crate::resources::rollouts;
use crate::resources::summary;

/// The state of the cluster as this node sees it at one moment. Events are the differences between two observations.
pub(super) struct Observation {
    pub(super) index: Arc<AgentIndex>,
    pub(super) now: Now,
    view: View,
    status: RaftStatus,
    summary: FleetSummary,
}

impl Observation {
    pub(super) fn new(api: &Api, index: Arc<AgentIndex>) -> Self {
        let status = api.backend.status();
        Self {
            now: api.backend.now(),
            view: View::from(&*index),
            summary: summary::summarize(api, &index, &status),
            status,
            index,
        }
    }

    /// Returns the event ID that identifies this state.
    pub(super) fn id(&self) -> EventId {
        EventId::of(&self.index, self.leadership().map_or(0, |(_, term)| term))
    }

    /// Returns `true` if there can be no event between the two observations.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        let [own_raft_state, other_raft_state] =
            [self, other].map(|state| (state.leadership(), &state.status.voters, &state.status.learners));
        self.index.is_same_state(&other.index)
            && own_raft_state == other_raft_state
            && !summary::differ(&self.summary, &other.summary)
    }

    /// Returns the leader and its term, or `None` if there is no leader with a quorum.
    fn leadership(&self) -> Option<(NodeId, u64)> {
        if !self.status.quorum {
            return None;
        }
        Some((self.status.leader?, self.status.term))
    }

    /// Returns the node properties that cause an event when they change. Lag and session counts are excluded, because
    /// they change constantly.
    fn node_properties(&self, id: NodeId) -> impl PartialEq {
        let fleet = &self.view.fleet;
        let roles = [&self.status.voters, &self.status.learners].map(|members| members.contains(&id));
        (fleet.node(id).map(|node| (node.epoch, node.live)), fleet.peer(id), fleet.is_demoted(id), roles)
    }
}

/// Returns the events that describe the changes from `old` to `new`. The caller has already compared the agents, and
/// passes the result as `agent_changes`.
pub(super) fn between(api: &Api, old: &Observation, new: &Observation, agent_changes: Vec<AgentChange>) -> EventBatch {
    let from = old.id();
    let id = new.id();
    // The journal lists the objects that Raft log entries have changed. It returns `None` if it lacks part of the
    // range.
    let changed_subjects = api.journal.take(from.index, id.index);
    let is_journal_complete = changed_subjects.is_some();
    let mut builder = BatchBuilder { old, new, events: Vec::new(), unreported: changed_subjects.unwrap_or_default() };
    // Tracks whether the batch has changes that no log entry caused, such as an agent becoming stale.
    let mut has_unlogged_changes = from.index == id.index;
    if api.team().is_none() {
        builder.add_cluster_events();
    }
    has_unlogged_changes |= !builder.events.is_empty();
    builder.add_configuration_events();
    builder.add_group_events();
    builder.add_request_events();
    for mut change in agent_changes {
        change.component = api.state::<FaultCache>().get(&change.agent.record);
        change.first_index = builder.unreported.remove(&Subject::Agent(change.agent.uid()));
        has_unlogged_changes |= change.first_index.is_none();
        builder.events.push(change.into());
    }
    builder.add_dispatch_events();
    if summary::differ(&new.summary, &old.summary) {
        builder.add(LiveKind::SummaryChanged, &new.summary);
    }
    // An agent without a description is not listed, so its changes need no event.
    let is_unlisted_agent = |subject: &Subject| {
        let Subject::Agent(uid) = subject else {
            return false;
        };
        new.view.fleet.agent_record(*uid).is_some_and(|record| !record.is_described())
    };
    // The batch is kept for minutes.
    builder.events.shrink_to_fit();
    EventBatch {
        from,
        id,
        wall_time: new.now.wall_time,
        has_unlogged_changes: has_unlogged_changes && !builder.events.is_empty(),
        may_omit_changes: !is_journal_complete && from.index + 1 < id.index
            || !builder.unreported.keys().all(is_unlisted_agent),
        events: builder.events,
    }
}

/// Collects the events between two observations.
struct BatchBuilder<'a> {
    old: &'a Observation,
    new: &'a Observation,
    events: Vec<LiveEvent>,
    /// The objects that log entries have changed but that have no event yet, each with the index of its first change.
    unreported: BTreeMap<Subject, u64>,
}

impl BatchBuilder<'_> {
    fn add(&mut self, kind: LiveKind, object: &impl serde::Serialize) {
        self.events.push(LiveEvent::new(kind, self.new.now.wall_time, object));
    }

    fn add_cluster_events(&mut self) {
        let Self { old, new, .. } = *self;
        let [before, after] = [old, new].map(|state| cluster::member_ids(&state.view, &state.status));
        for &id in before.union(&after).filter(|id| old.node_properties(**id) != new.node_properties(**id)) {
            if after.contains(&id) {
                let sessions = new.index.count_owned(id);
                let node = cluster::describe_node(&new.view, &new.status, &Progress::default(), id, sessions);
                self.add(LiveKind::NodeChanged, &node);
            } else {
                self.add(LiveKind::NodeChanged, &json!({"id": id.0, "live": false, "removed": true}));
            }
        }
        if old.leadership() != new.leadership() {
            let id = new.leadership().map(|(id, _)| id);
            let name = id.and_then(|id| new.view.fleet.node(id)).map(|node| &node.name);
            let leader = json!({"id": id.map(|id| id.0), "name": name, "term": new.status.term});
            self.add(LiveKind::LeaderChanged, &leader);
        }
    }

    fn add_configuration_events(&mut self) {
        let old = &self.old.view.fleet;
        let new = &self.new.view.fleet;
        // The groups that use each configuration, computed when first needed.
        let mut using_groups = None;
        for name in new.changed_configurations(old) {
            let [before, after] = [old, new].map(|fleet| fleet.configuration(&name));
            match after {
                None => self.add(LiveKind::ConfigurationDeleted, &json!({"name": name})),
                // The newest version is unchanged, so only old versions were removed. This needs no event.
                Some(after) if before.is_some_and(|before| before.versions.last() == after.versions.last()) => {}
                Some(after) => {
                    let using_groups =
                        using_groups.get_or_insert_with(|| configurations::groups_by_configuration(&self.new.index));
                    let item = configurations::configuration_summary(
                        &self.new.view.fleet,
                        after,
                        using_groups.remove(&name).unwrap_or_default(),
                    );
                    self.add(LiveKind::ConfigurationCreated, &item);
                }
            }
            self.unreported.remove(&Subject::Configuration(name));
        }
    }

    fn add_group_events(&mut self) {
        let old = &self.old.view.fleet;
        let new = &self.new.view.fleet;
        let now = self.new.now;
        let changed_rollouts: Vec<_> = new.changed_rollouts(old).into_iter().filter_map(|id| new.rollout(id)).collect();
        // A group shows the failures of its latest rollout, although they are not part of its record.
        let recounted = changed_rollouts.iter().filter(|record| {
            old.rollout(record.id).is_some_and(|before| {
                before.progress.counts.failed_or_unhealthy() != record.progress.counts.failed_or_unhealthy()
            })
        });
        let mut names = new.changed_groups(old);
        names.extend(recounted.map(|record| Arc::clone(&record.group)));
        // Rollouts and blocked revisions outlive their group, whose deletion must not be reported again.
        names.retain(|name| old.group(name).or(new.group(name)).is_some());
        names.sort();
        names.dedup();
        let mut member_counts = count_members_by_group(&self.new.index, &names);
        for name in names {
            if let Some(group) = new.group(&name) {
                let member_counts = member_counts.remove(&name).unwrap_or_default();
                let item = |role| groups::group_body(new, group, &member_counts, role);
                self.events.push(LiveEvent::by_role(LiveKind::GroupChanged, now.wall_time, item));
            } else {
                self.add(LiveKind::GroupDeleted, &json!({"name": name}));
            }
            self.unreported.remove(&Subject::Group(name));
        }
        for record in changed_rollouts {
            self.add(LiveKind::RolloutChanged, &rollouts::rollout_body(new, record, now));
        }
    }

    fn add_request_events(&mut self) {
        let old = &self.old.view.fleet;
        let new = &self.new.view.fleet;
        for request in new.changed_requests(old).into_iter().filter_map(|id| new.change_request(id)) {
            let state = state_name(request.decision.as_ref().map(|decision| decision.ending));
            self.add(LiveKind::ChangeRequestChanged, &json!({"id": request.id.to_string(), "state": state}));
        }
    }

    fn add_dispatch_events(&mut self) {
        let old = &self.old.view.fleet;
        let new = &self.new.view.fleet;
        for (id, agent) in new.changed_deliveries(old) {
            if let Some(delivery) = new.delivery(id, agent) {
                let item = dispatches::response::describe_delivery(&self.new.view, delivery);
                self.events.push(LiveEvent::delivery(id, self.new.now.wall_time, &item));
            }
        }
        for id in new.changed_dispatches(old) {
            if let Some(dispatch) = new.dispatch(id) {
                self.add(LiveKind::DispatchChanged, &dispatches::response::summarize(new, dispatch));
            }
            self.unreported.remove(&Subject::Dispatch(id));
        }
    }
}
