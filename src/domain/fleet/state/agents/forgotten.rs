//! Keeps two things of a *forgotten* (removed) agent until it returns: the labels that operators gave it, and whether
//! changes to it need approval.

use std::sync::Arc;

use ampora_ids::{InstanceUid, NodeId};
use ampora_time::{FleetTime, WallTime};

use super::node_batch::enroll::replace_token_labels;
use crate::records::{AgentRecord, ForgottenAgent, Labels, RolloutHistory, team_in};
use crate::state::Fleet;
use crate::state::context::Context;
use crate::state::eviction::EvictionKey;
use crate::state::limits::VACANT_ENROLLMENTS_MAX;

/// The number of rows that [`Fleet::remember_agent`] may change: the agent's, and an older one that is evicted.
pub(super) const REMEMBER_ROWS: usize = 2;

impl Fleet {
    /// Returns the row of a forgotten agent, unless its team has been deleted since.
    fn forgotten_agent(&self, uid: InstanceUid) -> Option<&Arc<ForgottenAgent>> {
        let row = self.forgotten.get_own_or_teamless(&uid)?;
        let has_team =
            |name| self.teams.get_own_or_teamless(name).is_some_and(|team| team.created_index <= row.removed_index);
        team_in(&row.labels).is_none_or(has_team).then_some(row)
    }

    /// Stores what must outlast the record of an agent. Call this while the agent still has its enrollment.
    pub(super) fn remember_agent(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        // Operators cannot have labelled a record without a description, so an earlier row is still valid.
        let Some(agent) = self.agent(uid) else { return };
        let row = ForgottenAgent {
            agent: uid,
            account: self.account_of(uid).cloned().unwrap_or_default(),
            labels: agent.profile.server_labels.clone(),
            granted: self.granted_labels(uid).to_vec(),
            was_protected: self.is_protected(agent),
            team_since: agent.rollout_history.team_since,
            removed_index: cx.index,
        };
        self.drop_forgotten(cx, uid);
        if !row.was_protected && row.operator_labels().next().is_none() {
            return;
        }
        let team_of = |uid| team_in(&self.forgotten.get(&uid)?.labels).cloned();
        if self.derived.forgotten.len() >= VACANT_ENROLLMENTS_MAX
            && let Some(displaced) = self.derived.forgotten.next_to_evict(team_of)
        {
            self.drop_forgotten(cx, displaced);
        }
        self.derived.forgotten.insert(eviction_key_of(&row));
        self.forgotten.put(cx, uid, row);
    }

    /// Returns the record of a new agent. It inherits the labels and the protection of a forgotten agent with the same
    /// uid.
    pub(super) fn new_record(
        &self,
        uid: InstanceUid,
        node: NodeId,
        now: FleetTime,
        wall_time: WallTime,
    ) -> AgentRecord {
        let mut record = AgentRecord {
            uid,
            description: Arc::default(),
            profile: Arc::default(),
            capabilities: 0,
            health: None,
            config: Arc::default(),
            rollout_history: Arc::clone(RolloutHistory::blank()),
            effective: None,
            body_node: node,
            session: None,
            released: None,
            first_seen: wall_time,
            last_change: wall_time,
            first_seen_fleet: now.into(),
        };
        if let Some(row) = self.forgotten_agent(uid) {
            Arc::make_mut(&mut record.profile).server_labels = row.operator_labels().cloned().collect();
            let history = Arc::make_mut(&mut record.rollout_history);
            history.was_protected = row.was_protected;
            history.team_since = row.team_since;
        }
        record
    }

    /// Returns a placeholder record for a forgotten agent, and those of its labels that come from its token or rule.
    /// Returns `None` if the agent has a description again.
    pub(in crate::state) fn forgotten_record(&self, uid: InstanceUid) -> Option<(AgentRecord, &Labels)> {
        let row = self.forgotten_agent(uid)?;
        if self.agent(uid).is_some() {
            return None;
        }
        let granted = if self.was_admitted(uid) { self.granted_labels(uid) } else { &row.granted };
        let mut record = self.new_record(uid, NodeId(0), FleetTime::ZERO, WallTime::ZERO);
        let labels = &mut Arc::make_mut(&mut record.profile).server_labels;
        labels.clone_from(&row.labels);
        replace_token_labels(labels, &row.granted, granted);
        Some((record, granted))
    }

    /// Iterates over placeholder records, without a description, of the forgotten agents.
    pub fn forgotten_agents(&self) -> impl Iterator<Item = AgentRecord> {
        self.forgotten.values().filter_map(|row| Some(self.forgotten_record(row.agent)?.0))
    }

    /// Builds the index of forgotten agents after the rows were loaded.
    pub(in crate::state) fn index_forgotten(&mut self) {
        self.forgotten.values().for_each(|row| self.derived.forgotten.insert(eviction_key_of(row)));
    }

    fn drop_forgotten(&mut self, cx: &mut Context<'_>, uid: InstanceUid) {
        if let Some(row) = self.forgotten.remove(cx, &uid) {
            self.derived.forgotten.remove(&eviction_key_of(&row));
        }
    }
}

/// Returns the key by which rows are evicted: oldest first, and rows with labels from operators last.
fn eviction_key_of(row: &ForgottenAgent) -> EvictionKey {
    let keep_longer_bit = u64::from(row.operator_labels().next().is_some()) << 63;
    EvictionKey { account: Arc::clone(&row.account), rank: keep_longer_bit | row.removed_index, agent: row.agent }
}
