//! A cluster of real processes.
//!
//! Each node has its own data directory and loopback address, and tests use it through the REST API and the command
//! line.

mod changes;
mod disks;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::net::Net;
use crate::support::{self, Node, eventually};

/// Time limit for conditions that normally take a moment, generous enough for a very busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Time limit for a REST request. A write waits up to ten seconds for its outcome in the Raft log.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// A cluster of real processes.
///
/// Tests address a node by its *slot*: the number N in its directory name and in 127.0.0.N. Node IDs follow the order
/// of joining, so they equal the slots if the nodes are started in order.
pub(crate) struct Cluster {
    // Declared before `home` so that it is dropped first, because a failed test prints the logs of the nodes
    nodes: BTreeMap<u64, Node>,
    home: TempDir,
    /// The flags of each node except its addresses. They never change.
    flags: BTreeMap<u64, Vec<String>>,
    /// Settings of all nodes.
    settings: Vec<String>,
    /// The simulated network between the nodes, or `None` if they connect directly.
    net: Option<Net>,
    runtime: tokio::runtime::Runtime,
    client: reqwest::Client,
}

/// The last response. It is printed if the test fails.
struct LastResponse(Value);

impl Drop for LastResponse {
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(writeln!(std::io::stderr(), "last response: {:#}", self.0));
        }
    }
}

/// The addresses of a node.
pub(crate) struct NodeAddresses {
    slot: u64,
    settings: [String; 2],
}

/// Returns each node's role and liveness from a response to `GET /cluster`.
pub(crate) fn roles(view: &Value) -> BTreeMap<u64, (String, bool)> {
    let nodes = view["nodes"].as_array().into_iter().flatten();
    let roles = nodes.filter_map(|node| {
        let role = node["role"].as_str()?.to_owned();
        Some((node["id"].as_u64()?, (role, node["live"].as_bool()?)))
    });
    roles.collect()
}

impl Cluster {
    /// Starts one node.
    pub(crate) fn of_one() -> Self {
        Self::create(&[], None)
    }

    /// Starts three voters.
    pub(crate) fn of_three() -> Self {
        Self::of_one().grow_to_three()
    }

    /// Starts one node with settings that all later nodes have as well.
    pub(crate) fn one_with(settings: &[&str]) -> Self {
        Self::create(settings, None)
    }

    /// Starts three voters with settings.
    pub(crate) fn three_with(settings: &[&str]) -> Self {
        Self::create(settings, None).grow_to_three()
    }

    /// Starts three voters with a network that tests can interrupt.
    pub(crate) fn three_on_a_net(settings: &[&str]) -> Self {
        Self::create(settings, Some(Net::between(&[1, 2, 3]))).grow_to_three()
    }

