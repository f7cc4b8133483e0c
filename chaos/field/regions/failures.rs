//! Tests failures between three regions (independent clusters). `eu` has three nodes, and `us` and `ap` have one each.
//! `us` can query the other two.

use std::path::Path;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_base::timestamp::rfc3339;
use ampora_raft::time::Clock;
use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan};
use ampora_test_kit::Stopwatch;
use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Region, items, named, replacement};
use crate::node;
use crate::report::Report;
use crate::wait::seconds;
use crate::{crowds, lab};

const US: u64 = 1;
pub(super) const AP: u64 = 2;
pub(super) const EU: [u64; 3] = [3, 4, 5];
/// The nodes that replace those of `eu`.
pub(super) const EU_NEW: [u64; 3] = [6, 7, 8];
/// The number of agents of each region.
pub(super) const AGENTS: usize = 60;
/// How long idle traffic is measured.
const IDLE: Duration = Duration::from_secs(30);

/// The regions and their agents.
pub(super) struct World<'a> {
    pub(super) eu: Region,
    pub(super) us: Region,
    pub(super) ap: Region,
    pub(super) report: &'a mut Report,
    crowds: Vec<Crowd>,
}

/// The agents of a region, with their numbers of lost connections and offers at the last check.
struct Crowd {
    region: &'static str,
    fleet: SimulatedFleet,
    lost: u64,
    offers: u64,
}

/// Runs all scenarios.
pub(crate) async fn independence(home: &Path, report: &mut Report) -> anyhow::Result<()> {
    let (us, ap) = (Region::start(home, "us", US).await?, Region::start(home, "ap", AP).await?);
    ap.invite(&us, "read").await?;
    tokio::time::sleep(Duration::from_secs(4)).await;
    let before = lab::bytes_between_nodes()?;
    tokio::time::sleep(IDLE).await;
    let bytes = (lab::bytes_between_nodes()? - before) * 60 / IDLE.as_secs();
    report.record(
        "idle traffic of one node with one region, both directions, with IP headers",
        &format!("{bytes} bytes a minute"),
    );

    let mut eu = Region::start(home, "eu", EU[0]).await?;
    eu.join(EU[1]).await?;
    eu.join(EU[2]).await?;
    eu.until_three_voters().await?;
    let acceptance = eu.invite(&us, "rollouts").await?;
    us.invite(&eu, "read").await?;
    let second_use = ap.operator.request(AP, Method::POST, "/regions", Some(&acceptance)).await.body;
    report.require(
        "an invitation used twice",
        &second_use["detail"].to_string(),
        "refused",
        second_use["code"] == "invitation_refused",
    );

    let crowds =
        vec![populate(&eu, &[EU, EU_NEW].concat()).await?, populate(&us, &[US]).await?, populate(&ap, &[AP]).await?];
    let mut world = World { eu, us, ap, report, crowds };
    world.cut_all_but_one_node().await?;
    world.slow_link().await?;
    world.cut_during_rollouts().await?;
    world.kill_region().await?;
    replacement::replace_keys(&mut world).await?;
    replacement::restore(&mut world).await
}

async fn upload(region: &Region, name: &str, text: &str) -> anyhow::Result<Value> {
    region.change(Method::POST, &format!("/configurations/{name}/versions"), json!({"files": [{"body": text}]})).await
}

/// Connects agents and gives them a configuration.
async fn populate(region: &Region, slots: &[u64]) -> anyhow::Result<Crowd> {
    let plan = SimulationPlan {
        heartbeat: Duration::from_secs(5),
        profile: Profile::Refusing,
        ..crowds::plan(slots, AGENTS, 100, "crowd", region.slot())?
    };
    let fleet = SimulatedFleet::start(plan).await?;
    region.until("/summary", |summary| summary["agents"]["healthy"] == AGENTS).await?;
    upload(region, "base", "a: 1").await?;
    let group = json!({"selector": "*", "configuration": {"name": "base"}, "pace": "all-at-once"});
    region.change(Method::PUT, "/groups/all", group).await?;
    region.until("/summary", |summary| summary["config"]["current"] == AGENTS).await?;
    Ok(Crowd { region: region.name, lost: 0, offers: fleet.summary().offers_applied, fleet })
}

