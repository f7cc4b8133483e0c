//! Checks the invariants that must hold after every log entry.
//!
//! - Every changed row is reported, and every change has an effect that announces it.
//! - A rejection changes nothing, and a finished delivery never changes.
//! - Fences, the numbers that order the owners of a session, never decrease.

mod aims;
mod approval;
mod cluster;
mod groups;

use std::collections::BTreeMap;

use self::aims::{aim_at_changes, aim_batch, aim_expansion, aim_marks};
use super::*;
use crate::effect::Effect;
use crate::proposal::{
    ByOperator, EndedPart, ExpandDispatch, ExpectedResourceVersion, ForgetAgent, IncidentStep, MoveDispatch,
    ProposerKind, SetMemberRole, TransferLeader, TrimAudit, UnderLease,
};
use crate::records::{AgentRecord, Delivery, Gate, Rollout};
use crate::rows::{Row, RowKey};
use crate::state::limits::ROWS_MAX;
use crate::state::sizes::record_bytes;

/// A fleet, and the rows that a store would contain for it.
#[derive(Default)]
pub(super) struct CheckedLog {
    pub(super) fleet: Fleet,
    pub(super) rows: BTreeMap<RowKey, Row>,
    index: u64,
}

impl CheckedLog {
    /// Continues the log of a fleet whose last entry has this index.
    pub(super) fn resume(fleet: Fleet, index: u64) -> Self {
        Self { rows: fleet.rows().collect(), fleet, index }
    }

    /// Applies an entry to the fleet and to a copy loaded from the rows, then checks the results.
    pub(super) fn apply(&mut self, entry: &Entry) -> Applied {
        self.index += 1;
        let before = self.fleet.clone();
        let mut loaded = Fleet::load(self.rows.clone().into_iter()).unwrap();
        assert_eq!(loaded, before, "the rows represent this fleet");
        let applied = self.fleet.apply(self.index, entry);
        let reapplied = loaded.apply(self.index, entry);
        assert_eq!(format!("{applied:?}"), format!("{reapplied:?}"));
        assert_eq!(loaded, self.fleet, "the result depends only on state and entry");
        self.check_rows(&applied);
        check_rejection(&before, &self.fleet, &applied);
        check_agents(&before, &self.fleet, &applied, entry);
        check_deliveries(&before, &self.fleet, &applied);
        groups::check(&before, &self.fleet, &applied);
        check_collectors(&self.fleet);
        approval::check(&before, &self.fleet, &applied, entry);
        check_audit(&before, &self.fleet, &applied, entry);
        cluster::check(&before, &self.fleet, &applied);
        applied
    }

    fn check_rows(&mut self, applied: &Applied) {
        assert!(applied.dirty.len() + applied.puts.len() <= ROWS_MAX);
        assert!(applied.dirty.is_sorted_by(|a, b| a < b), "no duplicates");
        for key in &applied.dirty {
            match self.fleet.row(key) {
                Some(row) => self.rows.insert(key.clone(), row),
                None => self.rows.remove(key),
            };
        }
        let fleet_rows = self.fleet.rows();
        let mut fleet_rows: BTreeMap<_, _> = fleet_rows.collect();
        if !self.rows.contains_key(&RowKey::Meta) && self.fleet == Fleet::default() {
            fleet_rows.clear();
        }
        assert_eq!(self.rows, fleet_rows, "a changed row was not reported");
    }
}

/// A rejection only advances fleet time.
fn check_rejection(before: &Fleet, after: &Fleet, applied: &Applied) {
    assert!(after.meta().fleet_time >= before.meta().fleet_time);
    assert!(after.meta().fence >= before.meta().fence);
    if matches!(applied.outcome, Outcome::Rejected(_)) {
        let mut normalized = before.clone();
        normalized.meta_mut().fleet_time = after.meta().fleet_time;
        assert_eq!(normalized, *after);
        assert!(applied.effects.is_empty() && applied.puts.is_empty());
    }
}

/// The package of every collector that a group runs or can go back to exists.
fn check_collectors(fleet: &Fleet) {
    for collector in fleet.groups.values().flat_map(|group| group.specs()).filter_map(|it| it.collector()) {
        assert_eq!(fleet.check_collector(collector), Ok(()));
    }
}

