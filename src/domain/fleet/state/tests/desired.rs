//! Tests which group an agent belongs to and which version it should run: priorities, names, groups without a version,
//! and rollouts in progress.

use proptest::prelude::*;

use super::*;
use crate::proposal::{ExpectedResourceVersion, Step};

fn group_and_version(log: &Log, n: u64) -> (Option<String>, Option<(String, u32)>) {
    let desired = log.fleet.desired(log.fleet.agent_record(uid(n)).unwrap());
    (
        desired.group.map(|group| group.name.to_string()),
        desired.version.map(|version| (version.configuration.to_string(), version.version)),
    )
}

fn assign_newest(name: &str) -> Assign {
    Assign::version(name, None)
}

#[test]
fn groups_are_matched_by_priority_then_by_name() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    log.add_version("edge", 1);
    log.add_version("edge", 2);
    log.add_version("core", 3);
    assert_eq!(group_and_version(&log, 1), (None, None));
    log.put_group("m", 0, "*", assign_newest("edge"));
    assert_eq!(group_and_version(&log, 1), (Some("m".into()), Some(("edge".into(), 2))));
    log.put_group("z", 1, "env=prod", assign_newest("core"));
    assert_eq!(group_and_version(&log, 1).0, Some("z".into()));
    log.put_group("a", 1, "env=prod", Assign::Nothing);
    assert_eq!(group_and_version(&log, 1), (Some("a".into()), None), "groups of lower priority do not apply");
    log.put_group("a", -1, "env=prod", Assign::Keep);
    assert_eq!(group_and_version(&log, 1), (Some("z".into()), Some(("core".into(), 1))));
    log.put_group("z", 1, "env=dev", Assign::Keep);
    assert_eq!(group_and_version(&log, 1).0, Some("m".into()));
    log.change(delete_group("m")).unwrap();
    assert_eq!(group_and_version(&log, 1), (Some("a".into()), None));
}

#[test]
fn at_equal_priority_a_group_with_conditions_wins_over_a_match_all_group() {
    let mut log = Log::with_node();
    log.add_agent(1, "prod");
    for match_all in ["*", "* || env=dev", "!!*", "*, *"] {
        log.put_group("a", 0, match_all, Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()), "{match_all}");
        log.put_group("prod", 0, "env=prod", Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("prod".into()), "{match_all}");
        log.put_group("a", 1, match_all, Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()), "the priority comes first");
        // Adding or removing conditions changes the rank of a group among those of equal priority.
        log.put_group("a", 0, "env!=dev", Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()), "ties are broken by name");
        log.put_group("prod", 0, "*", Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()));
        log.change(delete_group("a")).unwrap();
        assert_eq!(group_and_version(&log, 1).0, Some("prod".into()));
    }
    let loaded = Fleet::load(log.fleet.rows()).unwrap();
    assert_eq!(loaded, log.fleet);
}

#[test]
fn omitted_fields_of_a_group_keep_their_values() {
    let mut log = Log::with_node();
    log.add_version("edge", 1);
    log.put_group("g", 7, "env=prod", assign_newest("edge"));
    let original = log.fleet.group("g").unwrap().clone();
    let no_change = PutGroup {
        name: "g".into(),
        resource_version: Some(ExpectedResourceVersion::At(original.resource_version)),
        ..PutGroup::default()
    };
    let put = log.apply(Edit::PutGroup(no_change.clone()).into());
    assert!(put.effects.is_empty() && log.fleet.group("g") == Some(&original));
    let stale = PutGroup {
        resource_version: Some(ExpectedResourceVersion::At(original.resource_version - 1)),
        priority: Some(1),
        ..no_change
    };
    let refused = log.outcome(Edit::PutGroup(stale).into());
    assert!(matches!(refused, Outcome::Rejected(crate::outcome::Rejection::ResourceVersionMismatch { .. })));
}

#[test]
fn raising_the_threshold_moves_more_agents_to_the_next_version() {
    let mut log = Log::settled();
    log.is_checked = false;
    let agents = 400;
    for n in 5..=agents {
        log.add_agent(n, "prod");
    }
    log.assign(2, PlanPreset::SlowStart);
    let agents_on_next = |log: &Log| (1..=agents).filter(|n| log.desired_version(*n) == 2).collect::<Vec<_>>();
    let mut previous = agents_on_next(&log);
    assert_eq!(previous, [0_u64; 0]);
    for quarters in 1..=4_u64 {
        assert!(log.step(Step::Open {
            threshold: quarters * (u64::MAX / 4),
            named: Vec::new(),
            size: 100,
            frequent_reporters: Vec::new()
        }));
        let current = agents_on_next(&log);
        assert!(previous.iter().all(|n| current.contains(n)), "no agent returns to the old version");
        let expected = usize::try_from(agents * quarters / 4).unwrap();
        assert!(current.len().abs_diff(expected) < 50, "{quarters}: {}", current.len());
        previous = current;
        assert!(log.step(Step::Soak) && log.step(Step::Pass));
    }
}

/// These values must not change, because all Ampora versions that apply the same log must order agents identically.
#[test]
fn placement_never_changes() {
    let place = |n: u64, h: u8| super::super::placement(uid(n), hash(h));
    let placements = [place(0, 0), place(1, 0), place(0, 1), place(u64::MAX - 1, 255)];
    assert_eq!(
        placements,
        [5_604_704_593_066_371_132, 14_019_366_298_663_682_474, 13_219_966_064_991_771_204, 1_796_934_845_461_431_812,]
    );
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn desired_is_the_first_match_by_priority_and_name(
        groups in prop::collection::vec(("[a-f]", -2..3_i32, 0..3_usize), 1..12),
    ) {
        let mut log = Log::with_node();
        log.add_agent(1, "prod");
        let selectors = ["*", "env=prod", "env=dev"];
        for (name, priority, selector_index) in &groups {
            log.put_group(name, *priority, selectors[*selector_index], Assign::Nothing);
        }
        let matching = log.fleet.groups(None).filter(|group| &*group.selector.source != "env=dev");
        let ranked = matching.map(|group| {
            let matches_all = &*group.selector.source == "*";
            (-group.priority, matches_all, group.name.to_string())
        });
        prop_assert_eq!(group_and_version(&log, 1).0, ranked.min().map(|(_, _, name)| name));
    }
}
