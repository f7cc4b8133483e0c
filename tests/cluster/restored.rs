//! Data directories that do not match the state of the cluster: an old copy, a copy next to the original, and copies
//! of all nodes from different moments.

use serde_json::Value;

use crate::support::cluster::{Cluster, SOON};
use crate::support::eventually;

fn groups(all: &Cluster, slot: u64) -> Vec<String> {
    let items = all.get(slot, "/groups?limit=1000")["items"].clone();
    let items = items.as_array().cloned().unwrap_or_default();
    let names = items.iter().filter_map(|group| group["name"].as_str());
    names.map(str::to_owned).collect()
}

fn wait_for_groups(all: &Cluster, slot: u64, expected: &[String]) {
    all.until(
        slot,
        "/groups?limit=1000",
        "the node has every group",
        |view| {
            let items = view["items"].as_array()?;
            let names = items.iter().filter_map(|group| group["name"].as_str());
            names.eq(expected).then_some(())
        },
    );
}

#[test]
fn a_node_with_an_old_disk_starts_over_and_becomes_a_voter_again() {
    let mut all = Cluster::of_three();
    let leader = all.leader(1);
    let old = all.other(leader);
    all.put(leader, "a-before");
    let copy = all.snapshot(old);
    for group in ["b-after", "c-after"] {
        all.put(old, group);
    }
    wait_for_recorded_progress(&all, leader);
    all.stop(old);
    all.put(leader, "d-while-off");
    let expected = groups(&all, leader);
    all.restore_disk(old, &copy);
    all.start_again(old);
    assert_eq!(
        groups(&all, old),
        expected,
        "the node is only ready when it has everything"
    );
    let log = all.node(old).log();
    assert!(
        log.contains("this node has lost entries of the log"),
        "{log}"
    );
    // the node is a voter again: without the third node, the cluster depends on it
    all.three_voters(leader);
    // the previous voters are needed until the change is complete
    eventually("the voters have changed once more", SOON, || {
        let logs = [1, 2, 3].map(|slot| all.node(slot).log());
        let step = "Vote({NodeId(1), NodeId(2), NodeId(3)})";
        let changes = logs.iter().map(|log| log.matches(step).count());
        (changes.sum::<usize>() >= 2).then_some(())
    });
    let third = (1..=3).find(|slot| ![leader, old].contains(slot));
    all.kill(third.expect("three nodes"));
    all.put(old, "e-by-two");
    let expected = groups(&all, old);
    assert_eq!(expected.len(), 5, "{expected:?}");
    wait_for_groups(&all, leader, &expected);
}

/// The log begins with a membership in which the founder is the only voter.
#[test]
fn the_founder_with_an_old_disk_rejoins_its_cluster() {
    let mut all = Cluster::of_three();
    let copy = all.snapshot(1);
    all.put(1, "after");
    wait_for_recorded_progress(&all, all.leader(1));
    all.kill(1);
    all.restore_disk(1, &copy);
    all.start_again(1);
    assert_eq!(groups(&all, 1), ["after"]);
    assert!(all.node(1).log().contains("rebuilding from an empty log"));
    assert!(!all.node(1).data_dir().join("catching-up.json").exists());
    all.three_voters(1);
    all.put(1, "rejoined");
}

/// The leader that knew the progress of the node is gone. The next leader knows it from the log.
#[test]
fn the_next_leader_detects_an_old_disk() {
    let mut all = Cluster::of_three();
    let leader = all.leader(1);
    let old = all.other(leader);
    let copy = all.snapshot(old);
    all.put(old, "after");
    let third = (1..=3).find(|slot| ![leader, old].contains(slot));
    let third = third.expect("three nodes");
    wait_for_recorded_progress(&all, leader);
    all.kill(old);
    let addresses = all.kill_in_place(leader);
    all.start_in_place(&addresses);
    let next = all.leader(third);
    all.restore_disk(old, &copy);
    all.start_again(old);
    wait_for_groups(&all, old, &groups(&all, next));
    let log = all.node(old).log();
    assert!(
        log.contains("this node has lost entries of the log"),
        "{log}"
    );
}

/// Number of entries after which the leader has recorded the progress of its members. An idle cluster writes two
/// entries per second.
const QUIET_ENTRIES: u64 = 30;

fn wait_for_recorded_progress(all: &Cluster, leader: u64) {
    let applied = |view: &Value| view["applied_index"].as_u64();
    let first = applied(&all.get(leader, "/cluster")).expect("an index");
    let what = "the leader has recorded the progress of its members";
    all.until_within(4 * SOON, leader, "/cluster", what, |view| {
        (applied(view)? >= first + QUIET_ENTRIES).then_some(())
    });
}

#[test]
fn a_copy_of_a_running_node_ends_and_the_original_continues() {
    let mut all = Cluster::of_three();
    let leader = all.leader(1);
    let original = all.other(leader);
    let copy = all.snapshot(original);
    all.put(leader, "after");
    // as on another machine, with a directory of its own
    let home = all.home_of(4);
    std::fs::rename(copy, home.join("data")).expect("put in place");
    let (status, printed) = all.refused(4, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    let node = format!("node {original} already runs at 127.0.0.{original}:");
    assert!(printed.contains(&node), "{printed}");
    let words = "a copy of the data directory of this node";
    eventually("the original logs it", SOON, || {
        all.node(original).log().contains(words).then_some(())
    });
    all.put(original, "served-on");
    all.three_voters(leader);
    assert_eq!(groups(&all, original).len(), 2);
}

#[test]
fn copies_of_all_nodes_from_different_moments_become_one_fleet() {
    let mut all = Cluster::of_three();
    let mut copies = Vec::new();
    for slot in [1, 2, 3] {
        for group in 0..20 {
            all.put(1, &format!("group-{slot}-{group:02}"));
        }
        copies.push((slot, all.snapshot(slot)));
    }
    for slot in [1, 2, 3] {
        all.kill(slot);
    }
    for (slot, copy) in &copies {
        all.restore_disk(*slot, copy);
    }
    // the newest copy is started last, when the others have already continued without it
    all.start_together(&[1, 2]);
    for group in 0..20 {
        all.put(1, &format!("later-{group:02}"));
    }
    all.start_again(3);
    let expected = groups(&all, 1);
    assert!(expected.contains(&"later-19".to_owned()), "{expected:?}");
    for slot in [1, 2, 3] {
        all.until_within(4 * SOON, slot, "/groups?limit=1000", "one fleet", |view| {
            let items = view["items"].as_array()?;
            let names = items.iter().filter_map(|group| group["name"].as_str());
            names.eq(&expected).then_some(())
        });
    }
    all.three_voters(1);
    let groups_at = |slot| -> Value { all.get(slot, "/groups?limit=1000")["items"].clone() };
    assert_eq!((groups_at(1), groups_at(1)), (groups_at(2), groups_at(3)));
}
