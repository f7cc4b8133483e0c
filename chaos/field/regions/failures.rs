//! Tests failures between three regions (independent clusters). `eu` has three nodes, and `us` and `ap` have one each.
//! `us` can query the other two.

use std::path::Path;
use std::time::Duration;

use ampora_api_types::agents::ConfigCondition;
use ampora_api_types::client::CallError;
use ampora_api_types::groups::LIST_GROUPS;
use ampora_api_types::problem::Code;
use ampora_api_types::regions::{ADD_REGION, Grant, RegionState};
use ampora_api_types::rollout_plans::{NewRollout, NewStage};
use ampora_api_types::rollouts::{LIST_ROLLOUTS, OPEN, RolloutListQuery, RolloutState, SHOW_ROLLOUT, START_ROLLOUT};
use ampora_api_types::summary::{FleetSummary, SHOW_SUMMARY};
use ampora_base::clock::SystemClock;
use ampora_simulate::{Profile, SimulatedFleet, SimulationPlan};
use ampora_test_kit::Stopwatch;
use ampora_test_kit::requests::{self, create_version, stage};
use ampora_time::Clock;
use ampora_time::timestamp::rfc3339;
use anyhow::ensure;
use futures_util::future::try_join_all;

use super::{Region, replacement};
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
    ap.invite(&us, Grant::Read).await?;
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
    let acceptance = eu.invite(&us, Grant::Rollouts).await?;
    us.invite(&eu, Grant::Read).await?;
    let second_use = ap.call(ADD_REGION.call().body(&acceptance)).await.err();
    report.require(
        "an invitation used twice",
        &second_use.as_ref().map_or_else(|| "accepted".to_owned(), CallError::to_string),
        "refused",
        matches!(&second_use, Some(CallError::Refused(problem)) if problem.is(Code::InvitationRefused)),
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

/// Returns the number of agents that run their desired configuration.
fn current(summary: &FleetSummary) -> usize {
    summary.config_reasons.get(ConfigCondition::Current.as_str()).copied().unwrap_or_default()
}

/// Connects agents and gives them a configuration.
async fn populate(region: &Region, slots: &[u64]) -> anyhow::Result<Crowd> {
    let plan = SimulationPlan {
        heartbeat: Duration::from_secs(5),
        profile: Profile::Refusing,
        ..crowds::plan(slots, AGENTS, 100, "crowd", region.slot())?
    };
    let fleet = SimulatedFleet::start(plan).await?;
    region.until(SHOW_SUMMARY.call(), |summary| summary.agents.healthy == AGENTS).await?;
    region.change(create_version("base", "a: 1")).await?;
    region.change(requests::put_group("all", &requests::assigning_at_once("base", "*"))).await?;
    region.until(SHOW_SUMMARY.call(), |summary| current(summary) == AGENTS).await?;
    Ok(Crowd { region: region.name, lost: 0, offers: fleet.summary().offers_applied, fleet })
}

impl World<'_> {
    /// Waits until `us` reports all agents with their configuration, and checks that no agent was disturbed.
    ///
    /// Only the agents of the region `stopped` may have reconnected, because their own nodes were stopped.
    pub(super) async fn check_agents(&mut self, after: &str, stopped: Option<&str>) -> anyhow::Result<()> {
        let is_complete =
            |summary: &FleetSummary| summary.agents.healthy == 3 * AGENTS && current(summary) == 3 * AGENTS;
        self.us.until(SHOW_SUMMARY.call().in_region("*"), is_complete).await?;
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
        let (result, holds) = match self.us.call(requests::list_agents().in_region("*").limit(1000)).await {
            Ok(list) => {
                let (listed, incomplete) = (list.items.len(), list.incomplete.iter().flatten().next());
                let reason = incomplete.map(|first| format!("; {}: {}", first.region, first.reason));
                let result = format!("{listed} agents in {}{}", seconds(began.elapsed()), reason.unwrap_or_default());
                (result, listed == 2 * AGENTS && incomplete.is_some_and(|first| &*first.region == missing))
            }
            Err(error) => (error.to_string(), false),
        };
        self.report.require(&format!("merged list {during}"), &result, "the others, and the reason", holds);
    }

    /// Leaves `us` only one reachable node of `eu`, first one and then another, so that `us` must switch nodes at least
    /// once.
    async fn cut_all_but_one_node(&mut self) -> anyhow::Result<()> {
        let before = self.us.view_of("eu").await?.since;
        for cut in EU.windows(2) {
            lab::cut(&[(US, cut[0]), (US, cut[1])])?;
            self.us.until(LIST_GROUPS.call().in_region("eu"), |list| list.items.len() == 1).await?;
            lab::heal()?;
        }
        let is_same = self.us.view_of("eu").await?.since == before;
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
        self.us.until(LIST_GROUPS.call().in_region("ap"), |list| list.items.len() == 1).await?;
        lab::unthrottle(AP)?;
        self.check_agents("a slow link", None).await
    }

    /// Starts a bad and a good rollout from `us`, and right after each start cuts the link between `us` and `eu` in one
    /// direction.
    async fn cut_during_rollouts(&mut self) -> anyhow::Result<()> {
        let open = RolloutListQuery { state: Some(OPEN.to_owned()), ..RolloutListQuery::default() };
        self.eu.until(LIST_ROLLOUTS.call().query(&open), |list| list.items.is_empty()).await?;
        for (direction, cut, text, end) in [
            ("us to eu", EU.map(|node| (US, node)), "a: simulate-bad", RolloutState::RolledBack),
            ("eu to us", EU.map(|node| (node, US)), "a: 2", RolloutState::Succeeded),
        ] {
            self.us.change(create_version("edge", text)).await?;
            let plan = NewRollout {
                region: Some("eu".to_owned()),
                stages: Some(vec![NewStage { soak_seconds: Some(3), ..stage(20) }, stage(100)]),
                start_at: Some(rfc3339(SystemClock.wall_time() + 4_000)),
                max_affected: Some(AGENTS),
                ..NewRollout::new("all".to_owned(), requests::version("edge", None))
            };
            let show = SHOW_ROLLOUT.at([&self.us.change(START_ROLLOUT.call().body(&plan)).await?.id]);
            lab::cut(&cut)?;
            ensure!(self.eu.call(show.clone()).await?.ended_at.is_none(), "the rollout ended before the cut");
            let began = Stopwatch::now();
            self.check_partial(&format!("right after a cut from {direction}"), "eu").await;
            self.us.wait_for_region_state("eu", RegionState::Unreachable).await?;
            self.report.record(&format!("a cut from {direction} is shown after"), &seconds(began.elapsed()));
            self.check_partial("once the cut is known", "eu").await;
            self.eu.until(show.clone(), |rollout| rollout.ended_at.is_some()).await?;
            let state = self.eu.call(show).await?.state;
            self.report.require(
                &format!("a rollout of `{text}` from us, during the cut"),
                state.as_str(),
                end.as_str(),
                state == end,
            );
            lab::heal()?;
            let took = self.us.wait_for_region_state("eu", RegionState::Reachable).await?;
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
        let took = self.us.wait_for_region_state("eu", RegionState::Unreachable).await?;
        self.report.record("a killed region is shown after", &seconds(took));
        self.check_partial("without a killed region", "eu").await;
        for region in [&self.us, &self.ap] {
            region.change(create_version("meanwhile", "a: 1")).await?;
        }
        let nodes = try_join_all(EU.map(|slot| node::start(&self.eu.home, slot, None))).await?;
        self.eu.nodes.extend(EU.into_iter().zip(nodes));
        self.check_agents("a killed region", Some("eu")).await
    }
}
