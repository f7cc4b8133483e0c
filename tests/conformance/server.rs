//! Runs the `ampora` binary with a temporary data directory and free ports, and queries its REST API and metrics.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex};

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use uuid::Uuid;

use crate::deadline::until;
use crate::http::{self, Response};
use crate::support::{self, Node};

/// The files of a configuration: name, content type and body.
pub(crate) type Files<'a> = [(&'a str, &'a str, &'a [u8])];

/// A running Ampora node.
pub(crate) struct Server {
    node: Node,
    directory: Arc<TempDir>,
    settings: Vec<String>,
    /// The address for agents.
    pub(crate) opamp: SocketAddr,
    /// The address for operators.
    pub(crate) admin: SocketAddr,
    token: String,
}

static SHARED: Mutex<BTreeMap<&str, Arc<Server>>> = Mutex::new(BTreeMap::new());

/// Returns a shared server with default settings.
pub(crate) fn shared() -> Arc<Server> {
    shared_with("defaults", &[])
}

/// Returns a shared server with a small message size limit in both directions.
pub(crate) fn with_small_limit() -> Arc<Server> {
    shared_with("small", &["opamp.max_message_bytes=65536"])
}

/// Returns a shared server that detects silent agents quickly.
pub(crate) fn with_short_timeouts() -> Arc<Server> {
    let settings = ["opamp.heartbeat_window_seconds=2", "opamp.ping_interval_seconds=1"];
    shared_with("short timeouts", &settings)
}

/// Returns a shared server with the message size limit that the specification recommends.
pub(crate) fn with_large_limit() -> Arc<Server> {
    shared_with("large", &["opamp.max_message_bytes=67108864"])
}

/// Returns a shared server that requires enrollment tokens.
pub(crate) fn with_token_auth() -> Arc<Server> {
    shared_with("token auth", &["opamp.auth=token"])
}

fn shared_with(name: &'static str, settings: &[&str]) -> Arc<Server> {
    let mut shared = SHARED.lock().unwrap();
    shared.entry(name).or_insert_with(|| Arc::new(Server::start(settings))).clone()
}

/// Stops the shared servers.
pub(crate) fn stop_shared() {
    SHARED.lock().unwrap().clear();
}

impl Server {
    /// Starts a node with an empty directory.
    pub(crate) fn start(settings: &[&str]) -> Server {
        let directory = Arc::new(TempDir::new().unwrap());
        let settings = settings.iter().map(|text| (*text).to_owned()).collect();
        Server::start_in(directory, settings)
    }

    /// Starts two nodes of one cluster. Only the first is a voter, so the cluster keeps its quorum if the second stops.
    pub(crate) fn start_pair() -> [Server; 2] {
        let peer_listen = "peer.listen=127.0.0.1:0";
        let first = Server::start(&[peer_listen]);
        let (status, created) = first.request("POST", "/cluster/join-tokens", &json!({"uses": 1}));
        assert_eq!(status, 201, "{created}");
        let token = created["token"].as_str().expect("a string field");
        let second = Server::start(&[peer_listen, &format!("cluster.join={token}")]);
        [first, second]
    }

    fn start_in(directory: Arc<TempDir>, settings: Vec<String>) -> Server {
        let mut args = vec!["--set", "log.format=json"];
        for setting in &settings {
            args.extend(["--set", setting]);
        }
        let node = support::start_in(directory.path(), &args);
        let admin = node.admin_url.strip_prefix("http://").unwrap();
        Server {
            opamp: node.opamp_addr,
            admin: admin.parse().expect("an address"),
            token: node.token.clone(),
            node,
            directory,
            settings,
        }
    }

    /// The URL path of the OpAMP endpoint.
    pub(crate) const PATH: &str = "/v1/opamp";

    /// Returns the output of the node.
    pub(crate) fn log(&self) -> String {
        self.node.log()
    }

