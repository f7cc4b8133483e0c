//! Runs the `ampora` binary with a temporary data directory and free ports, and queries its REST API and metrics.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use ampora_credentials::AgentSecret;
use ampora_credentials::issuance::{self, NewProof};
use ampora_test_kit::{Node, Response, memory_bytes};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::deadline::WAIT_TIMEOUT;
use crate::{AMPORA, http, messages};

/// The files of a configuration: name, content type and body.
pub(crate) type Files<'a> = [(&'a str, &'a str, &'a [u8])];

/// A running node, with the calls that this suite needs.
pub(crate) struct Server(Node);

impl Deref for Server {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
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
        Server(AMPORA.start(&[&["log.format=json"], settings].concat()))
    }

    /// Starts two nodes of one cluster. Only the first is a voter, so the cluster keeps its quorum if the second stops.
    pub(crate) fn start_pair(settings: &[&str]) -> [Server; 2] {
        let settings = [settings, &["peer.listen=127.0.0.1:0"]].concat();
        let first = Server::start(&settings);
        let second = Server::start(&[&settings[..], &[first.join_setting(1).as_str()]].concat());
        [first, second]
    }

    /// The URL path of the OpAMP endpoint.
    pub(crate) const PATH: &str = "/v1/opamp";

    /// Kills the node and starts it again with the same data.
    pub(crate) fn kill_and_restart(mut self) -> Server {
        self.kill();
        self.0.start_again();
        self
    }

    /// Shuts the node down and starts it again with the same data.
    pub(crate) fn stop_and_restart(mut self) -> Server {
        self.stop();
        self.0.start_again();
        self
    }

    /// Returns the peak of the resident memory in bytes.
    pub(crate) fn peak_memory(&self) -> u64 {
        memory_bytes(self.process.pid(), "VmHWM")
    }

    /// Sends a request to the REST API without a token.
    pub(crate) fn request_anonymously(&self, method: &str, path: &str) -> http::Response {
        http::once(self.admin_addr, method, path, &[("Connection", "close")], b"")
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
        self.until_within(WAIT_TIMEOUT, &format!("/agents/{uid}{subpath}"), description, condition)
    }

    /// Returns whether the agent has a record.
    pub(crate) fn has_agent(&self, uid: Uuid) -> bool {
        self.try_get(&format!("/agents/{uid}")).status == 200
    }

    /// Creates a version of the configuration `name`. Returns its number and its hash.
    pub(crate) fn create_version_of(&self, name: &str, files: &Files<'_>) -> (u64, Vec<u8>) {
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
        let created = self.post(&format!("/configurations/{name}/versions"), &request_body).expect_success();
        let hash = hex::decode(created["hash"].as_str().unwrap()).unwrap();
        (created["version"].as_u64().unwrap(), hash)
    }

    /// Assigns a configuration with these files to the agents whose `conf` label is `label`. Returns its hash.
    pub(crate) fn assign_files(&self, label: &str, files: &Files<'_>) -> Vec<u8> {
        let (version, hash) = self.create_version_of(label, files);
        let configuration = json!({"name": label, "version": version});
        self.put_group_with(label, &json!({"selector": format!("conf={label}"), "configuration": configuration}));
        hash
    }

    /// Assigns one YAML file.
    pub(crate) fn assign_yaml(&self, label: &str, yaml: &str) -> Vec<u8> {
        self.assign_files(label, &[("", "text/yaml", yaml.as_bytes())])
    }

    /// Creates or changes a group. Its configuration is offered to all agents at once unless `body` sets another
    /// plan.
    pub(crate) fn put_group_with(&self, name: &str, body: &Value) {
        let mut body = body.clone();
        if body.get("plan").is_none() {
            body["plan"] = json!("all-at-once");
        }
        self.put(&format!("/groups/{name}"), &body).expect_success();
    }

    /// Creates an enrollment token. Returns its ID and its secret.
    pub(crate) fn create_enrollment_token(&self, body: &Value) -> (String, String) {
        let mut body = body.clone();
        body["name"] = json!("conformance");
        let created = self.post("/enrollment-tokens", &body).expect_status(201);
        let text = |field: &str| created[field].as_str().expect("a string field").to_owned();
        (text("id"), text("token"))
    }

    /// Asks for a new secret for an agent, as `ampora enroll` does. Returns the secret, or the status of the refusal.
    pub(crate) fn exchange_token(&self, token: &str, agent: Uuid) -> Result<String, u16> {
        let secret = AgentSecret { agent, random: ampora_base::entropy::bytes() };
        let proof = Some(NewProof::SecretSha256(hex::encode(secret.hash())));
        let body = json!(issuance::Request { instance_uid: agent, token: Some(token.to_owned()), proof }).to_string();
        let headers = [("Content-Type", issuance::CONTENT_TYPE)];
        match http::once(self.opamp_addr, "POST", Server::PATH, &headers, body.as_bytes()).status {
            200 => Ok(secret.to_text()),
            status => Err(status),
        }
    }

    /// Returns the uid and the secret of a new agent.
    pub(crate) fn issue_secret(&self) -> (Uuid, String) {
        let (uid, (_, token)) = (messages::uid(), self.create_enrollment_token(&json!({"exchange_only": true})));
        (uid, self.exchange_token(&token, uid).unwrap())
    }

    /// Revokes an agent.
    pub(crate) fn revoke_agent(&self, uid: Uuid) {
        self.post(&format!("/agents/{uid}/revoke"), &json!({})).expect_success();
    }

    /// Creates a group with flow for the agents whose `conf` label is `label`.
    pub(crate) fn ask_for_telemetry(&self, label: &str) {
        self.assign_yaml(label, "a: 1\n");
        self.put_group_with(label, &json!({"flow": "on"}));
    }

    /// Revokes an enrollment token.
    pub(crate) fn revoke_enrollment(&self, id: &str) {
        let path = format!("/enrollment-tokens/{id}");
        self.delete(&path).expect_status(204);
    }

    /// Sends a dispatch to an agent. Returns the status and the body of the response.
    pub(crate) fn dispatch(&self, action: &str, uid: Uuid) -> Response {
        let body = json!({"action": {action: {}}, "target": {"agent": uid.to_string()}});
        self.post("/dispatches", &body)
    }

    /// Waits until the first delivery of the dispatch at `path` has a state, and returns it.
    pub(crate) fn wait_for_delivery(&self, path: &str, state: &str) -> Value {
        crate::deadline::until(state, || {
            let dispatch = self.get(path);
            let delivery = dispatch["deliveries"][0].clone();
            (delivery["state"] == state).then_some(delivery).ok_or(dispatch)
        })
    }

    /// Returns how many messages were rejected for the given reason.
    pub(crate) fn rejected_count(&self, reason: &str) -> f64 {
        self.metric(&format!("ampora_opamp_frames_rejected_total{{reason=\"{reason}\"}}"))
    }
}
