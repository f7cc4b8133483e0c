//! A node as one team sees it.
//!
//! Each method does one of three things: it filters its answer by team, it forwards a call whose argument can only come
//! from a record that the team sees, or it refuses. A method that [`Backend`] implements by default and that is not
//! listed here returns an empty result.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use ampora_fleet::proposal::{Origin, Proposal};
use ampora_fleet::records::{AuditRecord, NodeRole};
use ampora_fleet::rows::{Row, RowKey};
use ampora_flow::volume::Usage;
use ampora_history::reader::{FleetSnapshot, HistoryError, HistorySlice};
use ampora_ids::{BodyHash, ConfigHash, DispatchId, InstanceUid, KeyId, NodeId};
use ampora_index::flow::{Answer, Archive, ClusterFlow, Question};
use ampora_index::incidents::Alerts;
use ampora_secrets::Vault;
use ampora_storage_history::query::Query;
use ampora_time::WallTime;
use futures_util::future::{BoxFuture, ready};
use parking_lot::RwLock;
use serde_json::Value;

use super::backend::{
    Backend, ClusterError, Committed, LastSeen, MemberStep, NodeHealth, Now, Presence, Progress, ProposeError,
    RaftStatus, ReportedBodyRef, ReportedFile, ReportedKind, View,
};

const NOT_FOR_TEAMS: &str = "this is not available to a caller with a team";

pub(super) struct TeamBackend {
    whole: Arc<dyn Backend>,
    team: Arc<str>,
}

impl TeamBackend {
    pub(super) fn new(whole: Arc<dyn Backend>, team: Arc<str>) -> Self {
        Self { whole, team }
    }
}

impl Backend for TeamBackend {
    fn view(&self) -> View {
        let View { fleet, applied_index } = self.whole.view();
        View { fleet: fleet.narrowed(&self.team), applied_index }
    }

