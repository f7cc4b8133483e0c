//! Admission of agents near `node.memory_limit_bytes`.

use ampora_test_kit::{Node, TIMEOUT};
use reqwest::{Client, Response};

use super::clients::{first_message, poll};
use crate::AMPORA;

/// Starts a node with a memory limit, and sends the first message of an agent to it.
async fn first_poll(limit_bytes: u64) -> (Node, Response) {
    let node = AMPORA.start(&[&format!("node.memory_limit_bytes={limit_bytes}")]);
    let client = Client::builder().no_proxy().timeout(TIMEOUT);
    let url = format!("http://{}", node.opamp_addr);
    let response = poll(&client.build().unwrap(), &url, first_message(1), &[]).await;
    (node, response.unwrap())
}

#[tokio::test]
async fn agents_are_refused_only_near_the_memory_limit() {
    let (_node, response) = first_poll(16 << 30).await;
    assert_eq!(response.status(), 200);

    // 64 MiB is the lowest valid limit. A debug build already uses more than 90 % of it.
    let (node, response) = first_poll(64 << 20).await;
    assert_eq!(response.status(), 503);
    assert!(response.headers().contains_key("retry-after"));
    node.wait_for_log("close to node.memory_limit_bytes");
}
