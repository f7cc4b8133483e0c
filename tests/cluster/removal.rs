//! A node that is unreachable while it is removed.
//!
//! It learns of its removal from any node that it contacts, and ends.

use nix::sys::signal::Signal;

use crate::support::cluster::{Cluster, TIMEOUT, roles};
use crate::support::eventually;

#[test]
fn an_unreachable_node_learns_of_its_removal_later() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader(1);
    let gone = cluster.other_node(leader);
    // the node receives nothing, and its log will never contain the removal
    cluster.node(gone).signal(Signal::SIGSTOP);
    cluster.until(leader, "/cluster", "the node has expired", |view| {
        (!roles(view).get(&gone)?.1).then_some(())
    });
    cluster.run(leader, &["cluster", "remove", &gone.to_string()]);
    eventually("the others have removed the node", TIMEOUT, || {
        let step = format!("Remove(NodeId({gone}))");
        let slots = [1, 2, 3].into_iter().filter(|slot| *slot != gone);
        let mut logs = slots.map(|slot| cluster.node(slot).log());
        logs.any(|log| log.contains(&step)).then_some(())
    });
    cluster.node(gone).signal(Signal::SIGCONT);
    let (status, log) = cluster.wait_for_exit(gone);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("this node was removed from cluster"), "{log}");
    // the same for a node that is started later
    let (status, printed) = cluster.start_failing(gone, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("this node was removed from cluster"),
        "{printed}"
    );
    assert!(
        printed.contains("was removed from its cluster"),
        "{printed}"
    );
    let other = cluster.other_node(leader);
    let words = "notifying a node that it was removed from this cluster";
    eventually("the contacted node logs it", TIMEOUT, || {
        let mut member_logs = [leader, other]
            .map(|slot| cluster.node(slot).log())
            .into_iter();
        member_logs.any(|log| log.contains(words)).then_some(())
    });
}
