//! Sample proposals and rows of change requests.

use std::sync::Arc;

use ampora_fleet::outcome::{ApprovalRejection, EnrollmentRefusal, OpOutcome, Outcome};
use ampora_fleet::proposal::{Answer, DecideRequest, Edit, Proposal, RequestChange, Retention, SetLabels};
use ampora_fleet::records::{
    ChangeRequest, ChangeSummary, Ending, IdempotencyRow, Membership, PersonName, Preconditions, RequestDecision,
    Requester, Subject,
};
use ampora_fleet::rows::Row;
use ampora_ids::{ChangeRequestId, InstanceUid, RolloutId};
use ampora_time::{DeadlineTime, FleetTime, WallTime};

const ID: ChangeRequestId = ChangeRequestId(300);

fn summary() -> ChangeSummary {
    ChangeSummary { fingerprint: [1; 32], title: "title".into(), comment: "why".into(), description: "{}".into() }
}

pub(crate) fn subject() -> Subject {
    let (request, actor) = (Some((ID, "title".into())), Some("mara".into()));
    Subject::Approval {
        request,
        groups: vec!["edge".into()],
        omitted_count: 2,
        actor,
        comment: "why".into(),
        is_excerpt: true,
    }
}

pub(crate) fn proposals() -> Vec<Proposal> {
    let (change, person) = (Edit::PauseAll.into(), PersonName::parse("mara"));
    let request = RequestChange { change, summary: summary(), person, token: "5eb1".into() };
    let answers = [Answer::Approve(PersonName::parse("jonas").unwrap()), Answer::Reject, Answer::Withdraw];
    let decisions = answers.map(|answer| DecideRequest { id: ID, answer, comment: "why".into() }.into());
    [request.into(), Retention::ChangeRequests.into()].into_iter().chain(decisions).collect()
}

pub(crate) fn rows() -> Vec<Row> {
    let (team, at) = (Some(Arc::from("pay")), WallTime::from_ms(2));
    let (by, comment, rollouts) = (Some("jonas".into()), "fine".into(), vec![RolloutId(301)]);
    let request = ChangeRequest {
        id: ID,
        team: team.clone(),
        requester: Requester {
            actor: "mara".into(),
            team: team.clone(),
            person: PersonName::parse("mara"),
            token: "5eb1".into(),
        },
        summary: summary(),
        groups: vec!["edge".into()],
        other_teams: [("web".into(), vec!["edge".into()])].into(),
        needs_admin: true,
        change: Some(Edit::PauseAll.into()),
        preconditions: Preconditions {
            groups: vec!["edge".into()],
            configurations: vec!["conf".into()],
            secrets: vec![(team, "key".into())],
            agents: vec![SetLabels { agent: InstanceUid::from_u128(3), labels: vec![("a".into(), "b".into())] }],
            alters_membership: true,
            digest: [4; 32],
            memberships: vec![Membership {
                selector: super::proposals::selector(),
                team: Some("pay".into()),
                admitted_teams: vec!["web".into()],
            }],
        },
        requested_at: at,
        expires_at: DeadlineTime::from_ms(5),
        decision: Some(RequestDecision { ending: Ending::Applied, by, at, comment, rollouts }),
    };
    let rejections = [
        ApprovalRejection::Needed("edge".into()),
        ApprovalRejection::LabelsProtected("edge".into()),
        ApprovalRejection::UnknownRequest(ID),
        ApprovalRejection::Closed(ID),
        ApprovalRejection::OwnChange,
        ApprovalRejection::OtherOwner,
    ];
    let endings = [Ending::Applied, Ending::Rejected, Ending::Withdrawn, Ending::Outdated, Ending::Expired];
    let others =
        [Outcome::Requested(ID), Outcome::Batch(vec![OpOutcome::NotEnrolled(EnrollmentRefusal::NeedsApproval)])];
    let rejections = rejections.map(|rejection| Outcome::Rejected(rejection.into()));
    let outcomes = rejections.into_iter().chain(endings.map(Outcome::Decided)).chain(others).map(|outcome| {
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    [Row::ChangeRequest(request.into())].into_iter().chain(outcomes).collect()
}
