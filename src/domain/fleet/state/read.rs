//! Read access to the fleet (the replicated state). All iterators are sorted by key.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use ampora_ids::{ConfigHash, DispatchId, Epoch, InstanceUid, NodeId};
use ampora_time::DeadlineTime;

use super::{Fleet, Slot};
use crate::outcome::Rejection;
use crate::records::{
    AgentRecord, BodyMeta, Configuration, Delivery, Dispatch, FleetMeta, Group, Node, RolloutRules, SessionRecord,
    Token,
};
use crate::state::keys_in;

const MIN_UID: InstanceUid = InstanceUid::nil();
const MAX_UID: InstanceUid = InstanceUid::max();

impl Fleet {
    /// The identity, counters and time of the fleet.
    pub fn meta(&self) -> &FleetMeta {
        &self.meta
    }

    /// Returns a registered node, whether it is live or not.
    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// Iterates over the nodes that have registered, whether they are live or not.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    /// Returns an agent if it has a description.
    pub fn agent(&self, uid: InstanceUid) -> Option<&Arc<AgentRecord>> {
        self.agent_record(uid).filter(|agent| agent.is_described())
    }

    /// Returns the slot of an agent in this fleet and its clones, whichever team the agent has.
    pub fn slot_of(&self, uid: InstanceUid) -> Option<Slot> {
        self.agents.slot(uid)
    }

    /// Returns the agent in a slot if it has a description.
    pub fn agent_at(&self, slot: Slot) -> Option<&Arc<AgentRecord>> {
        self.agents.at(slot).filter(|agent| agent.is_described())
    }

    /// Iterates over the agents that have a description, sorted by uid and starting after the uid `after`.
    pub fn agents(&self, after: Option<InstanceUid>) -> impl Iterator<Item = &Arc<AgentRecord>> {
        self.agent_records(after).filter(|agent| agent.is_described())
    }

    /// The number of agents with a description, in all teams.
    pub fn agents_len(&self) -> usize {
        self.agent_records_len() - self.derived.undescribed.len()
    }

    /// Returns the record of an agent, with or without a description.
    pub fn agent_record(&self, uid: InstanceUid) -> Option<&Arc<AgentRecord>> {
        self.agents.get(&uid)
    }

    /// Iterates over the records of all agents, with or without a description, sorted by uid and starting after the
    /// uid `after`.
    pub fn agent_records(&self, after: Option<InstanceUid>) -> impl Iterator<Item = &Arc<AgentRecord>> {
        self.agents.after(after)
    }

    /// The number of agent records, with or without a description. The setting `agents.max` limits this number.
    pub fn agent_records_len(&self) -> usize {
        self.agents.len()
    }

    /// Iterates over the records of agents without a description, sorted by uid.
    pub fn undescribed_agents(&self) -> impl Iterator<Item = &Arc<AgentRecord>> {
        let uids = (&self.derived.undescribed).into_iter();
        uids.filter_map(|uid| self.agents.get(uid))
    }

    /// Returns a configuration with the metadata of its versions. The files are only on disk.
    pub fn configuration(&self, name: &str) -> Option<&Arc<Configuration>> {
        self.configurations.get(name)
    }