    /// Returns the data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.node.data_dir()
    }

    /// Requests a shutdown.
    pub(crate) fn terminate(&self) {
        self.node.signal(Signal::SIGTERM);
    }

    /// Waits until the process has ended.
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        self.node.ended()
    }

    /// Kills the node and starts it again with the same data.
    pub(crate) fn kill_and_restart(self) -> Server {
        self.node.kill();
        Server::start_in(self.directory, self.settings)
    }

    /// Shuts the node down and starts it again with the same data.
    pub(crate) fn stop_and_restart(self) -> Server {
        assert!(self.node.stop().success(), "a successful shutdown");
        Server::start_in(self.directory, self.settings)
    }

    /// Returns the peak of the resident memory in bytes.
    pub(crate) fn peak_memory(&self) -> u64 {
        let pid = self.node.pid();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a readable process status");
        let line = status.lines().find(|line| line.starts_with("VmHWM:"));
        let kib = line.and_then(|line| line.split_whitespace().nth(1));
        kib.and_then(|kib| kib.parse::<u64>().ok()).expect("VmHWM in KiB") * 1024
    }

    /// Sends a request to the REST API without a token.
    pub(crate) fn request_anonymously(&self, method: &str, path: &str) -> Response {
        http::once(self.admin, method, path, &[("Connection", "close")], b"")
    }

    /// Sends a JSON request to the REST API.
    pub(crate) fn request(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let authorization = format!("Bearer {}", self.token);
        let headers =
            [("Authorization", authorization.as_str()), ("Content-Type", "application/json"), ("Connection", "close")];
        let path = format!("/api/v1{path}");
        let response = http::once(self.admin, method, &path, &headers, &body);
        let response_body = serde_json::from_slice(&response.body).unwrap_or(Value::Null);
        (response.status, response_body)
    }

    /// Reads a resource that must exist.
    pub(crate) fn get(&self, path: &str) -> Value {
        let (status, response) = self.request("GET", path, &Value::Null);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    /// Waits until an agent has the expected state in the REST API and returns it.
    pub(crate) fn wait_for_agent(&self, description: &str, uid: Uuid, condition: impl Fn(&Value) -> bool) -> Value {
        self.wait_for_resource(description, uid, "", condition)
    }

    /// Waits until a resource below an agent, such as `/health`, has the expected state and returns it.
    pub(crate) fn wait_for_resource(
        &self,
        description: &str,
        uid: Uuid,
        subpath: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        let path = format!("/agents/{uid}{subpath}");
        let mut last_response = Value::Null;
        let wait = std::panic::AssertUnwindSafe(|| {
            until(description, || {
                let (status, response) = self.request("GET", &path, &Value::Null);
                last_response = response;
                (status == 200 && condition(&last_response)).then(|| last_response.clone())
            })
        });
        std::panic::catch_unwind(wait)
            .unwrap_or_else(|_| panic!("{description} did not happen; last seen: {last_response}"))
    }

    /// Returns whether the agent has a record.
    pub(crate) fn has_agent(&self, uid: Uuid) -> bool {
        self.request("GET", &format!("/agents/{uid}"), &Value::Null).0 == 200
    }

    /// Creates a version of the configuration `name`. Returns its number and its hash.
    pub(crate) fn create_version(&self, name: &str, files: &Files<'_>) -> (u64, Vec<u8>) {
        use base64::Engine;
        use base64::engine::general_purpose::STANDARD;
        let files: Vec<Value> = files
            .iter()
            .map(|(name, content_type, body)| {
                let body = STANDARD.encode(body);
                json!({"name": name, "content_type": content_type, "body_base64": body})
            })
            .collect();
        let request_body = json!({"files": files, "allow_empty": true});
        let (status, created) = self.request("POST", &format!("/configurations/{name}/versions"), &request_body);
        assert!(matches!(status, 200 | 201), "{status}: {created}");
        let hash = hex::decode(created["hash"].as_str().unwrap()).unwrap();
        (created["version"].as_u64().unwrap(), hash)
    }

    /// Assigns a configuration with these files to the agents whose `conf` label is `label`. Returns its hash.
    pub(crate) fn assign(&self, label: &str, files: &Files<'_>) -> Vec<u8> {
        let (version, hash) = self.create_version(label, files);
        let configuration = json!({"name": label, "version": version});
        self.put_group(label, &json!({"selector": format!("conf={label}"), "configuration": configuration}));
        hash
    }

    /// Assigns one YAML file.
    pub(crate) fn assign_yaml(&self, label: &str, yaml: &str) -> Vec<u8> {
        self.assign(label, &[("", "text/yaml", yaml.as_bytes())])
    }

    /// Creates or changes a group. Its configuration is offered to all agents at once unless `body` sets another
    /// pace.
    pub(crate) fn put_group(&self, name: &str, body: &Value) {
        let mut body = body.clone();
        if body.get("pace").is_none() {
            body["pace"] = json!("all-at-once");
        }
        let (status, response) = self.request("PUT", &format!("/groups/{name}"), &body);
        assert!(matches!(status, 200 | 201), "{status}: {response}");
    }

    /// Creates an enrollment token. Returns its ID and its secret.
    pub(crate) fn create_enrollment_token(&self, body: &Value) -> (String, String) {
        let mut body = body.clone();
        body["name"] = json!("conformance");
        let (status, created) = self.request("POST", "/enrollment-tokens", &body);
        assert_eq!(status, 201, "{created}");
        let text = |field: &str| created[field].as_str().expect("a string field").to_owned();
        (text("id"), text("token"))
    }

    /// Revokes an enrollment token.
    pub(crate) fn revoke_enrollment(&self, id: &str) {
        let path = format!("/enrollment-tokens/{id}");
        let (status, response) = self.request("DELETE", &path, &Value::Null);
        assert_eq!(status, 204, "{response}");
    }

    /// Returns the admin token.
    pub(crate) fn admin_token(&self) -> &str {
        &self.token
    }

    /// Sends an instruction to an agent. Returns the status and the dispatch.
    pub(crate) fn dispatch(&self, action: &str, uid: Uuid) -> (u16, Value) {
        let body = json!({"action": {action: {}}, "target": {"agent": uid.to_string()}});
        self.request("POST", "/dispatches", &body)
    }

    /// Returns the value of a metric, or 0 if it is missing. `name` includes the labels.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let headers = [("Connection", "close")];
        let response = http::once(self.admin, "GET", "/metrics", &headers, b"");
        let text = String::from_utf8(response.body).expect("valid UTF-8");
        let line = text.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ')));
        let value = line.and_then(|line| line.rsplit(' ').next());
        value.map_or(0.0, |value| value.parse().unwrap())
    }

    /// Returns how many messages were rejected for the given reason.
    pub(crate) fn rejected_count(&self, reason: &str) -> f64 {
        self.metric(&format!("ampora_opamp_frames_rejected_total{{reason=\"{reason}\"}}"))
    }
}
