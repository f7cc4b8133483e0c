//! Tests `ampora cluster recover`, which turns a surviving node into a new cluster, and checks that members of the old
//! cluster stop when they return.

use ampora_test_kit::{Agent, Cluster, TIMEOUT, within};

use super::run_local;
use super::runbook::Runbook;
use crate::AMPORA;

const SUPERSEDED: &str = "the cluster was recovered without this node";

/// Checks that a node refuses to recover, and gives this reason.
fn assert_refuses(cluster: &Cluster, slot: u64, reason: &str) {
    let (code, printed) = run_local(&cluster.home_of(slot), "cluster recover --yes");
    assert!(code == Some(1) && printed.contains(reason), "{printed}");
}

#[test]
fn a_survivor_becomes_a_cluster_with_every_change_that_it_received() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let (home, mut runbook) = (cluster.home_of(2), Runbook::open("quorum-lost.md", &[]));
    let old_cluster_id = cluster[2].cluster().cluster_id;
    cluster.kill(3);
    // With node 3 down, node 2 must store this change, but it may never learn that the change was committed.
    let hash = cluster[1].assign("edge", "last: change\n");
    cluster.kill(1);
    cluster[2].until_cluster("the quorum is lost", |view| !view.quorum);
    runbook.run(&home, &["quorum   no"]);
    cluster.kill(2);
    runbook.run(&home, &["1 groups", "may be lost", "Nothing was changed"]);
    runbook.run(&home, &["the only member"]);
    assert_refuses(&cluster, 2, "(1 of 1 voters)");
    cluster.start_again(2);
    runbook.run(&home, &["cluster.recover", "group.put"]);
    runbook.run(&home, &["ampora serve"]);
    let view = cluster[2].cluster();
    assert!(view.cluster_id != old_cluster_id && view.nodes.len() == 1, "{view:?}");
    let mut agent = Agent::connected("edge", cluster[2].opamp_addr);
    agent.wait_for_offer_of(&hash);
    let printed = cluster.start_failing(1, &[]);
    assert!(printed.contains(SUPERSEDED), "{printed}");
}

mod nightly {
    use super::*;
    use ampora_test_kit::postgres::{Listen, Server, Version, sql_at};

    #[test]
    fn recovery_is_refused_if_a_quorum_is_possible_or_another_node_has_recovered() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        assert_refuses(&cluster, 3, "reports that the cluster has a quorum");
        cluster.kill(3);
        assert_refuses(&cluster, 3, "has a quorum");
        cluster.kill(2);
        cluster[1].until_cluster("the quorum is lost", |view| !view.quorum);
        assert_refuses(&cluster, 3, "(2 of 3 voters)");
        assert_refuses(&cluster, 1, "stop it first");
        cluster.stop(1);
        assert_eq!(run_local(&cluster.home_of(1), "cluster recover").0, Some(2));
        assert_eq!(run_local(&cluster.home_of(1), "cluster recover --yes").0, Some(0));
        cluster.start_again(1);
        let join = cluster[1].join_setting(3);
        assert_refuses(&cluster, 2, SUPERSEDED);
        for slot in [4, 5] {
            cluster.start(slot, &[&join]);
        }
        cluster[5].wait_for_three_voters();
        cluster[5].put_group("afterwards");
        cluster.start(6, &[&join]);
        for slot in [1, 4, 5] {
            cluster.kill(slot);
        }
        cluster[6].until_cluster("the quorum is lost", |view| !view.quorum);
        assert_refuses(&cluster, 1, "answers and may have more");
    }

    #[test]
    fn the_old_majority_stops_for_good_when_it_contacts_the_recovered_node() {
        let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
        let url = postgres.database().url;
        let wait_for_export = |target: &str| {
            let sql = format!("SELECT count(*) FROM audit_events WHERE target = '{target}'");
            within(2 * TIMEOUT).until(target, || sql_at(&url, &sql).trim() == "1");
        };
        let mut cluster = AMPORA.cluster_on_a_net(&[&format!("postgres.url={url}")]);
        cluster[3].put_group("kept");
        cluster.net().isolate(3);
        cluster[1].put_group("lost");
        cluster.kill(3);
        // The relays identify a node by `peer.listen` on its command line, so pass it to isolate this command too.
        let [listen, _] = cluster.net().settings(3);
        let (code, printed) = run_local(&cluster.home_of(3), &format!("cluster recover --yes --set {listen}"));
        assert_eq!(code, Some(0), "{printed}");
        wait_for_export("lost");
        cluster.start_again(3);
        cluster.net().heal();
        for slot in [1, 2] {
            let (status, log) = cluster.wait_for_exit(slot);
            assert!(status.code() == Some(1) && log.contains(SUPERSEDED), "{log}");
        }
        cluster[3].put_group("new");
        assert_eq!(cluster[3].run(&["groups", "list", "-o", "name"]), "kept\nnew\n");
        ["new", "lost", "kept"].into_iter().for_each(wait_for_export);
        cluster.kill(3);
        assert!(cluster.start_failing(1, &[]).contains(SUPERSEDED));
        let (_, printed) = run_local(&cluster.home_of(1), "cluster backup save --offline old.backup");
        assert!(printed.contains("2 groups"), "{printed}");

        for slot in [1, 2] {
            std::fs::remove_file(cluster.home_of(slot).join("data/superseded.json")).unwrap();
        }
        cluster.start_together(&[1, 2]);
        cluster[1].group("lost");
    }
}
