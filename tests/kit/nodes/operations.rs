//! What an operator does to set a test up: creates configurations, groups and tokens, and waits for the cluster.
//!
//! Each change is repeated while its outcome is unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use crate::{Api, within};

/// Returns each node's role and liveness from a response to `GET /cluster`.
pub fn roles(view: &Value) -> BTreeMap<u64, (String, bool)> {
    let nodes = view["nodes"].as_array().into_iter().flatten();
    let roles = nodes.filter_map(|node| {
        let role = node["role"].as_str()?.to_owned();
        Some((node["id"].as_u64()?, (role, node["live"].as_bool()?)))
    });
    roles.collect()
}

impl Api {
    /// Creates the next version of a configuration from one YAML file.
    pub fn create_version(&self, name: &str, yaml: &str) -> Value {
        let body = json!({"files": [{"name": "", "content_type": "text/yaml", "body": yaml}]});
        self.change(Method::POST, &format!("/configurations/{name}/versions"), &body).expect_success()
    }

    /// Creates a group without members.
    pub fn put_group(&self, name: &str) {
        self.change(Method::PUT, &format!("/groups/{name}"), &json!({"selector": "a=b"})).expect_success();
    }

    /// Like [`Self::put_group`], but the change must succeed within `limit`.
    #[track_caller]
    pub fn put_group_within(&self, limit: Duration, name: &str) {
        within(limit).until("a successful change", || {
            let response = self.put(&format!("/groups/{name}"), &json!({"selector": "a=b"}));
            response.is_success().then_some(()).ok_or_else(|| response.to_string())
        });
    }

    /// Creates a version of the configuration `label`, and assigns it at once to all agents with the label
    /// `conf=<label>`. Returns its hash.
    pub fn assign(&self, label: &str, yaml: &str) -> String {
        self.assign_to(label, &format!("conf={label}"), yaml)
    }

    /// Like [`Self::assign`], for the agents of a selector.
    pub fn assign_to(&self, name: &str, selector: &str, yaml: &str) -> String {
        let created = self.create_version(name, yaml);
        let configuration = json!({"name": name, "version": created["version"]});
        let body = json!({"selector": selector, "configuration": configuration, "pace": "all-at-once"});
        self.change(Method::PUT, &format!("/groups/{name}"), &body).expect_success();
        created["hash"].as_str().unwrap().to_owned()
    }

    /// Tells an agent to restart. Returns the path of the dispatch.
    pub fn restart_agent(&self, uid: impl ToString) -> String {
        let body = json!({"action": {"restart": {}}, "target": {"agent": uid.to_string()}});
        let accepted = self.change(Method::POST, "/dispatches", &body).expect_status(202);
        format!("/dispatches/{}", accepted["id"].as_str().unwrap())
    }

    /// Creates a join token for this number of nodes.
    pub fn join_token(&self, uses: u32) -> String {
        let created = self.post("/cluster/join-tokens", &json!({"uses": uses})).expect_status(201);
        created["token"].as_str().unwrap().to_owned()
    }

    /// Returns the setting with which this number of new nodes join the cluster.
    pub fn join_setting(&self, uses: u32) -> String {
        format!("cluster.join={}", self.join_token(uses))
    }

    /// Waits until there is a leader, and returns its ID.
    #[track_caller]
    pub fn leader(&self) -> u64 {
        self.until("/cluster", "a leader", |view| view["leader_id"].is_u64())["leader_id"].as_u64().unwrap()
    }

    /// Waits until there are three live voters.
    #[track_caller]
    pub fn wait_for_three_voters(&self) {
        self.until("/cluster", "three live voters", |view| {
            let roles = roles(view);
            let voters = roles.values().filter(|(role, live)| role == "voter" && *live);
            voters.count() == 3 && view["quorum"] == true
        });
    }
}
