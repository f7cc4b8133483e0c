//! The context of an entry while it is applied: its metadata, the changed rows and the effects.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use ampora_ids::{DispatchId, TraceContext};
use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::Applied;
use super::audit::{AuditedChange, ChangeComment, Json};
use super::limits::{AUDIT_ROWS, ROWS_MAX, ROWS_RESERVED, SELECTOR_BYTES_MAX};
use super::sizes::encoded_bytes;
use crate::effect::Effect;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::Entry;
use crate::records::{AuditAction, AuditSubject};
use crate::rows::{Row, RowKey};
use crate::selector::Selector;

/// The metadata of the entry that is being applied, and the rows and effects that it has produced so far.
#[derive(Clone)]
pub struct Context<'a> {
    /// The Raft log index of the entry.
    pub(super) index: u64,
    /// Fleet time, the replicated monotonic clock: the later of its current value and the entry's timestamp.
    pub(super) fleet_time: FleetTime,
    /// The current deadline time. Deadlines are set by it, and what has expired by it is refused. Deletion uses
    /// [`super::Fleet::trusted_deadline_time`].
    pub(super) deadline_time: DeadlineTime,
    /// Cluster time on the leader.
    pub(super) wall_time: WallTime,
    /// The actor that made the proposal.
    pub(super) actor: &'a Arc<str>,
    /// The team of that actor.
    pub(super) team: Option<&'a Arc<str>>,
    /// The id of the request.
    pub(super) request_id: &'a Arc<str>,
    /// The span that made the proposal.
    pub(super) trace: Option<&'a TraceContext>,
    /// Whether the entry is only a [dry run](super::Fleet::dry_run).
    pub(super) is_dry_run: bool,
    /// The comment that the audit records of this entry carry.
    pub(super) comment: Option<ChangeComment>,
    /// The client's address, if an operator made the proposal.
    client_address: Option<&'a Arc<str>>,
    /// The actor for the audit record, if it differs from `actor`.
    audit_actor: Option<Arc<str>>,
    change: Option<AuditedChange>,
    /// The keys of the in-memory rows that were changed or removed.
    dirty: BTreeSet<RowKey>,
    /// Changes to rows that are only on disk; `None` removes the row.
    puts: Vec<(RowKey, Option<Row>)>,
    /// The number of rows that later parts of the entry need.
    reserved_rows: usize,
    effects: Vec<Effect>,
    changed_dispatches: BTreeSet<DispatchId>,
}

impl<'a> Context<'a> {
    pub(super) fn new(index: u64, fleet_time: FleetTime, deadline_time: DeadlineTime, entry: &'a Entry) -> Self {
        Self {
            index,
            fleet_time,
            deadline_time,
            wall_time: entry.wall_time,
            actor: &entry.origin.actor,
            team: None,
            request_id: &entry.origin.request_id,
            trace: entry.origin.trace.as_ref(),
            is_dry_run: false,
            comment: None,
            client_address: None,
            audit_actor: None,
            change: None,
            dirty: BTreeSet::new(),
            puts: Vec::new(),
            reserved_rows: 0,
            effects: Vec::new(),
            changed_dispatches: BTreeSet::new(),
        }
    }

    /// Marks a row in memory as changed or removed.
    pub(super) fn dirty(&mut self, key: RowKey) {
        self.dirty.insert(key);
    }

    /// Writes or removes a row that is only on disk.
    pub(super) fn put(&mut self, key: RowKey, value: Option<Row>) {
        self.puts.push((key, value));
    }

    /// Marks the entry as made by an operator from this address.
    pub(super) fn by_operator(&mut self, from: &'a Arc<str>) {
        self.client_address = Some(from);
    }

    /// Requests an audit record with this actor, although no operator made the proposal.
    pub(super) fn audit_as(&mut self, actor: Arc<str>, from: &'a Arc<str>) {
        self.client_address = Some(from);
        self.audit_actor = Some(actor);
    }

