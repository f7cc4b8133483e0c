//! Tests nodes that start from a copied data directory: an outdated copy, a copy that runs beside the original, and
//! copies of all nodes that were taken at different times.

use ampora_api_types::groups::LIST_GROUPS;
use ampora_test_kit::{Api, Cluster, TIMEOUT, eventually};
use serde_json::json;

use crate::AMPORA;

fn wait_for_groups(node: &Api, expected: &[String]) {
    node.call_until(&LIST_GROUPS.call().limit(1000), "the node has every group", |list| {
        list.items.iter().map(|group| &*group.name).eq(expected)
    });
}

#[test]
fn a_node_with_an_old_disk_starts_over_and_becomes_a_voter_again() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let restored = cluster.other_node(leader);
    cluster[leader].put_group("a-before");
    let copy = cluster.snapshot(restored);
    for group in ["b-after", "c-after"] {
        cluster[restored].put_group(group);
    }
    wait_for_recorded_progress(&cluster, leader);
    cluster.stop(restored);
    cluster[leader].put_group("d-while-off");
    let expected = cluster[leader].group_names();
    cluster.restore_disk(restored, &copy);
    cluster.start_again(restored);
    assert_eq!(cluster[restored].group_names(), expected, "the node is only ready when it has everything");
    let log = cluster[restored].log();
    assert!(log.contains("this node has lost entries of the log"), "{log}");
    // the node is a voter again: once the third node is killed, the quorum depends on the restored node
    cluster[leader].wait_for_three_voters();
    // wait for the membership change to complete, because until then a quorum of the previous voters is needed
    eventually("the voters have changed once more", || {
        let logs = [1, 2, 3].map(|slot| cluster[slot].log());
        let step = "SetVoters({NodeId(1), NodeId(2), NodeId(3)})";
        let changes = logs.iter().map(|log| log.matches(step).count());
        changes.sum::<usize>() >= 2
    });
    let third = (1..=3).find(|slot| ![leader, restored].contains(slot));
    cluster.kill(third.unwrap());
    cluster[restored].put_group("e-by-two");
    let expected = cluster[restored].group_names();
    assert_eq!(expected.len(), 5, "{expected:?}");
    wait_for_groups(&cluster[leader], &expected);
}

/// The founder is the node that created the cluster. It is a special case, because the log's first membership lists it
/// as the only voter.
#[test]
fn the_founder_with_an_old_disk_rejoins_its_cluster() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let copy = cluster.snapshot(1);
    cluster[1].put_group("after");
    wait_for_recorded_progress(&cluster, cluster[1].leader());
    cluster.kill(1);
    cluster.restore_disk(1, &copy);
    cluster.start_again(1);
    assert_eq!(cluster[1].group_names(), ["after"]);
    assert!(cluster[1].log().contains("rebuilding from an empty log"));
    assert!(!cluster[1].data_dir().join("catching-up.json").exists());
    cluster[1].wait_for_three_voters();
    cluster[1].put_group("rejoined");
}

/// The leader that tracked how far the node had replicated is killed. The next leader reads that progress from the log.
#[test]
fn the_next_leader_detects_an_old_disk() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let restored = cluster.other_node(leader);
    let copy = cluster.snapshot(restored);
    cluster[restored].put_group("after");
    let third = (1..=3).find(|slot| ![leader, restored].contains(slot));
    let third = third.unwrap();
    wait_for_recorded_progress(&cluster, leader);
    cluster.kill(restored);
    cluster.keep_addresses(leader);
    cluster.kill(leader);
    cluster.start_again(leader);
    let next = cluster[third].leader();
    cluster.restore_disk(restored, &copy);
    cluster.start_again(restored);
    wait_for_groups(&cluster[restored], &cluster[next].group_names());
    let log = cluster[restored].log();
    assert!(log.contains("this node has lost entries of the log"), "{log}");
}

/// Number of entries after which the leader has recorded the progress of its members. An idle cluster writes two
/// entries per second.
const PROGRESS_ENTRIES: u64 = 30;

fn wait_for_recorded_progress(cluster: &Cluster, leader: u64) {
    let first = cluster[leader].cluster().applied_index;
    let what = "the leader has recorded the progress of its members";
    cluster[leader].within(4 * TIMEOUT).until_cluster(what, |view| view.applied_index >= first + PROGRESS_ENTRIES);
}

#[test]
fn a_copy_of_a_running_node_exits_and_the_original_continues() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let original = cluster.other_node(leader);
    let copy = cluster.snapshot(original);
    cluster[leader].put_group("after");
    // start the copy in its own directory, as if on another machine
    let home = cluster.home_of(4);
    std::fs::rename(copy, home.join("data")).unwrap();
    let printed = cluster.start_failing(4, &[]);
    let node = format!("node {original} already runs at 127.0.0.{original}:");
    assert!(printed.contains(&node), "{printed}");
    cluster[original].wait_for_log("a copy of the data directory of this node");
    cluster[original].put_group("served-on");
    cluster[leader].wait_for_three_voters();
    assert_eq!(cluster[original].group_names().len(), 2);
}

#[test]
fn nodes_restored_from_different_times_converge() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let mut copies = Vec::new();
    for slot in [1, 2, 3] {
        for group in 0..20 {
            cluster[1].put_group(&format!("group-{slot}-{group:02}"));
        }
        copies.push((slot, cluster.snapshot(slot)));
    }
    for slot in [1, 2, 3] {
        cluster.kill(slot);
    }
    for (slot, copy) in &copies {
        cluster.restore_disk(*slot, copy);
    }
    // the newest copy is started last, when the others have already continued without it
    cluster.start_together(&[1, 2]);
    for group in 0..20 {
        cluster[1].put_group(&format!("later-{group:02}"));
    }
    cluster.start_again(3);
    let expected = cluster[1].group_names();
    assert!(expected.contains(&"later-19".to_owned()), "{expected:?}");
    for slot in [1, 2, 3] {
        wait_for_groups(&cluster[slot].within(4 * TIMEOUT), &expected);
    }
    cluster[1].wait_for_three_voters();
    let groups_at = |slot| json!(cluster[slot].read(&LIST_GROUPS.call().limit(1000)).items);
    assert_eq!((groups_at(1), groups_at(1)), (groups_at(2), groups_at(3)));
}
