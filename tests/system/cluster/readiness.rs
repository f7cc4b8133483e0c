//! A node that belongs to a cluster but has no data yet.
//!
//! Its liveness endpoint succeeds, but its readiness endpoint fails and reports the reason.

use std::net::{SocketAddr, TcpListener};

use ampora_cluster::identity::NodeIdentity;
use ampora_ids::NodeId;
use ampora_test_kit::{eventually, fetch};

use crate::AMPORA;

#[test]
fn a_joining_node_is_not_ready_until_it_has_caught_up() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    cluster[1].put_group("shared");
    let join = cluster[1].join_setting(1);
    cluster.start(2, &[&join]);
    cluster[1].until_member(2, "node 2 is a member", |node| node.live);
    cluster.stop(2);
    cluster.stop(1);
    // leave the node with an identity but no data, as if it had been accepted but had not received a log entry yet
    let home = cluster.home_of(2);
    std::fs::remove_dir_all(home.join("data/store")).unwrap();
    std::fs::remove_file(home.join("data/commit-mark")).unwrap();
    let cluster_id = NodeIdentity::read(&home.join("data"), None).unwrap().unwrap().cluster.unwrap();
    NodeIdentity::joining(NodeId(2), cluster_id).write(&home.join("data")).unwrap();
    let free = TcpListener::bind("127.0.0.2:0").unwrap();
    let admin: SocketAddr = free.local_addr().unwrap();
    drop(free);
    cluster.configure(2, &[&join, &format!("admin.listen={admin}")]);
    let ready_url = format!("http://{admin}/health/ready");
    let starting = cluster.spawn(2);
    let report = eventually("the reason why the node is not ready", || {
        Some(fetch(&ready_url)).filter(|report| report["subsystems"]["opamp"]["reason"].is_string())
    });
    let subsystem = &report.expect_status(503)["subsystems"]["opamp"];
    assert_eq!(
        [&subsystem["status"], &subsystem["reason"]],
        ["failed", "the node is joining a cluster and catching up"]
    );
    eventually("a log message about what the node waits for", || {
        starting.process.log().contains("this node has not heard from a leader yet")
    });
    assert_eq!(fetch(&format!("http://{admin}/health/live")).status, 200);
    assert_eq!(fetch(&ready_url).status, 503, "no other node is running");
    cluster.start_again(1);
    cluster.admit(2, starting);
    eventually("the node is ready", || fetch(&ready_url).status == 200);
    assert_eq!(cluster[2].group_names(), ["shared"]);
}

/// All nodes can be started at the same time, in any order.
#[test]
fn a_joining_node_waits_for_the_member_in_its_token() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let join = cluster[1].join_setting(1);
    cluster.stop(1);
    cluster.configure(2, &[&join]);
    let starting = cluster.spawn(2);
    // the node keeps retrying while the member is down
    eventually("repeated log messages about the unreachable member", || {
        starting.process.log().matches("could not join the cluster yet").count() >= 2
    });
    cluster.start_again(1);
    cluster.admit(2, starting);
    cluster[1].until_member(2, "node 2 is a member", |node| node.live);
}
