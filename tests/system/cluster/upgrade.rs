//! Upgrades three nodes one by one, from an earlier build to this one.

mod nightly {
    use ampora_test_kit::{Agent, Process};

    use crate::{AMPORA, OLD_AMPORA};

    #[test]
    fn a_rolling_upgrade_keeps_changes_and_agents() {
        let mut cluster = OLD_AMPORA.cluster_of_three(&[]);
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
        let steps = [(3, &*AMPORA), (3, &*OLD_AMPORA), (3, &*AMPORA), (2, &*AMPORA), (1, &*AMPORA)];
        for (step, (slot, program)) in (1..).zip(steps) {
            cluster.stop(slot);
            let hash = cluster[cluster.other_node(slot)].assign("edge", &format!("step: {step}\n"));
            cluster.program = program.clone();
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
    }
}
