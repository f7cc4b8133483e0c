//! Approval: decides which changes need a second person, and keeps those that wait for one. See
//! `docs/adr/2026-12-27-approval.md`.

mod audit;
pub(crate) mod decide_request;
mod labels;
mod preconditions;
mod reasons;
pub(crate) mod request_change;

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_ids::{ChangeRequestId, ConfigHash};
use ampora_text::truncate_bytes;
use ampora_time::{DeadlineTime, FleetTime};
use serde::{Deserialize, Serialize};

use super::Fleet;
use super::context::{Context, check_length};
use super::limits::{DETAIL_BYTES_MAX, NOTICE_ROWS, REQUEST_KEPT_MS, ROWS_MAX};
use crate::outcome::{Rejection, Removal};
use crate::proposal::{Change, Edit};
use crate::records::{ApprovalReason, ChangeRequest, Ending, NoticeKind, RequestDecision};

/// The reason of a request whose preconditions have changed.
const OUTDATED: &str = "a group, a configuration, a secret or an agent on which it depends has changed";

/// The rule of approval that a proposal breaks. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ApprovalRejection {
    /// This group demands approval of the change.
    #[error("group {0} demands approval of this change")]
    Needed(Arc<str>),
    /// The agent to be forgotten could return without labels that decide its place in this group, or its files.
    #[error("group {0} demands approval before this agent loses its labels: remove them first")]
    LabelsProtected(Arc<str>),
    /// The change request does not exist.
    #[error("there is no change request {0}")]
    UnknownRequest(ChangeRequestId),
    /// The change request has ended.
    #[error("change request {0} is no longer open")]
    Closed(ChangeRequestId),
    /// The approver is the requester.
    #[error("you, or a program that acts for you, requested this change, so another person has to approve it")]
    OwnChange,
    /// A group that demands approval of the change does not belong to the approver's team.
    #[error(
        "a group outside your team demands approval of this change, so an operator without a team has to approve it"
    )]
    OtherOwner,
}

impl Fleet {
    /// Returns an open request, or an ended one that is still retained.
    pub fn change_request(&self, id: ChangeRequestId) -> Option<&Arc<ChangeRequest>> {
        self.change_requests.get(&id)
    }

    /// Iterates over the change requests, newest first. If `before` is set, only lower ids are included.
    pub fn change_requests(&self, before: Option<ChangeRequestId>) -> impl Iterator<Item = &Arc<ChangeRequest>> {
        self.change_requests.before(before)
    }

    /// Iterates over the requests that are open at the time `now`, oldest first.
    pub fn open_requests(&self, now: DeadlineTime) -> impl Iterator<Item = &Arc<ChangeRequest>> {
        self.change_requests.values().filter(move |request| request.ending(now).is_none())
    }

    /// Returns the open or rejected request for the same change (`fingerprint`) from a caller of the same team.
    pub fn repeated_request(
        &self,
        fingerprint: [u8; 32],
        team: Option<&Arc<str>>,
        now: DeadlineTime,
    ) -> Option<&Arc<ChangeRequest>> {
        self.change_requests(None).find(|request| {
            (request.summary.fingerprint, request.requester.team.as_ref()) == (fingerprint, team)
                && matches!(request.ending(now), None | Some(Ending::Rejected))
                && self.lapse_of(request, now).is_none()
        })
    }

    /// Checks that a person of this team, or without a team, may change every group that demands approval of a request.
    ///
    /// # Errors
    /// Fails if one of these groups does not belong to the team.
    pub fn check_approver(&self, request: &ChangeRequest, team: Option<&Arc<str>>) -> Result<(), ApprovalRejection> {
        let is_foreign = |name| self.groups.get_own_or_teamless(name).is_some_and(|group| group.team.as_ref() != team);
        if team.is_some() && request.groups.iter().any(is_foreign) {
            Err(ApprovalRejection::OtherOwner)
        } else {
            Ok(())
        }
    }

    /// Returns `true` if a sweep at this fleet time would end or remove a request.
    pub fn has_requests_to_sweep(&self, fleet_time: FleetTime) -> bool {
        let now = self.trusted_deadline_time(fleet_time);
        self.lapsed_requests(now).next().is_some() || self.request_past_retention(now).is_some()
    }

    /// Rejects a change that needs approval and does not skip it. `self` is the fleet after the change.
    pub(super) fn enforce_approval(
        &mut self,
        cx: &mut Context<'_>,
        change: &Change,
        before: &Self,
    ) -> Result<(), Rejection> {
        let groups = groups_of(self.approval_reasons(before, change));
        let Some(first) = groups.first() else {
            return Ok(());
        };
        let reason = change.skip_approval.as_ref().ok_or_else(|| ApprovalRejection::Needed(Arc::clone(first)))?;
        check_length(reason, DETAIL_BYTES_MAX, "reason")?;
        // A team's administrator overrides only the groups of that team.
        if cx.team.is_some()
            && groups.iter().any(|name| before.group(name).is_none_or(|group| group.team.as_ref() != cx.team))
        {
            return Err(Rejection::OutsideTeam);
        }
        let team = cx.team.cloned().or_else(|| self.sole_owner(before, &groups));
        self.publish_skipped_approval(cx, reason, team.as_ref(), &groups, &before.other_teams(team.as_ref(), &groups));
        Ok(())
    }

