//! Tests that a group can always render the versions that it offers or could revert to.
//!
//! Rendering replaces the variables in the files of a version with the values of the group.

use ampora_time::FleetTime;
use proptest::prelude::*;

use super::model::CheckedLog;
use super::*;
use crate::fleet::limits::VARIABLES_BYTES_MAX;
use crate::outcome::Rejection;
use crate::proposal::{DeleteGroup, LiftQuarantine, MoveRollout, PutRolloutRules, Rendered, RevertGroup, RolloutMove};
use crate::records::{ConfigReport, ConfigStatus, Pace, RolloutRules, Synopsis, Variables};

fn values(value: u8) -> Variables {
    Variables::from([("site".into(), value.to_string().into())])
}

/// Builds the change that assigns `version` and sets the variable `site` to `value`.
///
/// The hash of the version is its number. The hash of its rendering is `10 * value + version`, so the two are equal if
/// `value` is 0.
fn assignment(version: u8, value: u8, pace: Pace) -> (PutGroup, Box<Rendered>) {
    let group = PutGroup {
        name: "prod".into(),
        revision: None,
        selector: Some(selector("*")),
        priority: None,
        assign: Assign::Version { configuration: "edge".into(), version: Some(version.into()) },
        pace: Some(pace),
        rendered: None,
    };
    let rendered = Rendered {
        values: values(value),
        sets_values: true,
        hashes: Some((hash(version), hash(10 * value + version))),
    };
    (group, Box::new(rendered))
}

#[test]
fn a_rendering_of_outdated_inputs_is_rejected() {
    let mut log = Log::default();
    log.add_version("edge", 1);
    let mut put_with = |change: fn(&mut Rendered)| {
        let (group, mut rendered) = assignment(1, 1, Pace::AllAtOnce);
        change(&mut rendered);
        log.outcome(Proposal::PutGroup(PutGroup { rendered: Some(rendered), ..group }))
    };
    let outdated = Outcome::Rejected(Rejection::RenderingOutdated("prod".into()));
    assert_eq!(put_with(|input| input.hashes = None), outdated);
    assert_eq!(put_with(|input| input.hashes = Some((hash(2), hash(12)))), outdated);
    assert_eq!(put_with(|input| input.sets_values = false), outdated);
    assert!(matches!(put_with(|_| ()), Outcome::Group { .. }));
    assert!(matches!(put_with(|input| input.sets_values = false), Outcome::Group { .. }));
    let large = put_with(|input| input.values = [("a".into(), "x".repeat(VARIABLES_BYTES_MAX).into())].into());
    assert!(matches!(large, Outcome::Rejected(Rejection::TooLarge(_))));
}

#[test]
fn the_outcome_of_a_change_holds_no_variables() {
    let mut log = Log::default();
    log.add_version("edge", 1);
    let (group, rendered) = assignment(1, 1, Pace::AllAtOnce);
    let outcome = log.outcome(Proposal::PutGroup(PutGroup { rendered: Some(rendered), ..group }));
    let Outcome::Group { group, .. } = outcome else { panic!("{outcome:?}") };
    assert!(group.variables.is_empty() && group.renderings.is_empty(), "{group:?}");
    assert_eq!(*log.fleet.variables("prod"), values(1));
}

/// Returns a log with one node, one agent and two versions. A single failure quarantines a version.
fn log_with_two_versions() -> CheckedLog {
    let text: Arc<str> = "edge".into();
    let rules = RolloutRules { quarantine_failures: 1, confirm_timeout_ms: u64::MAX };
    let mut proposals = vec![
        Proposal::RegisterNode(RegisterNode {
            node: NODE,
            name: text.clone(),
            version: text.clone(),
            opamp_address: text.clone(),
            admin_address: text.clone(),
        }),
        Proposal::PutRolloutRules(PutRolloutRules { rules }),
        batch(NODE, Epoch(1), 1, vec![claim_described(0, env_update("a"))]),
    ];
    for hash in [1, 2].map(hash) {
        let bytes = vec![1].into();
        proposals.push(Proposal::StageBody(StageBody { hash, part: 0, parts: 1, bytes }));
        proposals.push(Proposal::CreateVersion(CreateVersion {
            configuration: text.clone(),
            hash,
            files: Vec::new(),
            synopsis: Synopsis::default(),
            comment: text.clone(),
            after: None,
        }));
    }
    let mut checked = CheckedLog::default();
    for proposal in proposals {
        checked.apply(&stamped(FleetTime::ZERO, None, proposal));
    }
    checked
}

