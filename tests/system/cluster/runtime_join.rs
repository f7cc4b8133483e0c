//! Tests that a running standalone node can join a cluster without a restart.

use ampora_api_types::join::{JOIN_CLUSTER, Join};
use ampora_api_types::problem::Code;
use ampora_test_kit::refusal;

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
    let join = JOIN_CLUSTER.call().body(&Join { token, peer_address: Some("127.0.0.1:1".to_owned()), discard: true });
    assert_eq!(cluster[2].group_names(), ["own"], "the node is unchanged");
    let reply = cluster[2].attempt(&join, None).unwrap();
    // the node tries the unreachable `peer_address` first, then the addresses in the token
    assert_eq!((reply.status.as_u16(), &*reply.body.state), (202, "joining"));
    cluster[1].until_member(2, "node 2 is a member", |node| node.live);
    cluster[2].until_group("shared", "the node has the data of the cluster", |_| true);
    assert_eq!(cluster[2].process.pid(), pid, "the same process");
    assert_eq!(cluster[2].group_names(), ["shared"]);
    let entries = std::fs::read_dir(cluster[2].data_dir()).unwrap();
    let is_set_aside = |name: &str| name.starts_with("set-aside-");
    let set_aside = entries.filter(|entry| {
        let name = entry.as_ref().unwrap().file_name();
        is_set_aside(&name.to_string_lossy())
    });
    assert_eq!(set_aside.count(), 1, "its previous data is kept");
    refusal(cluster[2].try_call(&join), Code::AlreadyMember);
}