    fn submit(&self, origin: Origin, proposal: Proposal) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        self.whole.submit(Origin { team: Some(Arc::clone(&self.team)), ..origin }, proposal)
    }

    /// Returns the figures of only the team's groups. The figures of a group without a team would include other teams'
    /// agents.
    fn flow(&self) -> Arc<ClusterFlow> {
        let cluster_flow = self.whole.flow();
        let fleet = self.view().fleet;
        let figures = cluster_flow.figures.within(&fleet);
        Arc::new(ClusterFlow { figures, missing: cluster_flow.missing.clone(), ..ClusterFlow::default() })
    }

    fn alerts(&self) -> Arc<Alerts> {
        let whole = self.whole.alerts();
        let own = whole
            .all
            .iter()
            .filter(|active| active.alert.is_for_all_teams || active.alert.team.as_ref() == Some(&self.team));
        Arc::new(Alerts { all: own.cloned().collect(), is_partial: whole.is_partial })
    }

    fn flow_archive(&self, group: Option<&str>) -> Arc<RwLock<Archive>> {
        let own = group.and_then(|name| self.view().fleet.group(name).cloned());
        let archive = own.map(|own| self.whole.flow_archive(group).read().of_group(&own.name, own.created_at));
        Arc::new(RwLock::new(archive.unwrap_or_default()))
    }

    fn past_volume(&self, group: &str, period: &Range<WallTime>) -> Usage {
        if self.view().fleet.group(group).is_some() { self.whole.past_volume(group, period) } else { Usage::default() }
    }

    fn ask_owner(&self, owner: NodeId, mut question: Question) -> BoxFuture<'_, Option<Answer>> {
        let fleet = self.view().fleet;
        let is_own = |uid: &InstanceUid| fleet.agent(*uid).is_some();
        match &mut question {
            Question::Selection { uids, .. } => uids.retain(is_own),
            Question::Agent(uid) | Question::Log { uid, .. } if is_own(uid) => {}
            Question::Volume { windows, .. } => windows.retain(|group, _| fleet.group(group).is_some()),
            Question::Batches(id) if fleet.sample(id).is_some() => {}
            // The answer has figures by id, and a handler looks up only the ids of the team's samples.
            Question::Samples => {}
            Question::Agent(_) | Question::Log { .. } | Question::Batches(_) => return Box::pin(ready(None)),
        }
        self.whole.ask_owner(owner, question)
    }

    /// Reports every record that the team does not see as missing.
    fn read_audit(&self, numbers: RangeInclusive<u64>) -> BoxFuture<'_, Vec<io::Result<Option<Arc<AuditRecord>>>>> {
        Box::pin(async move {
            let records = self.whole.read_audit(numbers).await.into_iter().map(|record| record.ok().flatten());
            let after = self.view().fleet.team(&self.team).map_or(u64::MAX, |team| team.audit_after);
            let is_own = |record: &Arc<AuditRecord>| record.team.as_ref() == Some(&self.team) && record.seq > after;
            records.map(|record| Ok(record.filter(is_own))).collect()
        })
    }

    /// Returns history only for the team's current agents, and only from when they joined the team.
    fn history(&self, query: Query) -> BoxFuture<'_, Result<HistorySlice, HistoryError>> {
        match self.view().fleet.agent(query.agent) {
            Some(agent) => {
                // An agent of another team may have had the uid until it was forgotten, which takes at least a minute.
                let since = agent.rollout_history.team_since.max(agent.first_seen - 30_000);
                self.whole.history(Query { since: query.since.max(Some(since)), ..query })
            }
            None => Box::pin(ready(Ok(HistorySlice::default()))),
        }
    }

    /// Refuses, because history does not record to which team an agent belonged.
    fn fleet_at(
        &self,
        _: WallTime,
        _: Option<InstanceUid>,
        _: u16,
    ) -> BoxFuture<'_, Result<FleetSnapshot, HistoryError>> {
        Box::pin(ready(Err(HistoryError::Unsupported(NOT_FOR_TEAMS.into()))))
    }

    fn last_seen(&self, owners: BTreeMap<NodeId, Vec<InstanceUid>>) -> BoxFuture<'_, BTreeMap<InstanceUid, LastSeen>> {
        self.whole.last_seen(owners)
    }

    fn presence(&self, uid: InstanceUid) -> Option<Presence> {
        self.whole.presence(uid)
    }

    fn read_body(&self, hash: ConfigHash) -> BoxFuture<'_, io::Result<Option<Vec<u8>>>> {
        self.whole.read_body(hash)
    }

    fn reported_files(&self, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Vec<ReportedFile>>>> {
        self.whole.reported_files(body)
    }

    fn reported_json(&self, kind: ReportedKind, body: ReportedBodyRef) -> BoxFuture<'_, io::Result<Option<Value>>> {
        self.whole.reported_json(kind, body)
    }

    fn history_config(&self, agent: InstanceUid, hash: BodyHash) -> BoxFuture<'_, Option<String>> {
        self.whole.history_config(agent, hash)
    }

    fn dispatch_accepted(&self, dispatch: DispatchId) {
        self.whole.dispatch_accepted(dispatch);
    }

    fn unreachable_members(&self) -> BTreeSet<NodeId> {
        self.whole.unreachable_members()
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.whole.read_barrier()
    }

    fn status(&self) -> RaftStatus {
        self.whole.status()
    }

    fn now(&self) -> Now {
        self.whole.now()
    }

    fn random(&self) -> [u8; 16] {
        self.whole.random()
    }

    fn health(&self) -> NodeHealth {
        self.whole.health()
    }

    fn vault(&self) -> &Arc<Vault> {
        self.whole.vault()
    }

    fn distribute_key(&self, key: KeyId) -> BoxFuture<'_, Result<(), Vec<NodeId>>> {
        self.whole.distribute_key(key)
    }

    fn row(&self, _: &RowKey) -> io::Result<Option<Row>> {
        Err(io::Error::other(NOT_FOR_TEAMS))
    }

    fn metrics(&self) -> String {
        String::new()
    }

    fn open_peer_listener(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(ready(Err(ClusterError::Failed(NOT_FOR_TEAMS.to_owned()))))
    }

    fn change_membership(&self, _: MemberStep) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(ready(Err(ProposeError::Unavailable(NOT_FOR_TEAMS.to_owned()))))
    }

    fn responsive_nodes(&self) -> BoxFuture<'_, Result<BTreeSet<NodeId>, ProposeError>> {
        Box::pin(ready(Ok(BTreeSet::new())))
    }

    fn wait_for_role(&self, _: NodeId, _: NodeRole) -> BoxFuture<'_, bool> {
        Box::pin(ready(false))
    }

    fn progress(&self) -> BoxFuture<'_, Option<Progress>> {
        Box::pin(ready(None))
    }

    fn join_cluster(&self, _: String, _: String) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(ready(Err(ClusterError::Failed(NOT_FOR_TEAMS.to_owned()))))
    }
}
