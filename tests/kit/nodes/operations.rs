//! What an operator does to set a test up: creates configurations, groups and tokens, and waits for the cluster.
//!
//! Each change is repeated while its outcome is unknown.

use std::time::Duration;

use ampora_rest::cluster::{Cluster, ClusterNode, NodeRole, SHOW_CLUSTER};
use ampora_rest::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use reqwest::Method;
use serde_json::json;

use crate::{Api, within};

impl Api {
    /// Creates the next version of a configuration from one YAML file. Returns its number and its hash.
    pub fn create_version(&self, name: &str, yaml: &str) -> (u32, String) {
        let body = json!({"files": [{"name": "", "content_type": "text/yaml", "body": yaml}]});
        let created = self.change(Method::POST, &format!("/configurations/{name}/versions"), &body).expect_success();
        (created["version"].as_u64().unwrap().try_into().unwrap(), created["hash"].as_str().unwrap().to_owned())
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
        let (version, hash) = self.create_version(name, yaml);
        let configuration = json!({"name": name, "version": version});
        let body = json!({"selector": selector, "configuration": configuration, "pace": "all-at-once"});
        self.change(Method::PUT, &format!("/groups/{name}"), &body).expect_success();
        hash
    }

    /// Tells an agent to restart. Returns the path of the dispatch.
    pub fn restart_agent(&self, uid: impl ToString) -> String {
        let body = json!({"action": {"restart": {}}, "target": {"agent": uid.to_string()}});
        let accepted = self.change(Method::POST, "/dispatches", &body).expect_status(202);
        format!("/dispatches/{}", accepted["id"].as_str().unwrap())
    }

    /// Creates a join token for this number of nodes.
    pub fn join_token(&self, uses: u32) -> String {
        self.call(&CREATE_JOIN_TOKEN.call().body(&NewJoinToken { uses: Some(uses), ttl_seconds: None })).token.unwrap()
    }

    /// Returns the setting with which this number of new nodes join the cluster.
    pub fn join_setting(&self, uses: u32) -> String {
        format!("cluster.join={}", self.join_token(uses))
    }

    /// Returns the cluster as this node sees it.
    #[track_caller]
    pub fn cluster(&self) -> Cluster {
        self.call(&SHOW_CLUSTER.call())
    }

    /// Waits until the cluster meets a condition, and returns it.
    #[track_caller]
    pub fn until_cluster(&self, what: &str, condition: impl FnMut(&Cluster) -> bool) -> Cluster {
        self.call_until(&SHOW_CLUSTER.call(), what, condition)
    }

    /// Waits until the node `id` is a member that meets a condition.
    #[track_caller]
    pub fn until_member(&self, id: u64, what: &str, condition: impl Fn(&ClusterNode) -> bool) {
        self.until_cluster(what, |cluster| cluster.nodes.iter().any(|node| node.id == id && condition(node)));
    }

    /// Waits until there is a leader, and returns its ID.
    #[track_caller]
    pub fn leader(&self) -> u64 {
        self.until_cluster("a leader", |cluster| cluster.leader_id.is_some()).leader_id.unwrap()
    }

    /// Waits until there are three live voters.
    #[track_caller]
    pub fn wait_for_three_voters(&self) {
        self.until_cluster("three live voters", |cluster| {
            cluster.quorum && cluster.nodes.iter().filter(|node| node.role == NodeRole::Voter && node.live).count() == 3
        });
    }
}
