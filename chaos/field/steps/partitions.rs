//! Network faults: isolates the leader from the other nodes in both directions and in only one, then drops packets at
//! random.

use std::time::Duration;

use ampora_api_types::client::CallError;
use ampora_api_types::groups::{Group, LIST_GROUPS};
use ampora_test_kit::{Stopwatch, requests};
use anyhow::Context;
use tokio::task::JoinSet;

use crate::crowds::{self, WITNESS_SELECTOR, WITNESSES};
use crate::dispatches::{self, PacedRequests, percentile};
use crate::lab::{self, Direction};
use crate::report::note;
use crate::steps::restart_load;
use crate::testbed::{Testbed, WAIT_LIMIT};
use crate::wait::{seconds, until};

/// Restarts per second during the test.
const PER_SECOND: u32 = 20;

/// How long restarts are requested before the cut, so that some are in progress when it happens.
const BEFORE_CUT: Duration = Duration::from_secs(2);

/// New agents that connect to the old leader after its liveness lease has expired.
const LATE_AGENTS: usize = 5;

/// The log message of a node whose lease has ended.
const LEASE_LOST: &str = "cannot renew the liveness lease without a quorum";

/// Interval between attempted writes.
const BETWEEN_WRITES: Duration = Duration::from_millis(100);

/// How long the old leader is observed after its lease has ended.
const OBSERVE_AFTER_LEASE_LOSS: Duration = Duration::from_secs(5);

/// A partition of the leader, described by the directions that still work.
#[derive(Clone, Copy)]
struct Cut {
    name: &'static str,
    can_send: bool,
    can_receive: bool,
}

const CUTS: [Cut; 3] = [
    Cut { name: "leader isolated in both directions", can_send: false, can_receive: false },
    Cut { name: "leader can only send", can_send: true, can_receive: false },
    Cut { name: "leader can only receive", can_send: false, can_receive: true },
];

impl Cut {
    fn directions(self, leader: u64, others: &[u64]) -> Vec<Direction> {
        let outgoing = others.iter().map(|other| (leader, *other));
        let incoming = others.iter().map(|other| (*other, leader));
        let outgoing = outgoing.filter(|_| !self.can_send);
        outgoing.chain(incoming.filter(|_| !self.can_receive)).collect()
    }
}

/// Counters of a small crowd.
#[derive(Clone, Copy)]
struct Counts {
    replies: u64,
    offers: u64,
    lost: u64,
}

/// Runs the test with each cut.
pub(crate) async fn run_all(testbed: &mut Testbed) -> anyhow::Result<()> {
    for slot in testbed.slots() {
        let crowd = crowds::witnesses(slot, WITNESSES, slot).await?;
        testbed.witnesses.push((slot, crowd));
    }
    testbed.wait_until_recovered(WAIT_LIMIT).await?;
    assign(testbed, 1, "first: 1\n").await?;
    for (round, cut) in CUTS.into_iter().enumerate() {
        partition(testbed, round, cut).await?;
    }
    Ok(())
}

/// Assigns a configuration to the witnesses, the agents that connect to one node only.
async fn assign(testbed: &Testbed, slot: u64, text: &str) -> anyhow::Result<()> {
    testbed.operator.call(slot, requests::create_version("witness", text)).await?;
    let group = requests::assigning_at_once("witness", WITNESS_SELECTOR);
    testbed.operator.call(slot, requests::put_group("witness", &group)).await?;
    Ok(())
}

/// Returns the counters of a node's original witnesses, excluding those that connected during a partition.
fn witness_counts(testbed: &Testbed, slot: u64) -> Counts {
    let mut crowds_of_node = testbed.witnesses.iter().filter(|(crowd_slot, _)| *crowd_slot == slot);
    let summary = crowds_of_node.next().map(|(_, crowd)| crowd.summary());
    summary.map_or(Counts { replies: 0, offers: 0, lost: 0 }, |summary| Counts {
        replies: summary.replies,
        offers: summary.offers_applied,
        lost: summary.connections_lost,
    })
}

