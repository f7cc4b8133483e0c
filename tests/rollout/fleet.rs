//! The fixture of the rollout tests: one node with simulated agents, and a group `all` that contains them.

use std::time::{Duration, Instant};

use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan, SimulationSummary};
use reqwest::{Client, Method, Response};
use serde_json::{Value, json};

use crate::support::{Node, start_in};

/// A configuration that every agent accepts.
pub(crate) const GOOD_CONFIG: &str = "good: 1\n";
/// A configuration that agents reject or fail with, depending on their profile.
pub(crate) const BAD_CONFIG: &str = "bad: simulate-bad\n";

/// Time limit for a rollout in a debug build on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);
/// Interval between checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A node and its agents.
pub(crate) struct Fleet {
    node: Option<Node>,
    simulated: SimulatedFleet,
    client: Client,
    home: tempfile::TempDir,
}

impl Fleet {
    /// Starts a node with connected agents. `args` are appended to `ampora serve`.
    pub(crate) async fn start(agents: usize, profile: Profile, args: &[&str]) -> Fleet {
        let home = tempfile::tempdir().unwrap();
        let node = start_in(home.path(), args);
        let simulated = connect_agents(&node, agents, profile).await;
        let fleet = Fleet { node: Some(node), simulated, client: Client::new(), home };
        let deadline = Instant::now() + TIMEOUT;
        while fleet.reporting_agent_count().await < agents {
            assert!(Instant::now() < deadline, "not all agents are connected");
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        fleet
    }

    /// Like [`Self::start`], with agents that already run a good configuration.
    pub(crate) async fn start_configured(agents: usize, profile: Profile, args: &[&str]) -> Fleet {
        let fleet = Fleet::start(agents, profile, args).await;
        fleet.create_version(GOOD_CONFIG).await;
        let body = json!({"selector": "*", "configuration": {"name": "edge"}, "pace": "all-at-once"});
        fleet.put_group(&body).await;
        fleet.until("all agents run the good version", |group| group["confirmed"] == agents).await;
        fleet
    }

    /// Kills the node and starts it again at the same address.
    pub(crate) async fn restart(&mut self, args: &[&str]) {
        let node = self.node.take().unwrap();
        let listen = format!("opamp.listen={}", node.opamp_addr);
        node.kill();
        let args = [args, &["--set", &listen]].concat();
        self.node = Some(start_in(self.home.path(), &args));
        let deadline = Instant::now() + TIMEOUT;
        while self.metric("ampora_agents{state=\"connected\"}").await < 400.0 {
            assert!(Instant::now() < deadline, "the agents do not return");
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn node(&self) -> &Node {
        self.node.as_ref().unwrap()
    }

    async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Value {
        let node = self.node();
        let url = format!("{}/api/v1{path}", node.admin_url);
        let mut request = self.client.request(method, url).bearer_auth(&node.token);
        if let Some(body) = body {
            request = request.json(body);
        }
        success_json(request.send().await.unwrap()).await
    }

    async fn reporting_agent_count(&self) -> usize {
        let list = self.request(Method::GET, "/agents?limit=1000", None).await;
        let items = list["items"].as_array().unwrap().iter();
        items.filter(|agent| agent["health"].is_object()).count()
    }

    /// Creates the next version of `edge` and returns the reference to it that groups use.
    pub(crate) async fn create_version(&self, body: &str) -> Value {
        let node = self.node();
        let url = format!("{}/api/v1/configurations/edge/versions", node.admin_url);
        let request = self.client.post(url).bearer_auth(&node.token);
        let request = request.header("content-type", "text/yaml").body(body.to_owned());
        let created = success_json(request.send().await.unwrap()).await;
        json!({"name": "edge", "version": created["version"], "hash": created["hash"]})
    }

    /// Changes the group.
    pub(crate) async fn put_group(&self, body: &Value) -> Value {
        self.request(Method::PUT, "/groups/all", Some(body)).await
    }

    /// Returns the result of a dry run of a change.
    pub(crate) async fn dry_run_put(&self, body: &Value) -> Value {
        self.request(Method::PUT, "/groups/all?dry_run=true", Some(body)).await
    }

    /// Stops all agents and starts only the first `agents` of them again. The records of the others remain.
    pub(crate) async fn shrink_to(self, agents: usize) -> Fleet {
        let before = self.summary().agents;
        self.simulated.stop().await;
        let node = self.node.unwrap();
        let fleet = Fleet {
            simulated: connect_agents(&node, agents, Profile::Idle).await,
            node: Some(node),
            client: self.client,
            home: self.home,
        };
        fleet
            .until("only some agents are connected and run the configuration", |group| {
                group["confirmed"] == agents && group["disconnected"] == before - agents
            })
            .await;
        fleet
    }

    /// Posts an action to the group, such as `quarantine/lift` or `revert`.
    pub(crate) async fn group_action(&self, action: &str) -> Value {
        self.request(Method::POST, &format!("/groups/all/{action}"), None).await
    }

    /// Returns the group.
    pub(crate) async fn group(&self) -> Value {
        self.request(Method::GET, "/groups/all", None).await
    }

    /// Returns the first agent.
    pub(crate) async fn agent(&self) -> Value {
        let list = self.request(Method::GET, "/agents?limit=1", None).await;
        list["items"][0].clone()
    }

    /// Waits until the group is in the expected state.
    pub(crate) async fn until(&self, what: &str, mut condition: impl FnMut(&Value) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let group = self.group().await;
            if condition(&group) {
                return;
            }
            assert!(Instant::now() < deadline, "{what}: {group:#} {:?}", self.summary());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn summary(&self) -> SimulationSummary {
        self.simulated.summary()
    }

    /// Returns how often agents were offered a bad configuration.
    pub(crate) fn bad_offers(&self) -> u64 {
        self.summary().bad_offers
    }

    /// Returns how often agents were offered any configuration.
    pub(crate) fn offers(&self) -> u64 {
        self.summary().offers_applied
    }

    /// Returns the value of a metric, or 0 if it is missing. `name` includes the labels.
    pub(crate) async fn metric(&self, name: &str) -> f64 {
        let url = format!("{}/metrics", self.node().admin_url);
        let response = self.client.get(url).send().await.unwrap();
        let text = response.text().await.unwrap();
        let mut lines = text.lines();
        let line = lines.find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(' ')));
        let value = line.and_then(|line| line.rsplit(' ').next());
        value.map_or(0.0, |value| value.parse().unwrap())
    }

    /// Waits until a metric equals `value`. Gauges may be cached, so a change can take time to appear.
    pub(crate) async fn until_metric(&self, name: &str, value: f64) {
        let deadline = Instant::now() + TIMEOUT;
        while self.metric(name).await != value {
            assert!(Instant::now() < deadline, "{name} is not {value}");
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Stops the agents and the node.
    pub(crate) async fn stop(mut self) {
        self.simulated.stop().await;
        if let Some(node) = self.node.take() {
            node.kill();
        }
    }
}

/// Returns the plan for agents that connect to these nodes.
pub(crate) fn plan(nodes: &[&Node], agents: usize, profile: Profile) -> SimulationPlan {
    let urls = nodes.iter().map(|node| format!("ws://{}/v1/opamp", node.opamp_addr));
    SimulationPlan {
        urls: urls.map(|url| url.parse().unwrap()).collect(),
        agents,
        per_socket: 20,
        profile,
        connects_per_second: 200,
        heartbeat: Duration::from_secs(30),
        in_flight: 1,
        effective_bytes: 100,
        labels: Vec::new(),
        seed: 1,
        resume: false,
    }
}

/// Connects agents. The seed is fixed, so every call gives the agents the same identities.
async fn connect_agents(node: &Node, agents: usize, profile: Profile) -> SimulatedFleet {
    let plan = plan(&[node], agents, profile);
    let mut simulated = SimulatedFleet::start(plan).await.unwrap();
    let ignore_progress: ampora_simulate::ProgressCallback = Box::new(|_| {});
    simulated.run(None, &ignore_progress).await;
    simulated
}

async fn success_json(response: Response) -> Value {
    let status = response.status();
    let body = response.text().await.unwrap();
    assert!(status.is_success(), "{status}: {body}");
    serde_json::from_str(&body).unwrap()
}
