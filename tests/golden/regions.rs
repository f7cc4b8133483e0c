//! Sample proposals and rows for regions, the other clusters that this cluster is connected to.

use std::sync::Arc;

use ampora_fleet::outcome::{Outcome, RegionRejection};
use ampora_fleet::proposal::{ChangeRegion, Proposal, RegionStep};
use ampora_fleet::records::IdempotencyRow;
use ampora_fleet::records::{Grant, Invitation, Region, Regions, Roster};
use ampora_fleet::rows::Row;
use ampora_ids::RolloutId;
use ampora_time::{DeadlineTime, FleetTime};

fn roster() -> Roster {
    Roster { lineage: u128::MAX - 1, index: 300, keys: vec![[1; 32], [2; 32]], addresses: vec!["eu:4322".into()] }
}

fn region() -> Region {
    Region { grant: Grant::Read, roster: roster() }
}

fn invitation(roster: Option<Roster>) -> Invitation {
    Invitation {
        hash: [3; 32],
        expires_at: DeadlineTime::from_ms(301),
        grant: Grant::Rollouts,
        selector: Some("env=dev".into()),
        max_affected: Some(302),
        rollouts: [RolloutId(304)].into(),
        roster,
    }
}

pub(crate) fn proposals() -> [Proposal; 8] {
    let steps = [
        RegionStep::Invite(invitation(None)),
        RegionStep::Accept([3; 32], roster()),
        RegionStep::Revoke,
        RegionStep::Add(region()),
        RegionStep::Remove,
        RegionStep::UpdateRegion(roster()),
        RegionStep::UpdateInvited(roster()),
        RegionStep::SendVersion("edge".into(), 303),
    ];
    steps.map(|step| {
        Proposal::ChangeRegion(Box::new(ChangeRegion { name: "eu".into(), own_name: Some("us".into()), step }))
    })
}

pub(crate) fn rows() -> Vec<Row> {
    let rejections = [
        RegionRejection::UnknownRegion("eu".into()),
        RegionRejection::UnknownInvitation("eu".into()),
        RegionRejection::NameTaken("eu".into()),
        RegionRejection::SameName("eu".into()),
        RegionRejection::OtherName { name: "eu".into(), wanted: "us".into() },
        RegionRejection::OwnCluster,
        RegionRejection::InvitationExpired,
        RegionRejection::InvitationUsed,
        RegionRejection::ForeignRollout(RolloutId(304)),
        RegionRejection::CannotOverrideGroupPlan(RolloutId(305)),
    ];
    let mut rows = vec![Row::Regions(Arc::new(Regions {
        name: Some("us".into()),
        added: [("eu".into(), region())].into(),
        invitations: [("ap".into(), invitation(Some(roster())))].into(),
    }))];
    rows.extend(rejections.map(|rejection| {
        let outcome = Outcome::Rejected(rejection.into());
        Row::Idempotency(Arc::new(IdempotencyRow { digest: [4; 32], outcome, index: 5, at: FleetTime::from_ms(6) }))
    }));
    rows
}
