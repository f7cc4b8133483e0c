//! `RequestChange`: stores a change that needs approval.

use std::sync::Arc;

use ampora_ids::ChangeRequestId;
use serde::{Deserialize, Serialize};

use super::groups_of;
use crate::outcome::{ApprovalRejection, Rejection};
use crate::proposal::{Change, Command, ProposerKind, StageEdits};
use crate::records::{AuditAction, ChangeRequest, ChangeSummary, NoticeKind, PersonName, Requester};
use crate::state::context::{Context, check_length};
use crate::state::limits::{
    DESCRIPTION_BYTES_MAX, DETAIL_BYTES_MAX, OPEN_REQUESTS_MAX, REQUEST_EDITS_BYTES_MAX, REQUEST_OPEN_MS, REQUESTS_MAX,
    TEAM_REQUESTS_MAX, TEXT_BYTES_MAX,
};
use crate::state::sizes::encoded_bytes;
use crate::state::{Fleet, limit_reached};

/// Opens a change request, unless the same change is open or has been rejected. The output names the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestChange {
    /// The change. It is rejected as outdated if it needs no approval.
    pub change: Change,
    /// The proposer's summary of it.
    pub summary: ChangeSummary,
    /// See [`Requester::person`].
    pub person: Option<PersonName>,
    /// See [`Requester::token`].
    pub token: Arc<str>,
}

impl Command for RequestChange {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = ChangeRequestId;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<ChangeRequestId, Rejection> {
        if let Some(existing) = fleet.repeated_request(self.summary.fingerprint, cx.team, cx.deadline_time) {
            return Ok(existing.id);
        }
        let request = self.to_record(fleet, cx)?;
        let id = request.id;
        let is_full = fleet.change_requests.len() >= REQUESTS_MAX;
        let oldest =
            fleet.change_requests.values().find(|request| is_full && request.ending(cx.deadline_time).is_some());
        if let Some(oldest) = oldest.map(|request| request.id) {
            fleet.change_requests.remove(cx, &oldest);
        }
        let (staged_id, parts) = self.change.staged.unwrap_or_default();
        for part in 0..parts {
            fleet.staged_edits.remove(cx, &(staged_id, part));
        }
        let actor = Some(cx.actor);
        let comment = &self.summary.comment;
        fleet.audit_request(cx, AuditAction::ChangeRequestOpen, &request, comment);
        fleet.announce_request(cx, NoticeKind::RequestOpened, &request, actor, comment);
        fleet.change_requests.put(cx, id, request);
        Ok(id)
    }
}

impl RequestChange {
    /// Splits the proposal into entries, as [`Change::split`] does.
    ///
    /// # Errors
    /// If the change is too large.
    pub fn split(self, id: u128) -> Result<(Vec<StageEdits>, Self), Rejection> {
        let other_bytes = encoded_bytes(&(&self.summary, &self.person, &self.token));
        let (parts, change) = self.change.split_reserving(other_bytes, id)?;
        Ok((parts, Self { change, ..self }))
    }

    /// Checks the limits, tries the change, and returns the new request.
    fn to_record(&self, fleet: &Fleet, cx: &Context<'_>) -> Result<ChangeRequest, Rejection> {
        let ChangeSummary { title, comment, description, .. } = &self.summary;
        check_length(title, DETAIL_BYTES_MAX, "title")?;
        check_length(comment, DETAIL_BYTES_MAX, "comment")?;
        check_length(description, DESCRIPTION_BYTES_MAX, "description of a change request")?;
        check_length(&self.token, TEXT_BYTES_MAX, "id of a token")?;
        let edits = fleet.staged_edits_of(&self.change)?.into_iter().chain(&self.change.edits).cloned().collect();
        let change = Change { basis: None, staged: None, edits, skip_approval: None, ..self.change.clone() };
        let is_of_team =
            |request: &&Arc<ChangeRequest>| cx.team.is_some() && request.requester.team.as_ref() == cx.team;
        if encoded_bytes(&change) > REQUEST_EDITS_BYTES_MAX {
            return Err(limit_reached("bytes of edits in a change request", REQUEST_EDITS_BYTES_MAX));
        } else if fleet.open_requests(cx.deadline_time).count() >= OPEN_REQUESTS_MAX {
            return Err(limit_reached("open change requests", OPEN_REQUESTS_MAX));
        } else if fleet.open_requests(cx.deadline_time).filter(is_of_team).count() >= TEAM_REQUESTS_MAX {
            return Err(limit_reached("open change requests of one team", TEAM_REQUESTS_MAX));
        }
        let (after, _) = fleet.try_change(&mut cx.clone(), &self.change)?;
        let groups = groups_of(after.approval_reasons(fleet, &change));
        let first = groups.first().ok_or(Rejection::ChangeOutdated)?;
        // Another cluster cannot open a request: its operator might also have an account here, and approve their own
        // change.
        if change.cluster.is_some() {
            return Err(ApprovalRejection::Needed(Arc::clone(first)).into());
        }
        let team = cx.team.cloned().or_else(|| after.sole_owner(fleet, &groups));
        let mut preconditions = after.preconditions(fleet, &change, &groups);
        preconditions.digest = fleet.digest_of(&preconditions, team.as_ref());
        let changes_team =
            |uid| fleet.agent(uid).map(|agent| agent.team()) != after.agent(uid).map(|agent| agent.team());
        let newest = fleet.change_requests(None).next().map_or(0, |newest| newest.id.0);
        Ok(ChangeRequest {
            id: ChangeRequestId(cx.index.max(newest.saturating_add(1))),
            other_teams: fleet.other_teams(team.as_ref(), &groups),
            team,
            requester: Requester {
                actor: Arc::clone(cx.actor),
                team: cx.team.cloned(),
                person: self.person.clone(),
                token: Arc::clone(&self.token),
            },
            summary: self.summary.clone(),
            groups,
            needs_admin: preconditions.agents.iter().any(|labels| changes_team(labels.agent))
                || !after.starts_samples(fleet).is_empty(),
            change: Some(change),
            preconditions,
            requested_at: cx.wall_time,
            expires_at: cx.deadline_time + REQUEST_OPEN_MS,
            decision: None,
        })
    }
}
