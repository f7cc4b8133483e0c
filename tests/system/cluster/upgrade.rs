//! Upgrades three nodes one by one.

use ampora_fleet::state::Feature;
use ampora_test_kit::{Agent, Cluster, Process, Program};
use serde_json::json;

use crate::AMPORA;

/// The program under test plays both versions. As the next one, it supports a feature level that exists only for tests.
#[test]
fn a_rolling_upgrade_to_the_next_feature_level_keeps_changes_and_agents() {
    let mut cluster = upgrade(&AMPORA, &AMPORA.under(&["env", "TEST_AS_NEXT_AMPORA=1"]));
    assert_eq!(cluster[1].cluster().feature_level, Feature::TestOnly.level());

    cluster.stop(3);
    cluster.program = AMPORA.clone();
    let refusal = cluster.start_failing(3, &[]);
    assert!(refusal.contains("use a newer ampora"), "{refusal}");
}

mod nightly {
    #[test]
    fn a_rolling_upgrade_from_the_last_release_keeps_changes_and_agents() {
        super::upgrade(&crate::OLD_AMPORA, &crate::AMPORA);
    }
}

/// Returns the cluster after its upgrade has been finalized.
fn upgrade(old: &Program, new: &Program) -> Cluster {
    let mut cluster = old.cluster_of_three(&[]);
    let old_level = cluster[1].cluster().feature_level;
    let mut agent = Agent::connected("edge", cluster[1].opamp_addr);
    // Supervisors fill more fields of a record, and the nodes compare their records whenever one comes or goes.
    let mut simulate = AMPORA.command(cluster[1].home());
    simulate.args([
        "agents",
        "simulate",
        "--profile",
        "supervisor",
        "--count",
        "3",
        "--opamp-url",
        &cluster[1].opamp_url(),
    ]);
    let _supervisors = Process::with_log(&mut simulate, &cluster[1].home().join("simulate.log"));
    cluster[1].until_agents("the supervisors have reported", |agents| agents.len() == 4);
    // Node 3 is also downgraded once, which must be possible until the upgrade is finalized.
    let steps = [(3, new), (3, old), (3, new), (2, new), (1, new)];
    for (step, (slot, program)) in (1..).zip(steps) {
        cluster.stop(slot);
        let hash = cluster[cluster.other_node(slot)].assign("edge", &format!("step: {step}\n"));
        cluster.program = program.clone();
        // Until the last node has the new version, the level cannot rise.
        let other = &cluster[cluster.other_node(slot)];
        assert_eq!(other.post("/cluster/feature-level", &json!({})).expect_success()["feature_level"], old_level);
        // The leader records a digest meanwhile.
        std::thread::sleep(std::time::Duration::from_secs(3));
        cluster.start_again(slot);
        cluster[slot].wait_for_three_voters();

        // The node that was down serves the version that it has missed, and all nodes learn the result.
        agent.connect(cluster[slot].opamp_addr);
        agent.hello();
        agent.wait_for_offer_of(&hash);
        agent.apply();
        for observer in 1..=3 {
            cluster[observer].until_agent(agent.uid, "the agent runs the new version", |view| {
                view.owner_node == Some(slot) && view.config.reported_hash.as_ref() == Some(&hash)
            });
        }
        assert!(!cluster[slot].log().contains("differs from the leader's"), "step {step}");
    }
    assert_eq!(agent.renamed, 0);

    cluster[1].run(&["cluster", "finalize-upgrade"]);
    for slot in 1..=3 {
        assert_eq!(cluster[slot].run(&["configs", "versions", "edge", "-o", "name"]).lines().count(), steps.len());
        cluster[slot].run(&["admin", "audit", "verify"]);
        cluster[slot].put_group(&format!("after-{slot}"));
    }
    cluster
}
