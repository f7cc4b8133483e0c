//! `DecideRequest`: approves, rejects or withdraws a change request.

use std::sync::Arc;

use ampora_ids::{ChangeRequestId, RolloutId};
use serde::{Deserialize, Serialize};

use super::OUTDATED;
use crate::outcome::{ApprovalRejection, Rejection};
use crate::proposal::{Change, Command, ProposerKind};
use crate::records::{AuditAction, ChangeRequest, Ending, PersonName, RequestDecision};
use crate::state::Fleet;
use crate::state::context::{Context, check_length};
use crate::state::limits::DETAIL_BYTES_MAX;

/// Ends a change request. If the request turns out to be outdated or expired, it gets that ending instead. The output
/// is the ending that was recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideRequest {
    pub id: ChangeRequestId,
    /// The answer. The proposer checks the role that it needs.
    pub answer: Answer,
    /// The operator's comment, at most 512 bytes.
    pub comment: Arc<str>,
}

/// An operator's answer to a change request. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// This person, who must not be the requester, lets the change take effect.
    Approve(PersonName),
    /// The change must not take effect. Until the request expires, repeating the change opens no other.
    Reject,
    /// The request is no longer wanted. It may have been rejected.
    Withdraw,
}

impl Answer {
    /// Returns the ending that this answer gives a request.
    pub fn ending(&self) -> Ending {
        match self {
            Self::Approve(_) => Ending::Applied,
            Self::Reject => Ending::Rejected,
            Self::Withdraw => Ending::Withdrawn,
        }
    }
}

impl Command for DecideRequest {
    const PROPOSER: ProposerKind = ProposerKind::Operator;
    type Output = Ending;

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Ending, Rejection> {
        let Self { id, answer, comment } = self;
        check_length(comment, DETAIL_BYTES_MAX, "comment")?;
        let request = fleet.change_request(*id).cloned().ok_or(ApprovalRejection::UnknownRequest(*id))?;
        match (answer, request.decision.as_ref().map(|decision| decision.ending)) {
            (Answer::Withdraw, Some(Ending::Rejected)) => {}
            (_, Some(_)) => return Err(ApprovalRejection::Closed(*id).into()),
            (Answer::Approve(person), None) if request.requester.person.as_ref() == Some(person) => {
                return Err(ApprovalRejection::OwnChange.into());
            }
            (_, None) => {
                if let Some(ending) = fleet.lapse_of(&request, fleet.trusted_deadline_time(cx.fleet_time)) {
                    fleet.lapse(cx, &request, ending, OUTDATED);
                    return Ok(ending);
                }
                if request.expires_at <= cx.deadline_time {
                    // The request stays undecided, because a corrected clock would open it again.
                    return Ok(Ending::Expired);
                }
            }
        }
        if matches!(answer, Answer::Approve(_)) {
            fleet.check_approver(&request, cx.team)?;
        }
        let (action, change) = match answer {
            Answer::Approve(_) => (AuditAction::ChangeRequestApprove, request.change.as_ref()),
            Answer::Reject => (AuditAction::ChangeRequestReject, None),
            Answer::Withdraw => (AuditAction::ChangeRequestWithdraw, None),
        };
        let mut copy = fleet.clone();
        let mut copy_cx = cx.clone();
        copy.audit_request(&mut copy_cx, action, &request, comment);
        let by = Some(Arc::clone(cx.actor));
        let comment = Arc::clone(comment);
        let decision = RequestDecision { ending: answer.ending(), by, at: cx.wall_time, comment, rollouts: Vec::new() };
        // Announce the approval first, so that its notice precedes those of the rollouts that it starts.
        copy.announce_decision(&mut copy_cx, &request, &decision);
        let started = change.map(|change| copy.make_requested_change(&mut copy_cx, &request, change));
        let rollouts = match started.transpose() {
            Ok(rollouts) => rollouts.unwrap_or_default(),
            Err(rejection) => {
                fleet.lapse(cx, &request, Ending::Outdated, &format!("the change is no longer possible: {rejection}"));
                return Ok(Ending::Outdated);
            }
        };
        *fleet = copy;
        *cx = copy_cx;
        fleet.close(cx, &request, RequestDecision { rollouts, ..decision });
        fleet.close_lapsed_requests(cx);
        Ok(answer.ending())
    }
}

impl Fleet {
    /// Makes a change in the name of its requester, and returns the rollouts that start.
    fn make_requested_change(
        &mut self,
        cx: &mut Context<'_>,
        request: &ChangeRequest,
        change: &Change,
    ) -> Result<Vec<RolloutId>, Rejection> {
        let team = request.requester.team.as_ref();
        if let Some(team) = team {
            self.check_team_access(team, &change.clone().into())?;
        }
        let mut acting = cx.on_behalf_of(&request.requester.actor, team);
        let (after, _) = self.try_change(&mut acting, change)?;
        // The approver has not seen a group that has begun to demand approval, or that an agent has entered, since the
        // request was made.
        if let Some(unseen) =
            after.approval_reasons(self, change).into_iter().find(|reason| !request.groups.contains(&reason.group))
        {
            return Err(ApprovalRejection::Needed(unseen.group).into());
        }
        let mut started = after.changed_rollouts(self);
        started.retain(|id| self.rollout(*id).is_none());
        cx.take_over(acting);
        *self = after;
        Ok(started)
    }
}
