//! Tests how the client address of a request is determined. Trusted proxies may set it with `X-Forwarded-For` or the
//! PROXY protocol; other clients may not.

use ampora_test_kit::{Node, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::certificates::Home;
use super::clients::{connect_tls, first_message, http_client, poll, send_raw, tls_config};
use crate::AMPORA;

const TRUST_PROXIES: [&str; 4] = [
    "opamp.auth=open",
    "admin.hosts=x",
    "opamp.trusted_proxies=127.0.0.0/8,198.51.100.0/24",
    "admin.trusted_proxies=127.0.0.1",
];

const PROXY_V1: &[u8] = b"PROXY TCP4 192.0.2.7 10.0.0.1 51234 4320\r\n";

/// Returns a PROXY header of version 2 with the address `2001:db8::7`.
fn proxy_v2() -> Vec<u8> {
    let mut header = b"\r\n\r\n\0\r\nQUIT\n\x21\x21\0\x24\x20\x01\x0d\xb8".to_vec();
    header.extend([0; 11]);
    header.push(7);
    header.extend([0; 16 + 4]);
    header
}

/// Returns a request that is rejected and that can be found in the log by its ID.
fn request_with_id(id: &str, extra_headers: &str) -> Vec<u8> {
    format!(
        "DELETE /api/v1/groups/none HTTP/1.1\r\nhost: x\r\nconnection: close\r\nx-request-id: {id}\r\n{extra_headers}\r\n"
    )
    .into_bytes()
}

/// Returns the client address that was logged for the request with this ID.
pub(crate) fn logged_client_address(node: &Node, id: &str) -> String {
    let line = eventually("the request in the log", || {
        let log = node.log();
        let line = log.lines().find(|line| line.contains(id));
        line.map(str::to_owned)
    });
    let line: serde_json::Value = serde_json::from_str(&line).unwrap();
    let address_field = line.get("client.address");
    address_field.and_then(|name| name.as_str()).unwrap_or_default().to_owned()
}

/// Waits until the log contains a message about this client of the agent listener.
pub(crate) fn wait_for_client_log(node: &Node, client: &str, expected_text: &str) {
    eventually(client, || {
        let log = node.log();
        let mut lines = log.lines().filter(|line| line.contains(expected_text));
        let address_field = format!("\"client.address\":\"{client}\"");
        lines.any(|line| line.contains(&address_field))
    });
}

#[tokio::test]
async fn the_address_of_an_operator_behind_a_trusted_proxy_is_logged() {
    let node = AMPORA.start(&TRUST_PROXIES);
    let endpoint = node.admin_addr;
    let forwarded = "x-forwarded-for: 203.0.113.1, 192.0.2.8\r\n";
    for (id, proxy_header, extra_headers, client) in [
        ("id-direct", Vec::new(), "", "127.0.0.1"),
        ("id-header", Vec::new(), forwarded, "192.0.2.8"),
        ("id-one", PROXY_V1.to_vec(), "", "192.0.2.7"),
        ("id-two", proxy_v2(), "", "2001:db8::7"),
        // `X-Forwarded-For` is ignored, because the address in the PROXY header is not a trusted proxy
        ("id-both", PROXY_V1.to_vec(), forwarded, "192.0.2.7"),
    ] {
        let response = send_raw(endpoint, &[proxy_header, request_with_id(id, extra_headers)].concat()).await;
        assert!(response.starts_with("HTTP/1.1 401 "), "{response}");
        assert_eq!(logged_client_address(&node, id), client, "{id}");
    }
}

#[tokio::test]
async fn an_untrusted_client_cannot_set_another_address() {
    let node = AMPORA.start(&["admin.hosts=x"]);
    let endpoint = node.admin_addr;
    let response = send_raw(endpoint, &request_with_id("id-header", "x-forwarded-for: 192.0.2.8\r\n")).await;
    assert!(response.starts_with("HTTP/1.1 401 "), "{response}");
    assert_eq!(logged_client_address(&node, "id-header"), "127.0.0.1");
    for endpoint in [endpoint, node.opamp_addr] {
        for header in [PROXY_V1.to_vec(), proxy_v2()] {
            let response = send_raw(endpoint, &[header, request_with_id("id-none", "")].concat()).await;
            assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
        }
    }
}

#[tokio::test]
async fn an_invalid_header_from_a_trusted_proxy_is_a_bad_request() {
    let home = Home::new();
    let node = AMPORA.start(&TRUST_PROXIES);
    let secure = home.start(&["opamp"], &TRUST_PROXIES);
    for endpoint in [node.opamp_addr, node.admin_addr, secure.opamp_addr] {
        for header in [
            &b"PROXY TCP4 192.0.2.700 10.0.0.1 1 2\r\n"[..],
            b"PROXY and much more without an end, until nobody wants to hear any more of it, which is after one \
              hundred and seven bytes",
            b"\r\n\r\n\0\r\nQUIT\n\x31\x11\0\x0c\0\0\0\0\0\0\0\0\0\0\0\0",
        ] {
            let response = send_raw(endpoint, header).await;
            assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("PROXY header"), "{response}");
        }
    }
}

#[tokio::test]
async fn the_address_of_an_agent_behind_a_trusted_proxy_is_logged() {
    let home = Home::new();
    let debug = ["log.level=ampora::opamp=debug"];
    let node = home.start(&["opamp"], &[&TRUST_PROXIES[..], &debug].concat());
    let client = http_client(&home.authority.pem, |client| client);
    let url = format!("https://{}", node.opamp_addr);
    let malformed = vec![0xff; 3];
    let forwarded = [("x-forwarded-for", "192.0.2.9, 198.51.100.4")];
    let response = poll(&client, &url, malformed.clone(), &forwarded).await;
    assert_eq!(response.unwrap().status(), 200);
    wait_for_client_log(&node, "192.0.2.9", "a poll is malformed");
    assert_eq!(poll(&client, &url, first_message(1), &[]).await.unwrap().status(), 200);

    // the PROXY header precedes the TLS handshake
    let settings = || tls_config(&home.authority.pem, rustls::ALL_VERSIONS);
    let mut tcp = TcpStream::connect(node.opamp_addr).await.unwrap();
    tcp.write_all(&proxy_v2()).await.unwrap();
    let name = rustls::pki_types::ServerName::try_from("localhost").unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(settings()));
    let mut tls = connector.connect(name, tcp).await.unwrap();
    let request = b"GET /v1/opamp HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                    sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    tls.write_all(request).await.unwrap();
    let mut response = [0; 12];
    tls.read_exact(&mut response).await.unwrap();
    assert_eq!(&response, b"HTTP/1.1 101");
    wait_for_client_log(&node, "2001:db8::7", "a socket opened");
    assert!(connect_tls(node.opamp_addr, settings()).await.is_ok(), "the header is optional");
}