/// Returns the proposal that the randomly chosen `kind` selects, or `None` if the current state does not allow it.
fn proposal_for_step(fleet: &Fleet, batch_count: &mut u64, (kind, version, value): (u8, u8, u8)) -> Option<Proposal> {
    let (name, revision) = ("prod".into(), None);
    let pace = if kind < 2 { Pace::SlowStart } else { Pace::AllAtOnce };
    let (group, rendered) = assignment(version, value, pace);
    let proposal = match kind {
        0..4 => Proposal::PutGroup(PutGroup { rendered: Some(rendered), ..group }),
        4 => Proposal::PutGroup(PutGroup { assign: Assign::Keep, priority: Some(value.into()), ..group }),
        5 => Proposal::PutGroup(PutGroup { assign: Assign::Nothing, ..group }),
        6 => Proposal::RevertGroup(RevertGroup { name, revision }),
        7 => Proposal::LiftQuarantine(LiftQuarantine { name, revision }),
        8 => Proposal::DeleteGroup(DeleteGroup { name, revision }),
        9 => {
            let (seen, to) = (fleet.rollout("prod")?.revision, RolloutMove::Settle);
            return Some(Proposal::MoveRollout(MoveRollout { group: name, seen, to }));
        }
        _ => {
            let config = Some(ConfigReport {
                hash: fleet.group("prod")?.assigned()?.hash.0.to_vec(),
                status: ConfigStatus::Failed,
                error: name,
            });
            let update = AgentUpdate { config, ..AgentUpdate::default() };
            *batch_count += 1;
            return Some(batch(NODE, Epoch(1), *batch_count, vec![report(0, update)]));
        }
    };
    Some(proposal.by_operator("".into()))
}

#[test]
fn any_order_of_changes_keeps_the_needed_renderings() {
    let steps = prop::collection::vec((0..11_u8, 1..3_u8, 0..4_u8), 1..30);
    let result = prop::test_runner::TestRunner::deterministic().run(&steps, |steps| {
        let (mut checked, mut batch_count) = (log_with_two_versions(), 1);
        for step in steps {
            let Some(proposal) = proposal_for_step(&checked.fleet, &mut batch_count, step) else {
                continue;
            };
            checked.apply(&stamped(FleetTime::ZERO, None, proposal));
            let fleet = &checked.fleet;
            let Some(group) = fleet.group("prod") else {
                continue;
            };
            // At most the next, the settled and the previous version need a rendering.
            prop_assert!(group.renderings.len() <= 3);
            let previous = fleet.rollout("prod").and_then(|rollout| rollout.previous.as_ref());
            let settled = group.assignment.as_ref().and_then(|assigned| assigned.settled.as_ref());
            for version in [group.assigned(), settled, previous].into_iter().flatten() {
                // The tens digit of the hash is the value with which the version was rendered.
                let expected = Some(version.hash.0[0] / 10).filter(|value| *value > 0).map(values);
                let found = fleet.renderings(version.hash).next().map(|found| &found.values);
                prop_assert_eq!(found, expected.as_ref());
                if found.is_some() && Some(version) == group.assigned() {
                    prop_assert_eq!(found, Some(fleet.variables("prod")));
                }
            }
        }
        Ok(())
    });
    assert_eq!(result, Ok(()));
}
