//! Runs a cluster of Ampora processes on this machine.
//!
//! Each node has a *slot*: a number that determines its loopback address. The address stays the same across restarts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::cluster::{NodeRole, SHOW_CLUSTER};
use ampora_api_types::endpoint::{Call, Request};
use ampora_api_types::flow::Switch;
use ampora_api_types::groups::PutGroup;
use ampora_api_types::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use ampora_api_types::summary::SHOW_SUMMARY;
use ampora_base::net::trust::ServerTrust;
use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan};
use ampora_test_kit::{Wait, requests, within};
use anyhow::Context;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use url::Url;

use super::process::Server;

/// `opamp.accept_rate_per_second` of every node: the default.
pub(crate) const ACCEPT_RATE: u32 = 2_000;

/// How long and how often a condition is checked. The checks must cost the nodes little.
pub(crate) const WAIT: Wait = within(Duration::from_secs(120)).every(Duration::from_millis(200));

/// The running nodes, by the slot that determines their address.
pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u8, Server>,
    /// The settings that all nodes share.
    settings: Vec<String>,
}

/// Returns the IP address of a slot.
pub(crate) fn host(slot: u8) -> String {
    format!("127.0.77.{}", slot + 1)
}

/// Starts idle agents. They are spread evenly over the slots, and stay balanced when a node stops.
pub(crate) async fn start_agents(agents: usize, per_socket: usize, slots: Range<u8>) -> anyhow::Result<SimulatedFleet> {
    start_idle_agents(urls_of("ws", slots)?, agents, per_socket).await
}

/// Returns the URLs at which agents reach the nodes in these slots.
pub(crate) fn urls_of(scheme: &str, slots: Range<u8>) -> Result<Vec<Url>, url::ParseError> {
    // An agent whose node stops connects to the next URL. The list runs through the slots forwards and then backwards,
    // so that the agents of a stopped node are split between both of its neighbours.
    let order = slots.clone().chain([slots.start]).chain(slots.skip(1).rev());
    order.map(|slot| format!("{scheme}://{}:4320/v1/opamp", host(slot)).parse()).collect()
}

/// Starts idle agents, whose sockets take the URLs in turn.
pub(crate) async fn start_idle_agents(
    urls: Vec<Url>,
    agents: usize,
    per_socket: usize,
) -> anyhow::Result<SimulatedFleet> {
    start_plan(idle_plan(urls, agents, per_socket), ServerTrust::System).await
}

/// Returns the plan of idle agents, which connect at half the rate that one node accepts.
pub(crate) fn idle_plan(urls: Vec<Url>, agents: usize, per_socket: usize) -> SimulationPlan {
    SimulationPlan {
        urls,
        seed: 1,
        agents,
        profile: Profile::Idle,
        heartbeat: Duration::from_secs(30),
        connects_per_second: ACCEPT_RATE / 2,
        resume: false,
        per_socket,
        effective_bytes: 300,
        in_flight: 1,
        labels: Vec::new(),
        own_metrics: None,
    }
}

/// Starts agents on a runtime of their own. On a shared one, requests to the API would wait behind thousands of them.
pub(crate) async fn start_plan(plan: SimulationPlan, trust: ServerTrust) -> anyhow::Result<SimulatedFleet> {
    let runtime: &Runtime = Box::leak(Box::new(Runtime::new()?));
    Ok(runtime.spawn(async move { SimulatedFleet::start_secured(plan, &trust, None).await }).await??)
}

/// A configuration with which a collector runs no pipeline.
pub(crate) const NO_PIPELINES: &str = "receivers: {nop: }\n";

/// Assigns a configuration of 4 kB to all agents at once, in the group `all`.
pub(crate) async fn assign_to_all(node: &Server) -> anyhow::Result<()> {
    assign_padded(node, NO_PIPELINES, None).await
}

/// Like [`assign_to_all`], for a configuration that starts with `yaml`. Without `flow`, the build's default applies.
pub(crate) async fn assign_padded(node: &Server, yaml: &str, flow: Option<Switch>) -> anyhow::Result<()> {
    let padded = format!("{yaml}{}", "# filler\n".repeat(440));
    node.call_untyped(requests::create_version("load", &padded).request).await?;
    let group = PutGroup { flow, ..requests::assigning_at_once("load", "*") };
    node.call_untyped(requests::put_group("all", &group).request).await.map(drop)
}

