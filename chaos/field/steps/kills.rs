//! Kills nodes without a shutdown: first a node that owns a third of the agents, then the leader.

use std::time::Duration;

use ampora_test_kit::{Stopwatch, requests};
use anyhow::Context;

use crate::dispatches;
use crate::operator::owned_excluding;
use crate::report::note;
use crate::testbed::{Testbed, WAIT_LIMIT};
use crate::wait::{seconds, until};

/// Number of the killed node's agents that are sent a restart after they reconnect.
const RESTARTED_AGENTS: usize = 20;

/// Number of times that the leader is killed.
const LEADER_KILLS: usize = 3;

/// Longest time until a simulated agent connects again, including the first attempt.
const RECONNECT: Duration = Duration::from_millis(1500);

/// Kills a node that owns a third of the agents and is not the leader.
pub(crate) async fn kill_follower(testbed: &mut Testbed) -> anyhow::Result<()> {
    let leader = testbed.leader().await?;
    let victim = *testbed.others(leader).last().context("no follower")?;
    let other = *testbed.others(victim).first().context("no other node")?;
    note(&format!("kill -9 of node {victim}; node {leader} leads"));
    let agent_count = testbed.agents();
    let owned = count_owned_by(testbed, other, victim).await?;
    let sampled_uids = sample_agents_of(testbed, other, victim).await?;
    let restarts = testbed.total(|crowd| crowd.restarts);
    testbed.take_peak_counts();
    testbed.kill(victim)?;
    let began = Stopwatch::now();
    testbed
        .wait_for_cluster(other, "the others own every agent", |seen| owned_excluding(seen, victim) == agent_count)
        .await?;
    let took = began.elapsed();
    let mut ids = Vec::new();
    for uid in &sampled_uids {
        ids.push(dispatches::restart(&testbed.operator, other, uid).await?.summary.id);
    }
    until("finished restarts", WAIT_LIMIT, async || {
        let results = dispatches::results(&testbed.operator, other, &ids).await;
        (results.succeeded == ids.len()).then_some(())
    })
    .await?;
    let new_restarts = testbed.total(|crowd| crowd.restarts) - restarts;
    testbed.report.add_with_target(
        &format!("kill -9 of a follower that owns {owned} agents: time until the other nodes own all of them; time until {RESTARTED_AGENTS} of them have carried out a restart"),
        &format!("{}; {} ({new_restarts})", seconds(took), seconds(began.elapsed())),
        "reconnect time + 1 s",
        took <= RECONNECT + Duration::from_secs(1),
    );
    let peaks = testbed.take_peak_counts();
    testbed.start_again(victim).await?;
    require_none_disconnected(testbed, "this kill", peaks.disconnected, peaks.stale);
    Ok(())
}

async fn count_owned_by(testbed: &Testbed, queried_slot: u64, owner: u64) -> anyhow::Result<usize> {
    let seen = testbed.operator.cluster(queried_slot).await.context("no response")?;
    let node = seen.nodes.iter().find(|node| node.id == owner);
    Ok(node.context("the owner is not a member")?.sessions)
}

/// Returns some agents of a node.
async fn sample_agents_of(testbed: &Testbed, queried_slot: u64, owner: u64) -> anyhow::Result<Vec<String>> {
    let page = testbed.operator.call(queried_slot, requests::list_agents().limit(1000)).await?;
    let owned = page.items.iter().filter(|agent| agent.owner_node == Some(owner));
    Ok(owned.map(|agent| agent.instance_uid.to_string()).take(RESTARTED_AGENTS).collect())
}

fn require_none_disconnected(testbed: &mut Testbed, when: &str, disconnected: u64, stale: u64) {
    testbed.report.require(
        &format!("most agents shown as disconnected and as stale during {when}"),
        &format!("{disconnected}, {stale}"),
        "0 disconnected",
        disconnected == 0,
    );
}

/// Kills the leader several times.
pub(crate) async fn kill_leaders(testbed: &mut Testbed) -> anyhow::Result<()> {
    let (mut writes, mut owned) = (Vec::new(), Vec::new());
    testbed.take_peak_counts();
    for round in 0..LEADER_KILLS {
        let leader = testbed.leader().await?;
        let others = testbed.others(leader);
        let other = others[round % others.len()];
        note(&format!("kill -9 of node {leader}, the leader"));
        let agent_count = testbed.agents();
        testbed.kill(leader)?;
        let began = Stopwatch::now();
        let group = format!("killed-{round}");
        until("a write", WAIT_LIMIT, async || testbed.operator.write(other, &group).await.ok()).await?;
        writes.push(began.elapsed());
        testbed
            .wait_for_cluster(other, "the others own every agent", |seen| owned_excluding(seen, leader) == agent_count)
            .await?;
        owned.push(began.elapsed());
        testbed.start_again(leader).await?;
    }
    let format_times = |times: &[Duration]| {
        let times: Vec<String> = times.iter().map(|time| seconds(*time)).collect();
        times.join(", ")
    };
    let reached = writes.iter().all(|took| *took <= Duration::from_secs(2));
    testbed.report.add_with_target(
        "kill -9 of the leader: time until another node accepts a write; time until the other nodes own its agents",
        &format!("{}; {}", format_times(&writes), format_times(&owned)),
        "write ≤ 2 s",
        reached,
    );
    let peaks = testbed.take_peak_counts();
    require_none_disconnected(testbed, "these kills", peaks.disconnected, peaks.stale);
    Ok(())
}
