//! A node that is unreachable while it is removed.
//!
//! It learns of its removal from any node that it contacts, and ends.

use nix::sys::signal::Signal;

use crate::support::cluster::{Cluster, SOON, roles};
use crate::support::eventually;

#[test]
fn an_unreachable_node_learns_of_its_removal_later() {
    let mut all = Cluster::of_three();
    let leader = all.leader(1);
    let gone = all.other(leader);
    // the node receives nothing, and its log will never contain the removal
    all.node(gone).signal(Signal::SIGSTOP);
    all.until(leader, "/cluster", "the node has expired", |view| {
        (!roles(view).get(&gone)?.1).then_some(())
    });
    all.run(leader, &["cluster", "remove", &gone.to_string()]);
    eventually("the others have removed the node", SOON, || {
        let step = format!("Remove(NodeId({gone}))");
        let slots = [1, 2, 3].into_iter().filter(|slot| *slot != gone);
        let mut logs = slots.map(|slot| all.node(slot).log());
        logs.any(|log| log.contains(&step)).then_some(())
    });
    all.node(gone).signal(Signal::SIGCONT);
    let (status, log) = all.ended(gone);
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("this node was removed from cluster"), "{log}");
    // the same for a node that is started later
    let (status, printed) = all.refused(gone, &[]);
    assert_eq!(status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("this node was removed from cluster"),
        "{printed}"
    );
    assert!(
        printed.contains("was removed from its cluster"),
        "{printed}"
    );
    let other = all.other(leader);
    let words = "notifying a node that it was removed from this cluster";
    eventually("the contacted node logs it", SOON, || {
        let mut member_logs = [leader, other].map(|slot| all.node(slot).log()).into_iter();
        member_logs.any(|log| log.contains(words)).then_some(())
    });
}
