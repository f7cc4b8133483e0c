//! Without Postgres, each node stores a part of the history. Every node must still return
//! one complete history for an agent that has moved between them.

use ampora_api_types::agents::{AgentState, HistoryItem};
use ampora_test_kit::{Agent, Cluster, eventually};

use super::setup::history;
use crate::AMPORA;

/// Waits until all nodes report the node in `slot` as the agent's owner.
fn wait_for_owner(cluster: &Cluster, agent: &Agent, slot: u64) {
    for observer in [1, 2, 3] {
        cluster[observer].until_agent(agent.uid, "all nodes report the owner", |view| {
            view.state == AgentState::Connected.into() && view.owner_node == Some(slot)
        });
    }
}

/// Returns all history items from a node, read in small pages, or `None` if a node did not respond in time.
fn read_all_pages(cluster: &Cluster, slot: u64, uid: &str) -> Option<Vec<HistoryItem>> {
    let pages = cluster[slot].read_pages(&history(uid).limit(2));
    pages.iter().all(|page| page.complete).then(|| pages.into_iter().flat_map(|page| page.items).collect())
}

#[test]
fn all_nodes_return_the_same_history_and_report_missing_parts() {
    let mut cluster = AMPORA.cluster_of_three(&[]);
    let mut agent = Agent::connected("moves", cluster[1].opamp_addr);
    wait_for_owner(&cluster, &agent, 1);
    for slot in [2, 3] {
        agent.connect(cluster[slot].opamp_addr);
        agent.hello();
        wait_for_owner(&cluster, &agent, slot);
        agent.report_unhealthy(&format!("seen by {slot}"));
    }
    let uid = agent.uid.to_string();
    let items = eventually("all nodes return the same complete history", || {
        let first = read_all_pages(&cluster, 1, &uid)?;
        let (second, third) = (read_all_pages(&cluster, 2, &uid)?, read_all_pages(&cluster, 3, &uid)?);
        let of_kind = |kind: &'static str| first.iter().filter(move |item| item.kind == kind);
        let connected_in_order = of_kind("connected").map(|item| item.node).eq([3, 2, 1]);
        let has_both_disconnects = of_kind("disconnected").count() == 2;
        let has_last_error = of_kind("health").next()?.body["last_error"] == "seen by 3";
        (connected_in_order && has_both_disconnects && has_last_error && first == second && first == third)
            .then_some(first)
    });
    let one_page = history(&uid).limit(1000);
    let wait_for_full_history = |cluster: &Cluster, what: &str| {
        cluster[2].call_until(&one_page, what, |page| page.complete && page.items == items);
    };
    wait_for_full_history(&cluster, "the complete history in one page");

    cluster.kill(1);
    let remaining: Vec<_> = items.iter().filter(|item| item.node != 1).cloned().collect();
    cluster[2].call_until(&one_page, "the events stored on the surviving nodes", |page| {
        // a page is not complete while a node is unavailable
        assert!(!page.complete, "{page:?}");
        page.items == remaining
    });
    cluster.start_again(1);
    wait_for_full_history(&cluster, "the complete history again");
}
