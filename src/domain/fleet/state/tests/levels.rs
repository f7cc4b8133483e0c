//! Tests an upgrade to the next feature level, which exists only for tests.

use serde::{Deserialize, Serialize};

use super::*;
use crate::outcome::Rejection;
use crate::proposal::{Command, Initialize, ProposerKind, PutPeer, SetFeatureLevel};
use crate::records::Peer;
use crate::state::{Context, Feature};

const BASE_LEVEL: u16 = Feature::Base.level();
const NEXT_LEVEL: u16 = Feature::TestOnly.level();

/// A proposal that the next version introduces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextFeature;

impl Command for NextFeature {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = ();

    fn apply(&self, _: &mut Fleet, _: &mut Context<'_>) -> Result<(), Rejection> {
        Ok(())
    }
}

/// Builds the proposal with which a starting node announces the highest level that it supports.
fn announce(node: u8, level: u16) -> Proposal {
    Proposal::PutPeer(PutPeer { peer: Peer { id: NodeId(node.into()), key: [node; 32], address: "a:1".into(), level } })
}

fn set_level(level: u16) -> Proposal {
    Proposal::SetFeatureLevel(SetFeatureLevel { level }).by_operator("".into())
}

/// Returns a fleet at this version's level, whose nodes 1 and 2 support the given levels.
fn cluster_supporting(levels: [u16; 2]) -> Log {
    let mut log = Log::default();
    log.outcome(Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() }));
    for (node, level) in (1..).zip(levels) {
        log.register(NodeId(u64::from(node)));
        assert_eq!(log.outcome(announce(node, level)), Outcome::Done);
    }
    log
}

#[test]
fn a_new_fleet_has_the_newest_level_of_its_first_node() {
    let initialized = |initialize: Initialize| {
        let mut log = Log::default();
        assert_eq!(log.outcome(Initialize { lineage: 5, ..initialize }.into()), Outcome::Done);
        log.fleet
    };
    assert_eq!(initialized(Initialize::default()).meta().feature_level, Feature::newest_level());
    let by_next_version = initialized(Initialize { feature_level: NEXT_LEVEL, ..Initialize::default() });
    assert_eq!(by_next_version.meta().feature_level, NEXT_LEVEL);
}

#[test]
fn a_fleet_supports_the_features_up_to_its_level() {
    let supported = |fleet: &Fleet| [Feature::Base, Feature::TestOnly].map(|feature| fleet.supports(feature));
    assert_eq!(supported(&Fleet::default()), [true, false]);
    let mut log = cluster_supporting([NEXT_LEVEL; 2]);
    assert_eq!(supported(&log.fleet), [true, false], "an operator has yet to raise the level");
    log.outcome(set_level(NEXT_LEVEL));
    assert_eq!(supported(&log.fleet), [true, true]);
}

/// The result of an entry must not depend on the program that applies it, so such a node checks before it proposes.
#[test]
fn a_node_without_peers_may_set_any_higher_level() {
    assert_eq!(cluster_supporting([NEXT_LEVEL, BASE_LEVEL]).fleet.level_of_members(), Some(BASE_LEVEL));
    let mut log = Log::with_node();
    assert_eq!(log.fleet.level_of_members(), None);
    assert_eq!(log.outcome(set_level(NEXT_LEVEL)), Outcome::Done);
}

#[test]
fn the_level_is_limited_by_the_oldest_node_and_never_decreases() {
    let too_high = Outcome::Rejected(Rejection::LevelTooHigh { level: NEXT_LEVEL, highest: BASE_LEVEL });
    let mut log = cluster_supporting([NEXT_LEVEL, BASE_LEVEL]);
    assert_eq!(log.outcome(set_level(NEXT_LEVEL)), too_high);
    log.outcome(announce(2, NEXT_LEVEL));
    for audit_records in [1, 0] {
        let applied = log.apply(set_level(NEXT_LEVEL));
        assert_eq!((applied.outcome, applied.puts.len()), (Outcome::Done, audit_records));
    }
    let too_low = Rejection::LevelTooLow { level: BASE_LEVEL, current: NEXT_LEVEL };
    assert_eq!(log.outcome(set_level(BASE_LEVEL)), Outcome::Rejected(too_low));
}

#[test]
fn a_node_can_return_to_the_older_version_until_the_level_is_raised() {
    let mut log = cluster_supporting([NEXT_LEVEL; 2]);
    assert_eq!(log.clone().outcome(announce(2, BASE_LEVEL)), Outcome::Done);
    log.outcome(set_level(NEXT_LEVEL));
    let too_low = Rejection::LevelTooLow { level: BASE_LEVEL, current: NEXT_LEVEL };
    assert_eq!(log.outcome(announce(2, BASE_LEVEL)), Outcome::Rejected(too_low));
}

#[test]
fn a_new_proposal_is_refused_until_the_level_is_raised() {
    Fleet::default().check_level(&Proposal::Initialize(Initialize { lineage: 5, ..Initialize::default() })).unwrap();
    let bare = Proposal::NextFeature(NextFeature);
    for proposal in [bare.clone().by_operator("".into()), bare.clone().under_lease("a".into(), Fence(1)), bare] {
        let mut log = cluster_supporting([NEXT_LEVEL; 2]);
        let refusal = log.fleet.check_level(&proposal).unwrap_err().to_string();
        assert!(refusal.contains("finalize-upgrade"), "{refusal}");
        log.outcome(set_level(NEXT_LEVEL));
        log.fleet.check_level(&proposal).unwrap();
    }
}
