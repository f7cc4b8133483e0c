//! Tests of `cluster.seeds`, the list of nodes that form a cluster by using a shared secret.

use super::*;

#[test]
fn seeds_need_a_long_secret_and_the_address_of_this_node() {
    let secret = "x".repeat(32);
    let file = format!("cluster: {{seeds: ['a:1', 'b:1'], secret: {secret}}}\npeer: {{advertise: 'b:1'}}");
    assert_eq!(loaded(&file, &[], &[]).cluster.seeds, ["a:1", "b:1"]);
    for (set, expected) in [
        ("cluster.secret=", "needs `cluster.secret`"),
        ("cluster.secret=short", "at least 32"),
        ("cluster.seeds=", "needs `cluster.seeds`"),
        ("cluster.seeds=a,b:1", "a host and a port"),
        ("cluster.join=a:1", "only one of them"),
        ("node.id=2", "needs a new id"),
        ("peer.advertise=c:1", "must contain"),
    ] {
        let errors = problems(&file, &[], &[set]).join("\n");
        assert!(errors.contains(expected), "{set}: {errors}");
    }
}

#[test]
fn a_secret_and_its_file_in_one_source_are_refused() {
    let secret = format!("cluster.secret={}", "x".repeat(32));
    let errors = problems("", &[], &["cluster.secret_file=secret", &secret]).join("\n");
    assert!(errors.contains("`cluster.secret` is set twice"), "{errors}");
}
