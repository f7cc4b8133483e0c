//! A node that belongs to a cluster but has no data yet.
//!
//! Its liveness endpoint succeeds, but its readiness endpoint fails and reports the reason.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use serde_json::json;

use crate::support::cluster::{Cluster, TIMEOUT, roles};
use crate::support::{self, eventually};

/// Time limit for catching up. It allows for a restart and a snapshot transfer on a busy machine.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(60);

#[test]
fn a_joining_node_is_not_ready_until_it_has_caught_up() {
    let mut cluster = Cluster::of_one();
    cluster.put_group(1, "shared");
    let join = format!("cluster.join={}", cluster.join_token(1, &json!({})));
    cluster.start(2, &["--set", &join]);
    cluster.until(1, "/cluster", "node 2 is a member", |view| roles(view).get(&2)?.1.then_some(()));
    cluster.stop(2);
    cluster.stop(1);
    // leave the node with an identity but no data, as if it had been accepted but had not received a log entry yet
    let home = cluster.home_of(2);
    std::fs::remove_dir_all(home.join("data/store")).unwrap();
    let free = TcpListener::bind("127.0.0.2:0").unwrap();
    let admin: SocketAddr = free.local_addr().unwrap();
    drop(free);
    let mut args = cluster.args_of(2);
    args.extend(["--set".to_owned(), format!("admin.listen={admin}")]);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let ready_url = format!("http://{admin}/health/ready");
    let started = std::thread::scope(|scope| {
        let started = scope.spawn(|| support::start_in(&home, &args));
        let reason = eventually("the reason why the node is not ready", TIMEOUT, || {
            let (status, printed) = cluster.fetch(&ready_url);
            let reason = printed["parts"]["opamp"]["reason"].as_str()?.to_owned();
            assert_eq!(status, 503, "{printed}");
            assert_eq!(printed["parts"]["opamp"]["status"], "failed", "{printed}");
            Some(reason)
        });
        assert_eq!(reason, "the node is joining a cluster and catching up");
        let log = || std::fs::read_to_string(home.join("serve.log")).unwrap_or_default();
        eventually("a log message about what the node waits for", TIMEOUT, || {
            log().contains("this node has not heard from a leader yet").then_some(())
        });
        assert_eq!(cluster.fetch(&format!("http://{admin}/health/live")).0, 200);
        assert_eq!(cluster.fetch(&ready_url).0, 503, "no other node is running");
        cluster.start_again(1);
        started.join().unwrap()
    });
    cluster.insert_node(2, started);
    eventually("the node is ready", CAUGHT_UP_WITHIN, || (cluster.fetch(&ready_url).0 == 200).then_some(()));
    assert_eq!(cluster.get(2, "/groups/shared")["name"], "shared");
}

/// All nodes can be started at the same time, in any order.
#[test]
fn a_joining_node_waits_for_the_member_in_its_token() {
    let mut cluster = Cluster::of_one();
    let join = format!("cluster.join={}", cluster.join_token(1, &json!({})));
    cluster.stop(1);
    let args = cluster.args_with(2, &["--set", &join]);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let home = cluster.home_of(2);
    let started = std::thread::scope(|scope| {
        let started = scope.spawn(|| support::start_in(&home, &args));
        // the node keeps retrying while the member is down
        eventually("repeated log messages about the unreachable member", TIMEOUT, || {
            let log = std::fs::read_to_string(home.join("serve.log")).unwrap_or_default();
            (log.matches("could not join the cluster yet").count() >= 2).then_some(())
        });
        cluster.start_again(1);
        started.join().unwrap()
    });
    cluster.insert_node(2, started);
    cluster.until(1, "/cluster", "node 2 is a member", |view| roles(view).get(&2)?.1.then_some(()));
}
