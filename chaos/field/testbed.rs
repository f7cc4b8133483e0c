//! The test environment: three nodes, later four, the agents, an operator and a monitor.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ampora_api_types::cluster::{Cluster, NodeRole};
use ampora_api_types::join::{CREATE_JOIN_TOKEN, NewJoinToken};
use ampora_simulate::SimulatedFleet;
use ampora_test_kit::{Node, Signal, Stopwatch, requests};
use anyhow::Context;

use crate::dispatches::Targets;
use crate::operator::{Operator, owned};
use crate::report::Report;
use crate::wait::until;
use crate::watch::{PeakCounts, Watch};
use crate::{Arguments, crowds, node};

/// Maximum time to wait for the cluster to reach an expected state on its own.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// The test environment.
pub(crate) struct Testbed {
    pub(crate) arguments: Arguments,
    pub(crate) operator: Operator,
    pub(crate) report: Report,
    home: PathBuf,
    nodes: BTreeMap<u64, Node>,
    join_token: Option<String>,
    pub(crate) crowd: Option<SimulatedFleet>,
    /// Small crowds, each with the slot of the only node to which it connects.
    pub(crate) witnesses: Vec<(u64, SimulatedFleet)>,
    pub(crate) targets: Targets,
    /// Number of restarts carried out by crowds that are no longer running.
    restarts: u64,
    watch: Option<Watch>,
    peaks: PeakCounts,
}

impl Testbed {
    /// Starts three nodes that are voters.
    pub(crate) async fn start_cluster(arguments: Arguments, home: PathBuf) -> anyhow::Result<Self> {
        let first = node::start(&home, 1, None).await?;
        let operator = Operator::new(first.token.clone())?;
        let mut testbed = Self {
            arguments,
            operator,
            report: Report::default(),
            home,
            nodes: BTreeMap::from([(1, first)]),
            join_token: None,
            crowd: None,
            witnesses: Vec::new(),
            targets: Targets::new(Vec::new()),
            restarts: 0,
            watch: None,
            peaks: PeakCounts::default(),
        };
        let create = CREATE_JOIN_TOKEN.call().body(&NewJoinToken { max_uses: Some(3), ttl_seconds: Some(7200) });
        testbed.join_token = Some(testbed.operator.call(1, create).await?.token.context("no join token")?);
        testbed.start(2).await?;
        testbed.start(3).await?;
        testbed
            .wait_for_cluster(1, "three voters", |cluster| {
                let voters = cluster.nodes.iter().filter(|node| node.role == NodeRole::Voter);
                voters.count() == 3 && cluster.nodes.iter().all(|node| node.live)
            })
            .await?;
        Ok(testbed)
    }

    /// Starts a node, or starts it again with the same flags.
    pub(crate) async fn start(&mut self, slot: u64) -> anyhow::Result<()> {
        let join_token = self.join_token.as_deref().filter(|_| slot != 1);
        let node = node::start(&self.home, slot, join_token).await?;
        self.nodes.insert(slot, node);
        Ok(())
    }

    /// Restarts a node and waits until the cluster has recovered.
    pub(crate) async fn start_again(&mut self, slot: u64) -> anyhow::Result<()> {
        self.start(slot).await?;
        self.wait_until_recovered(WAIT_LIMIT).await.map(drop)
    }

    /// Kills a node without a shutdown.
    pub(crate) fn kill(&mut self, slot: u64) -> anyhow::Result<()> {
        self.nodes.remove(&slot).context("no such node")?.kill();
        Ok(())
    }

