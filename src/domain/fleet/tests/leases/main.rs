//! Simulates leases on five nodes with drifting and jumping clocks, suspends, network failures and changes of leader.
//!
//! The simulation uses the production `Fleet`, `Stamper` and `LeaseClock`, and is determined by a seed. `Violation`
//! lists the invariants. To prove that the simulation detects violations, each safety rule is disabled in one test,
//! which must then find a violation within a given number of seeds.
#![allow(clippy::unwrap_used, reason = "a panic shows where a test failed")]

mod clocks;
mod leader;
mod nodes;
mod world;

use std::collections::BTreeMap;

use world::{DisabledRule, Violation, World};

/// The maximum rate error of clocks, in ppm. The safety margin of a lease covers an error of this size.
const DRIFT_PPM: u64 = 50_000;

/// Runs one simulation per seed. Returns how often each invariant was violated in total.
fn run_seeds(seeds: std::ops::Range<u64>, drift_ppm: u64, disabled_rule: DisabledRule) -> BTreeMap<Violation, usize> {
    let mut totals = BTreeMap::new();
    for seed in seeds {
        for (violation, count) in World::new(seed, drift_ppm, disabled_rule).run() {
            *totals.entry(violation).or_default() += count;
        }
    }
    totals
}

/// Checks that disabling a rule causes this violation within the given number of seeds.
fn assert_detected(violation: Violation, seed_count: u64, disabled_rule: DisabledRule) {
    for seed in 0..seed_count {
        if World::new(seed, DRIFT_PPM, disabled_rule).run().contains_key(&violation) {
            return;
        }
    }
    panic!("without {disabled_rule:?}, there is no {violation:?} in {seed_count} seeds");
}

#[test]
fn there_are_no_violations_while_clock_rates_are_within_the_bound() {
    let violations = run_seeds(0..200, DRIFT_PPM, DisabledRule::Nothing);
    assert_eq!(violations, BTreeMap::new());
}

#[test]
fn writes_are_fenced_regardless_of_clocks() {
    let mut violations = run_seeds(1_000..1_040, 500_000, DisabledRule::HolderBootTime);
    let two_owners = violations.remove(&Violation::TwoOwners).unwrap_or_default();
    assert!(two_owners > 0, "clocks outside the bound cause two owners");
    for kind in [Violation::StaleWrite, Violation::ReplicasDiffer] {
        assert_eq!(violations.get(&kind), None, "{kind:?}");
    }
}

#[test]
fn fleet_time_from_the_wall_clock_is_detected() {
    assert_detected(Violation::DeadWhileValid, 20, DisabledRule::LeaderBootTime);
    assert_detected(Violation::InvalidFleetTime, 20, DisabledRule::LeaderBootTime);
}

#[test]
fn a_missing_rebase_after_a_stall_is_detected() {
    assert_detected(Violation::DeadWhileValid, 40, DisabledRule::Rebase);
    assert_detected(Violation::InvalidFleetTime, 40, DisabledRule::Rebase);
}

#[test]
fn a_lease_used_for_its_full_ttl_is_detected() {
    assert_detected(Violation::DeadWhileValid, 120, DisabledRule::Margin);
}

#[test]
fn a_lease_counted_from_the_response_is_detected() {
    assert_detected(Violation::DeadWhileValid, 80, DisabledRule::CountFromRequest);
}

#[test]
fn a_clock_that_stops_during_suspend_is_detected() {
    assert_detected(Violation::TwoOwners, 20, DisabledRule::HolderBootTime);
}

#[test]
fn a_missing_check_of_fences_is_detected() {
    assert_detected(Violation::StaleWrite, 20, DisabledRule::Fences);
}