    /// Returns a copy in which the entry acts for another actor. Audit records still name the one that made the entry.
    pub(super) fn on_behalf_of<'b>(&self, actor: &'b Arc<str>, team: Option<&'b Arc<str>>) -> Context<'b>
    where
        'a: 'b,
    {
        Context { actor, team, audit_actor: Some(self.recorded_actor()), ..self.clone() }
    }

    /// Takes over the rows and effects of a copy from [`Self::on_behalf_of`].
    pub(super) fn take_over(&mut self, copy: Context<'_>) {
        let Context { dirty, puts, effects, changed_dispatches, .. } = copy;
        self.dirty = dirty;
        self.puts = puts;
        self.effects = effects;
        self.changed_dispatches = changed_dispatches;
    }

    /// The actor for the audit record.
    pub(super) fn recorded_actor(&self) -> Arc<str> {
        self.audit_actor.as_ref().unwrap_or(self.actor).clone()
    }

    /// Reports the change that the entry makes: the action, its target, and the target before and after.
    ///
    /// If an operator made the proposal, the last call becomes an audit record. See [`super::audit`].
    pub(super) fn audit(&mut self, action: AuditAction, target: &(impl Display + ?Sized), before: Json, after: Json) {
        self.audit_in(None, action, target, before, after);
    }

    /// Like [`Self::audit`], for a target that may belong to a team. That team sees the record, whoever made the
    /// change.
    pub(super) fn audit_in(
        &mut self,
        team: Option<&Arc<str>>,
        action: AuditAction,
        target: &(impl Display + ?Sized),
        before: Json,
        after: Json,
    ) {
        if self.client_address.is_none() {
            return;
        }
        let team = team.or(self.team).cloned();
        self.change = Some(AuditedChange { team, before, ..AuditedChange::event(action, &target.to_string(), after) });
    }

    /// Names the objects that the change which was reported last concerns.
    pub(super) fn audit_subject(&mut self, subject: AuditSubject) {
        if let Some(change) = &mut self.change {
            change.subject = subject;
        }
    }

    /// Returns the client's address and the change, if an operator made the proposal and changed something.
    pub(super) fn take_change(&mut self) -> Option<(&'a Arc<str>, AuditedChange)> {
        self.client_address.zip(self.change.take())
    }

    /// Adds an effect to the result of the entry.
    pub(super) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Notes that a dispatch changed. It causes one effect, however many of its deliveries changed.
    pub(super) fn dispatch_changed(&mut self, id: DispatchId) {
        self.changed_dispatches.insert(id);
    }

    /// Reserves part of the entry's row limit for later operations. This replaces the previous reservation.
    pub(super) fn reserve(&mut self, rows: usize) {
        self.reserved_rows = rows;
    }

    /// Returns `true` if the entry has changed this row, so that changing it again needs no room.
    pub(super) fn is_dirty(&self, key: &RowKey) -> bool {
        self.dirty.contains(key)
    }

    /// How many more rows this part of the entry may change.
    pub(super) fn rows_left(&self) -> usize {
        let changed_rows = self.dirty.len() + self.puts.len();
        let audit_rows = self.client_address.map_or(0, |_| AUDIT_ROWS);
        (ROWS_MAX - ROWS_RESERVED - audit_rows).saturating_sub(changed_rows + self.reserved_rows)
    }

    pub(super) fn finish(mut self, outcome: Outcome) -> Applied {
        let changed = self.changed_dispatches.into_iter();
        self.effects.extend(changed.map(|dispatch| Effect::DispatchChanged { dispatch }));
        Applied { outcome, effects: self.effects, dirty: self.dirty.into_iter().collect(), puts: self.puts }
    }
}

/// Rejects a selector that is too large to have come from the parser.
pub(super) fn check_selector_size(selector: &Selector) -> Result<(), Rejection> {
    if encoded_bytes(selector) > SELECTOR_BYTES_MAX { Err(Rejection::TooLarge("selector".into())) } else { Ok(()) }
}

/// Rejects a text that is longer than `max` bytes.
pub(super) fn check_length(text: &str, max: usize, subject: &str) -> Result<(), Rejection> {
    if text.len() > max { Err(Rejection::TooLarge(subject.into())) } else { Ok(()) }
}