/// Counts the audit records that a system proposal leaves: for events of rollouts and parts, and for nodes that
/// failed or returned.
fn system_audit_count(before: &Fleet, after: &Fleet, entry: &Entry) -> usize {
    match entry.proposal.inner() {
        Proposal::MoveRollouts(_) => {
            let events = before.rollouts(None).filter(|old| {
                let new = after.rollout(old.id).unwrap();
                let has_opened_stage = new.staged_plan().is_some() && new.stages.len() > old.stages.len();
                let has_stopped = new.gate != old.gate || new.stopped_teams != old.stopped_teams;
                let has_refused = new.refused_targets != old.refused_targets;
                new.state != old.state
                    || has_stopped
                    || has_refused
                    || has_opened_stage
                    || has_reverted(before, after, new)
            });
            events.count()
        }
        Proposal::MoveOverlays(moves) => {
            let has = |fleet: &Fleet, it: &EndedPart| {
                fleet.group(&it.group).is_some_and(|group| group.temporary.contains(&it.part))
            };
            moves.ended.iter().filter(|ended| has(before, ended) && !has(after, ended)).count()
        }
        Proposal::Tick(_) => {
            let live = before.nodes().filter(|node| node.live);
            live.filter(|node| !after.node(node.id).unwrap().live).count()
        }
        Proposal::RegisterNode(registration) => {
            let liveness = before.liveness(registration.node);
            let is_lost = liveness.is_some_and(|liveness| liveness.lost_at.is_some() && !liveness.draining);
            usize::from(is_lost && after.node(registration.node) != before.node(registration.node))
        }
        _ => 0,
    }
}

/// Returns `true` if the rollout has reverted an agent between the two fleets.
fn has_reverted(before: &Fleet, after: &Fleet, rollout: &Rollout) -> bool {
    let is_reverted = |agent: &AgentRecord| {
        agent.attempt().and_then(|attempt| attempt.failure.as_ref()).is_some_and(|failure| failure.gate == Gate::Data)
    };
    let mut reverted = after.agent_records(None).filter(|new| is_reverted(new) && rollout.revert_of(new).is_some());
    reverted.any(|new| before.agent_record(new.uid).is_some_and(|old| !is_reverted(old)))
}

