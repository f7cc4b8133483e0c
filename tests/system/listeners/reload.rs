//! Tests reloading certificates while the node is running.
//!
//! New connections get the new certificate, existing ones continue, and an invalid certificate is rejected.

use ampora_test_kit::{Node, Signal, TIMEOUT, eventually, within};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::certificates::{CertifiedPem, Home};
use super::clients::{Socket, http_client, presented_certificate, tls_config};

fn der(pair: &CertifiedPem) -> Vec<u8> {
    let der = CertificateDer::from_pem_slice(pair.certificate.as_bytes());
    der.unwrap().to_vec()
}

async fn wait_for_certificate(home: &Home, node: &Node, pair: &CertifiedPem) {
    let is_presented = async || presented_certificate(node.opamp_addr, &home.authority.pem).await == Some(der(pair));
    within(TIMEOUT).until_async("the new certificate", is_presented).await.unwrap();
}

#[tokio::test]
async fn a_changed_certificate_is_loaded_without_closing_connections() {
    let home = Home::new();
    let node = home.start(&["opamp"], &[]);
    let settings = tls_config(&home.authority.pem, rustls::ALL_VERSIONS);
    let mut socket = Socket::open(node.opamp_addr, settings).await.unwrap();
    socket.request(1).await;

    let second = home.authority.sign(2041);
    home.put(&second);
    node.process.signal(Signal::HUP);
    wait_for_certificate(&home, &node, &second).await;
    let third = home.authority.sign(2042);
    home.put(&third);
    wait_for_certificate(&home, &node, &third).await;

    socket.request(1).await;
    let expiry = "ampora_tls_certificate_expiration_timestamp_seconds{listener=\"opamp\"}";
    let reloaded = "ampora_tls_reloads_total{listener=\"opamp\",outcome=\"reloaded\"}";
    // the metrics change as soon as the certificate is in use; it expires on the first day of 2042
    for (sample, value) in [(expiry, 2_272_147_200.0), (reloaded, 2.0)] {
        eventually(sample, || node.metric(sample) == value);
    }
}

#[tokio::test]
async fn an_invalid_certificate_is_rejected_and_the_old_one_stays_in_use() {
    let home = Home::new();
    let old = home.authority.sign(2040);
    home.put(&old);
    let node = home.start(&["opamp"], &[]);
    let refused = "ampora_tls_reloads_total{listener=\"opamp\",outcome=\"refused\"}";
    let other = home.authority.sign(2041);
    let mut count = 0.0;
    for (name, content, expected_text) in [
        ("key.pem", other.key.as_str(), "the certificate belongs to a different key"),
        ("key.pem", "nonsense", "holds no private key in PEM"),
        ("cert.pem", "nonsense", "holds no certificate in PEM"),
    ] {
        home.put(&old);
        home.write(name, content);
        node.process.signal(Signal::HUP);
        node.wait_for_log(expected_text);
        assert!(node.log().contains("the old ones stay in use"));
        let old_der = Some(der(&old));
        assert_eq!(presented_certificate(node.opamp_addr, &home.authority.pem).await, old_der);
        let new_count = node.metric(refused);
        assert!(new_count > count, "{new_count} {count}");
        count = new_count;
    }
    std::fs::remove_file(home.path("cert.pem")).unwrap();
    node.wait_for_log("cannot be read: No such file");
    home.put(&other);
    wait_for_certificate(&home, &node, &other).await;
}

#[tokio::test]
async fn an_expired_certificate_is_served_with_a_warning() {
    let home = Home::new();
    home.put(&home.authority.sign(2001));
    let node = home.start(&["opamp"], &[]);
    let problem = "the certificate in opamp.tls.cert_file has expired";
    node.wait_for_log(problem);
    let client = http_client(&home.authority.pem, |client| client);
    let refused = client.get(format!("https://{}/v1/opamp", node.opamp_addr));
    let error = format!("{:?}", refused.send().await.unwrap_err());
    assert!(error.contains("InvalidCertificate(Expired"), "{error}");
    let ready = async || {
        let response = client.get(format!("{}/health/ready", node.admin_url())).send();
        response.await.unwrap().text().await.unwrap()
    };
    let health = ready().await;
    assert!(health.contains("degraded") && health.contains(problem), "{health}");
    home.put(&home.authority.sign(2100));
    node.wait_for_log("new certificates are in use");
    assert!(!ready().await.contains(problem));
}
