//! Simulates leases on five nodes with drifting and jumping clocks, suspends, network failures and changes of leader.
//!
//! The simulation uses the production `Fleet`, `Stamper` and `LeaseClock`, and is determined by a seed. `Violation`
//! lists the invariants. To prove that the simulation detects violations, each safety rule is disabled once, and must
//! then cause a violation within a given number of seeds.

mod clocks;
mod leader;
mod nodes;
mod world;

use std::collections::BTreeMap;

use world::{DisabledRule, Violation, World};

/// The maximum rate error of clocks, in ppm. The margin of a lease allows for it.
const DRIFT_PPM: u64 = 50_000;

fn run(
    seeds: std::ops::Range<u64>,
    drift_ppm: u64,
    disabled_rule: DisabledRule,
) -> BTreeMap<Violation, usize> {
    let mut all = BTreeMap::new();
    for seed in seeds {
        for (broken, count) in World::new(seed, drift_ppm, disabled_rule).run() {
            *all.entry(broken).or_default() += count;
        }
    }
    all
}

/// Checks that disabling a rule causes this violation within the given number of seeds.
fn assert_detected(broken: Violation, within: u64, disabled_rule: DisabledRule) {
    for seed in 0..within {
        if World::new(seed, DRIFT_PPM, disabled_rule)
            .run()
            .contains_key(&broken)
        {
            return;
        }
    }
    panic!("without {disabled_rule:?}, there is no {broken:?} in {within} seeds");
}

#[test]
fn there_are_no_violations_while_clock_rates_are_within_the_bound() {
    let broken = run(0..200, DRIFT_PPM, DisabledRule::Nothing);
    assert_eq!(broken, BTreeMap::new());
}

#[test]
fn writes_are_fenced_regardless_of_clocks() {
    let mut broken = run(1_000..1_040, 500_000, DisabledRule::BootTime);
    let unsafe_clocks = broken.remove(&Violation::TwoAct).unwrap_or_default();
    assert!(
        unsafe_clocks > 0,
        "clocks outside the bound cause two owners"
    );
    for kind in [Violation::StaleWrite, Violation::ReplicasDiffer] {
        assert_eq!(broken.get(&kind), None, "{kind:?}");
    }
}

#[test]
fn fleet_time_from_the_wall_clock_is_detected() {
    assert_detected(Violation::DeadWhileValid, 20, DisabledRule::BootStamps);
    assert_detected(Violation::TimeRuns, 20, DisabledRule::BootStamps);
}

#[test]
fn a_missing_rebase_after_a_stall_is_detected() {
    assert_detected(Violation::DeadWhileValid, 40, DisabledRule::Rebase);
    assert_detected(Violation::TimeRuns, 40, DisabledRule::Rebase);
}

#[test]
fn a_lease_used_for_its_full_ttl_is_detected() {
    assert_detected(Violation::DeadWhileValid, 120, DisabledRule::Margin);
}

#[test]
fn a_lease_counted_from_the_response_is_detected() {
    assert_detected(Violation::DeadWhileValid, 80, DisabledRule::SentTime);
}

#[test]
fn a_clock_that_stops_during_suspend_is_detected() {
    assert_detected(Violation::TwoAct, 20, DisabledRule::BootTime);
}

#[test]
fn a_missing_check_of_fences_is_detected() {
    assert_detected(Violation::StaleWrite, 20, DisabledRule::Fences);
}
