//! Tests removals while a node is unreachable.
//!
//! If that node is removed, any member that it contacts later reports the removal, and the node exits.

use ampora_test_kit::{Signal, eventually};

use crate::AMPORA;

#[test]
fn an_unreachable_node_learns_of_its_removal_later() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let leader = cluster[1].leader();
    let removed = cluster.other_node(leader);
    // the node receives nothing, and its log will never contain the removal
    cluster[removed].process.signal(Signal::STOP);
    cluster[leader].until_member(removed, "the node has expired", |node| !node.live);
    cluster[leader].run(&["cluster", "remove", &removed.to_string()]);
    eventually("the others have removed the node", || {
        let step = format!("Remove(NodeId({removed}))");
        let slots = [1, 2, 3].into_iter().filter(|slot| *slot != removed);
        let mut logs = slots.map(|slot| cluster[slot].log());
        logs.any(|log| log.contains(&step))
    });
    cluster[removed].process.signal(Signal::CONT);
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("this node was removed from cluster"), "{log}");
    // the node also exits when it is started again
    let printed = cluster.start_failing(removed, &[]);
    assert!(printed.contains("this node was removed from cluster"), "{printed}");
    assert!(printed.contains("was removed from its cluster"), "{printed}");
    let other = cluster.other_node(leader);
    let words = "notifying a node that it was removed from this cluster";
    eventually("the contacted node logs it", || {
        let mut member_logs = [leader, other].map(|slot| cluster[slot].log()).into_iter();
        member_logs.any(|log| log.contains(words))
    });
}

#[test]
fn a_node_that_has_just_crashed_does_not_count_for_the_removal_of_another() {
    let mut cluster = AMPORA.cluster_of_three(&["dispatch.ownership_ttl_seconds=60"]);
    let leader = cluster[1].leader();
    let crashed = cluster.other_node(leader);
    let healthy = 1 + 2 + 3 - leader - crashed;
    cluster.kill(crashed);
    for asked in [leader, healthy] {
        let reply = cluster[asked].delete(&format!("/cluster/members/{healthy}")).expect_status(409);
        assert_eq!(reply["code"], "quorum_would_be_lost", "{reply}");
    }
    cluster[healthy].put_group("accepted");
    // The crashed node itself can be removed before its lease has ended.
    cluster[healthy].run(&["cluster", "remove", &crashed.to_string()]);
    cluster[healthy].put_group("still-accepted");
}
