//! Tests what happens around a change: the rollback of single agents, a restore, and the loss of the leader.

use std::path::Path;

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::incidents::IncidentCode;
use ampora_api_types::rollout_plans::NewRollout;
use ampora_api_types::rollouts::{RolloutState, START_ROLLOUT};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_test_kit::{Agent, Node, requests, runs};

use crate::AMPORA;

/// Keeps every rollout open for the whole test, so that no timeout can cause what a test waits for.
const LONG_WATCH: &str = "rollout.confirm_timeout_seconds=600";

/// Has the agents apply the configuration with this hash, and waits until the node knows that.
fn apply(node: &Node, agents: &mut [Agent], hash: &str) {
    for agent in agents {
        agent.wait_for_offer_of(hash);
        agent.apply();
        node.until_agent(agent.uid, "the agent runs the version", |agent| runs(agent, hash));
    }
}

/// Starts a node with agents that run the first version of `edge`. Returns its hash too.
fn start<const N: usize>() -> (Node, [Agent; N], String) {
    let node = AMPORA.start(&[LONG_WATCH]);
    let first = node.assign("edge", "a: 1");
    let mut agents = [(); N].map(|()| Agent::connected("edge", node.opamp_addr));
    apply(&node, &mut agents, &first);
    (node, agents, first)
}

#[test]
fn an_agent_that_fails_returns_without_waiting_for_a_gate() {
    let (node, [mut failing, mut others @ ..], first) = start::<3>();
    let second = node.assign("edge", "a: 2");
    apply(&node, &mut others, &second);
    failing.wait_for_offer_of(&second);
    failing.fail("no such exporter");
    failing.wait_for_offer_of(&first);
    failing.apply();

    let config =
        node.until_agent(failing.uid, "the return", |it| it.config.reported_hash == Some(first.clone())).config;
    assert_eq!((&config.reason, &*config.error), (&ConfigCondition::Failed.into(), "no such exporter"));
    assert_eq!([config.desired, config.withheld].map(|it| it.unwrap().version), [1, 2]);
    let group = node.until_group("edge", "the counts", |group| (group.up_to_date, group.failed) == (2, 1));
    assert!(group.blocked.is_none(), "{group:#?}");
}

/// Saves a backup, runs `meanwhile`, kills the node, and starts another one from the backup in `home`.
fn restore(original: Node, home: &Path, meanwhile: impl FnOnce(&Node)) -> Node {
    let file = home.join("fleet.backup");
    let file = file.to_str().unwrap();
    original.run(&["cluster", "backup", "save", file]);
    meanwhile(&original);
    original.kill();
    AMPORA.run(home, &["cluster", "backup", "restore", file, "--data-dir", "data"]).succeeded();
    AMPORA.start_in(home, &[LONG_WATCH])
}

#[test]
fn an_agent_that_is_just_as_the_backup_has_it_gets_the_next_version() {
    let (original, [mut agent], _) = start::<1>();
    let home = tempfile::tempdir().unwrap();
    let node = restore(original, home.path(), |_| {});
    agent.connect(node.opamp_addr);
    agent.hello();
    agent.wait_for_offer_of(&node.assign("edge", "a: 2"));
}

#[test]
fn a_restore_pauses_rollouts_and_holds_agents_that_have_moved_on() {
    let (original, mut agents, first) = start::<1>();
    let home = tempfile::tempdir().unwrap();
    let node = restore(original, home.path(), |node| apply(node, &mut agents, &node.assign("edge", "a: 2")));
    let [mut agent] = agents;
    let paused = node.group("edge").latest_rollout.unwrap();
    assert_eq!(node.rollout(&paused).state, RolloutState::Paused);
    agent.connect(node.opamp_addr);
    agent.hello();
    node.call_until(&SHOW_SUMMARY.call(), "the agent is held", |summary| {
        summary.incidents.iter().any(|incident| incident.code == IncidentCode::Held)
    });
    agent.send_heartbeat();
    agent.wait_for_offers(2);

    let settled = NewRollout::new("edge".to_owned(), requests::version("edge", Some(1)));
    node.call(&START_ROLLOUT.call().body(&NewRollout { replaces: Some(paused), ..settled }));
    agent.wait_for_offer_of(&first);
}

mod nightly {
    use std::thread;
    use std::time::Duration;

    use ampora_api_types::apply::{APPLY, ApplyRequest};
    use ampora_api_types::groups::LIST_GROUPS;
    use ampora_api_types::paging::LIMIT_MAX;
    use ampora_test_kit::TIMEOUT;

    use super::*;

    const GROUPS: usize = 500;

    /// Declares groups of one priority. Their variables make the change too large for one log entry.
    fn declare(priority: i32) -> ApplyRequest {
        let variables = Some([("filler".into(), format!("{priority:0600}").into())].into());
        let group = PutGroup { priority: Some(priority), variables, ..requests::selecting("a=b") };
        let groups = (0..GROUPS).map(|number| (format!("group-{number}"), group.clone())).collect();
        ApplyRequest { groups, ..ApplyRequest::default() }
    }

    #[test]
    fn an_apply_is_never_half_done_when_the_leader_is_killed() {
        let mut cluster = AMPORA.cluster_of_three(&[]);
        for (priority, delay_ms) in (1..).zip([25, 100, 200, 400, 800]) {
            let leader = cluster[1].leader();
            let [client, observer] = [(); 2].map(|()| cluster[cluster.other_node(leader)].within(TIMEOUT));
            let applying = thread::spawn(move || client.call(&APPLY.call().body(&declare(priority))));
            thread::sleep(Duration::from_millis(delay_ms));
            cluster.keep_addresses(leader);
            cluster.kill(leader);
            observer.call_until(&LIST_GROUPS.call().limit(LIMIT_MAX), "all groups have changed", |list| {
                let changed = list.items.iter().filter(|group| group.priority == priority).count();
                assert!([0, GROUPS].contains(&changed), "{changed} groups have changed");
                changed == GROUPS
            });
            applying.join().unwrap();
            cluster.start_again(leader);
            cluster[leader].wait_for_three_voters();
        }
    }
}
