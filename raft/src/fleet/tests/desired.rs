//! Desired configurations: priorities, names, groups without assignment, and the threshold of a rollout.

use proptest::prelude::*;

use super::*;
use crate::records::{Assignment, VersionRef};

fn group_and_version(log: &Log, n: u64) -> (Option<String>, Option<(String, u32)>) {
    let desired = log
        .fleet
        .desired(log.fleet.agent_record(uid(n)).expect("the agent exists"));
    (
        desired.group.map(|group| group.name.to_string()),
        desired
            .version
            .map(|version| (version.configuration.to_string(), version.version)),
    )
}

fn newest(name: &str) -> Assign {
    Assign::Version {
        configuration: name.into(),
        version: None,
    }
}

#[test]
fn groups_are_matched_by_priority_then_by_name() {
    let mut log = Log::with_node();
    log.agent(1, "prod");
    log.version("edge", 1);
    log.version("edge", 2);
    log.version("core", 3);
    assert_eq!(group_and_version(&log, 1), (None, None));
    log.group("m", 0, "*", newest("edge"));
    assert_eq!(
        group_and_version(&log, 1),
        (Some("m".into()), Some(("edge".into(), 2)))
    );
    log.group("z", 1, "env=prod", newest("core"));
    assert_eq!(group_and_version(&log, 1).0, Some("z".into()));
    log.group("a", 1, "env=prod", Assign::Nothing);
    assert_eq!(
        group_and_version(&log, 1),
        (Some("a".into()), None),
        "groups of lower priority do not apply"
    );
    log.group("a", -1, "env=prod", Assign::Keep);
    assert_eq!(
        group_and_version(&log, 1),
        (Some("z".into()), Some(("core".into(), 1)))
    );
    log.group("z", 1, "env=dev", Assign::Keep);
    assert_eq!(group_and_version(&log, 1).0, Some("m".into()));
    let gone = log.outcome(Proposal::DeleteGroup {
        name: "m".into(),
        revision: None,
    });
    assert_eq!(gone, Outcome::Done);
    assert_eq!(group_and_version(&log, 1), (Some("a".into()), None));
}

#[test]
fn at_the_same_priority_groups_with_conditions_precede_the_others() {
    let mut log = Log::with_node();
    log.agent(1, "prod");
    for everyone in ["*", "* || env=dev", "!!*", "*, *"] {
        log.group("a", 0, everyone, Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()), "{everyone}");
        log.group("prod", 0, "env=prod", Assign::Nothing);
        assert_eq!(
            group_and_version(&log, 1).0,
            Some("prod".into()),
            "{everyone}"
        );
        log.group("a", 1, everyone, Assign::Nothing);
        assert_eq!(
            group_and_version(&log, 1).0,
            Some("a".into()),
            "the priority comes first"
        );
        // Adding or removing conditions changes the position of a group.
        log.group("a", 0, "env!=dev", Assign::Nothing);
        assert_eq!(
            group_and_version(&log, 1).0,
            Some("a".into()),
            "then the name is compared"
        );
        log.group("prod", 0, "*", Assign::Nothing);
        assert_eq!(group_and_version(&log, 1).0, Some("a".into()));
        log.outcome(Proposal::DeleteGroup {
            name: "a".into(),
            revision: None,
        });
        assert_eq!(group_and_version(&log, 1).0, Some("prod".into()));
    }
    let rows = log.fleet.row_keys();
    let rows = rows.filter_map(|key| Some((key.clone(), log.fleet.row(&key)?)));
    let loaded = Fleet::load(rows).expect("the rows can be loaded");
    assert_eq!(loaded, log.fleet);
}

#[test]
fn omitted_fields_of_a_group_keep_their_values() {
    let mut log = Log::with_node();
    log.version("edge", 1);
    log.group("g", 7, "env=prod", newest("edge"));
    let original = log.fleet.group("g").expect("the group exists").clone();
    let same = PutGroup {
        name: "g".into(),
        revision: Some(original.revision),
        selector: None,
        priority: None,
        assign: Assign::Keep,
        pace: None,
    };
    let put = log.apply(Proposal::PutGroup(same.clone()));
    assert!(put.effects.is_empty() && log.fleet.group("g") == Some(&original));
    let stale = PutGroup {
        revision: Some(original.revision - 1),
        priority: Some(1),
        ..same
    };
    let refused = log.outcome(Proposal::PutGroup(stale));
    assert!(matches!(
        refused,
        Outcome::Rejected(crate::outcome::Rejection::RevisionMismatch { .. })
    ));
}

#[test]
fn the_threshold_decides_between_settled_and_next() {
    let version = |n: u8| VersionRef {
        configuration: "c".into(),
        version: u32::from(n),
        hash: hash(n),
    };
    let mut log = Log::with_node();
    let mut assignment = Assignment {
        settled: Some(version(1)),
        next: Some(version(2)),
        threshold: 0,
    };
    log.group("g", 0, "*", Assign::Nothing);
    let agents = 400;
    for n in 0..agents {
        log.agent(n, "prod");
    }
    let reached = |log: &mut Log, assignment: &Assignment| {
        let mut group = (**log.fleet.group("g").expect("the group exists")).clone();
        group.assignment = Some(assignment.clone());
        log.fleet.derived.groups.insert(&Arc::new(group));
        (0..agents)
            .filter(|n| group_and_version(log, *n).1 == Some(("c".into(), 2)))
            .collect::<Vec<_>>()
    };
    assert_eq!(reached(&mut log, &assignment), Vec::<u64>::new());
    let mut before = Vec::new();
    for share in 1..=4_u64 {
        assignment.threshold = share * (u64::MAX / 4);
        let now = reached(&mut log, &assignment);
        assert!(
            before.iter().all(|n| now.contains(n)),
            "no agent returns to the old version"
        );
        let expected = usize::try_from(agents * share / 4).expect("the count fits");
        assert!(now.len().abs_diff(expected) < 50, "{share}: {}", now.len());
        before = now;
    }
    assignment.settled = None;
    assignment.threshold = 0;
    let all = reached(&mut log, &assignment).len() as u64;
    assert_eq!(all, agents, "none of them has a configuration");
}

/// Must not change: all Ampora versions that apply the same log must order agents identically.
#[test]
fn placement_never_changes() {
    let at = |n: u64, h: u8| super::super::placement(uid(n), hash(h));
    let placements = [at(0, 0), at(1, 0), at(0, 1), at(u64::MAX - 1, 255)];
    assert_eq!(
        placements,
        [
            5_604_704_593_066_371_132,
            14_019_366_298_663_682_474,
            13_219_966_064_991_771_204,
            1_796_934_845_461_431_812,
        ]
    );
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn desired_is_the_first_match_by_priority_and_name(
        groups in prop::collection::vec(("[a-f]", -2..3_i32, 0..3_usize), 1..12),
    ) {
        let mut log = Log::with_node();
        log.agent(1, "prod");
        let selectors = ["*", "env=prod", "env=dev"];
        for (name, priority, selector_index) in &groups {
            log.group(name, *priority, selectors[*selector_index], Assign::Nothing);
        }
        let matching = log.fleet.groups(None).filter(|group| &*group.selector.source != "env=dev");
        let ranked = matching.map(|group| {
            let is_everyone = &*group.selector.source == "*";
            (-group.priority, is_everyone, group.name.to_string())
        });
        prop_assert_eq!(group_and_version(&log, 1).0, ranked.min().map(|(_, _, name)| name));
    }
}
