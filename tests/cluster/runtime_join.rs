//! Tests that a running standalone node can join a cluster without a restart.

use serde_json::json;

use crate::AMPORA;

#[test]
fn a_running_node_joins_and_keeps_its_process_and_its_token() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    cluster[1].put_group("shared");
    let token = cluster[1].join_token(1);
    // node 2 starts as a standalone node with its own data
    cluster.start(2, &[]);
    cluster[2].put_group("own");
    let pid = cluster[2].process.pid();
    let file = cluster[2].data_dir().join("join.token");
    std::fs::write(&file, &token).unwrap();
    let file = file.to_str().unwrap().to_owned();
    let refused = cluster[2].try_run(&["cluster", "join", "--token-file", &file]).failed(1);
    assert!(refused.contains("holds groups"), "{refused}");
    let join_request = json!({"token": token, "peer_address": "127.0.0.1:1", "discard": true});
    assert_eq!(cluster[2].get("/groups/own")["name"], "own", "the node is unchanged");
    let response = cluster[2].post("/cluster/join", &join_request);
    // the node tries the unreachable `peer_address` first, then the addresses in the token
    assert_eq!((response.status, &response["state"]), (202, &json!("joining")), "{response}");
    cluster[1].until_member(2, "node 2 is a member", |node| node.live);
    cluster[2]
        .until("/groups/shared", "the node has the data of the cluster", |group| group["name"].as_str().map(drop));
    assert_eq!(cluster[2].process.pid(), pid, "the same process");
    cluster[2].try_get("/groups/own").expect_status(404);
    let entries = std::fs::read_dir(cluster[2].data_dir()).unwrap();
    let is_set_aside = |name: &str| name.starts_with("set-aside-");
    let set_aside = entries.filter(|entry| {
        let name = entry.as_ref().unwrap().file_name();
        is_set_aside(&name.to_string_lossy())
    });
    assert_eq!(set_aside.count(), 1, "its previous data is kept");
    cluster[2].post("/cluster/join", &join_request).expect_problem(409, "already_member");
}
