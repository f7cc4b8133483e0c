//! Tests a cluster of three real processes: how it forms with a join token, and how it handles failures.
//!
//! The tests identify a node by its *slot*, the number of its directory and loopback address.

mod addresses;
pub(crate) mod clocks;
mod duplicates;
pub(crate) mod events;
mod flow;
mod joining;
mod membership;
mod packages;
mod partition;
mod proxied;
mod readiness;
mod refusals;
mod removal;
mod reported_bodies;
mod restored;
mod runtime_join;
mod secrets;
mod seeds;
mod upgrade;
mod versions;
mod volume;

use std::time::Duration;

use ampora_api_types::client::CallError;
use ampora_test_kit::{NEXT_WRITE_WITHIN, requests, within};

use crate::AMPORA;

/// Time limit for a killed node's liveness lease to expire: `dispatch.ownership_ttl_seconds` plus a margin.
const DEAD_WITHIN: Duration = Duration::from_secs(40);

#[test]
fn without_a_quorum_a_node_serves_stale_reads_and_rejects_changes() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    cluster[1].put_group("before");
    // from here on, only two of three voters are live
    cluster.kill(3);
    cluster[1].until_member(3, "node 3 has expired", |node| !node.live);
    let refused = cluster[1].try_run(&["cluster", "remove", "2"]).failed(1);
    assert!(refused.contains("leaves 2 voters of which 1 is live: quorum needs 2"), "{refused}");
    cluster.kill(2);
    cluster[1].until_cluster("the quorum is lost", |view| !view.quorum);
    let view = cluster[1].run(&["cluster", "status"]);
    assert!(view.contains("quorum   no"), "{view}");
    assert_eq!(&*cluster[1].group("before").name, "before");
    let refusal = || match cluster[1].try_call(&requests::put_empty_group("never")) {
        Err(CallError::Refused(problem)) if matches!(problem.status, 503 | 504) => problem,
        other => panic!("{other:?}"),
    };
    let quorum_message = "1 of 3 voters is in reach, 2 are needed";
    within(DEAD_WITHIN).until("an error with the number of voters", || refusal().detail == quorum_message);
    let view = cluster[1].run(&["status"]);
    assert!(view.contains("  1 of 3 live\n"), "{view}");
    assert!(view.contains("none: 1 of 3 voters answers"), "{view}");
    within(DEAD_WITHIN).until("a log line for each outage", || {
        let log = cluster[1].log();
        let outages = log.matches("has not answered for").count();
        assert!(outages <= 2 && !log.contains("openraft"), "{log}");
        outages == 2 && log.contains(quorum_message)
    });
    // restarting one of the two killed nodes restores the quorum
    cluster.start_again(2);
    cluster[1].put_group_within(NEXT_WRITE_WITHIN, "afterwards");
    cluster.start_again(3);
    cluster[3].within(DEAD_WITHIN).until_group("afterwards", "the node has caught up", |_| true);
}
