//! `ampora cluster recover`, and old members that come back afterwards.

use serde_json::json;

use super::runbook::Runbook;
use super::{WITHIN, local, wait_for};
use crate::support::agent::Agent;
use crate::support::cluster::{Cluster, roles};
use crate::support::eventually;

const SUPERSEDED: &str = "the cluster was recovered without this node";

/// Checks that a node refuses to recover, and gives this reason.
fn refuses(all: &Cluster, slot: u64, reason: &str) {
    let (code, printed) = local(&all.home_of(slot), "cluster recover --yes");
    assert!(code == Some(1) && printed.contains(reason), "{printed}");
}

#[test]
fn a_survivor_becomes_a_cluster_with_every_change_that_it_received() {
    let mut all = Cluster::of_three();
    let (home, mut page) = (all.home_of(2), Runbook::open("quorum-lost.md", &[]));
    let before = all.get(2, "/cluster")["cluster_id"].take();
    all.kill(3);
    // Node 2 is needed for the commit, and may never learn of it.
    let hash = all.assign(1, "edge", "last: change\n");
    all.kill(1);
    wait_for(&all, 2, "/cluster", |view| view["quorum"] == false);
    page.run(&home, &["quorum   no"]);
    all.kill(2);
    page.run(&home, &["1 groups", "may be lost", "Nothing was changed"]);
    page.run(&home, &["the only member"]);
    refuses(&all, 2, "(1 of 1 voters)");
    all.start_again(2);
    page.run(&home, &["cluster.recover", "group.put"]);
    page.run(&home, &["ampora serve"]);
    let view = all.get(2, "/cluster");
    assert!(
        view["cluster_id"] != before && roles(&view).len() == 1,
        "{view}"
    );
    let mut agent = Agent::connected("edge", all.node(2).opamp_addr);
    agent.hello();
    agent.wait_for_offer_of(&hash);
    let (status, printed) = all.refused(1, &[]);
    assert!(
        status.code() == Some(1) && printed.contains(SUPERSEDED),
        "{printed}"
    );
}

mod nightly {
    use super::*;
    use crate::support::postgres::{Listen, Server, Version, sql_at};

    #[test]
    fn recovery_is_refused_while_a_quorum_is_possible_and_after_another_one() {
        let mut all = Cluster::of_three();
        refuses(&all, 3, "reports that the cluster has a quorum");
        all.kill(3);
        refuses(&all, 3, "has a quorum");
        all.kill(2);
        wait_for(&all, 1, "/cluster", |view| view["quorum"] == false);
        refuses(&all, 3, "(2 of 3 voters)");
        refuses(&all, 1, "stop it first");
        all.stop(1);
        assert_eq!(local(&all.home_of(1), "cluster recover").0, Some(2));
        assert_eq!(local(&all.home_of(1), "cluster recover --yes").0, Some(0));
        all.start_again(1);
        let join = format!("cluster.join={}", all.token(1, &json!({"uses": 3})));
        refuses(&all, 2, SUPERSEDED);
        for slot in [4, 5] {
            all.start(slot, &["--set", &join]);
        }
        all.three_voters(5);
        all.put(5, "afterwards");
        all.start(6, &["--set", &join]);
        for slot in [1, 4, 5] {
            all.kill(slot);
        }
        wait_for(&all, 6, "/cluster", |view| view["quorum"] == false);
        refuses(&all, 1, "answers and may have more");
    }

    #[test]
    fn an_old_majority_stops_when_it_meets_the_survivor_and_stays_down() {
        let postgres = Server::start(Version::Distribution, Listen::Socket, &[]);
        let url = postgres.database().url;
        let exported = |target: &str| {
            let sql = format!("SELECT count(*) FROM audit_events WHERE target = '{target}'");
            eventually(target, WITHIN, || {
                (sql_at(&url, &sql).trim() == "1").then_some(())
            });
        };
        let mut all = Cluster::three_on_a_net(&[&format!("postgres.url={url}")]);
        all.put(3, "kept");
        all.net().isolate(3);
        all.put(1, "lost");
        all.kill(3);
        // The relays recognize the processes of a node by this setting.
        let [listen, _] = all.net().settings(3);
        let (code, printed) = local(
            &all.home_of(3),
            &format!("cluster recover --yes --set {listen}"),
        );
        assert_eq!(code, Some(0), "{printed}");
        exported("lost");
        all.start_again(3);
        all.net().heal();
        for slot in [1, 2] {
            let (status, log) = all.ended(slot);
            assert!(
                status.code() == Some(1) && log.contains(SUPERSEDED),
                "{log}"
            );
        }
        all.put(3, "new");
        assert_eq!(all.run(3, &["groups", "list", "-o", "name"]), "kept\nnew\n");
        ["new", "lost", "kept"].into_iter().for_each(exported);
        all.kill(3);
        assert!(all.refused(1, &[]).1.contains(SUPERSEDED));
        let (_, printed) = local(&all.home_of(1), "backup save --offline old.backup");
        assert!(printed.contains("2 groups"), "{printed}");

        for slot in [1, 2] {
            std::fs::remove_file(all.home_of(slot).join("data/superseded.json")).unwrap();
        }
        all.start_together(&[1, 2]);
        all.get(1, "/groups/lost");
    }
}