    /// Iterates over the configurations, sorted by name and starting after the name `after`.
    pub fn configurations(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Configuration>> {
        self.configurations.after(after.map(Arc::from))
    }

    /// Returns the metadata of a body: the uploaded files of a configuration version.
    pub fn body(&self, hash: &ConfigHash) -> Option<&Arc<BodyMeta>> {
        self.bodies.get(hash)
    }

    /// Iterates over the metadata of all bodies, sorted by hash.
    pub fn bodies(&self) -> impl Iterator<Item = (ConfigHash, &Arc<BodyMeta>)> {
        self.bodies.iter().map(|(hash, body)| (*hash, body))
    }

    /// Returns the group with this name, unless the team filter hides it.
    pub fn group(&self, name: &str) -> Option<&Arc<Group>> {
        self.groups.get(name)
    }

    /// Returns a group that must exist.
    ///
    /// # Errors
    /// Fails if it does not.
    pub fn existing_group(&self, name: &str) -> Result<&Arc<Group>, Rejection> {
        self.group(name).ok_or_else(|| Rejection::UnknownGroup(name.into()))
    }

    /// Iterates over the groups, sorted by name and starting after the name `after`.
    pub fn groups(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Group>> {
        self.groups.after(after.map(Arc::from))
    }

    /// The settings for rollouts.
    pub fn rollout_rules(&self) -> RolloutRules {
        *self.rollout_rules
    }

    /// Returns an open dispatch, or an ended one that is still retained.
    pub fn dispatch(&self, id: DispatchId) -> Option<&Arc<Dispatch>> {
        self.dispatches.get(&id)
    }

    /// Iterates over the dispatches, newest first. If `before` is set, only lower ids are included.
    pub fn dispatches(&self, before: Option<DispatchId>) -> impl Iterator<Item = &Arc<Dispatch>> {
        self.dispatches.before(before)
    }

    /// Returns the state of a dispatch for one agent.
    pub fn delivery(&self, id: DispatchId, agent: InstanceUid) -> Option<&Arc<Delivery>> {
        self.deliveries.get(&(id, agent))
    }

    /// Iterates over the deliveries of a dispatch, sorted by uid and starting after the uid `after`.
    pub fn deliveries(&self, id: DispatchId, after: Option<InstanceUid>) -> impl Iterator<Item = &Arc<Delivery>> {
        let from = after.map_or(Included((id, MIN_UID)), |uid| Excluded((id, uid)));
        let is_shown = self.scope().is_none() || self.dispatch(id).is_some();
        self.deliveries.range(from, Included((id, MAX_UID))).take_while(move |_| is_shown)
    }

    /// Iterates over the dispatches with a held or queued delivery for this agent, oldest first.
    pub fn queued_dispatches(&self, agent: InstanceUid) -> impl Iterator<Item = DispatchId> {
        let range = (agent, DispatchId(0))..=(agent, DispatchId(u64::MAX));
        keys_in(&self.derived.queued, range).map(|(_, id)| *id)
    }

    /// Iterates over the agents with a held or queued delivery of this dispatch, sorted by uid.
    pub fn queued_agents(&self, id: DispatchId) -> impl Iterator<Item = InstanceUid> {
        let range = (id, MIN_UID)..=(id, MAX_UID);
        let queued = &self.derived.queued_by_dispatch;
        keys_in(queued, range).map(|(_, uid)| *uid)
    }

    /// All sent deliveries, oldest dispatch first.
    pub fn sent_deliveries(&self) -> impl Iterator<Item = (DispatchId, InstanceUid)> {
        (&self.derived.sent).into_iter().copied()
    }

    /// All dispatches whose deliveries are still being created from a selector, oldest first.
    pub fn expanding_dispatches(&self) -> impl Iterator<Item = DispatchId> {
        (&self.derived.expanding).into_iter().copied()
    }

    /// The earliest deadline of a queued delivery.
    pub fn next_expiry(&self) -> Option<DeadlineTime> {
        (&self.derived.expiry).into_iter().next().map(|(deadline, _)| *deadline)
    }

    /// Returns the API token whose secret has this SHA-256.
    pub fn token(&self, hash: &[u8; 32]) -> Option<&Arc<Token>> {
        let lowest_id = Arc::<str>::default();
        let from = Included((*hash, lowest_id));
        let mut found = keys_in(&self.derived.token_hashes, (from, Unbounded));
        let (_, id) = found.next().filter(|(found, _)| found == hash)?;
        self.tokens.get(id)
    }

    /// All API tokens, sorted by id.
    pub fn tokens(&self) -> impl Iterator<Item = &Arc<Token>> {
        self.tokens.values()
    }

    /// Iterates over the API tokens, sorted by id and starting after the id `after`.
    pub fn tokens_after(&self, after: Option<&str>) -> impl Iterator<Item = &Arc<Token>> {
        self.tokens.after(after.map(Arc::from))
    }

    /// Returns `true` if the node is live and has not registered again since `epoch`. Sessions and leases from that
    /// epoch are valid only as long as this returns `true`.
    pub fn is_live(&self, node: NodeId, epoch: Epoch) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.live && node.epoch == epoch)
    }

    /// Returns `true` if a live node owns the agent.
    pub fn session_valid(&self, agent: &AgentRecord) -> bool {
        self.valid_session(agent).is_some()
    }

    /// Returns the agent's session if the owning node is live and has not registered again since it claimed the
    /// session.
    pub fn valid_session(&self, agent: &AgentRecord) -> Option<SessionRecord> {
        agent.session.filter(|session| self.is_live(session.node, session.epoch))
    }
}
