//! Agents connect to a cluster through the proxies of `deploy/proxy`, with the configuration files that Ampora ships.
//!
//! The proxy sends each HTTP poll to a different node than the previous one, which must not affect the agent.

use std::net::SocketAddr;
use std::path::Path;

use ampora_api_types::agents::{self, AgentState};
use ampora_test_kit::proxy::cluster::{haproxy, nginx};
use ampora_test_kit::{Agent, Cluster, Process, TIMEOUT, label, runs};
use tempfile::TempDir;

use crate::AMPORA;

/// Number of polls without a pause. Each node receives a third of them.
const POLLS: usize = 30;

/// Number of agents that connect one after another.
const NEW_AGENTS: usize = 20;

/// Maximum number of attempts. An attempt is repeated if a busy machine caused a session to move.
const ATTEMPTS: usize = 10;

const SETTINGS: [&str; 2] = ["opamp.auth=open", "opamp.trusted_proxies=127.0.0.1"];

/// Waits until all nodes agree on the agent's session. Returns the node that owns it and its fence, a number that
/// increases with every change of owner.
fn owner(cluster: &Cluster, agent: &Agent) -> (u64, u64) {
    let owner_of = |view: &agents::Agent| {
        let is_served = view.state == AgentState::Connected.into() && label(view, "conf") == Some(&agent.label);
        view.owner_node.zip(view.fence).filter(|_| is_served)
    };
    let view = cluster[1].until_agent(agent.uid, "all nodes show one owner", |view| {
        let found = owner_of(view);
        found.is_some() && [2, 3].map(|slot| owner_of(&cluster[slot].agent(agent.uid))) == [found, found]
    });
    owner_of(&view).unwrap()
}

/// Waits until every node shows that the agent runs the desired configuration. The agent keeps polling, because a
/// node that loses its lease asks for its state again.
fn wait_for_config(cluster: &Cluster, agent: &mut Agent, hash: &str) {
    for slot in [1, 2, 3] {
        cluster[slot].until_agent(agent.uid, "the agent runs the desired configuration", |view| {
            agent.send_heartbeat();
            runs(view, hash) && !view.config.outdated
        });
    }
}

/// Connects agents that poll again immediately, while their first session change is still being replicated.
fn check_new_agents(cluster: &Cluster, proxy_address: SocketAddr, hash: &str) {
    for _ in 0..NEW_AGENTS {
        let mut agent = Agent::polling("through", proxy_address);
        agent.wait_for_offers(1);
        agent.apply();
        agent.send_heartbeat();
        wait_for_config(cluster, &mut agent, hash);
        owner(cluster, &agent);
        agent.send_heartbeat();
        assert_eq!(agent.offers.len(), 1, "the configuration is offered once");
        assert_eq!(agent.renamed, 0, "{}", agent.uid);
    }
}

/// Returns how often a node took over a session because the owner did not answer a forwarded poll in time.
fn takeovers(cluster: &Cluster) -> f64 {
    let claimed = "ampora_opamp_polls_forwarded_total{outcome=\"claimed\"}";
    [1, 2, 3].map(|slot| cluster[slot].metric(claimed)).iter().sum()
}

/// Returns how often nodes lost their lease because the machine was busy.
fn lease_losses(cluster: &Cluster) -> usize {
    let words = ["cannot renew the liveness lease without a quorum", "registering a new epoch"];
    let logs = [1, 2, 3].map(|slot| cluster[slot].log());
    let lease_losses = logs.iter().flat_map(|log| log.lines());
    lease_losses.filter(|line| words.iter().any(|words| line.contains(words))).count()
}

/// Sends many polls with a configuration change in between.
fn poll_across_a_config_change(cluster: &Cluster, agents: &mut [Agent; 2], text: &str) -> String {
    let offers = agents.each_ref().map(|agent| agent.offers.len());
    for _ in 0..POLLS {
        for agent in agents.iter_mut() {
            agent.send_heartbeat();
        }
    }
    let hash = cluster[2].assign("through", text);
    for (agent, before) in agents.iter_mut().zip(offers) {
        agent.wait_for_offers(before + 1);
        agent.apply();
        wait_for_config(cluster, agent, &hash);
        for _ in 0..POLLS {
            agent.send_heartbeat();
        }
        agent.listen();
        assert_eq!(agent.offers.len(), before + 1, "the configuration is offered once");
        assert_eq!(agent.renamed, 0, "no agent is treated as a duplicate");
    }
    hash
}

