//! A running single node joins a cluster.

use serde_json::json;

use crate::support::cluster::{Cluster, roles};

#[test]
fn a_running_node_joins_and_keeps_its_process_and_its_token() {
    let mut cluster = Cluster::of_one();
    cluster.put_group(1, "shared");
    let token = cluster.join_token(1, &json!({}));
    // a single node with a cluster and data of its own
    cluster.start(2, &[]);
    cluster.put_group(2, "own");
    let pid = cluster.node(2).pid();
    let file = cluster.node(2).data_dir().join("join.token");
    std::fs::write(&file, &token).expect("the write succeeds");
    let file = file.to_str().expect("a text").to_owned();
    let refused = cluster.run_failing(2, &["cluster", "join", "--token-file", &file]);
    assert!(refused.contains("holds groups"), "{refused}");
    let wrong = json!({"token": token, "peer_address": "127.0.0.1:1", "discard": true});
    assert_eq!(
        cluster.get(2, "/groups/own")["name"],
        "own",
        "the node is unchanged"
    );
    let (status, response) = cluster.post(2, "/cluster/join", &wrong);
    // this address is tried first, then those in the token
    assert_eq!(
        (status, &response["state"]),
        (202, &json!("joining")),
        "{response}"
    );
    cluster.until(1, "/cluster", "node 2 is a member", |view| {
        roles(view).get(&2)?.1.then_some(())
    });
    cluster.until(
        2,
        "/groups/shared",
        "the node has the data of the cluster",
        |group| group["name"].as_str().map(drop),
    );
    assert_eq!(cluster.node(2).pid(), pid, "the same process");
    let (status, _) = cluster.try_request(2, reqwest::Method::GET, "/groups/own", None);
    assert_eq!(status, 404);
    let aside = std::fs::read_dir(cluster.node(2).data_dir()).expect("a directory");
    let is_aside = |name: &str| name.starts_with("set-aside-");
    let kept = aside.filter(|entry| {
        let name = entry.as_ref().expect("an entry").file_name();
        is_aside(&name.to_string_lossy())
    });
    assert_eq!(kept.count(), 1, "its previous data is kept");
    let (status, response) = cluster.post(2, "/cluster/join", &wrong);
    assert_eq!((status, &response["code"]), (409, &json!("already_member")));
}
