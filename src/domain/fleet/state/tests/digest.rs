//! Tests the digest, a hash of the whole replicated state that nodes compare to detect divergence.

use proptest::prelude::*;
use proptest::test_runner::Config;

use super::generate::entry;
use super::model::aim;
use super::*;

fn reloaded(fleet: &Fleet) -> Fleet {
    Fleet::load(fleet.rows()).unwrap()
}

proptest! {
    #![proptest_config(Config { cases: 60, failure_persistence: None, ..Config::default() })]

    /// Two nodes that apply the same log agree at every index, even if one was loaded from rows in between. Fleets
    /// with different content have different digests.
    #[test]
    fn digests_are_equal_if_and_only_if_the_fleets_are_equal(
        entries in prop::collection::vec(entry(), 1..60),
        reload_at in 0..60_usize,
    ) {
        let (mut log, mut other) = (Log::default(), Log::default());
        for (position, mut entry) in entries.into_iter().enumerate() {
            aim(&mut entry, &log.fleet);
            if position == reload_at {
                other.fleet = reloaded(&other.fleet);
            }
            let before = log.fleet.clone();
            log.apply_entry(entry.clone());
            other.apply_entry(entry);
            prop_assert_eq!(log.fleet.compute_digest(), other.fleet.compute_digest());
            let is_unchanged = before == log.fleet;
            prop_assert_eq!(before.compute_digest() == log.fleet.compute_digest(), is_unchanged);
        }
    }
}

#[test]
fn swapped_values_change_the_digest() {
    let digest = |names: [&str; 2]| {
        let mut log = Log::with_node();
        for (n, name) in (1..).zip(names) {
            log.add_version(name, n);
        }
        log.fleet.compute_digest()
    };
    assert_ne!(digest(["a", "b"]), digest(["b", "a"]));
    assert_eq!(digest(["a", "b"]), digest(["a", "b"]));
}
