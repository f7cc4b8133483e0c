//! Applies Raft log entries to the fleet, the replicated state. `Fleet::apply` is the only function that changes it.

use std::sync::Arc;

use super::context::{Context, check_length};
use super::limits::{IDEMPOTENCY_MAX, KEY_BYTES_MAX, TEXT_BYTES_MAX};
use super::{Applied, Fleet};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Entry, Idempotency, Origin};
use crate::records::IdempotencyRow;
use crate::rows::RowKey;

impl Fleet {
    /// Applies the committed entry at `index`.
    ///
    /// The result depends only on the fleet and the entry. The function never fails: a rejection is an outcome, and a
    /// rejected entry only advances fleet time.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        self.apply_in_scope(index, entry, false)
    }

    /// Returns a copy of the fleet with an entry applied, and the outcome. A change takes effect even if it needs
    /// approval, so that its effect can be shown.
    pub fn dry_run(&self, index: u64, entry: &Entry) -> (Self, Outcome) {
        let mut copy = self.clone();
        let outcome = copy.apply_in_scope(index, entry, true).outcome;
        (copy, outcome)
    }

    fn apply_in_scope(&mut self, index: u64, entry: &Entry, is_dry_run: bool) -> Applied {
        let Some(team) = self.scope().cloned() else {
            return self.apply_unfiltered(index, entry, entry.origin.team.as_ref(), is_dry_run);
        };
        // Only a dry run has a team filter. Remove the filter, so that the outcome is the same as for the real entry.
        self.set_scope(None);
        let applied = self.apply_unfiltered(index, entry, Some(&team), is_dry_run);
        self.set_scope(Some(team));
        applied
    }

    fn apply_unfiltered(&mut self, index: u64, entry: &Entry, team: Option<&Arc<str>>, is_dry_run: bool) -> Applied {
        let meta_before = self.meta.clone();
        if entry.fleet_time > self.meta.fleet_time {
            self.meta_mut().fleet_time = entry.fleet_time;
        }
        let deadline_time = self.deadline_time(self.meta.fleet_time, entry.wall_time);
        let mut cx = Context::new(index, self.meta.fleet_time, deadline_time, entry);
        cx.team = team;
        cx.is_dry_run = is_dry_run;
        let outcome = match self.perform_once(&mut cx, entry) {
            Ok(outcome) => outcome,
            Err(rejection) => Outcome::Rejected(rejection),
        };
        // Write the `Meta` row even if only fleet time advanced. Otherwise a restarted node would have an older time
        // than the other nodes at the same index. The first entry always writes the row, because loading requires it.
        if self.meta != meta_before || meta_before.is_default() {
            cx.dirty(RowKey::Meta);
        }
        cx.finish(outcome)
    }

    /// Performs the proposal, or returns the stored outcome if its idempotency key was used before.
    fn perform_once<'a>(&mut self, cx: &mut Context<'a>, entry: &'a Entry) -> Result<Outcome, Rejection> {
        check_origin(&entry.origin)?;
        let Some(idempotency) = &entry.origin.idempotency else {
            return self.perform(cx, entry);
        };
        if let Some(row) = self.idempotency_keys.get(&idempotency.key) {
            return if row.digest == idempotency.digest { Ok(row.outcome.clone()) } else { Err(Rejection::KeyReused) };
        }
        let outcome = self.perform(cx, entry)?;
        self.store_outcome(cx, idempotency, &outcome);
        Ok(outcome)
    }

    fn perform<'a>(&mut self, cx: &mut Context<'a>, entry: &'a Entry) -> Result<Outcome, Rejection> {
        if let Some(team) = cx.team {
            self.check_team_access(team, &entry.proposal)?;
        }
        entry.proposal.apply(self, cx)
    }

    /// Stores the outcome for an idempotency key. If there are too many keys, the oldest is removed.
    fn store_outcome(&mut self, cx: &mut Context<'_>, idempotency: &Idempotency, outcome: &Outcome) {
        let row =
            IdempotencyRow { digest: idempotency.digest, outcome: outcome.clone(), index: cx.index, at: cx.fleet_time };
        self.put_idempotency_key(cx, Arc::clone(&idempotency.key), row);
        if self.idempotency_keys.len() > IDEMPOTENCY_MAX {
            self.drop_oldest_idempotency_key(cx);
        }
    }
}

fn check_origin(origin: &Origin) -> Result<(), Rejection> {
    check_length(&origin.actor, TEXT_BYTES_MAX, "actor")?;
    check_length(&origin.request_id, TEXT_BYTES_MAX, "request id")?;
    match &origin.idempotency {
        Some(idempotency) => check_length(&idempotency.key, KEY_BYTES_MAX, "idempotency key"),
        None => Ok(()),
    }
}
