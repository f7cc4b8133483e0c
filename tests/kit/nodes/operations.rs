//! Sets a test up as an operator would: creates configurations, groups and tokens, and waits for the cluster.
//!
//! Each change is repeated while its outcome is unknown.

use std::time::Duration;

use ampora_rest::agents::{Agent, SHOW_AGENT};
use ampora_rest::cluster::{Cluster, ClusterNode, NodeRole, SHOW_CLUSTER};
use ampora_rest::configurations::{CREATE_VERSION, NewFile, NewVersion};
use ampora_rest::dispatches::{CREATE_DISPATCH, NewAction, NewDispatch, NewTarget, NoOptions};
use ampora_rest::groups::{Assignment, PUT_GROUP, Pace, PutGroup};
use ampora_rest::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use uuid::Uuid;

use crate::{Api, within};

/// Returns a group that no agent matches.
fn empty_group() -> PutGroup {
    PutGroup { selector: Some("a=b".to_owned()), ..PutGroup::default() }
}

impl Api {
    /// Creates the next version of a configuration from one YAML file. Returns its number and its hash.
    pub fn create_version(&self, name: &str, yaml: &str) -> (u32, String) {
        let file = NewFile {
            name: String::new(),
            content_type: Some("text/yaml".to_owned()),
            body: Some(yaml.to_owned()),
            body_base64: None,
        };
        let created =
            self.call(&CREATE_VERSION.at([name]).body(&NewVersion { files: vec![file], ..NewVersion::default() }));
        (created.version.version, created.version.hash)
    }

    /// Creates a group without members.
    pub fn put_group(&self, name: &str) {
        self.call(&PUT_GROUP.at([name]).body(&empty_group()));
    }

    /// Like [`Self::put_group`], but the change must succeed within `limit`.
    #[track_caller]
    pub fn put_group_within(&self, limit: Duration, name: &str) {
        within(limit).until("a successful change", || self.try_call(&PUT_GROUP.at([name]).body(&empty_group())));
    }

    /// Creates a version of the configuration `label`, and assigns it at once to all agents with the label
    /// `conf=<label>`. Returns its hash.
    pub fn assign(&self, label: &str, yaml: &str) -> String {
        self.assign_to(label, &format!("conf={label}"), yaml)
    }

    /// Like [`Self::assign`], for the agents of a selector.
    pub fn assign_to(&self, name: &str, selector: &str, yaml: &str) -> String {
        let (version, hash) = self.create_version(name, yaml);
        let group = PutGroup {
            selector: Some(selector.to_owned()),
            configuration: Some(Some(Assignment { name: name.to_owned(), version: Some(version) })),
            pace: Some(Pace::AllAtOnce),
            ..PutGroup::default()
        };
        self.call(&PUT_GROUP.at([name]).body(&group));
        hash
    }

    /// Tells an agent to restart. Returns the path of the dispatch.
    pub fn restart_agent(&self, uid: impl ToString) -> String {
        let dispatch = NewDispatch {
            action: NewAction { restart: Some(NoOptions {}), push_config: None, custom_message: None },
            target: NewTarget { agent: Some(uid.to_string()), ..NewTarget::default() },
            expires_in_seconds: None,
            max_affected: None,
            pace: None,
        };
        format!("/dispatches/{}", self.call(&CREATE_DISPATCH.call().body(&dispatch)).summary.id)
    }

    /// Waits until an agent is known and meets a condition, and returns it.
    #[track_caller]
    pub fn until_agent(&self, uid: Uuid, what: &str, condition: impl FnMut(&Agent) -> bool) -> Agent {
        self.call_until(&SHOW_AGENT.at([&uid.to_string()]), what, condition)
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
