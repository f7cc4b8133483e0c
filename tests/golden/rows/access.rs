//! Sample rows for access control, and idempotency rows with the outcomes of access-control requests.

use std::sync::Arc;

use ampora_fleet::outcome::{EnrollmentRefusal, OpOutcome, Outcome, Rejection};
use ampora_fleet::records::*;
use ampora_fleet::rows::Row;
use ampora_time::{DeadlineTime, FleetTime, WallTime};

use crate::people;
use crate::proposals::{enrollment_token, token, uid};

pub(crate) const BROWSER_CHANGES: [BrowserChange; 4] = [
    BrowserChange::SignIn(BrowserSession { hash: [1; 32], expires_at: DeadlineTime::from_ms(2), parent: None }),
    BrowserChange::CreateLink(LoginLink {
        hash: [3; 32],
        expires_at: DeadlineTime::from_ms(4),
        session_expires_at: DeadlineTime::from_ms(5),
        parent: Some([1; 32]),
    }),
    BrowserChange::RedeemLink { link: [6; 32], session: [7; 32] },
    BrowserChange::SignOut([8; 32]),
];

fn outcomes() -> Vec<Outcome> {
    let refusals = [
        EnrollmentRefusal::Revoked,
        EnrollmentRefusal::Foreign,
        EnrollmentRefusal::Expired,
        EnrollmentRefusal::Spent,
        EnrollmentRefusal::TokenLimit,
        EnrollmentRefusal::AgentLimit,
    ];
    vec![
        Outcome::Token(Arc::new(token(Role::Operator))),
        Outcome::EnrollmentToken(Arc::new(enrollment_token())),
        Outcome::Batch(refusals.map(OpOutcome::NotEnrolled).to_vec()),
        Outcome::Rejected(Rejection::UnknownToken("id".into())),
        Outcome::Rejected(Rejection::TokenExists("id".into())),
        Outcome::Rejected(Rejection::LastAdminToken),
        Outcome::Rejected(Rejection::UnknownRoleBinding("ci".into())),
        Outcome::Rejected(Rejection::UnknownPerson("id".into())),
        Outcome::Rejected(Rejection::PersonNameTaken("ada".into())),
    ]
}

pub(super) fn rows() -> Vec<Row> {
    let outcome_rows = outcomes().into_iter().map(|outcome| {
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    let mut rows: Vec<_> = outcome_rows.collect();
    rows.push(Row::EnrollmentToken(Arc::new(enrollment_token())));
    rows.push(Row::Enrollment(Arc::new(Enrollment {
        agent: uid(1),
        token: Some("id".into()),
        labels: vec![("env".into(), "prod".into())],
        enrolled_at: WallTime::from_ms(7),
    })));
    let sessions = BROWSER_CHANGES[..2].iter().try_fold(BrowserSessions::default(), |sessions, change| {
        sessions.with_change(*change, DeadlineTime::from_ms(0))
    });
    rows.extend(sessions.map(Arc::new).map(Row::BrowserSessions));
    rows.extend([Row::RoleBinding(Arc::new(people::binding())), Row::Person(Arc::new(people::person()))]);
    rows
}
