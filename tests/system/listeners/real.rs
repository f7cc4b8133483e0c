//! Runs nginx and `HAProxy` in front of a node, with the configurations from `deploy/proxy`.

use std::net::{IpAddr, SocketAddr};

use ampora_test_kit::{Node, free_port, proxy};
use reqwest::{Client, Version};
use rustls::version::TLS13;

use super::certificates::Home;
use super::clients::{Socket, first_message, http_client, poll, tls_config};
use super::proxies::{logged_client_address, wait_for_client_log};

/// The source address of test clients. It differs from the proxy's address, which is the only one that the node trusts.
const CLIENT: [u8; 4] = [127, 0, 0, 9];

const SETTINGS: [&str; 5] = [
    "opamp.auth=open",
    "admin.hosts=ampora.example.com",
    "opamp.trusted_proxies=127.0.0.1",
    "admin.trusted_proxies=127.0.0.1",
    "log.level=info,ampora::opamp=debug",
];

fn proxied_client(home: &Home, name: &str, port: u16) -> Client {
    let proxy_address = SocketAddr::from(([127, 0, 0, 1], port));
    http_client(&home.authority.pem, |client| client.local_address(IpAddr::from(CLIENT)).resolve(name, proxy_address))
}

/// Checks that WebSocket connections and polls pass through the proxy, and that the client's address is logged.
/// Every poll has a forged `X-Forwarded-For`, which must have no effect.
async fn check_agents_proxied(home: &Home, node: &Node, name: &str, port: u16) {
    let endpoint = SocketAddr::from(([127, 0, 0, 1], port));
    let settings = tls_config(&home.authority.pem, &[&TLS13]);
    let mut socket = Socket::open_from(CLIENT.into(), endpoint, name, settings).await.unwrap();
    assert_eq!(socket.request(1).await.instance_uid, vec![1; 16]);
    wait_for_client_log(node, "127.0.0.9", "a socket opened");

    let client = proxied_client(home, name, port);
    let url = format!("https://{name}:{port}");
    let forged = [("x-forwarded-for", "203.0.113.1")];
    for number in 2..6 {
        let response = poll(&client, &url, first_message(number), &forged).await.unwrap();
        assert_eq!((response.status().as_u16(), response.version()), (200, Version::HTTP_2));
    }
    let oversized = vec![0; 10_485_761];
    let refused = poll(&client, &url, oversized, &forged).await.unwrap();
    assert_eq!(refused.status(), 413, "the response comes from the node");
    let response = poll(&client, &url, vec![0xff; 3], &forged).await.unwrap();
    assert_eq!(response.status(), 200);
    wait_for_client_log(node, "127.0.0.9", "a poll is malformed");
    socket.request(1).await;
}

/// Checks that API requests pass through the proxy, a forged `X-Forwarded-For` has no effect, and `/metrics` is hidden.
async fn check_operators_proxied(home: &Home, node: &Node, name: &str, port: u16) {
    let client = proxied_client(home, name, port);
    let url = format!("https://{name}:{port}/api/v1/groups/none");
    let call = client
        .delete(url)
        .bearer_auth(&node.token)
        .header("x-request-id", "id-through")
        .header("x-forwarded-for", "203.0.113.1");
    let response = call.send().await.unwrap();
    assert_eq!((response.status().as_u16(), response.version()), (404, Version::HTTP_2));
    assert_eq!(logged_client_address(node, "id-through"), "127.0.0.9");
    let metrics = client.get(format!("https://{name}:{port}/metrics"));
    assert_eq!(metrics.send().await.unwrap().status(), 404, "metrics are only available internally");
}

/// Checks that the proxy passes on a single event without waiting for more.
async fn check_events_proxied(home: &Home, node: &Node, name: &str, port: u16) {
    let client = proxied_client(home, name, port);
    let api = format!("https://{name}:{port}/api/v1");
    let events = client.get(format!("{api}/events?kinds=group.*")).bearer_auth(&node.token);
    let mut events = events.send().await.unwrap();
    assert_eq!(events.headers()["content-type"], "text/event-stream");
    let put = client.put(format!("{api}/groups/live")).bearer_auth(&node.token);
    let put = put.json(&serde_json::json!({"selector": "live"})).send().await;
    put.unwrap().error_for_status().unwrap();
    let mut text = String::new();
    while !text.contains("event: group.changed\n") {
        let chunk = events.chunk().await.unwrap().unwrap();
        text.push_str(&String::from_utf8_lossy(&chunk));
    }
}

#[tokio::test]
async fn nginx_forwards_agents_and_operators() {
    let home = Home::new();
    home.put(&home.authority.sign_for(&["agents.example.com", "ampora.example.com"]));
    let node = home.start(&[], &SETTINGS);
    let port = free_port();
    let path = |name: &str| home.path(name).display().to_string();
    let _proxy = proxy::nginx(
        home.dir(),
        "nginx.conf",
        port,
        &[
            ("/etc/ampora/proxy/cert.pem", &path("cert.pem")),
            ("/etc/ampora/proxy/key.pem", &path("key.pem")),
            ("listen      443 ", &format!("listen 127.0.0.1:{port} ")),
            ("127.0.0.1:4320", &node.opamp_addr.to_string()),
            ("127.0.0.1:4321", &node.admin_addr.to_string()),
        ],
    );
    check_agents_proxied(&home, &node, "agents.example.com", port).await;
    check_operators_proxied(&home, &node, "ampora.example.com", port).await;
    check_events_proxied(&home, &node, "ampora.example.com", port).await;

    // an agent whose message did not reach a node must send it again
    drop(node);
    let client = proxied_client(&home, "agents.example.com", port);
    let url = format!("https://agents.example.com:{port}");
    let unavailable = poll(&client, &url, first_message(7), &[]).await.unwrap();
    assert_eq!(unavailable.status(), 503);
    let wait = unavailable.headers()["retry-after"].to_str().unwrap();
    assert!(["5", "10", "15", "20"].contains(&wait), "{wait}");
}

#[tokio::test]
async fn haproxy_forwards_agents_and_operators() {
    let home = Home::new();
    let pair = home.authority.sign_for(&["agents.example.com", "ampora.example.com"]);
    home.put(&pair);
    home.write("both.pem", &format!("{}{}", pair.certificate, pair.key));
    let node = home.start(&["opamp"], &SETTINGS);
    let (agents, operators) = (free_port(), free_port());
    let path = |name: &str| home.path(name).display().to_string();
    let _proxy = proxy::haproxy(
        home.dir(),
        "haproxy.cfg",
        [agents, operators],
        &[
            ("/etc/ampora/proxy/both.pem", &path("both.pem")),
            ("port 4321", &format!("port {}", node.admin_addr.port())),
            ("127.0.0.1:4320", &node.opamp_addr.to_string()),
            ("127.0.0.1:4321", &node.admin_addr.to_string()),
        ],
    );
    check_agents_proxied(&home, &node, "agents.example.com", agents).await;
    check_operators_proxied(&home, &node, "ampora.example.com", operators).await;
    check_events_proxied(&home, &node, "ampora.example.com", operators).await;
}
