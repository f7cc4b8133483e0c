//! Tests TLS on the agent and admin listeners: all transports, both HTTP versions, client certificates, and limits on
//! connections.

use std::time::{Duration, Instant};

use ampora_api_types::enrollment_tokens::{CREATE_ENROLLMENT_TOKEN, NewEnrollmentToken};
use ampora_test_kit::{TIMEOUT, eventually, within};
use reqwest::{Identity, Version};
use rustls::version::{TLS12, TLS13};
use tokio_tungstenite::tungstenite::Error;

use super::certificates::{Authority, Home};
use super::clients::{Socket, connect_tls, first_message, http_client, poll, send_raw, tls_config};

#[tokio::test]
async fn agents_can_use_websocket_and_polls_with_both_http_versions() {
    let home = Home::new();
    let node = home.start(&["opamp"], &[]);
    let authority = &home.authority.pem;
    for version in [&TLS12, &TLS13] {
        let mut socket = Socket::open(node.opamp_addr, tls_config(authority, &[version])).await.unwrap();
        assert_eq!(socket.request(1).await.instance_uid, vec![1; 16]);
    }
    let url = format!("https://{}", node.opamp_addr);
    let http2 = http_client(authority, |client| client);
    let response = poll(&http2, &url, first_message(2), &[]).await.unwrap();
    assert_eq!((response.status().as_u16(), response.version()), (200, Version::HTTP_2));
    let http1 = http_client(authority, reqwest::ClientBuilder::http1_only);
    let response = poll(&http1, &url, first_message(3), &[]).await.unwrap();
    assert_eq!((response.status().as_u16(), response.version()), (200, Version::HTTP_11));
    let mut other = tls_config(authority, &[&TLS13]);
    other.alpn_protocols = vec![b"spdy/1".to_vec()];
    let refused = connect_tls(node.opamp_addr, other).await.unwrap_err();
    let alert = rustls::Error::AlertReceived(rustls::AlertDescription::NoApplicationProtocol);
    assert_eq!(refused.downcast::<rustls::Error>().unwrap(), alert);
    node.stop();
}

#[tokio::test]
async fn operators_can_use_both_http_versions() {
    let home = Home::new();
    let node = home.start(&["admin"], &[]);
    let authority = &home.authority.pem;
    for (client, version) in [
        (http_client(authority, |client| client), Version::HTTP_2),
        (http_client(authority, reqwest::ClientBuilder::http1_only), Version::HTTP_11),
    ] {
        let url = format!("{}/api/v1/agents", node.admin_url());
        let response = client.get(url).bearer_auth(&node.token).send().await;
        let response = response.unwrap();
        assert_eq!((response.status().as_u16(), response.version()), (200, version));
    }
    // an idle HTTP/2 connection does not prevent the shutdown
    node.stop();
}

#[tokio::test]
async fn a_client_without_tls_receives_an_error() {
    let home = Home::new();
    let node = home.start(&["opamp"], &[]);
    for bytes in [
        &b"GET /v1/opamp HTTP/1.1\r\nhost: x\r\n\r\n"[..],
        b"PROXY TCP4 192.0.2.7 10.0.0.1 1 2\r\n",
        b"\r\n\r\n\0\r\nQUIT\n",
    ] {
        let response = send_raw(node.opamp_addr, bytes).await;
        assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("speaks TLS"), "{response}");
    }
}

#[tokio::test]
async fn client_certificates_are_required_if_an_authority_is_configured() {
    let home = Home::new();
    let node = home.start(&["opamp"], &["opamp.tls.client_ca_file=ca.pem"]);
    let authority = &home.authority.pem;
    let url = format!("https://{}", node.opamp_addr);
    let client_with = |pair: super::certificates::CertifiedPem| {
        let pem = format!("{}{}", pair.key, pair.certificate);
        let identity = Identity::from_pem(pem.as_bytes()).unwrap();
        http_client(authority, |client| client.identity(identity))
    };
    let trusted = client_with(home.authority.sign(2040));
    let response = poll(&trusted, &url, first_message(1), &[]).await.unwrap();
    assert_eq!(response.status(), 200);
    let expired = client_with(home.authority.sign(2001));
    let stranger = client_with(Authority::new().sign(2040));
    for (client, case) in [
        (http_client(authority, |client| client), "no certificate"),
        (expired, "an expired certificate"),
        (stranger, "an unknown authority"),
    ] {
        let refused = poll(&client, &url, first_message(2), &[]).await.expect_err(case);
        // The closed connection may overtake the alert, so only the metrics below show the reason.
        assert!(refused.is_request() && !refused.is_timeout(), "{case}: {refused:?}");
    }
    let failures = "ampora_tls_handshake_failures_total{listener=\"opamp\"}";
    let refused = "ampora_opamp_frames_rejected_total{reason=\"auth\"}";
    // The client receives the TLS alert before the server counts the failure.
    for name in [failures, refused] {
        eventually(name, || node.metric(name) >= 3.0);
    }
}

