//! Tests that a bad version hurts only the first of several real supervisors, and only briefly.

use ampora_api_types::groups::PlanPreset;
use ampora_test_kit::requests::{assigning, put_group};
use ampora_test_kit::{TIMEOUT, is_healthy};

use super::clients::{Supervisor, Transport};
use super::testbed::{Testbed, pipeline};

/// Starts three supervisors, and waits until they run the first version. Returns them with its hash.
fn start_three(testbed: &Testbed) -> ([Supervisor; 3], String) {
    let start = |name| Supervisor::start(&testbed.client_dir(name), &testbed.opamp, Transport::WebSocket);
    let supervisors = ["a", "b", "c"].map(start);
    let agents = testbed.node.until_agents("three agents", |agents| agents.len() == 3);
    let uids = Vec::from_iter(agents.iter().map(|agent| agent.instance_uid.to_string()));
    let (_, hash) = testbed.node.create_version("edge", &pipeline("first"));
    testbed.assign();
    for uid in &uids {
        testbed.wait_applied(uid, TIMEOUT);
    }
    (supervisors, hash)
}

/// Waits until the second version is blocked and all collectors run the first one. Asserts that one supervisor was
/// offered the second version and its rollback target, and that the others were offered nothing.
fn assert_only_one_was_hurt(testbed: &Testbed, supervisors: &[Supervisor; 3], offers_before: [usize; 3], first: &str) {
    testbed.node.until_group("everyone", "the blocked revision", |group| group.blocked.is_some());
    let agents = testbed.node.until_agents("all collectors run the first version", |agents| {
        agents.iter().all(|it| it.config.reported_hash.as_deref() == Some(first) && is_healthy(it) == Some(true))
    });
    for agent in agents {
        testbed.wait_effective(&agent.instance_uid.to_string(), "interop.marker: first");
    }
    let mut offers = Vec::from_iter(supervisors.iter().zip(offers_before).map(|(it, before)| it.offers() - before));
    offers.sort_unstable();
    assert_eq!(offers, [0, 0, 2]);
}

/// The confirmation timeout of the testbed is longer than any wait here, so the agent must return without it.
#[test]
fn a_misspelt_setting_hurts_only_the_first_agent() {
    let testbed = Testbed::new(&[]);
    let (supervisors, first) = start_three(&testbed);
    let offers = supervisors.each_ref().map(Supervisor::offers);
    testbed.node.create_version("edge", &pipeline("second").replace("timeout:", "timeuot:"));
    testbed.node.call(&put_group("everyone", &assigning("edge", Some(PlanPreset::SlowStart))));
    assert_only_one_was_hurt(&testbed, &supervisors, offers, &first);
}

mod nightly {
    use std::process::Command;
    use std::time::Duration;

    use ampora_api_types::rollout_plans::{NewRollout, NewStage};
    use ampora_api_types::rollouts::{RolloutState, START_ROLLOUT, StageState};
    use ampora_test_kit::requests::{stage, version};
    use ampora_test_kit::within;

    use super::*;

    /// The collector is healthy for some seconds after each start, so no single period of bad health is long.
    #[test]
    fn a_collector_in_a_crash_loop_does_not_pass_its_soak() {
        let testbed = Testbed::new(&[]);
        let (node, (supervisors, first)) = (&testbed.node, start_three(&testbed));
        let offers = supervisors.each_ref().map(Supervisor::offers);
        node.create_version("edge", &pipeline("second"));
        let plan = NewRollout {
            replaces: node.group("everyone").rollout,
            stages: Some(vec![NewStage { soak_seconds: Some(60), ..stage(10) }, stage(100)]),
            ..NewRollout::new("everyone".to_owned(), version("edge", None))
        };
        let id = node.call(&START_ROLLOUT.call().body(&plan)).id;
        node.until_rollout(&id, "the canary soaks", |rollout| rollout.state == RolloutState::Soaking);
        let (canary, before) = supervisors.iter().zip(offers).find(|(it, before)| it.offers() > *before).unwrap();

        // The supervisor starts its collector again 5 s after a crash.
        within(2 * TIMEOUT).every(Duration::from_secs(8)).until("the rollback target is offered", || {
            let has_returned = canary.offers() > before + 1;
            if let Some(pid) = canary.collector().filter(|_| !has_returned) {
                Command::new("sh").args(["-c", &format!("kill -KILL {pid}")]).status().unwrap();
            }
            has_returned
        });
        assert_only_one_was_hurt(&testbed, &supervisors, offers, &first);
        let rollout = node.until_rollout(&id, "the rollback", |rollout| rollout.state == RolloutState::RolledBack);
        assert_eq!((&rollout.stages[0].state, &rollout.stages[1].state), (&StageState::Stopped, &StageState::Pending));
    }
}
