//! The steps that many tests take as an operator: changes, reads, and waits for a state.
//!
//! Each change is repeated while its outcome is unknown. A read must succeed at the first attempt.

use std::time::Duration;

use ampora_api_types::agents::{Agent, ConfigStatus, SHOW_AGENT};
use ampora_api_types::audit::{AuditItem, AuditQuery, AuditRecord, LIST_AUDIT};
use ampora_api_types::cluster::{Cluster, ClusterNode, NodeRole, SHOW_CLUSTER};
use ampora_api_types::dispatches::{Dispatch, DispatchState, SHOW_DISPATCH};
use ampora_api_types::groups::{Group, LIST_GROUPS, PutGroup, SHOW_GROUP};
use ampora_api_types::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use ampora_api_types::paging::LIMIT_MAX;
use ampora_api_types::probes::{HealthReport, READY};
use ampora_api_types::rollouts::{Rollout, SHOW_ROLLOUT};

use crate::{Api, fetch, requests, within};

/// Returns whether an agent has applied the configuration with this hash, which is also its desired one.
pub fn runs(agent: &Agent, hash: &str) -> bool {
    runs_desired(agent) && agent.config.desired_hash.as_deref() == Some(hash)
}

/// Returns whether an agent has a desired configuration and has applied it.
pub fn runs_desired(agent: &Agent) -> bool {
    let config = &agent.config;
    config.reported_status == ConfigStatus::Applied.into()
        && config.desired_hash.is_some()
        && config.reported_hash == config.desired_hash
}

/// Returns the health that an agent has reported, if any.
pub fn is_healthy(agent: &Agent) -> Option<bool> {
    agent.health.as_ref().map(|health| health.healthy)
}

/// Returns the value of a label that an agent has reported.
pub fn label<'a>(agent: &'a Agent, key: &str) -> Option<&'a str> {
    agent.reported_labels.get(key).map(|value| &**value)
}

impl Api {
    /// Creates the next version of a configuration from one YAML file. Returns its number and its hash.
    pub fn create_version(&self, name: &str, yaml: &str) -> (u32, String) {
        let created = self.call(&requests::create_version(name, yaml)).version;
        (created.version, created.hash)
    }

    /// Creates a group without members.
    pub fn put_group(&self, name: &str) {
        self.call(&requests::put_empty_group(name));
    }

    /// Like [`Self::put_group`], but the change must succeed within `limit`.
    #[track_caller]
    pub fn put_group_within(&self, limit: Duration, name: &str) {
        within(limit).until("a successful change", || self.try_call(&requests::put_empty_group(name)));
    }

    /// Creates a version of the configuration `label`, and assigns it at once to all agents with the label
    /// `conf=<label>`. Returns its hash.
    pub fn assign(&self, label: &str, yaml: &str) -> String {
        self.assign_to(label, &format!("conf={label}"), yaml)
    }

    /// Like [`Self::assign`], for the agents of a selector.
    pub fn assign_to(&self, name: &str, selector: &str, yaml: &str) -> String {
        let (version, hash) = self.create_version(name, yaml);
        let configuration = Some(Some(requests::version(name, Some(version))));
        self.call(&requests::put_group(
            name,
            &PutGroup { configuration, ..requests::assigning_at_once(name, selector) },
        ));
        hash
    }

    /// Tells an agent to restart. Returns the ID of the dispatch.
    pub fn restart(&self, uid: impl ToString) -> String {
        self.call(&requests::restart(requests::one_agent(uid))).summary.id
    }

    /// Waits until a dispatch with one delivery is done, asserts that the delivery has succeeded, and returns the
    /// dispatch.
    #[track_caller]
    pub fn until_delivered(&self, id: &str) -> Dispatch {
        let done = self.call_until(&SHOW_DISPATCH.at([id]), "the dispatch is done", |dispatch| {
            dispatch.summary.state == DispatchState::Done
        });
        assert_eq!(done.summary.counts.succeeded, 1, "{done:#?}");
        done
    }

