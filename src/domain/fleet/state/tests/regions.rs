//! Tests the invitations, names and rosters of regions.
//!
//! A *region* is another Ampora cluster. Its *roster* lists the keys and addresses of its nodes.

use ampora_time::{DeadlineTime, FleetTime, WallTime};

use super::model::CheckedLog;
use super::*;
use crate::outcome::{RegionRejection, Rejection};
use crate::proposal::{ChangeRegion, Initialize, ProposerKind, RegionStep};
use crate::records::{Grant, Invitation, Region, Regions, Roster};
use crate::state::Restore;

const EXPIRES_MS: u64 = 1_000;

fn roster(lineage: u128, index: u64, key: u8) -> Roster {
    Roster { lineage, index, keys: vec![[key; 32]], addresses: Vec::new() }
}

pub(super) fn invite(token: u8) -> RegionStep {
    RegionStep::Invite(Invitation {
        hash: [token; 32],
        expires_at: DeadlineTime::from_ms(EXPIRES_MS),
        grant: Grant::Read,
        selector: None,
        max_affected: None,
        roster: None,
        rollouts: [].into(),
    })
}

/// Returns the step in which the cluster with this `lineage` and node `key` accepts the invitation with `token`.
fn accept(token: u8, lineage: u128, key: u8) -> RegionStep {
    RegionStep::Accept([token; 32], roster(lineage, 10, key))
}

fn add(lineage: u128) -> RegionStep {
    RegionStep::Add(Region { grant: Grant::Read, roster: roster(lineage, 10, 1) })
}

/// The local cluster, which is identified by the lineage 1. The invariants are checked after each entry.
struct Cluster {
    log: CheckedLog,
    own_name: &'static str,
    fleet_time: FleetTime,
}

impl Cluster {
    fn new() -> Self {
        let mut log = CheckedLog::default();
        log.apply(&stamped(
            FleetTime::ZERO,
            None,
            Proposal::Initialize(Initialize { lineage: 1, ..Initialize::default() }),
        ));
        Self { log, own_name: "eu", fleet_time: FleetTime::ZERO }
    }

    /// Applies `step` to the region called `name`.
    fn change(&mut self, name: &str, step: RegionStep) -> Result<(), Rejection> {
        let change = ChangeRegion { name: name.into(), own_name: Some(self.own_name.into()), step };
        let mut proposal = Proposal::ChangeRegion(Box::new(change));
        if proposal.proposer() == ProposerKind::Operator {
            proposal = proposal.by_operator("".into());
        }
        let outcome = self.log.apply(&stamped(self.fleet_time, None, proposal)).outcome;
        if let Outcome::Rejected(rejection) = outcome { Err(rejection) } else { Ok(()) }
    }

    #[track_caller]
    fn assert_rejected(&mut self, name: &str, step: RegionStep, reason: RegionRejection) {
        assert_eq!(self.change(name, step), Err(reason.into()));
    }
}

#[test]
fn an_invitation_can_be_accepted_once_and_only_before_it_expires() {
    let mut eu = Cluster::new();
    for (name, token) in [("us", 1), ("us", 2), ("ap", 3)] {
        eu.change(name, invite(token)).unwrap();
    }
    eu.assert_rejected("us", accept(1, 2, 1), RegionRejection::UnknownInvitation("us".into()));
    eu.assert_rejected("us", accept(2, 1, 1), RegionRejection::OwnCluster);
    eu.change("us", accept(2, 2, 1)).unwrap();
    eu.change("us", accept(2, 2, 1)).unwrap();
    eu.assert_rejected("us", accept(2, 3, 1), RegionRejection::InvitationUsed);
    eu.assert_rejected("us", accept(2, 2, 9), RegionRejection::InvitationUsed);
    eu.assert_rejected("us", invite(4), RegionRejection::NameTaken("us".into()));
    eu.fleet_time = FleetTime::from_ms(EXPIRES_MS);
    eu.assert_rejected("ap", accept(3, 3, 1), RegionRejection::InvitationExpired);
}

#[test]
fn names_are_unique_and_fixed_while_a_link_exists() {
    let mut eu = Cluster::new();
    eu.assert_rejected("eu", invite(1), RegionRejection::SameName("eu".into()));
    eu.change("us", add(2)).unwrap();
    eu.assert_rejected("us", add(3), RegionRejection::NameTaken("us".into()));
    eu.assert_rejected("ap", add(2), RegionRejection::NameTaken("us".into()));
    eu.own_name = "other";
    eu.assert_rejected("ap", add(3), RegionRejection::OtherName { name: "eu".into(), wanted: "other".into() });
    eu.own_name = "eu";
    eu.change("us", RegionStep::Remove).unwrap();
    assert_eq!(**eu.log.fleet.regions(), Regions::default());
    for n in 0..=Regions::MAX {
        assert_eq!(eu.change(&n.to_string(), invite(1)).is_ok(), n < Regions::MAX);
    }
}

#[test]
fn a_name_means_the_same_cluster_in_both_directions() {
    let mut eu = Cluster::new();
    eu.change("us", add(2)).unwrap();
    eu.change("us", invite(1)).unwrap();
    eu.assert_rejected("us", accept(1, 3, 1), RegionRejection::NameTaken("us".into()));
    eu.change("us", accept(1, 2, 1)).unwrap();
    eu.change("us", RegionStep::Remove).unwrap();
    eu.assert_rejected("us", add(3), RegionRejection::NameTaken("us".into()));
}

#[test]
fn only_a_later_roster_of_the_same_cluster_replaces_the_keys() {
    let mut eu = Cluster::new();
    eu.change("us", add(2)).unwrap();
    for (reported, expected_key) in [(roster(2, 9, 2), 1), (roster(3, 11, 2), 1), (roster(2, 11, 2), 2)] {
        eu.change("us", RegionStep::UpdateRegion(reported)).unwrap();
        assert_eq!(eu.log.fleet.regions().added["us"].roster.keys, [[expected_key; 32]]);
    }
    let empty = Roster { keys: Vec::new(), ..roster(2, 12, 0) };
    let invalid = Rejection::TooLarge("keys and addresses of a cluster".into());
    assert_eq!(eu.change("us", RegionStep::UpdateRegion(empty)), Err(invalid));
}

#[test]
fn a_restore_ends_invitations() {
    let mut eu = Cluster::new();
    eu.change("us", invite(1)).unwrap();
    eu.change("us", add(2)).unwrap();
    let mut fleet = eu.log.fleet;
    fleet.restore(&Restore {
        lineage: 9,
        index: 3,
        wall_time: WallTime::ZERO,
        backup_at: WallTime::ZERO,
        node: NODE,
        source: "".into(),
    });
    assert_eq!((fleet.regions().added.len(), fleet.regions().invitations.len()), (1, 0));
}
