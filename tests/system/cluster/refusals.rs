//! Tests join attempts that the cluster must reject. Both sides report the reason, and neither changes its state.

use std::time::{Duration, Instant};

use ampora_api_types::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use ampora_base::config::Secret;
use ampora_cluster::token::DecodedJoinToken;
use ampora_test_kit::{Cluster, eventually};

use crate::AMPORA;

/// Starts a new node with a join token and asserts that it fails. Returns its error output.
fn join(cluster: &mut Cluster, slot: u64, token: &str, extra_settings: &[&str]) -> String {
    let join = format!("cluster.join={token}");
    cluster.start_failing(slot, &[&[&*join], extra_settings].concat())
}

/// Applies `change` to a token and encodes it again with a valid checksum.
fn forged(text: &str, change: impl FnOnce(&mut DecodedJoinToken)) -> String {
    let mut token = DecodedJoinToken::decode(text).unwrap();
    change(&mut token);
    token.encode()
}

#[test]
fn unauthorized_nodes_cannot_join_and_both_sides_report_the_reason() {
    let mut cluster = AMPORA.cluster_of_one(&[]);
    let valid = cluster[1].join_token(1);
    let short_lived =
        cluster[1].call(&CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: Some(1), ttl_seconds: Some(1) }));
    let issued = Instant::now();
    let mut assert_refused = |token: &str, slot, extra_settings: &[&str], reason: &str| {
        let printed = join(&mut cluster, slot, token, extra_settings);
        assert!(printed.contains(reason), "{reason}: {printed}");
        let identity_file = cluster.home_of(slot).join("data/identity.json");
        assert!(!identity_file.exists(), "the new node is unchanged");
    };
    assert_refused(&valid[..valid.len() - 3], 11, &[], "the join token is damaged");
    assert_refused("ampj_AAAA", 12, &[], "the join token is damaged");
    let guessed = forged(&valid, |token| token.secret = Secret::new([1; 32]));
    // this attempt fails early, during the TLS handshake
    assert_refused(&guessed, 13, &[], "the cluster does not know this join token");
    let foreign = forged(&valid, |token| token.cluster ^= 1);
    assert_refused(&foreign, 14, &[], "make a new token");
    let unknown = forged(&valid, |token| token.keys = vec![[1; 32]]);
    assert_refused(&unknown, 15, &[], "no member of the cluster could be reached");
    assert_refused(&valid, 16, &["node.id=1"], "node id 1 is taken");
    eventually("the token has expired", || issued.elapsed() > Duration::from_millis(1_500));
    assert_refused(&short_lived.token.unwrap(), 17, &[], "the join token has expired");
    // the token comes from a file, and no node responds at the address
    let file = cluster[1].data_dir().join("token");
    std::fs::write(&file, "ampj_AAAA\n").unwrap();
    let file = format!("cluster.join_token_file={}", file.display());
    let settings = ["cluster.join=127.0.0.1:1", &file];
    let printed = cluster.start_failing(18, &settings);
    assert!(printed.contains("the join token is damaged"), "{printed}");

    for reason in [
        "its key belongs to neither a member nor a join token",
        "foreign_cluster",
        "the client aborted the handshake",
        "join_token_expired",
        "node_id_taken",
    ] {
        cluster[1].wait_for_log(reason);
    }
    assert_eq!(cluster[1].cluster().nodes.len(), 1, "the cluster is unchanged");
    // the original token can still be used, but only once
    cluster.start(2, &[&format!("cluster.join={valid}")]);
    let printed = join(&mut cluster, 19, &valid, &[]);
    assert!(printed.contains("the join token is used up"), "{printed}");
    cluster[1].wait_for_log("join_token_spent");
    assert_eq!(cluster[1].cluster().nodes.len(), 2);
}