    /// Returns an agent.
    #[track_caller]
    pub fn agent(&self, uid: impl ToString) -> Agent {
        self.read(&SHOW_AGENT.at([&uid.to_string()]))
    }

    /// Returns all agents.
    #[track_caller]
    pub fn agents(&self) -> Vec<Agent> {
        self.read_pages(&requests::list_agents().limit(LIMIT_MAX)).into_iter().flat_map(|page| page.items).collect()
    }

    /// Waits until an agent is known and meets a condition, and returns it.
    #[track_caller]
    pub fn until_agent(&self, uid: impl ToString, what: &str, condition: impl FnMut(&Agent) -> bool) -> Agent {
        self.call_until(&SHOW_AGENT.at([&uid.to_string()]), what, condition)
    }

    /// Waits until the first page of agents meets a condition, and returns its agents.
    #[track_caller]
    pub fn until_agents(&self, what: &str, mut condition: impl FnMut(&[Agent]) -> bool) -> Vec<Agent> {
        self.call_until(&requests::list_agents().limit(LIMIT_MAX), what, |list| condition(&list.items)).items
    }

    /// Returns a group.
    #[track_caller]
    pub fn group(&self, name: &str) -> Group {
        self.read(&SHOW_GROUP.at([name]))
    }

    /// Returns the names of all groups, in order.
    #[track_caller]
    pub fn group_names(&self) -> Vec<String> {
        let pages = self.read_pages(&LIST_GROUPS.call().limit(LIMIT_MAX));
        pages.iter().flat_map(|page| &page.items).map(|group| group.name.to_string()).collect()
    }

    /// Waits until a group exists and meets a condition, and returns it.
    #[track_caller]
    pub fn until_group(&self, name: &str, what: &str, condition: impl FnMut(&Group) -> bool) -> Group {
        self.call_until(&SHOW_GROUP.at([name]), what, condition)
    }

    /// Returns a rollout.
    #[track_caller]
    pub fn rollout(&self, id: &str) -> Rollout {
        self.read(&SHOW_ROLLOUT.at([id]))
    }

    /// Waits until a rollout exists and meets a condition, and returns it.
    #[track_caller]
    pub fn until_rollout(&self, id: &str, what: &str, condition: impl FnMut(&Rollout) -> bool) -> Rollout {
        self.call_until(&SHOW_ROLLOUT.at([id]), what, condition)
    }

    /// Returns the first page of the audit records that a query selects, newest first. None may be damaged.
    #[track_caller]
    pub fn audit(&self, query: &AuditQuery) -> Vec<AuditRecord> {
        let intact = |item| match item {
            AuditItem::Record(record) => *record,
            AuditItem::Damaged(damaged) => panic!("{damaged:?}"),
        };
        self.read(&LIST_AUDIT.call().query(query)).items.into_iter().map(intact).collect()
    }

    /// Returns the newest audit records of an action.
    #[track_caller]
    pub fn audit_of(&self, action: &str) -> Vec<AuditRecord> {
        self.audit(&AuditQuery { action: Some(action.to_owned()), ..AuditQuery::default() })
    }

    /// Returns the sequence number of the newest audit record.
    #[track_caller]
    pub fn audit_seq(&self) -> u64 {
        self.audit(&AuditQuery { limit: Some("1".to_owned()), ..AuditQuery::default() })[0].seq
    }

    /// Returns the status code and the report of the readiness probe, as a caller without a token sees them.
    #[track_caller]
    pub fn readiness(&self) -> (u16, HealthReport) {
        let response = fetch(&format!("{}{}", self.admin_url(), READY.signature.path));
        (response.status, serde_json::from_value(response.body).unwrap())
    }

    /// Creates a join token for this number of nodes.
    pub fn join_token(&self, max_uses: u32) -> String {
        self.call(&CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: Some(max_uses), ttl_seconds: None }))
            .token
            .unwrap()
    }

    /// Returns the setting with which this number of new nodes join the cluster.
    pub fn join_setting(&self, max_uses: u32) -> String {
        format!("cluster.join={}", self.join_token(max_uses))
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