/// Kills the node that owns the sessions and changes the configuration. Other nodes must take over the agents and
/// offer them the new configuration.
fn check_owner_failover(cluster: &mut Cluster, agents: [Agent; 2], proxy_address: SocketAddr, killed: u64) {
    let [mut http_agent, mut ws_agent] = agents;
    // the WebSocket agent must be on another node, because tests/interop already covers killing that agent's node
    while owner(cluster, &ws_agent).0 == killed {
        ws_agent.connect(proxy_address);
        ws_agent.send_heartbeat();
    }
    cluster.kill(killed);
    let other = cluster.other_node(killed);
    cluster[other].put_group_within(TIMEOUT, "after-kill");
    let hash = cluster[other].assign("through", "last: 1\n");
    for agent in [&mut http_agent, &mut ws_agent] {
        let before = agent.offers.len();
        agent.wait_for_offers(before + 1);
        agent.apply();
        cluster[other].until_agent(agent.uid, "the agent runs the desired configuration at another node", |view| {
            let has_moved = view.state == AgentState::Connected.into() && view.owner_node != Some(killed);
            has_moved && runs(view, &hash) && !view.config.outdated
        });
        agent.send_heartbeat();
        assert_eq!((agent.offers.len(), agent.renamed), (before + 1, 0));
    }
}

fn check_one_session_through_proxy(start: impl FnOnce(&Cluster, &Path) -> (Process, SocketAddr)) {
    let mut cluster = AMPORA.cluster_of_three(&SETTINGS);
    let dir = TempDir::new().unwrap();
    let (_proxy, proxy_address) = start(&cluster, dir.path());
    let first = cluster[1].assign("through", "first: 1\n");

    let mut agents = [Agent::polling("through", proxy_address), Agent::connected("through", proxy_address)];
    for agent in &mut agents {
        agent.wait_for_offers(1);
        agent.apply();
        wait_for_config(&cluster, agent, &first);
    }
    // sessions move if the machine is too busy to forward polls or renew leases in time; the attempt is then repeated
    let undisturbed = (0..ATTEMPTS).find_map(|number| {
        let owners = agents.each_ref().map(|agent| owner(&cluster, agent));
        let full_states_before = agents.each_ref().map(|agent| agent.full_states);
        let before = (takeovers(&cluster), lease_losses(&cluster));
        let hash = poll_across_a_config_change(&cluster, &mut agents, &format!("next: {number}\n"));
        if (takeovers(&cluster), lease_losses(&cluster)) != before {
            return None;
        }
        let after = agents.each_ref().map(|agent| owner(&cluster, agent));
        assert_eq!(after, owners, "the sessions have not moved");
        let full_states_after = agents.each_ref().map(|agent| agent.full_states);
        assert_eq!(full_states_after, full_states_before, "no message was lost");
        Some((owners, hash))
    });
    let (owners, hash) = undisturbed.unwrap();
    let forwarded = "ampora_opamp_polls_forwarded_total{outcome=\"answered\"}";
    for slot in [1, 2, 3].into_iter().filter(|slot| *slot != owners[0].0) {
        let received = cluster[slot].metric(forwarded);
        assert!(received > 5.0, "node {slot} forwarded only {received} polls");
    }
    check_new_agents(&cluster, proxy_address, &hash);
    check_owner_failover(&mut cluster, agents, proxy_address, owners[0].0);
}

#[test]
fn nginx_spreads_polls_over_all_nodes_and_an_agent_keeps_one_session() {
    check_one_session_through_proxy(nginx);
}

#[test]
fn haproxy_spreads_polls_over_all_nodes_and_an_agent_keeps_one_session() {
    check_one_session_through_proxy(haproxy);
}