impl Cluster {
    /// Starts a cluster of `size` voters. `size` must be odd.
    pub(crate) async fn create(program: &Path, size: u8, settings: Vec<String>) -> anyhow::Result<Self> {
        let mut cluster = Self { nodes: BTreeMap::new(), settings };
        cluster.start(0, program, tempfile::tempdir()?, None).await?;
        for slot in 1..size {
            cluster.join(slot, program).await?;
        }
        cluster.wait_until_healthy(0).await?;
        Ok(cluster)
    }

    pub(crate) async fn start(
        &mut self,
        slot: u8,
        program: &Path,
        home: TempDir,
        token: Option<&str>,
    ) -> anyhow::Result<()> {
        let listeners = [("opamp", 4320), ("admin", 4321), ("peer", 4322)];
        let mut settings = listeners.map(|(name, port)| format!("{name}.listen={}:{port}", host(slot))).to_vec();
        settings.push(format!("opamp.accept_rate_per_second={ACCEPT_RATE}"));
        settings.extend(self.settings.iter().cloned());
        settings.extend(token.map(|token| format!("cluster.join={token}")));
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        self.nodes.insert(slot, Server::with_program(program, home, None, &settings).await?);
        Ok(())
    }

    /// Adds an empty node.
    pub(crate) async fn join(&mut self, slot: u8, program: &Path) -> anyhow::Result<()> {
        let call = CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: None, ttl_seconds: None });
        let created = self.first()?.call_untyped(call.request).await?;
        self.start(slot, program, tempfile::tempdir()?, created["token"].as_str()).await
    }

    /// Drains a node and returns its home.
    pub(crate) async fn stop(&mut self, slot: u8) -> anyhow::Result<TempDir> {
        self.nodes.remove(&slot).context("the slot is empty")?.stop().await
    }

    /// Calls the node in the lowest slot.
    pub(crate) async fn call<R: DeserializeOwned, Q, B>(&self, call: Call<R, Q, B>) -> anyhow::Result<R> {
        self.first()?.call(call).await
    }

    /// Returns the node in the lowest slot.
    pub(crate) fn first(&self) -> anyhow::Result<&Server> {
        self.nodes.values().next().context("no node runs")
    }

    /// Returns the slot of the leader, provided that the nodes have joined in the order of their slots.
    pub(crate) async fn leader_slot(&self) -> anyhow::Result<u8> {
        let cluster = self.first()?.call_untyped(SHOW_CLUSTER.call().request).await?;
        let leader = cluster["leader_id"].as_u64().context("there is no leader")?;
        // Nodes are numbered from 1.
        Ok(u8::try_from(leader - 1)?)
    }

    /// Reads the answers without their types, so that older builds can be measured too.
    async fn wait_for(&self, request: Request, is_met: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
        let node = self.first()?;
        let check =
            async || node.call_untyped(request.clone()).await.map(|body| is_met(&body).then_some(())).transpose();
        WAIT.until_async(&request.target(), check).await?
    }

    /// Waits until this many agents are connected and unhealthy.
    pub(crate) async fn wait_until_unhealthy(&self, agents: usize) -> anyhow::Result<()> {
        self.wait_for(SHOW_SUMMARY.call().request, |summary| summary["agents"]["unhealthy"] == agents).await
    }

    /// Waits until all nodes are live voters, and this many agents are connected and healthy.
    pub(crate) async fn wait_until_healthy(&self, agents: usize) -> anyhow::Result<()> {
        self.wait_for(SHOW_SUMMARY.call().request, |summary| summary["agents"]["healthy"] == agents).await?;
        self.wait_for(SHOW_CLUSTER.call().request, |view| {
            let nodes = view["nodes"].as_array().into_iter().flatten();
            nodes.filter(|node| node["role"] == NodeRole::Voter.as_str() && node["live"] == true).count()
                == self.nodes.len()
        })
        .await
    }

    /// Assigns a configuration of 4 kB to all agents at once, and waits until the API reports that all of them run it.
    pub(crate) async fn assign(&self, agents: usize) -> anyhow::Result<()> {
        assign_to_all(self.first()?).await?;
        self.wait_until_current(agents).await
    }

    /// Waits until this many agents run the configuration of their group.
    pub(crate) async fn wait_until_current(&self, agents: usize) -> anyhow::Result<()> {
        let current = ConfigCondition::Current.as_str();
        self.wait_for(SHOW_SUMMARY.call().request, |summary| summary["config_reasons"][current] == agents).await
    }
}
