//! Tests what happens when the node keys of a region (another cluster) change: one at a time as nodes are replaced, or
//! all at once when a backup is restored.

use std::sync::Arc;

use ampora_api_types::agents::COUNT_AGENTS;
use ampora_api_types::cluster::REMOVE_MEMBER;
use ampora_api_types::regions::{Grant, LIST_INVITATIONS, REMOVE_REGION, RegionState};
use anyhow::Context;

use super::Region;
use super::failures::{AGENTS, AP, EU, EU_NEW, World};
use crate::lab;
use crate::operator::{Operator, admin_url};

/// Replaces every node of `eu`, which both calls `us` and is called by it.
pub(super) async fn replace_keys(world: &mut World<'_>) -> anyhow::Result<()> {
    let World { eu, us, .. } = world;
    let before = us.view_of("eu").await?.since;
    let peer_address = |slot| Arc::<str>::from(format!("{}:4322", lab::address(slot)));
    for (id, (old, new)) in (1..).zip(EU.into_iter().zip(EU_NEW)) {
        eu.join(new).await?;
        // The admin token of a node becomes invalid when the node leaves the cluster.
        eu.operator = Operator::new(eu.nodes[&new].token.clone())?;
        eu.wait_for_region_state("us", RegionState::Reachable).await?;
        us.until_view_of("eu", |eu| eu.addresses.contains(&peer_address(new))).await?;
        eu.change(REMOVE_MEMBER.at([&id.to_string()])).await?;
        eu.nodes.remove(&old).context("no such node")?.process.wait_for_exit();
        eu.until_three_voters().await?;
    }
    us.until_view_of("eu", |eu| eu.addresses == EU_NEW.map(peer_address)).await?;
    us.until(LIST_INVITATIONS.call(), |list| list.items.iter().any(|item| &*item.name == "eu" && item.nodes == 3))
        .await?;
    eu.until(COUNT_AGENTS.call().in_region("us"), |counts| counts.total == AGENTS).await?;
    let is_same = us.view_of("eu").await?.since == before;
    world.report.require(
        "all keys and addresses of a region replaced",
        if is_same { "no outage" } else { "an outage" },
        "no outage",
        is_same,
    );
    world.check_agents("the replacement", Some("eu")).await
}

/// Restores `ap` from a backup at its old address. The restored node has a new key, so it must invite `us` again.
pub(super) async fn restore(world: &mut World<'_>) -> anyhow::Result<()> {
    let World { ap, us, report, .. } = world;
    let home = ap.home.join("restored");
    let program = std::env::current_exe()?.with_file_name("ampora");
    std::fs::create_dir_all(home.join(AP.to_string()))?;
    let [program, file, data] =
        [program, home.join("ap.backup"), home.join(format!("{AP}/data"))].map(|path| path.display().to_string());
    lab::run(
        &program,
        &["cluster", "backup", "save", &file, "--url", &admin_url(AP), "--token", &ap.nodes[&AP].token.clone()],
    )?;
    ap.nodes.clear();
    lab::run(&program, &["cluster", "backup", "restore", &file, "--data-dir", &data])?;
    *ap = Region::start(&home, "ap", AP).await?;
    // Creating a join token opens the peer listener.
    ap.join_token().await?;
    us.until_view_of("ap", |ap| ap.reason.as_ref().is_some_and(|reason| reason.contains("restored"))).await?;
    report.record("a restored region is shown as", &us.view_of("ap").await?.reason.unwrap_or_default());
    us.change(REMOVE_REGION.at(["ap"])).await?;
    ap.invite(us, Grant::Read).await?;
    world.check_agents("a restore and a new invitation", Some("ap")).await?;

    // Restart `us` to check that it stored the keys of the new `eu` nodes in its log. Restart `ap` after it, so that
    // `us` starts while one of its regions is down.
    for region in [&mut world.us, &mut world.ap] {
        region.nodes.values().for_each(|node| node.process.signal(ampora_test_kit::Signal::TERM));
        for node in region.nodes.values() {
            node.process.wait_for_exit();
        }
    }
    for region in [&mut world.us, &mut world.ap] {
        *region = Region::start(&region.home, region.name, region.slot()).await?;
    }
    let took = world.us.until(COUNT_AGENTS.call().in_region("*"), |counts| counts.total == 3 * AGENTS).await?;
    world.report.record("after a restart before its region, the view is complete in", &crate::wait::seconds(took));
    Ok(())
}
