//! A real Kubernetes API server with its etcd. It stores and validates resources, but runs no controllers and no pods.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use super::api::{Response, send};
use crate::{Output, Process, TIMEOUT, free_port, source, within};

/// The token of the cluster's administrator.
const TOKEN: &str = "administrator";
/// The time limit for the start of the API server, which needs about ten seconds of a processor.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// A running API server on loopback. Dropping it ends both servers and removes their data.
#[derive(Debug)]
pub struct Kubernetes {
    url: String,
    client: reqwest::Client,
    api_server: Process,
    etcd: Process,
    dir: TempDir,
}

impl Kubernetes {
    /// Installs the servers if necessary, starts them, and waits until the namespace `default` exists.
    pub fn start() -> Self {
        let packages = ["kubernetes-server=1.34.3", "etcd=3.4.16"];
        let programs = Output::of(Command::new(source("tests/kit/conda.sh")).args(packages)).succeeded();
        let dir = TempDir::with_prefix("kubernetes-").unwrap();
        let start = |name: &str, options: &str| {
            let program = format!("{}/{name}", programs.trim());
            let words: Vec<_> = [program.as_str()].into_iter().chain(options.split_whitespace()).collect();
            Process::with_children(dir.path(), name, &words)
        };
        let [etcd_url, peer_url] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
        let urls = format!("--listen-client-urls={etcd_url} --advertise-client-urls={etcd_url}");
        let etcd = start("etcd", &format!("--data-dir=etcd {urls} --listen-peer-urls={peer_url}"));

        fs::write(dir.path().join("tokens.csv"), format!("{TOKEN},admin,1,system:masters\n")).unwrap();
        let key = rcgen::KeyPair::generate().unwrap();
        fs::write(dir.path().join("accounts.key"), key.serialize_pem()).unwrap();
        fs::write(dir.path().join("accounts.pub"), key.public_key_pem()).unwrap();
        let port = free_port();
        let url = format!("https://127.0.0.1:{port}");
        let options = format!(
            "--etcd-servers={etcd_url} --bind-address=127.0.0.1 --secure-port={port} --cert-dir=certificates \
             --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 \
             --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-issuer={url} \
             --service-account-key-file=accounts.pub --service-account-signing-key-file=accounts.key"
        );
        let api_server = start("kube-apiserver", &options);

        // The server signs its own certificate.
        let client = reqwest::Client::builder().no_proxy().timeout(TIMEOUT).tls_danger_accept_invalid_certs(true);
        let client = client.build().unwrap();
        let cluster = Self { url, client, api_server, etcd, dir };
        for path in ["/readyz", "/api/v1/namespaces/default"] {
            within(START_TIMEOUT).until("the API server is ready", || {
                cluster.etcd.assert_running();
                cluster.api_server.assert_running();
                cluster.get(path).is_success()
            });
        }
        cluster
    }

    /// Writes a kubeconfig file for the administrator, and returns its path.
    pub fn kubeconfig(&self) -> PathBuf {
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "clusters": [{"name": "test", "cluster": {"server": self.url, "insecure-skip-tls-verify": true}}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
        });
        let path = self.dir.path().join("kubeconfig");
        fs::write(&path, config.to_string()).unwrap();
        path
    }

    /// Reads a resource or a list.
    pub fn get(&self, path: &str) -> Response {
        send(self.request(Method::GET, path))
    }

    /// Creates a resource from YAML in the collection at `path`.
    pub fn create(&self, path: &str, yaml: &str) -> Response {
        send(self.request(Method::POST, path).header("content-type", "application/yaml").body(yaml.to_owned()))
    }

    fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.client.request(method, format!("{}{path}", self.url)).bearer_auth(TOKEN)
    }
}