/// Checks `audit_contiguous`: an operator's entry leaves an audit record if and only if it changes or reads something.
/// Other entries leave the records that [`system_audit_count`] counts.
fn check_audit(before: &Fleet, after: &Fleet, applied: &Applied, entry: &Entry) {
    let records: Vec<_> = applied
        .puts
        .iter()
        .filter_map(|(_, row)| match row {
            Some(Row::Audit(record)) => Some(record),
            _ => None,
        })
        .collect();
    // Undo the bookkeeping of every entry, so that any remaining difference from `before` is a real change.
    let mut normalized = after.clone();
    normalized.meta_mut().fleet_time = before.meta().fleet_time;
    normalized.staged_edits = before.staged_edits.clone();
    normalized.audit_head = before.audit_head.clone();
    normalized.idempotency_keys = before.idempotency_keys.clone();
    normalized.derived.idempotency_order = before.derived.idempotency_order.clone();
    if approval::has_only_lapses(before, after) {
        normalized.change_requests = before.change_requests.clone();
        (normalized.notices, normalized.outbox) = (before.notices.clone(), before.outbox.clone());
    }
    let key = entry.origin.idempotency.as_ref().map(|idempotency| &idempotency.key);
    let repeated = key.is_some_and(|key| before.idempotency_keys.get(key).is_some());
    let refused = matches!(applied.outcome, Outcome::Rejected(_));
    // These proposals write an audit record without changing the fleet.
    let is_audit_only = match entry.proposal.inner() {
        Proposal::NoteKeyExport(_)
        | Proposal::NoteRead(_)
        | Proposal::NoteBackupAccess(_)
        | Proposal::UseSample(_)
        | Proposal::NoteVersionRead(_) => true,
        Proposal::SetMemberRole(SetMemberRole { before, role, .. }) => before != role,
        Proposal::TransferLeader(TransferLeader { before, to, .. }) => to.is_none() || before != to,
        _ => false,
    };
    let writes_audit_only = is_audit_only && !repeated && !refused;
    let by_operator = matches!(entry.proposal, Proposal::ByOperator(_))
        && entry.proposal.inner().proposer() == ProposerKind::Operator;
    let joined = matches!(entry.proposal, Proposal::RedeemJoinToken(_)) && after.join_tokens != before.join_tokens;
    let system_count = if by_operator { 0 } else { system_audit_count(before, after, entry) };
    let expected = usize::from(by_operator && (normalized != *before || writes_audit_only) || joined) + system_count;
    // A change leaves one record for each edit that changes something, even if a later edit undoes that.
    let may_leave_more = matches!(entry.proposal.inner(), Proposal::Change(change)
        if change.skip_plan.is_some() || change.expected_drop.is_some() || change.skip_approval.is_some()
            || change.is_one_way
            || change.edits.iter().any(|edit| matches!(edit, Edit::PutGroup(put) if put.revision_options.is_some()))
            || change.staged.is_some() || change.edits.len() > 1 || change.edits == [Edit::PauseAll]);
    // An approval leaves its own record before those of its change.
    let is_approval = matches!(applied.outcome, Outcome::Decided(crate::records::Ending::Applied));
    // The teams that do not see a request get records of their own.
    let has_excerpts = after.change_requests(None).any(|request| !request.other_teams.is_empty());
    let count = if may_leave_more || is_approval || has_excerpts { records.len().min(expected) } else { records.len() };
    assert_eq!(count, expected, "{:?}", entry.proposal);
    let (old, new) = (before.audit(), after.audit());
    let mut last = (old.last, old.hash);
    for record in records {
        assert_eq!((record.seq, record.previous), (last.0 + 1, last.1));
        assert_eq!(record.hash, record.digest());
        last = (record.seq, record.hash);
    }
    assert_eq!((new.last, new.hash), last);
}

/// Returns `true` if the entry renames an agent to `uid`. The session moves to the new uid too.
fn renames_to(entry: &Entry, uid: InstanceUid) -> bool {
    let Proposal::NodeBatch(batch) = &entry.proposal else {
        return false;
    };
    let mut ops = batch.ops.iter();
    ops.any(|op| matches!(op, SessionOp::Rename { to, .. } if *to == uid))
}

fn check_agents(before: &Fleet, after: &Fleet, applied: &Applied, entry: &Entry) {
    let has_effect = |uid| {
        applied
            .effects
            .iter()
            .any(|effect| matches!(effect, Effect::AgentChanged { uid: reported, .. } if *reported == uid))
    };
    for agent in after.agent_records(None) {
        assert!(record_bytes(agent) <= AgentRecord::BYTES_MAX);
        let fence = agent.session.map(|session| session.fence);
        assert!(fence <= Some(Fence(after.meta().fence)));
        let old = before.agent_record(agent.uid);
        if old != Some(agent) {
            assert!(has_effect(agent.uid), "no effect reports the change of {}", agent.uid);
        }
        let Some(old) = old else { continue };
        let old_fence = old.session.map(|session| session.fence);
        if fence.is_some() && old_fence.is_some() && !renames_to(entry, agent.uid) {
            assert!(fence >= old_fence, "a fence decreased");
        }
        if let (Some(lost), Some(new)) = (before.valid_session(old), agent.session)
            && lost.node != new.node
        {
            let moved = Effect::SessionMoved { uid: agent.uid, from: lost.node, fence: lost.fence };
            assert!(applied.effects.contains(&moved), "no effect for the previous owner");
        }
    }
    for agent in before.agent_records(None) {
        assert!(after.agent_record(agent.uid).is_some() || has_effect(agent.uid));
    }
}

fn is_finished(delivery: &Delivery) -> bool {
    !delivery.state.is_pending() && delivery.state != DeliveryState::Sent
}