async fn partition(testbed: &mut Testbed, round: usize, cut: Cut) -> anyhow::Result<()> {
    let leader = testbed.leader().await?;
    let others = testbed.others(leader);
    let majority_slot = *others.first().context("no other node")?;
    note(&format!("{}; the leader is node {leader}", cut.name));
    testbed.take_peak_counts();
    let lost = testbed.total(|crowd| crowd.connections_lost);
    let renamed = testbed.total(|crowd| crowd.renamed);
    let lease_losses = lease_losses(testbed, leader)?;
    let slots = testbed.slots();
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    tokio::time::sleep(BEFORE_CUT).await;

    lab::cut(&cut.directions(leader, &others))?;
    let began = Stopwatch::now();
    measure_first_write(testbed, cut, majority_slot, round, began).await?;
    let lease_lost_after = until("the lease of the old leader ends", WAIT_LIMIT, async || {
        let now = self::lease_losses(testbed, leader).ok()?;
        (now > lease_losses).then(|| began.elapsed())
    })
    .await?;
    testbed.report.record(&format!("{}: time until its lease has ended", cut.name), &seconds(lease_lost_after));
    let isolated = check_old_leader(testbed, round, cut, leader, majority_slot).await?;

    lab::heal()?;
    let healing = Stopwatch::now();
    let recovery_time = testbed.wait_until_recovered(WAIT_LIMIT).await?;
    until("offers to the waiting agents", WAIT_LIMIT, async || {
        let newcomers = testbed.witnesses.last()?.1.summary();
        let has_new_offer = witness_counts(testbed, leader).offers > isolated.offers;
        let delivered = newcomers.offers_applied >= LATE_AGENTS as u64 && has_new_offer;
        delivered.then_some(())
    })
    .await?;
    testbed.report.record(
        &format!("{}, after healing: time until the cluster is complete and every agent owned; time until pending offers are delivered", cut.name),
        &format!("{}; {}", seconds(recovery_time), seconds(healing.elapsed())),
    );
    let responses = pace.stop().await?;
    let results = dispatches::results(&testbed.operator, majority_slot, &responses.accepted).await;
    let sent = results.sent_ms_excluding(leader);
    testbed.report.record(
        &format!("{}: restarts on the other nodes before, during and after the cut: time from accepted to marked as sent, p50, p99, maximum", cut.name),
        &format!(
            "{} ms, {} ms, {} ms of {}",
            percentile(&sent, 50),
            percentile(&sent, 99),
            percentile(&sent, 100),
            sent.len()
        ),
    );
    restart_load::check_deliveries(testbed, cut.name, &responses, &results).await?;
    let peaks = testbed.take_peak_counts();
    let (lost, renamed) =
        (testbed.total(|crowd| crowd.connections_lost) - lost, testbed.total(|crowd| crowd.renamed) - renamed);
    let agents = testbed.agents();
    testbed.report.require(
        &format!("{}, whole test: agents; lost connections; changed instance UIDs; most agents shown as disconnected, as stale", cut.name),
        &format!("{agents}; {lost}; {renamed}; {}, {}", peaks.disconnected, peaks.stale),
        "0, 0, 0 disconnected",
        lost == 0 && renamed == 0 && peaks.disconnected == 0,
    );
    Ok(())
}

fn lease_losses(testbed: &Testbed, slot: u64) -> anyhow::Result<usize> {
    Ok(testbed.node(slot)?.log().matches(LEASE_LOST).count())
}

/// Sends writes to a node on the majority side and measures the time until one is accepted. Also reports the response
/// to the first write, which is sent right after the leader is isolated.
async fn measure_first_write(
    testbed: &mut Testbed,
    cut: Cut,
    majority_slot: u64,
    round: usize,
    began: Stopwatch,
) -> anyhow::Result<()> {
    let mut calls = JoinSet::new();
    let mut tick = tokio::time::interval(BETWEEN_WRITES);
    let (mut accepted, mut first) = (None, None);
    let mut attempts = 0;
    while accepted.is_none() || first.is_none() {
        tokio::select! {
            _ = tick.tick(), if accepted.is_none() => {
                let (operator, group) = (testbed.operator.clone(), format!("cut-{round}-{attempts}"));
                let number = attempts;
                attempts += 1;
                calls.spawn(async move { (number, operator.write(majority_slot, &group).await) });
            }
            Some(Ok((number, response))) = calls.join_next() => {
                if response.is_ok() {
                    accepted.get_or_insert(began.elapsed());
                }
                if number == 0 {
                    first = Some((response, began.elapsed()));
                }
            }
        }
        anyhow::ensure!(began.elapsed() < WAIT_LIMIT, "no write is accepted");
    }
    let took = accepted.context("no write was accepted")?;
    testbed.report.add_with_target(
        &format!("{}: time until the majority accepts a write", cut.name),
        &seconds(took),
        "≤ 2 s",
        took <= Duration::from_secs(2),
    );
    let (first, after) = first.context("no response")?;
    testbed.report.record(
        &format!("{}: response to a change that was requested at the moment of the cut", cut.name),
        &format!("{}, after {}", describe(&first), seconds(after)),
    );
    Ok(())
}

