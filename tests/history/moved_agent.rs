//! Without Postgres, each node stores a part of the history. Every node must still return
//! one complete history for an agent that has moved between them.

use ampora_test_kit::{Agent, Cluster, eventually};
use serde_json::{Value, json};

use crate::AMPORA;

/// Waits until all nodes report the node in `slot` as the agent's owner.
fn wait_for_owner(cluster: &Cluster, agent: &Agent, slot: u64) {
    let path = agent.path();
    for observer in [1, 2, 3] {
        cluster[observer].until(&path, "all nodes report the owner", |view| {
            view["state"] == "connected" && view["owner_node"] == slot
        });
    }
}

/// Returns all history items from a node, read in small pages, or `None` if a node did not respond in time.
fn read_all_pages(cluster: &Cluster, slot: u64, uid: &str) -> Option<Vec<Value>> {
    let pages = cluster[slot].pages(&format!("/agents/{uid}/history?limit=2"));
    let items = pages.iter().flat_map(|page| page["items"].as_array().unwrap());
    pages.iter().all(|page| page["complete"] == true).then(|| items.cloned().collect())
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
        let of_kind = |kind| first.iter().filter(move |item| item["kind"] == kind);
        let connected_in_order = of_kind("connected").map(|item| item["node"].as_u64());
        let connected_in_order = connected_in_order.eq([Some(3), Some(2), Some(1)]);
        let has_both_disconnects = of_kind("disconnected").count() == 2;
        let has_last_error = of_kind("health").next()?["body"]["last_error"] == "seen by 3";
        (connected_in_order && has_both_disconnects && has_last_error && first == second && first == third)
            .then_some(first)
    });
    let path = format!("/agents/{uid}/history?limit=1000");
    let full_history = json!(items);
    let wait_for_full_history = |cluster: &Cluster, what: &str| {
        cluster[2].until(&path, what, |page| page["complete"] == true && page["items"] == full_history);
    };
    wait_for_full_history(&cluster, "the complete history in one page");

    cluster.kill(1);
    let from_other_nodes = items.iter().filter(|item| item["node"] != 1);
    let remaining = json!(from_other_nodes.collect::<Vec<_>>());
    cluster[2].until(&path, "the events stored on the surviving nodes", |page| {
        // a page is not complete while a node is unavailable
        assert_eq!(page["complete"], false, "{page}");
        page["items"] == remaining
    });
    cluster.start_again(1);
    wait_for_full_history(&cluster, "the complete history again");
}
