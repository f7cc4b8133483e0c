//! Tests official clients over TLS with a private certificate authority, using WebSocket and HTTP/2, while the server's
//! certificate is renewed.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tempfile::TempDir;

use super::clients::{Supervisor, Transport};
use super::library::Agent;
use super::testbed::{Testbed, pipeline};
use super::wait::{POLL_TIMEOUT, TIMEOUT, until};

/// The TLS files of a listener, and the authority that signs them.
struct TlsFiles {
    dir: TempDir,
    authority: Issuer<'static, KeyPair>,
}

impl TlsFiles {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let files = Self { dir: TempDir::new().unwrap(), authority: Issuer::new(params, key) };
        fs::write(files.path("ca.pem"), pem).unwrap();
        files.sign();
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Issues a new certificate for this machine.
    fn sign(&self) {
        let params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.authority).unwrap();
        fs::write(self.path("cert.pem"), certificate.pem()).unwrap();
        fs::write(self.path("key.pem"), key.serialize_pem()).unwrap();
    }

    async fn testbed(&self) -> Testbed {
        let set = |key: &str| {
            let file = self.path(&format!("{key}.pem"));
            format!("opamp.tls.{key}_file={}", file.display())
        };
        Testbed::new(&[&set("cert"), &set("key")]).await
    }

    /// Issues a new certificate and waits until the node uses it.
    async fn renew(&self, testbed: &Testbed) {
        self.sign();
        testbed.server.signal(Signal::SIGHUP);
        until("the new certificate is in use", TIMEOUT, async || {
            let counts = testbed.rest().metric("ampora_tls_reloads_total").await;
            let reloaded = |(labels, count): &(String, f64)| {
                labels.contains("\"opamp\"") && labels.contains("\"reloaded\"") && *count > 0.0
            };
            let is_reloaded = counts.iter().any(reloaded);
            is_reloaded.then_some(()).ok_or_else(|| format!("{counts:?}"))
        })
        .await;
    }
}

async fn assign(testbed: &Testbed, marker: &str) {
    testbed.rest().create_version("edge", &pipeline(marker)).await;
    testbed.rest().assign("edge").await;
}

async fn check_supervisor(transport: Transport) {
    let files = TlsFiles::new();
    let testbed = files.testbed().await;
    let dir = testbed.client_dir("agent");
    let authority = files.path("ca.pem");
    let supervisor = Supervisor::secure(&dir, &testbed.server.opamp, transport, &authority);
    let agent = testbed.wait_connected(TIMEOUT).await;
    assert_eq!(agent["transport"], transport.name(), "{agent:#}");
    let uid = agent["instance_uid"].as_str().unwrap();
    assign(&testbed, "first").await;
    testbed.wait_applied(uid, POLL_TIMEOUT).await;
    files.renew(&testbed).await;
    assign(&testbed, "second").await;
    testbed.wait_effective(uid, "second").await;
    drop(supervisor);
}

#[tokio::test]
async fn a_supervisor_connects_by_wss_with_a_private_authority() {
    check_supervisor(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_supervisor_connects_by_https_with_a_private_authority() {
    check_supervisor(Transport::Http).await;
}

async fn check_go_agent(transport: Transport) {
    let files = TlsFiles::new();
    let testbed = files.testbed().await;
    let dir = testbed.client_dir("agent");
    let mut agent = Agent::secure(&dir, &testbed.server.opamp, transport, Path::new(&files.path("ca.pem")));
    let uid = agent.uid().await;
    agent.wait_listed(&testbed).await;
    for marker in ["first", "second"] {
        assign(&testbed, marker).await;
        agent.wait_applied(&testbed, &uid, marker).await;
        files.renew(&testbed).await;
    }
    agent.assert_no_errors();
    assert_eq!(agent.failures(), 0);
    assert_eq!(testbed.rest().rejection_counts().await, (0.0, 0.0));
}

#[tokio::test]
async fn a_go_agent_connects_by_wss() {
    check_go_agent(Transport::WebSocket).await;
}

#[tokio::test]
async fn a_go_agent_connects_by_https() {
    check_go_agent(Transport::Http).await;
}

/// A supervisor whose TLS handshake fails retries forever. The node must log the reason only once.
#[tokio::test]
async fn a_failed_tls_handshake_is_logged_with_the_reason() {
    let (files, other_files) = (TlsFiles::new(), TlsFiles::new());
    let secure = files.testbed().await;
    let plain = Testbed::new(&[]).await;
    let (transport, authority) = (Transport::WebSocket, other_files.path("ca.pem"));
    let opamp = &secure.server.opamp;
    let _without_tls = Supervisor::start(&secure.client_dir("without"), opamp, transport);
    let _wrong_authority = Supervisor::secure(&secure.client_dir("stranger"), opamp, transport, &authority);
    let _unexpected_tls = Supervisor::secure(&plain.client_dir("with"), &plain.server.opamp, transport, &authority);
    for (testbed, reason) in [
        (&secure, "it does not use TLS"),
        (&secure, "it may not trust the authority"),
        (&plain, "it uses TLS, but opamp.tls is not set"),
    ] {
        until(reason, POLL_TIMEOUT, async || {
            let refusals = testbed.server.refusals();
            let count = refusals.iter().filter(|line| line.contains(reason)).count();
            (count == 1).then_some(()).ok_or(format!("{refusals:#?}"))
        })
        .await;
    }
}
