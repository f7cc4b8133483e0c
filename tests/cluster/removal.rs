//! Tests the removal of a node that is unreachable at the time.
//!
//! Any member that the node contacts later reports the removal, and the node exits.

use nix::sys::signal::Signal;

use crate::support::cluster::{Cluster, TIMEOUT, roles};
use crate::support::eventually;

#[test]
fn an_unreachable_node_learns_of_its_removal_later() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader(1);
    let removed = cluster.other_node(leader);
    // the node receives nothing, and its log will never contain the removal
    cluster.node(removed).signal(Signal::SIGSTOP);
    cluster.until(leader, "/cluster", "the node has expired", |view| (!roles(view).get(&removed)?.1).then_some(()));
    cluster.run(leader, &["cluster", "remove", &removed.to_string()]);
    eventually("the others have removed the node", TIMEOUT, || {
        let step = format!("Remove(NodeId({removed}))");
        let slots = [1, 2, 3].into_iter().filter(|slot| *slot != removed);
        let mut logs = slots.map(|slot| cluster.node(slot).log());
        logs.any(|log| log.contains(&step)).then_some(())
    });
    cluster.node(removed).signal(Signal::SIGCONT);
    let (status, log) = cluster.wait_for_exit(removed);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("this node was removed from cluster"), "{log}");
    // the node also exits when it is started again
    let (status, printed) = cluster.start_failing(removed, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(printed.contains("this node was removed from cluster"), "{printed}");
    assert!(printed.contains("was removed from its cluster"), "{printed}");
    let other = cluster.other_node(leader);
    let words = "notifying a node that it was removed from this cluster";
    eventually("the contacted node logs it", TIMEOUT, || {
        let mut member_logs = [leader, other].map(|slot| cluster.node(slot).log()).into_iter();
        member_logs.any(|log| log.contains(words)).then_some(())
    });
}
