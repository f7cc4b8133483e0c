//! Sample proposals and rows of teams.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{DeleteTeam, Proposal, PutTeam};
use ampora_fleet::records::{IdempotencyRow, Team};
use ampora_fleet::rows::Row;
use ampora_time::{FleetTime, WallTime};

pub(crate) fn proposals() -> [Proposal; 2] {
    [
        PutTeam { name: "pay".into(), description: Some("Payments".into()) }.into(),
        DeleteTeam { name: "pay".into() }.into(),
    ]
}

pub(crate) fn rows() -> Vec<Row> {
    let (created_at, created_by) = (WallTime::from_ms(1), "admin".into());
    let team = Team {
        name: "pay".into(),
        description: "Payments".into(),
        created_index: 2,
        created_at,
        created_by,
        audit_after: 4,
    };
    let rejections = [
        Rejection::UnknownTeam("pay".into()),
        Rejection::TeamInUse("pay".into(), "agents".into()),
        Rejection::NameTaken("edge".into()),
        Rejection::OutsideTeam,
        Rejection::TeamRemains("pay".into()),
        Rejection::TeamIsFixed("edge".into()),
        Rejection::GroupHasTeam("edge".into()),
        Rejection::TeamNotNamed("edge".into(), "pay".into()),
    ];
    let rejections = rejections.map(|rejection| {
        let outcome = Outcome::Rejected(rejection);
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [1; 32], outcome, index: 2, at: FleetTime::from_ms(3) }))
    });
    [Row::Team(team.into())].into_iter().chain(rejections).collect()
}