    fn create(settings: &[&str], net: Option<Net>) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let mut cluster = Self {
            home: tempfile::tempdir().unwrap(),
            nodes: BTreeMap::new(),
            flags: BTreeMap::new(),
            settings: settings.iter().map(|&line| line.to_owned()).collect(),
            net,
            runtime: { runtime }.enable_all().build().unwrap(),
            client: reqwest::Client::builder()
                .no_proxy()
                .timeout(REQUEST_TIMEOUT)
                // drop idle connections before the node closes them
                .pool_idle_timeout(Duration::from_secs(5))
                .build()
                .unwrap(),
        };
        cluster.start(1, &[]);
        cluster
    }

    fn grow_to_three(mut self) -> Self {
        self.join_two();
        self
    }

    /// Adds two more voters.
    pub(crate) fn join_two(&mut self) {
        let token = self.join_token(1, &json!({"uses": 2}));
        let join = format!("cluster.join={token}");
        self.start(2, &["--set", &join]);
        self.start(3, &["--set", &join]);
        // Wait for the membership change to complete: until then, killing node 1 would lose the quorum.
        eventually("the voters have changed", TIMEOUT, || {
            self.node(1).log().contains("SetVoters({NodeId(1), NodeId(2), NodeId(3)})").then_some(())
        });
        self.wait_for_three_voters(1);
    }

    pub(crate) fn home_of(&self, slot: u64) -> PathBuf {
        let home = self.home.path().join(slot.to_string());
        std::fs::create_dir_all(&home).unwrap();
        home
    }

    fn args(&self, slot: u64, flags: &[String]) -> Vec<String> {
        let listeners = ["opamp", "admin", "peer"];
        let listeners = listeners.map(|listener| format!("{listener}.listen=127.0.0.{slot}:0"));
        let net = self.net.as_ref().map(|net| net.settings(slot));
        let settings = listeners.into_iter().chain(net.into_iter().flatten());
        let settings = settings.chain(self.settings.iter().cloned());
        let settings = settings.flat_map(|setting| ["--set".to_owned(), setting]);
        settings.chain(flags.iter().cloned()).collect()
    }

    /// Returns the network between the nodes.
    pub(crate) fn net(&self) -> &Net {
        self.net.as_ref().unwrap()
    }

    /// Returns all arguments of a node that was started before.
    pub(crate) fn args_of(&self, slot: u64) -> Vec<String> {
        self.args(slot, &self.flags[&slot])
    }

    /// Sets the flags of a node and returns all its arguments.
    pub(crate) fn args_with(&mut self, slot: u64, flags: &[&str]) -> Vec<String> {
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        self.flags.insert(slot, flags);
        self.args_of(slot)
    }

    /// Adds a node that the test has started itself.
    pub(crate) fn insert_node(&mut self, slot: u64, node: Node) {
        self.nodes.insert(slot, node);
    }

    /// Requests a URL without authentication. The status is 0 if there is no response.
    pub(crate) fn fetch(&self, url: &str) -> (u16, Value) {
        self.runtime.block_on(async {
            let Ok(response) = self.client.get(url).send().await else {
                return (0, Value::Null);
            };
            let status = response.status().as_u16();
            (status, response.json().await.unwrap_or_default())
        })
    }

    /// Starts a node and waits until it is ready.
    pub(crate) fn start(&mut self, slot: u64, flags: &[&str]) {
        self.args_with(slot, flags);
        self.start_again(slot);
    }

    /// Starts a node again with the same flags.
    pub(crate) fn start_again(&mut self, slot: u64) {
        let args = self.args_of(slot);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let node = support::start_in(&self.home_of(slot), &args);
        self.nodes.insert(slot, node);
    }

    /// Starts several nodes again in parallel, because they need each other to become ready.
    pub(crate) fn start_together(&mut self, slots: &[u64]) {
        let starting = slots.iter().map(|slot| {
            let (slot, home, args) = (*slot, self.home_of(*slot), self.args_of(*slot));
            std::thread::spawn(move || {
                let args: Vec<&str> = args.iter().map(String::as_str).collect();
                (slot, support::start_in(&home, &args))
            })
        });
        let starting: Vec<_> = starting.collect();
        for started in starting {
            let (slot, node) = started.join().unwrap();
            self.nodes.insert(slot, node);
        }
    }

    /// Kills a node. The result can be used to start it again at the same addresses.
    pub(crate) fn kill_in_place(&mut self, slot: u64) -> NodeAddresses {
        let node = self.node(slot);
        let admin = node.admin_url.trim_start_matches("http://");
        let addresses = NodeAddresses {
            slot,
            settings: [format!("opamp.listen={}", node.opamp_addr), format!("admin.listen={admin}")],
        };
        self.kill(slot);
        addresses
    }

    /// Starts a node again at its previous addresses.
    pub(crate) fn start_in_place(&mut self, addresses: &NodeAddresses) {
        let flags = self.flags.get_mut(&addresses.slot).unwrap();
        for setting in &addresses.settings {
            flags.extend(["--set".to_owned(), setting.clone()]);
        }
        self.start_again(addresses.slot);
    }

    /// Starts a node that is expected to fail. Returns its exit status and its error output.
    pub(crate) fn start_failing(&mut self, slot: u64, flags: &[&str]) -> (ExitStatus, String) {
        let home = self.home_of(slot);
        let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let output = support::ampora(&home)
            .args(["serve", "--data-dir", "data"])
            .args(self.args(slot, &flags))
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status, printed)
    }

    pub(crate) fn node(&self, slot: u64) -> &Node {
        &self.nodes[&slot]
    }

    pub(crate) fn kill(&mut self, slot: u64) {
        self.nodes.remove(&slot).unwrap().kill();
    }

    pub(crate) fn stop(&mut self, slot: u64) {
        let ended = self.nodes.remove(&slot).unwrap().stop();
        assert!(ended.success(), "{ended}");
    }

    /// Waits until a node has ended by itself. Returns its exit status and its log.
    pub(crate) fn wait_for_exit(&mut self, slot: u64) -> (ExitStatus, String) {
        let mut node = self.nodes.remove(&slot).unwrap();
        let status = node.ended();
        (status, node.log())
    }

    /// Returns the current URL. The ports change when a node restarts itself.
    fn url(&self, slot: u64) -> String {
        let file = self.node(slot).data_dir().join("node.json");
        let running = std::fs::read(file).unwrap_or_default();
        let running: Value = serde_json::from_slice(&running).unwrap_or_default();
        let address = running["admin_address"].as_str();
        address.map_or_else(|| self.node(slot).admin_url.clone(), |address| format!("http://{address}"))
    }

    /// Sends a request. Returns the status, or 0 if there is no response, and the body.
    pub(crate) fn try_request(&self, slot: u64, method: Method, path: &str, body: Option<&Value>) -> (u16, Value) {
        let (status, _, response) = self.try_request_with_headers(slot, method, path, body);
        (status, response)
    }

    /// Like [`Self::try_request`], but also returns the headers.
    pub(crate) fn try_request_with_headers(
        &self,
        slot: u64,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> (u16, HeaderMap, Value) {
        self.send(self.request(slot, method, path, body))
    }

    fn request(&self, slot: u64, method: Method, path: &str, body: Option<&Value>) -> RequestBuilder {
        let url = format!("{}/api/v1{path}", self.url(slot));
        let request = self.client.request(method, url);
        let request = request.bearer_auth(&self.node(slot).token);
        match body {
            Some(body) => request.json(body),
            None => request,
        }
    }

    fn send(&self, request: RequestBuilder) -> (u16, HeaderMap, Value) {
        self.runtime.block_on(async {
            let Ok(response) = request.send().await else {
                return (0, HeaderMap::new(), Value::Null);
            };
            let status = response.status().as_u16();
            let headers = response.headers().clone();
            (status, headers, response.json().await.unwrap_or_default())
        })
    }

    /// Returns the value of a metric, or 0 if it is missing. `name` includes the labels.
    pub(crate) fn metric(&self, slot: u64, name: &str) -> f64 {
        let url = format!("{}/metrics", self.url(slot));
        let text = self.runtime.block_on(async {
            let response = self.client.get(url).send().await.unwrap();
            response.text().await.unwrap()
        });
        let line = text.lines().find_map(|line| {
            let rest = line.strip_prefix(name)?;
            rest.strip_prefix(' ')
        });
        line.map_or(0.0, |value| value.parse().unwrap())
    }

    pub(crate) fn get(&self, slot: u64, path: &str) -> Value {
        let (status, response) = self.try_request(slot, Method::GET, path, None);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    pub(crate) fn post(&self, slot: u64, path: &str, body: &Value) -> (u16, Value) {
        self.try_request(slot, Method::POST, path, Some(body))
    }

    /// Sends a request with an idempotency key.
    pub(crate) fn keyed(&self, slot: u64, method: Method, path: &str, body: Option<&Value>, key: &str) -> (u16, Value) {
        let request = self.request(slot, method, path, body);
        let (status, _, response) = self.send(request.header("idempotency-key", key));
        (status, response)
    }

    /// Waits until a response has the expected content.
    pub(crate) fn until(&self, slot: u64, path: &str, what: &str, check: impl FnMut(&Value) -> Option<()>) {
        self.until_within(TIMEOUT, slot, path, what, check);
    }

    pub(crate) fn until_within(
        &self,
        within: Duration,
        slot: u64,
        path: &str,
        what: &str,
        mut check: impl FnMut(&Value) -> Option<()>,
    ) {
        let mut last = LastResponse(Value::Null);
        eventually(what, within, || {
            let (status, response) = self.try_request(slot, Method::GET, path, None);
            let found = (status == 200).then(|| check(&response)).flatten();
            last.0 = response;
            found
        });
    }

    /// Waits until there are three live voters.
    pub(crate) fn wait_for_three_voters(&self, slot: u64) {
        self.until(slot, "/cluster", "three live voters", |view| {
            let roles = roles(view);
            let voters = roles.values().filter(|(role, live)| role == "voter" && *live);
            (voters.count() == 3 && view["quorum"] == true).then_some(())
        });
    }

    /// Waits until there is a leader and returns it.
    pub(crate) fn leader(&self, slot: u64) -> u64 {
        let mut leader = None;
        self.until(slot, "/cluster", "a leader", |view| {
            leader = view["leader_id"].as_u64();
            leader.map(drop)
        });
        leader.unwrap()
    }

    /// Returns a running node other than `excluded`.
    pub(crate) fn other_node(&self, excluded: u64) -> u64 {
        let mut slots = self.nodes.keys().copied();
        slots.find(|slot| *slot != excluded).unwrap()
    }

    /// Creates a join token.
    pub(crate) fn join_token(&self, slot: u64, body: &Value) -> String {
        let (status, created) = self.post(slot, "/cluster/join-tokens", body);
        assert_eq!(status, 201, "{created}");
        created["token"].as_str().unwrap().to_owned()
    }

    /// Runs a command. Returns whether it succeeded, its output and its error output.
    pub(crate) fn command(&self, slot: u64, args: &[&str]) -> (bool, String, String) {
        let output = self
            .node(slot)
            .ampora()
            .args(args)
            .args(["--url", &self.url(slot), "--token", &self.node(slot).token])
            .output()
            .unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.success(), text(&output.stdout), text(&output.stderr))
    }

    /// Runs a command that must succeed. Returns its output.
    pub(crate) fn run(&self, slot: u64, args: &[&str]) -> String {
        let (succeeded, printed, stderr) = self.command(slot, args);
        assert!(succeeded, "{args:?}: {stderr}");
        printed
    }

    /// Runs a command that must fail. Returns its error output.
    pub(crate) fn run_failing(&self, slot: u64, args: &[&str]) -> String {
        let (succeeded, printed, stderr) = self.command(slot, args);
        assert!(!succeeded, "{args:?}: {printed}");
        stderr
    }
}