    /// Returns the running nodes.
    pub(crate) fn slots(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the running nodes except one.
    pub(crate) fn others(&self, slot: u64) -> Vec<u64> {
        let others = self.slots().into_iter().filter(|other| *other != slot);
        others.collect()
    }

    pub(crate) fn node(&self, slot: u64) -> anyhow::Result<&Node> {
        self.nodes.get(&slot).context("no such node")
    }

    /// Returns the number of agents.
    pub(crate) fn agents(&self) -> usize {
        let crowds = self.crowd.iter();
        let crowds = crowds.chain(self.witnesses.iter().map(|(_, crowd)| crowd));
        crowds.map(|crowd| crowd.summary().agents).sum()
    }

    /// Returns the sum of a counter over all crowds.
    pub(crate) fn total(&self, counter: impl Fn(&ampora_simulate::SimulationSummary) -> u64) -> u64 {
        let crowds = self.crowd.iter();
        let crowds = crowds.chain(self.witnesses.iter().map(|(_, crowd)| crowd));
        crowds.map(|crowd| counter(&crowd.summary())).sum()
    }

    /// Returns the number of restarts that agents have carried out since the start.
    pub(crate) fn restarts(&self) -> u64 {
        self.restarts + self.total(|crowd| crowd.restarts)
    }

    /// Waits until the cluster, as reported by a node, has the expected state.
    pub(crate) async fn wait_for_cluster(
        &self,
        slot: u64,
        description: &str,
        condition: impl Fn(&Cluster) -> bool,
    ) -> anyhow::Result<Cluster> {
        until(description, WAIT_LIMIT, async || self.operator.cluster(slot).await.filter(|cluster| condition(cluster)))
            .await
    }

    /// Waits until all running nodes agree on a leader, all nodes are live and every agent is owned. Returns how long
    /// it took.
    pub(crate) async fn wait_until_recovered(&self, within: Duration) -> anyhow::Result<Duration> {
        let (began, agents) = (Stopwatch::now(), self.agents());
        let mut last = Vec::new();
        let agreed = until("one cluster", within, async || {
            last.clear();
            for slot in self.slots() {
                last.push(self.operator.cluster(slot).await?);
            }
            let leader = last.first()?.leader_id;
            let running = self.nodes.len();
            let all_agree = last.iter().all(|cluster| {
                cluster.quorum
                    && cluster.leader_id == leader
                    && cluster.nodes.len() == running
                    && cluster.nodes.iter().all(|node| node.live)
                    && owned(cluster) == agents
                    && cluster.agents == agents
            });
            all_agree.then_some(())
        });
        let agreed = agreed.await;
        agreed.with_context(|| format!("{agents} agents; last state: {last:#?}"))?;
        Ok(began.elapsed())
    }

    /// Returns the current leader.
    pub(crate) async fn leader(&self) -> anyhow::Result<u64> {
        let slots = self.slots();
        until("a leader", WAIT_LIMIT, async || {
            for slot in &slots {
                let cluster = self.operator.cluster(*slot).await?;
                if cluster.quorum && cluster.leader_id.is_some() {
                    return cluster.leader_id;
                }
            }
            None
        })
        .await
    }

    /// Starts the large crowd, spread over the first three nodes. Returns how long it took until every agent was
    /// owned.
    pub(crate) async fn connect_crowd(&mut self) -> anyhow::Result<Duration> {
        let began = Stopwatch::now();
        let Arguments { agents, rate, .. } = self.arguments;
        self.crowd = Some(crowds::crowd(&[1, 2, 3], agents, rate).await?);
        let total = self.agents();
        self.wait_for_cluster(1, "every agent is owned", |cluster| owned(cluster) == total).await?;
        let took = began.elapsed();
        self.wait_until_recovered(WAIT_LIMIT).await?;
        if self.watch.is_none() {
            self.targets = Targets::new(self.uids("role=crowd").await?);
        }
        self.watch = Some(Watch::begin(&self.operator, &self.slots()));
        Ok(took)
    }

    /// Restarts the large crowd, so that every node gets a third of it.
    pub(crate) async fn rebalance_crowd(&mut self) -> anyhow::Result<()> {
        self.end_watch();
        if let Some(crowd) = self.crowd.take() {
            self.restarts += crowd.stop().await.restarts;
        }
        self.wait_for_cluster(1, "no agent is owned", |cluster| owned(cluster) == 0).await?;
        self.connect_crowd().await.map(drop)
    }

    /// Returns the instance UIDs of all agents that match a selector.
    pub(crate) async fn uids(&self, selector: &str) -> anyhow::Result<Vec<String>> {
        let pages = self.operator.pages(1, requests::select_agents(selector)).await?;
        Ok(pages.iter().flat_map(|page| &page.items).map(|agent| agent.instance_uid.to_string()).collect())
    }

    /// Stops the monitor and records its result.
    fn end_watch(&mut self) {
        if let Some(watch) = self.watch.take() {
            let peaks = watch.peaks();
            self.peaks.samples += peaks.samples;
            self.peaks.stale = self.peaks.stale.max(peaks.stale);
            self.peaks.disconnected = self.peaks.disconnected.max(peaks.disconnected);
        }
    }

    /// Returns the highest numbers of stale and disconnected agents since the last call, and resets them.
    pub(crate) fn take_peak_counts(&mut self) -> PeakCounts {
        self.end_watch();
        self.watch = Some(Watch::begin(&self.operator, &self.slots()));
        std::mem::take(&mut self.peaks)
    }

    /// Stops everything. Returns the exit codes of the nodes.
    pub(crate) async fn shut_down(&mut self) -> anyhow::Result<Vec<i32>> {
        self.end_watch();
        let crowds = self.crowd.take().into_iter();
        for crowd in crowds.chain(self.witnesses.drain(..).map(|(_, crowd)| crowd)) {
            crowd.stop().await;
        }
        for node in self.nodes.values() {
            node.process.signal(Signal::TERM);
        }
        Ok(self.nodes.values().map(|node| node.process.wait_for_exit().code().unwrap_or(-1)).collect())
    }
}