#[tokio::test]
async fn an_incomplete_handshake_times_out() {
    let home = Home::new();
    let node = home.start(&["opamp", "admin"], &[]);
    let admin = node.admin_addr;
    let min_wait = Duration::from_secs(5);
    #[expect(clippy::disallowed_methods, reason = "the test measures real time")]
    let timed = async |bytes| {
        let began = Instant::now();
        (send_raw(node.opamp_addr, bytes).await, began.elapsed())
    };
    // The first client sends nothing. The second sends only the start of a 512-byte TLS record.
    for bytes in [&b""[..], &[0x16, 3, 1, 2, 0, 1]] {
        let ((agents, took), operators) = tokio::join!(timed(bytes), send_raw(admin, bytes));
        assert!(took > min_wait, "the connection was closed too early: {took:?}");
        assert_eq!((agents.as_str(), operators.as_str()), ("", ""));
    }
}

#[tokio::test]
async fn a_full_listener_completes_the_handshake_and_returns_503() {
    let home = Home::new();
    let node = home.start(&["opamp"], &["opamp.max_connections=1"]);
    let settings = || tls_config(&home.authority.pem, &[&TLS13]);
    let mut first = Socket::open(node.opamp_addr, settings()).await.unwrap();
    first.request(1).await;
    match Socket::open(node.opamp_addr, settings()).await {
        Err(Error::Http(response)) => {
            assert_eq!(response.status(), 503);
            let wait = response.headers()["retry-after"].to_str().unwrap();
            assert!(wait.parse::<u64>().unwrap() >= 1);
        }
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the limit is one connection"),
    }
    drop(first);
    within(TIMEOUT).until_async("a free slot", async || Socket::open(node.opamp_addr, settings()).await).await.unwrap();
}

/// A token is sent inside TLS, so the server learns only after the handshake whether a client has one.
#[tokio::test]
async fn clients_without_a_token_do_not_use_up_the_accept_rate_of_agents() {
    let home = Home::new();
    let more = ["opamp.auth=token", "opamp.accept_rate_per_second=1"];
    let node = home.start(&["opamp"], &more);
    let authority = &home.authority.pem;
    let client = http_client(authority, |client| client);
    let new_token = NewEnrollmentToken { name: "edge".to_owned(), ..NewEnrollmentToken::default() };
    let token = format!("Bearer {}", node.call(&CREATE_ENROLLMENT_TOKEN.call().body(&new_token)).token.unwrap());
    let (mut rejected, mut closed) = (0, 0);
    for _ in 0..20 {
        let settings = tls_config(authority, &[&TLS13]);
        let from = [127, 0, 0, 2].into();
        match Socket::open_from(from, node.opamp_addr, "localhost", settings).await {
            Err(Error::Http(response)) => {
                assert_eq!(response.status(), 401);
                rejected += 1;
            }
            Err(Error::Io(_)) => closed += 1,
            Err(other) => panic!("{other}"),
            Ok(_) => panic!("the client has no token"),
        }
    }
    assert!(rejected >= 10 && closed > 0, "{rejected} {closed}");
    let url = format!("https://{}", node.opamp_addr);
    let response = poll(&client, &url, first_message(1), &[("authorization", &token)]).await;
    assert_eq!(response.unwrap().status(), 200);
}

#[tokio::test]
async fn a_connection_storm_is_rejected_before_the_handshakes() {
    let home = Home::new();
    let node = home.start(&["opamp"], &["opamp.accept_rate_per_second=1"]);
    let authority = &home.authority.pem;
    let (mut open, mut rejected, mut closed) = (Vec::new(), 0, 0);
    for number in 0..20 {
        match Socket::open(node.opamp_addr, tls_config(authority, &[&TLS13])).await {
            Ok(socket) => open.push(socket),
            Err(Error::Http(response)) => {
                assert_eq!(response.status(), 503, "{number}");
                rejected += 1;
            }
            Err(Error::Io(_)) => closed += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(!open.is_empty() && closed > rejected, "{} {rejected} {closed}", open.len());
}