impl World<'_> {
    /// Waits until `us` reports all agents with their configuration, and checks that no agent was disturbed.
    ///
    /// Only the agents of the region `stopped` may have reconnected, because their own nodes were stopped.
    pub(super) async fn check_agents(&mut self, after: &str, stopped: Option<&str>) -> anyhow::Result<()> {
        let is_complete =
            |summary: &Value| summary["agents"]["healthy"] == 3 * AGENTS && summary["config"]["current"] == 3 * AGENTS;
        self.us.until("/summary?region=*", is_complete).await?;
        let (mut lost, mut offers) = (0, 0);
        for crowd in &mut self.crowds {
            let now = crowd.fleet.summary();
            if stopped != Some(crowd.region) {
                lost += now.connections_lost - crowd.lost;
            }
            offers += now.offers_applied - crowd.offers;
            (crowd.lost, crowd.offers) = (now.connections_lost, now.offers_applied);
        }
        let result = format!("{lost} connections to running nodes lost, {offers} unplanned offers");
        self.report.require(&format!("agents after {after}"), &result, "none", lost + offers == 0);
        Ok(())
    }

    /// Lists all agents through `us` while the region `missing` cannot respond, and checks that the list names that
    /// region as incomplete.
    async fn check_partial(&mut self, during: &str, missing: &str) {
        let began = Stopwatch::now();
        let list = self.us.get("/agents?region=*&limit=1000").await;
        let (listed, incomplete) = (items(&list, "items").len(), &list["incomplete"][0]);
        let result = format!(
            "{listed} agents in {}; {}: {}",
            seconds(began.elapsed()),
            incomplete["region"],
            incomplete["reason"]
        );
        let holds = listed == 2 * AGENTS && incomplete["region"] == missing && incomplete["since"].is_string();
        self.report.require(&format!("merged list {during}"), &result, "the others, and the reason", holds);
    }

    /// Leaves `us` only one reachable node of `eu`, first one and then another, so that `us` must switch nodes at least
    /// once.
    async fn cut_all_but_one_node(&mut self) -> anyhow::Result<()> {
        let since = async || named(&self.us.get("/regions").await, "eu")["since"].clone();
        let before = since().await;
        for cut in EU.windows(2) {
            lab::cut(&[(US, cut[0]), (US, cut[1])])?;
            self.us.until("/groups?region=eu", |list| items(list, "items").len() == 1).await?;
            lab::heal()?;
        }
        let is_same = since().await == before;
        self.report.require(
            "two of three nodes of a region cut off",
            if is_same { "no outage" } else { "an outage" },
            "no outage",
            is_same,
        );
        Ok(())
    }

    async fn slow_link(&mut self) -> anyhow::Result<()> {
        lab::throttle(AP, US)?;
        self.check_partial("over a link of 64 kbit/s", "ap").await;
        self.us.until("/groups?region=ap", |list| items(list, "items").len() == 1).await?;
        lab::unthrottle(AP)?;
        self.check_agents("a slow link", None).await
    }

    /// Starts a bad and a good rollout from `us`, and right after each start cuts the link between `us` and `eu` in one
    /// direction.
    async fn cut_during_rollouts(&mut self) -> anyhow::Result<()> {
        self.eu.until("/rollouts?state=open", |list| list["items"] == json!([])).await?;
        for (direction, cut, text, end) in [
            ("us to eu", EU.map(|node| (US, node)), "a: simulate-bad", "rolled_back"),
            ("eu to us", EU.map(|node| (node, US)), "a: 2", "succeeded"),
        ] {
            upload(&self.us, "edge", text).await?;
            let stages = json!([{"percent": 20, "soak_seconds": 3}, {"percent": 100}]);
            let body = json!({"region": "eu", "group": "all", "configuration": {"name": "edge"}, "stages": stages, "start_at": rfc3339(SystemClock.wall_ms() + 4_000), "max_affected": AGENTS});
            let started = self.us.change(Method::POST, "/rollouts", body).await?;
            lab::cut(&cut)?;
            let path = format!("/rollouts/{}", started["id"].as_str().context("the rollout has no ID")?);
            ensure!(self.eu.get(&path).await["ended_at"].is_null(), "the rollout ended before the cut");
            let began = Stopwatch::now();
            self.check_partial(&format!("right after a cut from {direction}"), "eu").await;
            self.us.wait_for_region_state("eu", "unreachable").await?;
            self.report.record(&format!("a cut from {direction} is shown after"), &seconds(began.elapsed()));
            self.check_partial("once the cut is known", "eu").await;
            self.eu.until(&path, |rollout| rollout["ended_at"].is_string()).await?;
            let state = self.eu.get(&path).await["state"].take();
            self.report.require(
                &format!("a rollout of `{text}` from us, during the cut"),
                &state.to_string(),
                end,
                state == end,
            );
            lab::heal()?;
            let took = self.us.wait_for_region_state("eu", "reachable").await?;
            self.report.record("the end of the cut is shown after", &seconds(took));
        }
        let eu = &mut self.crowds[0];
        let seen = eu.fleet.summary();
        eu.offers = seen.offers_applied;
        self.report.require(
            "offers of the bad version",
            &seen.bad_offers.to_string(),
            "the first stage",
            seen.bad_offers <= AGENTS as u64 / 5,
        );
        self.check_agents("the cuts", None).await
    }

    async fn kill_region(&mut self) -> anyhow::Result<()> {
        self.eu.nodes.clear();
        let took = self.us.wait_for_region_state("eu", "unreachable").await?;
        self.report.record("a killed region is shown after", &seconds(took));
        self.check_partial("without a killed region", "eu").await;
        for region in [&self.us, &self.ap] {
            upload(region, "meanwhile", "a: 1").await?;
        }
        let nodes = try_join_all(EU.map(|slot| node::start(&self.eu.home, slot, None))).await?;
        self.eu.nodes.extend(EU.into_iter().zip(nodes));
        self.check_agents("a killed region", Some("eu")).await
    }
}