    /// Returns the hashes of the uploaded files of which open requests would make versions.
    pub(super) fn requested_bodies(&self) -> BTreeSet<ConfigHash> {
        let edits = self.change_requests.values().flat_map(|request| &request.change).flat_map(|change| &change.edits);
        edits.filter_map(|edit| if let Edit::CreateVersion(create) = edit { Some(create.hash) } else { None }).collect()
    }

    /// Ends the requests that have expired or are outdated, as far as the entry has room. Returns their number.
    pub(super) fn close_lapsed_requests(&mut self, cx: &mut Context<'_>) -> u32 {
        let mut room = cx.rows_left();
        let fits = |(request, _): &(Arc<ChangeRequest>, Ending)| {
            // A request of very many teams must fit into an entry of its own.
            let rows = (1 + NOTICE_ROWS * (1 + request.other_teams.len())).min(ROWS_MAX / 2);
            room.checked_sub(rows).inspect(|rest| room = *rest).is_some()
        };
        let lapsed: Vec<_> = self.lapsed_requests(self.trusted_deadline_time(cx.fleet_time)).take_while(fits).collect();
        for (request, ending) in &lapsed {
            self.lapse(cx, request, *ending, OUTDATED);
        }
        u32::try_from(lapsed.len()).unwrap_or(u32::MAX)
    }

    /// Ends expired and outdated requests, and removes a request that has reached the end of its retention.
    pub(super) fn sweep_requests(&mut self, cx: &mut Context<'_>) -> Removal {
        let mut count = self.close_lapsed_requests(cx);
        // A row can be large, and the store removes the rows of an entry in one batch.
        if let Some(old) = self.request_past_retention(self.trusted_deadline_time(cx.fleet_time))
            && cx.rows_left() > 0
        {
            self.change_requests.remove(cx, &old);
            count += 1;
        }
        Removal { count, more: self.has_requests_to_sweep(cx.fleet_time) }
    }

    fn request_past_retention(&self, now: DeadlineTime) -> Option<ChangeRequestId> {
        self.change_requests
            .values()
            .next()
            .filter(|request| request.expires_at + REQUEST_KEPT_MS <= now)
            .map(|request| request.id)
    }

    fn lapsed_requests(&self, now: DeadlineTime) -> impl Iterator<Item = (Arc<ChangeRequest>, Ending)> {
        let undecided = self.change_requests.values().filter(|request| request.decision.is_none());
        undecided.filter_map(move |request| Some((Arc::clone(request), self.lapse_of(request, now)?)))
    }

    /// Returns the reason why the change of a request can no longer be approved.
    fn lapse_of(&self, request: &ChangeRequest, now: DeadlineTime) -> Option<Ending> {
        if request.expires_at <= now {
            return Some(Ending::Expired);
        }
        let digest = self.unfiltered().digest_of(&request.preconditions, request.team.as_ref());
        (digest != request.preconditions.digest).then_some(Ending::Outdated)
    }

    /// Ends a request that nobody has decided. `reason` is recorded if it is outdated.
    fn lapse(&mut self, cx: &mut Context<'_>, request: &ChangeRequest, ending: Ending, reason: &str) {
        let reason = if ending == Ending::Outdated { reason } else { "" };
        let comment = truncate_bytes(reason, DETAIL_BYTES_MAX).into();
        let decision = RequestDecision { ending, by: None, at: cx.wall_time, comment, rollouts: Vec::new() };
        self.announce_decision(cx, request, &decision);
        self.close(cx, request, decision);
    }

    fn announce_decision(&mut self, cx: &mut Context<'_>, request: &ChangeRequest, decision: &RequestDecision) {
        let kind = match decision.ending {
            Ending::Applied => NoticeKind::RequestApplied,
            Ending::Rejected => NoticeKind::RequestRejected,
            Ending::Withdrawn => NoticeKind::RequestWithdrawn,
            Ending::Outdated => NoticeKind::RequestOutdated,
            Ending::Expired => NoticeKind::RequestExpired,
        };
        self.announce_request(cx, kind, request, decision.by.as_ref(), &decision.comment);
    }

    fn close(&mut self, cx: &mut Context<'_>, request: &ChangeRequest, decision: RequestDecision) {
        let closed = ChangeRequest { change: None, decision: Some(decision), ..request.clone() };
        self.change_requests.put(cx, request.id, closed);
    }
}

/// Returns the groups of sorted approval reasons, each once.
fn groups_of(reasons: Vec<ApprovalReason>) -> Vec<Arc<str>> {
    let mut groups: Vec<_> = reasons.into_iter().map(|reason| reason.group).collect();
    groups.dedup();
    groups
}