fn check_deliveries(before: &Fleet, after: &Fleet, applied: &Applied) {
    for dispatch in after.dispatches(None) {
        for delivery in after.deliveries(dispatch.id, None) {
            let old = before.delivery(delivery.dispatch, delivery.agent);
            if old == Some(delivery) {
                continue;
            }
            assert!(old.is_none_or(|old| !is_finished(old)), "a finished delivery changed");
            if delivery.state == DeliveryState::Sent {
                let (node, epoch, fence) = delivery.sent_by.unwrap();
                let agent = after.agent_record(delivery.agent).unwrap();
                let session = after.valid_session(agent).unwrap();
                assert_eq!((node, epoch, fence), (session.node, session.epoch, session.fence));
            }
            let expected_effect = Effect::DeliveryChanged { dispatch: delivery.dispatch, agent: delivery.agent };
            assert!(applied.effects.contains(&expected_effect));
            let expected_effect = Effect::DispatchChanged { dispatch: delivery.dispatch };
            let renamed = old.is_none() && before.dispatch(dispatch.id) == Some(dispatch);
            assert!(applied.effects.contains(&expected_effect) || renamed);
        }
    }
    // Finished deliveries may be removed.
    let earlier = before.deliveries.iter();
    for (key, _) in earlier.filter(|(_, delivery)| !is_finished(delivery)) {
        let is_reported = || {
            applied
                .effects
                .iter()
                .any(|effect| matches!(effect, Effect::DeliveryChanged { dispatch, .. } if *dispatch == key.0))
        };
        assert!(after.deliveries.get(key).is_some() || is_reported(), "an open delivery was removed");
    }
}

/// Makes a random entry refer to existing objects, as a real node's entry would. Most random entries would otherwise be
/// rejected.
pub(super) fn aim(entry: &mut Entry, fleet: &Fleet) {
    let fence_of = |uid| {
        let session = fleet.agent_record(uid)?.session?;
        Some(session.fence)
    };
    let proposal = match &mut entry.proposal {
        Proposal::ByOperator(ByOperator { proposal, .. }) => &mut **proposal,
        plain => plain,
    };
    cluster::aim(proposal, fleet);
    let proposal = match proposal {
        Proposal::UnderLease(UnderLease { proposal, .. }) => &mut **proposal,
        plain => plain,
    };
    aim_at_changes(proposal, fleet);
    match proposal {
        Proposal::NodeBatch(batch) => aim_batch(batch, fleet),
        Proposal::MarkDeliveries(marks) => aim_marks(marks, fleet),
        Proposal::TrimAudit(TrimAudit { first, .. }) => *first = fleet.audit().first,
        Proposal::ExpandDispatch(ExpandDispatch { dispatch, cursor }) => aim_expansion(dispatch, cursor, fleet),
        Proposal::MoveDispatch(MoveDispatch { dispatch, .. }) => super::bulk::aim(dispatch, fleet),
        Proposal::NoteVersionRead(read) => {
            if let Some(existing) = fleet.configurations(None).next() {
                (read.configuration, read.version) = (Arc::clone(&existing.name), existing.newest);
            }
        }
        Proposal::SuspendSource(suspend) => {
            if let Some(existing) = fleet.sources(None).next() {
                suspend.name = Arc::clone(&existing.name);
                suspend.is_suspended = existing.suspension.is_none();
            }
        }
        Proposal::PutNotification(put) => {
            put.replaces = fleet.notification(&put.name).map(|stored| stored.resource_version);
        }
        Proposal::NoteAttempt(note) => {
            note.resource_version = fleet.notification(&note.notification).map_or(0, |stored| stored.resource_version);
        }
        Proposal::NoteIncidents(note) => {
            for (step, incident) in note.steps.iter_mut().zip(fleet.incidents()) {
                if let IncidentStep::Continue(id, _) | IncidentStep::Close(id, _) = step {
                    *id = incident.id;
                }
            }
        }
        Proposal::ForgetAgent(ForgetAgent { agent, fence }) => *fence = fence.and(fence_of(*agent)),
        Proposal::Retention(Retention::RetireDispatches { dispatches }) => {
            dispatches.extend(fleet.dispatches(None).map(|dispatch| dispatch.id).take(3));
        }
        Proposal::CreateVersion(CreateVersion { configuration, after: Some(newest), .. }) => {
            *newest = ExpectedResourceVersion::of(
                fleet.configuration(configuration).map(|existing| u64::from(existing.newest)),
            );
        }
        _ => {}
    }
}
