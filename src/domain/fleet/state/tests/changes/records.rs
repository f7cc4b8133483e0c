//! Tests when the record of a rollout begins and ends, and how long it and the versions that it needs are kept.

use super::*;
use crate::state::limits::{ROLLOUT_KEPT_MS, ROLLOUTS_MAX, VERSIONS_KEPT};

#[test]
fn each_change_of_the_target_revision_starts_one_rollout() {
    let mut log = Log::settled();
    log.assign(1, PlanPreset::AllAtOnce);
    assert_eq!(log.states(), [], "the group already runs this revision");
    log.assign(2, PlanPreset::SlowStart);
    let first = log.newest();
    assert_eq!((first.id, &*first.group, &*first.started_by), (RolloutId(log.index), "g", "somebody"));
    assert_eq!((first.from.map(|from| from.version), first.to.version), (Some(1), 2));
    log.assign(3, PlanPreset::SlowStart);
    assert_eq!(log.states(), [RolloutState::Running, RolloutState::Replaced]);
    log.put(unassign()).unwrap();
    assert_eq!(log.newest().state, RolloutState::Cancelled);
    log.assign(2, PlanPreset::AllAtOnce);
    log.change(delete_group("g")).unwrap();
    assert_eq!(log.states(), [RolloutState::Cancelled, RolloutState::Cancelled, RolloutState::Replaced]);
}

#[test]
fn a_rollout_succeeds_only_after_it_has_settled() {
    let mut log = Log::offering();
    assert!(!log.step(Step::End));
    assert!(log.step(Step::Settle) && log.step(Step::End));
    assert_eq!(log.states(), [RolloutState::Succeeded]);
    assert_eq!(log.steer(RolloutCommand::RollBack), Err(Rejection::RolloutOver(log.newest().id)));
}

#[test]
fn a_rollback_that_strands_agents_has_failed() {
    for (stranded, expected) in [(0, RolloutState::RolledBack), (1, RolloutState::Failed)] {
        let mut log = Log::offering();
        log.step(STOP);
        log.count(RolloutCounts { stranded, ..RolloutCounts::default() });
        log.step(Step::End);
        assert_eq!(log.states(), [expected]);
        assert!(log.newest().reason.contains("3 agents failed"));
    }
}

#[test]
fn a_superseded_rollout_has_succeeded_if_it_settled_and_all_agents_confirmed() {
    for (plan_preset, confirmed, expected) in [
        (PlanPreset::AllAtOnce, 4, RolloutState::Succeeded),
        (PlanPreset::AllAtOnce, 3, RolloutState::Replaced),
        (PlanPreset::SlowStart, 4, RolloutState::Replaced),
    ] {
        let mut log = Log::settled();
        log.assign(2, plan_preset);
        log.count(RolloutCounts { agents: 4, confirmed, ..RolloutCounts::default() });
        log.assign(3, plan_preset);
        assert_eq!(log.states(), [RolloutState::Running, expected]);
    }
}

#[test]
fn old_or_excess_rollouts_are_removed() {
    let mut log = Log { is_checked: false, ..Log::settled() };
    log.assign(2, PlanPreset::AllAtOnce);
    log.assign(3, PlanPreset::AllAtOnce);
    log.fleet_time += ROLLOUT_KEPT_MS;
    log.assign(2, PlanPreset::AllAtOnce);
    assert_eq!(log.states().len(), 2, "the first ended long ago");
    for version in [3, 2].into_iter().cycle().take(ROLLOUTS_MAX) {
        log.outcome(Edit::PutGroup(put(version)).into()).check().unwrap();
    }
    assert_eq!(log.states().len(), ROLLOUTS_MAX);
    assert!(log.fleet.open_rollout("g").is_some());
}

#[test]
fn a_configuration_can_be_removed_unless_a_group_uses_it() {
    let mut log = Log::settled();
    let in_use = Rejection::ConfigurationInUse { configuration: "edge".into(), group: "g".into() };
    assert_eq!(log.delete_configuration("edge"), Err(in_use));
    log.put(unassign()).unwrap();
    log.delete_configuration("edge").unwrap();
    assert!(log.fleet.configuration("edge").is_none() && log.fleet.body(&hash(1)).is_none());
    assert_eq!(log.change(roll_back(None)), Err(Rejection::NothingToRollBack("g".into())));
    assert_eq!(log.add_version("edge", 1), 1);
}

#[test]
fn a_rollback_target_is_kept_until_its_rollout_ends() {
    for is_renamed in [false, true] {
        let mut log = Log { is_checked: false, ..Log::settled() };
        log.add_version("new", 200);
        let name = if is_renamed { "h" } else { "g" };
        let new = PutGroup {
            assign: Assign::version("new", None),
            plan_preset: Some(PlanPreset::AllAtOnce),
            ..create(name, "*", 0)
        };
        log.change(change_of([Edit::PutGroup(new), log.arrival(name, "g")])).unwrap();
        if is_renamed {
            log.change(delete_group("g")).unwrap();
        }
        for n in (4..).take(VERSIONS_KEPT) {
            log.add_version("edge", n);
        }
        assert_eq!(log.fleet.removable_versions(log.fleet.configuration("edge").unwrap()), [2, 3].into());
        assert!(matches!(log.delete_configuration("edge"), Err(Rejection::ConfigurationInUse { .. })));
        log.step(Step::End);
        log.delete_configuration("edge").unwrap();
    }
}
