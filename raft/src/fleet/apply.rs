//! Applies log entries to the fleet, the replicated state. `Fleet::apply` is the only function that changes it.

use std::sync::Arc;

use super::context::{Context, check_length};
use super::limits::{IDEMPOTENCY_MAX, KEY_BYTES_MAX, TEXT_BYTES_MAX};
use super::{Applied, Fleet};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Entry, Idempotency, Origin, Proposal, ProposerKind};
use crate::records::FleetMeta;
use crate::rows::{IdempotencyRow, RowKey};

impl Fleet {
    /// Applies the committed entry at `index`.
    ///
    /// The result depends only on the fleet and the entry. The function never fails: a rejection is an outcome, and a
    /// rejected entry only advances fleet time.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        let meta_before = Arc::clone(&self.meta);
        if entry.time_ms > self.meta.time_ms {
            self.meta_mut().time_ms = entry.time_ms;
        }
        let mut cx = Context::new(index, self.meta.time_ms, self.downtime.total_ms, entry);
        let outcome = match self.perform_once(&mut cx, entry) {
            Ok(outcome) => outcome,
            Err(rejection) => Outcome::Rejected(rejection),
        };
        // Write the `Meta` row even if only fleet time advanced. Otherwise a restarted node would have an older time
        // than the other nodes at the same index. The first entry always writes the row, because loading requires it.
        if self.meta != meta_before || *meta_before == FleetMeta::default() {
            cx.dirty(RowKey::Meta);
        }
        cx.finish(outcome)
    }

    /// Performs the proposal, or returns the stored outcome if its idempotency key was used before.
    fn perform_once<'a>(
        &mut self,
        cx: &mut Context<'a>,
        entry: &'a Entry,
    ) -> Result<Outcome, Rejection> {
        check_origin(&entry.origin)?;
        let Some(idempotency) = &entry.origin.idempotency else {
            return self.perform(cx, &entry.proposal);
        };
        if let Some(row) = self.idempotency.get(&idempotency.key) {
            return if row.digest == idempotency.digest {
                Ok(row.outcome.clone())
            } else {
                Err(Rejection::KeyReused)
            };
        }
        let outcome = self.perform(cx, &entry.proposal)?;
        self.store_outcome(cx, idempotency, &outcome);
        Ok(outcome)
    }

    #[expect(clippy::too_many_lines, reason = "one line for each proposal")]
    pub(super) fn perform<'a>(
        &mut self,
        cx: &mut Context<'a>,
        proposal: &'a Proposal,
    ) -> Result<Outcome, Rejection> {
        match proposal {
            Proposal::Initialize { lineage } => self.initialize(cx, *lineage),
            Proposal::RegisterNode(node) => self.register_node(cx, node),
            Proposal::NodeBatch(batch) => self.node_batch(cx, batch),
            Proposal::StageBody(part) => self.stage_body(cx, part),
            Proposal::CreateVersion(version) => self.create_version(cx, version),
            Proposal::PutGroup(group) => self.put_group(cx, group, None),
            Proposal::PutRenderedGroup(group, rendered) => {
                self.put_group(cx, group, Some(rendered))
            }
            Proposal::DeleteGroup { name, revision } => self.delete_group(cx, name, *revision),
            Proposal::CreateDispatch(dispatch) => self.create_dispatch(cx, dispatch),
            Proposal::ExpandDispatch { dispatch, cursor } => self.expand(cx, *dispatch, *cursor),
            Proposal::MoveDispatch { dispatch, to } => self.move_dispatch(cx, *dispatch, to),
            Proposal::MarkDeliveries(marks) => self.mark_deliveries(cx, marks),
            Proposal::CancelDispatch { dispatch } => self.cancel_dispatch(cx, *dispatch),
            Proposal::ExpireDeliveries { limit } => Ok(self.expire_deliveries(cx, *limit)),
            Proposal::PutToken { token } => self.put_token(cx, token),
            Proposal::ByOperator { from, proposal } => self.perform_audited(cx, from, proposal),
            Proposal::NoteWallTime { begins } => Ok(self.note_wall_time(cx, *begins)),
            Proposal::TrimAudit { first, count } => Ok(self.trim_audit(cx, *first, *count)),
            Proposal::NoteRead(read) => self.note_read(cx, read),
            Proposal::SetLabels(labels) => self.set_labels(cx, labels),
            Proposal::ForgetAgent { agent, fence } => self.forget_agent(cx, *agent, *fence),
            Proposal::Retention(request) => self.retention(cx, request),
            Proposal::CreateVersionAfter { newest, version } => {
                self.create_version_after(cx, *newest, version)
            }
            Proposal::MoveRollout(step) => self.move_rollout(cx, step),
            Proposal::ForgetFailures(request) => self.forget_failures(cx, request),
            Proposal::LiftQuarantine { name, revision } => {
                self.lift_quarantine(cx, name, *revision)
            }
            Proposal::RevertGroup { name, revision } => self.revert_group(cx, name, *revision),
            Proposal::PutRolloutRules { rules } => Ok(self.put_rollout_rules(cx, *rules)),
            Proposal::CreateToken {
                token,
                expires_wall_ms,
            } => self.create_token(cx, token, *expires_wall_ms),
            Proposal::DeleteToken { id } => self.delete_token(cx, id),
            Proposal::CreateEnrollmentToken { token } => self.create_enrollment_token(cx, token),
            Proposal::DeleteEnrollmentToken { id } => self.delete_enrollment_token(cx, id),
            Proposal::SweepTokens { limit } => Ok(self.sweep_tokens(cx, *limit)),
            Proposal::NoteBackup(name, backup) => self.note_backup(cx, name, *backup),
            Proposal::NoteSnapshot(note) => self.note_snapshot(cx, note),
            Proposal::LeaderStart { grace_ms } => Ok(self.leader_start(cx, *grace_ms)),
            Proposal::Tick { ttl_ms, renewals } => self.tick(cx, *ttl_ms, renewals),
            Proposal::DrainNode { node, epoch } => self.drain_node(cx, *node, *epoch),
            Proposal::LeaveNode { node, epoch } => self.leave_node(cx, *node, *epoch),
            Proposal::AcquireLease {
                name,
                node,
                epoch,
                lock_delay_ms,
            } => self.acquire_lease(cx, name, (*node, *epoch), *lock_delay_ms),
            Proposal::ReleaseLease { name, fence } => Ok(self.release_lease(cx, name, *fence)),
            Proposal::UnderLease {
                name,
                fence,
                proposal,
            } => self.under_lease(cx, name, *fence, proposal),
            Proposal::PutPeer { peer } => self.put_peer(cx, peer),
            Proposal::CreateJoinToken { token } => self.create_join_token(cx, token),
            Proposal::RedeemJoinToken { hash, peer, name } => {
                self.redeem_join_token(cx, hash, peer, name)
            }
            Proposal::RemoveNode { node } => self.remove_node(cx, *node),
            Proposal::SetFeatureLevel { level } => self.set_feature_level(cx, *level),
            Proposal::SetMemberRole { node, before, role } => {
                self.set_member_role(cx, *node, *before, *role)
            }
            Proposal::TransferLeader { before, to, term } => self.transfer(cx, *before, *to, *term),
            Proposal::NoteProgress(request) => self.note_progress(cx, request),
            Proposal::NoteClock(request) => Ok(self.note_clock(cx, *request)),
            Proposal::NoteVersionRead(read) => self.note_version_read(cx, read),
            Proposal::ChangeBrowserSessions(token, change) => {
                self.change_browser_sessions(cx, token, *change)
            }
            Proposal::DeleteJoinToken { id } => self.delete_join_token(cx, id),
            Proposal::NoteSilence(notes) => self.note_silence(cx, notes),
            Proposal::StartRollout(start) => self.start_requested_rollout(cx, start),
            Proposal::ChangeRegion(change) => self.change_region(cx, change),
            Proposal::NoteRollouts(notes) => self.note_rollouts(cx, notes),
            Proposal::SteerRollout { rollout, to } => {
                self.steer_as_local_operator(cx, *rollout, *to)
            }
            Proposal::DeleteConfiguration { name } => self.delete_configuration(cx, name),
        }
    }

    /// Performs an operator's proposal and appends the audit record of its changes. `from` is the operator's address.
    fn perform_audited<'a>(
        &mut self,
        cx: &mut Context<'a>,
        from: &'a Arc<str>,
        proposal: &'a Proposal,
    ) -> Result<Outcome, Rejection> {
        check_length(from, TEXT_BYTES_MAX, "address")?;
        match proposal.proposer() {
            ProposerKind::Operator | ProposerKind::Preparation => cx.by_operator(from),
            ProposerKind::System => return Err(Rejection::NotForOperators),
        }
        let outcome = self.perform(cx, proposal)?;
        self.append_audit_record(cx);
        Ok(outcome)
    }

    /// Stores the outcome for an idempotency key. If there are too many keys, the oldest is removed.
    fn store_outcome(
        &mut self,
        cx: &mut Context<'_>,
        idempotency: &Idempotency,
        outcome: &Outcome,
    ) {
        let row = IdempotencyRow {
            digest: idempotency.digest,
            outcome: outcome.clone(),
            index: cx.index,
            at_ms: cx.time_ms,
        };
        self.put_idempotency_key(cx, Arc::clone(&idempotency.key), row);
        if self.idempotency.len() > IDEMPOTENCY_MAX {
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