/// Checks how the old leader behaves after its lease has ended. Returns the final counters of its witnesses.
async fn check_old_leader(
    testbed: &mut Testbed,
    round: usize,
    cut: Cut,
    leader: u64,
    majority_slot: u64,
) -> anyhow::Result<Counts> {
    let others = testbed.others(leader);
    let before = witness_counts(testbed, leader);
    let offers_before: u64 = others.iter().map(|slot| witness_counts(testbed, *slot).offers).sum();
    let late = crowds::witnesses(leader, LATE_AGENTS, 100 + round as u64).await?;
    testbed.witnesses.push((leader, late));
    assign(testbed, majority_slot, &format!("turn: {round}\n")).await?;
    let refused = testbed.operator.write(leader, "never").await;
    let read = testbed.operator.fetch(leader, &LIST_GROUPS.call().request).await;
    tokio::time::sleep(OBSERVE_AFTER_LEASE_LOSS).await;
    let after = witness_counts(testbed, leader);
    let offers_after: u64 = others.iter().map(|slot| witness_counts(testbed, *slot).offers).sum();
    let newcomers = testbed.witnesses.last().map(|(_, crowd)| crowd.summary());
    let newcomers = newcomers.context("no late agents")?;
    let is_stale = read.is_ok_and(|response| response.headers().contains_key("ampora-stale"));
    let is_refused = matches!(&refused, Err(CallError::Refused(problem)) if problem.status == 503 && problem.may_have_taken_effect == "no");
    testbed.report.require(
        &format!("{}: the old leader rejects a change; marks a read as stale", cut.name),
        &format!("{}; {is_stale}", describe(&refused)),
        "503, retryable, without effect; true",
        is_refused && is_stale,
    );
    let replies = after.replies - before.replies;
    let offers = after.offers - before.offers + newcomers.offers_applied;
    testbed.report.require(
        &format!("{}: in the {} s after its lease ended, the old leader acknowledged this many messages of {WITNESSES} agents, and of {LATE_AGENTS} new ones; offers to them; lost connections", cut.name, OBSERVE_AFTER_LEASE_LOSS.as_secs()),
        &format!("{replies}, {}; {offers}; {}", newcomers.replies, after.lost - before.lost),
        "≥ 4 each, > 0; 0; 0",
        replies >= 4 * WITNESSES as u64 && newcomers.replies > 0 && offers == 0 && after.lost == before.lost,
    );
    let wanted = (WITNESSES * others.len()) as u64;
    testbed.report.require(
        &format!(
            "{}: agents of the other nodes, of {wanted}, that were offered the newly assigned configuration",
            cut.name
        ),
        &format!("{}", offers_after - offers_before),
        "all",
        offers_after - offers_before == wanted,
    );
    Ok(after)
}

fn describe(response: &Result<Group, CallError>) -> String {
    match response {
        Ok(_) => "accepted".to_owned(),
        Err(CallError::Refused(problem)) => format!("{} {} ({})", problem.status, problem.code, problem.detail),
        Err(error) => error.to_string(),
    }
}

/// Drops packets between all nodes at random.
pub(crate) async fn drop_random_packets(testbed: &mut Testbed) -> anyhow::Result<()> {
    note("random packet loss");
    let duration = Duration::from_secs(30);
    let slots = testbed.slots();
    let pairs = slots.iter().flat_map(|from| slots.iter().map(move |to| (*from, *to)));
    let directions: Vec<Direction> = pairs.filter(|(from, to)| from != to).collect();
    testbed.take_peak_counts();
    let term = testbed.operator.cluster(1).await.context("no response")?.term;
    let lost = testbed.total(|crowd| crowd.connections_lost);
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    lab::drop_at_random(&directions)?;
    let began = Stopwatch::now();
    let (mut writes, mut attempts) = (0, 0);
    while began.elapsed() < duration {
        let group = format!("lossy-{attempts}");
        attempts += 1;
        writes += usize::from(testbed.operator.write(1, &group).await.is_ok());
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    lab::heal()?;
    let recovery_time = testbed.wait_until_recovered(WAIT_LIMIT).await?;
    let responses = pace.stop().await?;
    let results = dispatches::results(&testbed.operator, 1, &responses.accepted).await;
    let terms = testbed.operator.cluster(1).await.context("no response")?.term - term;
    let name = format!("{} % of packets between nodes lost for half a minute", lab::LOSS_PERCENT);
    testbed.report.record(
        &format!("{name}: accepted writes; new terms; time until the cluster has recovered"),
        &format!("{writes} of {attempts}; {terms}; {}", seconds(recovery_time)),
    );
    restart_load::check_deliveries(testbed, &name, &responses, &results).await?;
    let peaks = testbed.take_peak_counts();
    let lost = testbed.total(|crowd| crowd.connections_lost) - lost;
    testbed.report.require(
        &format!("{name}: lost agent connections; most agents shown as disconnected, as stale"),
        &format!("{lost}; {}, {}", peaks.disconnected, peaks.stale),
        "0; 0 disconnected",
        lost == 0 && peaks.disconnected == 0,
    );
    Ok(())
}
