//! Tests that the cluster detects two agents that connect to different nodes with the same instance UID, and assigns
//! one of them a new UID. One agent that moves between nodes keeps its UID.

use ampora_api_types::agents::SHOW_AGENT;
use ampora_test_kit::{Agent, eventually, label};

use crate::AMPORA;

/// A short WebSocket ping interval, so that nodes soon know which agents are connected.
const SETTINGS: [&str; 1] = ["opamp.ping_interval_seconds=3"];

/// Number of heartbeats sent after the duplicate is resolved, to check that no instance UID changes again.
const EXTRA_HEARTBEATS: usize = 20;

#[test]
fn two_agents_with_one_uid_receive_different_uids() {
    let cluster = AMPORA.cluster_of_three(&SETTINGS);
    let mut first = Agent::connected("first", cluster[1].opamp_addr);
    let uid = first.uid;
    first.hello();
    eventually("the first agent is served", || {
        first.listen();
        cluster[1].try_call(&SHOW_AGENT.at([&uid.to_string()])).is_ok_and(|view| view.owner_node == Some(1))
    });
    let mut second = Agent::new("second");
    second.uid = uid;
    second.connect(cluster[2].opamp_addr);
    second.hello();
    // the server concludes that two agents share the UID when both sockets answer pings
    eventually("the agents are distinguished", || {
        for agent in [&mut first, &mut second] {
            agent.send_heartbeat();
            agent.listen();
        }
        first.renamed + second.renamed > 0
    });
    for agent in [&mut first, &mut second] {
        agent.hello();
    }
    cluster[3].until_agents("each agent is served by its node", |views| {
        // an agent that does not answer pings is disconnected
        first.listen();
        second.listen();
        let served = |agent: &Agent, node: u64| {
            views.iter().any(|view| {
                view.instance_uid == agent.uid
                    && view.owner_node == Some(node)
                    && label(view, "conf") == Some(&agent.label)
            })
        };
        served(&first, 1) && served(&second, 2)
    });
    for _ in 0..EXTRA_HEARTBEATS {
        for agent in [&mut first, &mut second] {
            agent.send_heartbeat();
            agent.listen();
        }
    }
    assert_eq!(first.renamed + second.renamed, 1, "exactly one of them receives another UID");
    assert_ne!(first.uid, second.uid);
    assert!([first.uid, second.uid].contains(&uid), "one keeps its uid");
}

#[test]
fn an_agent_that_moves_back_and_forth_keeps_its_uid() {
    let cluster = AMPORA.cluster_of_three(&[]);
    let mut agent = Agent::connected("moving", cluster[1].opamp_addr);
    let mut abandoned = Vec::new();
    for slot in [2, 1, 2] {
        abandoned.push(agent.abandon_socket_for(cluster[slot].opamp_addr));
        agent.hello();
    }
    let show = SHOW_AGENT.at([&agent.uid.to_string()]);
    eventually("the last socket is served", || {
        agent.report_label("arrived");
        agent.listen();
        assert_eq!(agent.renamed, 0);
        cluster[2]
            .try_call(&show)
            .is_ok_and(|view| view.owner_node == Some(2) && label(&view, "conf") == Some(&agent.label))
    });
}
