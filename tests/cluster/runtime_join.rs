//! Tests that a running standalone node can join a cluster without a restart.

use serde_json::json;

use crate::support::cluster::{Cluster, roles};

#[test]
fn a_running_node_joins_and_keeps_its_process_and_its_token() {
    let mut cluster = Cluster::of_one();
    cluster.put_group(1, "shared");
    let token = cluster.join_token(1, &json!({}));
    // node 2 starts as a standalone node with its own data
    cluster.start(2, &[]);
    cluster.put_group(2, "own");
    let pid = cluster.node(2).pid();
    let file = cluster.node(2).data_dir().join("join.token");
    std::fs::write(&file, &token).unwrap();
    let file = file.to_str().unwrap().to_owned();
    let refused = cluster.run_failing(2, &["cluster", "join", "--token-file", &file]);
    assert!(refused.contains("holds groups"), "{refused}");
    let join_request = json!({"token": token, "peer_address": "127.0.0.1:1", "discard": true});
    assert_eq!(cluster.get(2, "/groups/own")["name"], "own", "the node is unchanged");
    let (status, response) = cluster.post(2, "/cluster/join", &join_request);
    // the node tries the unreachable `peer_address` first, then the addresses in the token
    assert_eq!((status, &response["state"]), (202, &json!("joining")), "{response}");
    cluster.until(1, "/cluster", "node 2 is a member", |view| roles(view).get(&2)?.1.then_some(()));
    cluster
        .until(2, "/groups/shared", "the node has the data of the cluster", |group| group["name"].as_str().map(drop));
    assert_eq!(cluster.node(2).pid(), pid, "the same process");
    let (status, _) = cluster.try_request(2, reqwest::Method::GET, "/groups/own", None);
    assert_eq!(status, 404);
    let entries = std::fs::read_dir(cluster.node(2).data_dir()).unwrap();
    let is_set_aside = |name: &str| name.starts_with("set-aside-");
    let set_aside = entries.filter(|entry| {
        let name = entry.as_ref().unwrap().file_name();
        is_set_aside(&name.to_string_lossy())
    });
    assert_eq!(set_aside.count(), 1, "its previous data is kept");
    let (status, response) = cluster.post(2, "/cluster/join", &join_request);
    assert_eq!((status, &response["code"]), (409, &json!("already_member")));
}
