//! Requests a hundred restarts per second and measures how long they take to reach the agent's socket, both in a stable
//! cluster and while a node joins.

use std::time::Duration;

use ampora_api_types::cluster::{ClusterNode, NodeRole};
use ampora_test_kit::Stopwatch;
use anyhow::Context;

use crate::dispatches::{self, DispatchResults, PacedRequests, Responses, Totals, percentile};
use crate::latency::LatencyHistogram;
use crate::report::note;
use crate::testbed::{Testbed, WAIT_LIMIT};
use crate::wait::seconds;

const PER_SECOND: u32 = 100;

/// Duration of the test.
const TEST_DURATION: Duration = Duration::from_secs(20);

/// Duration of the measurements before and after a node joins.
const BASELINE_DURATION: Duration = Duration::from_secs(5);

/// Target for the 99th percentile.
const TARGET_MS: f64 = 50.0;

/// Requests a hundred restarts per second, through all nodes in turn.
pub(crate) async fn measure_restart_latency(testbed: &mut Testbed) -> anyhow::Result<()> {
    note("100 restarts per second");
    let slots = testbed.slots();
    let before = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    tokio::time::sleep(TEST_DURATION).await;
    let responses = pace.stop().await?;
    let results = dispatches::results(&testbed.operator, 1, &responses.accepted).await;
    let after = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    report_latency(testbed, "100 restarts per second", &after.since(&before));
    check_deliveries(testbed, "100 restarts per second", &responses, &results).await
}

/// Adds a fourth node while restarts are requested.
pub(crate) async fn add_learner_under_load(testbed: &mut Testbed) -> anyhow::Result<()> {
    note("a fourth node joins during 100 restarts per second");
    let slots = testbed.slots();
    let first = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    tokio::time::sleep(BASELINE_DURATION).await;
    let before = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    let began = Stopwatch::now();
    testbed.start(4).await?;
    let ready_after = began.elapsed();
    let leader = testbed.leader().await?;
    let is_up_to_date_learner =
        |node: &ClusterNode| node.id == 4 && node.live && node.role == NodeRole::Learner && node.lag == Some(0);
    testbed
        .wait_for_cluster(leader, "an up-to-date learner", |seen| seen.nodes.iter().any(is_up_to_date_learner))
        .await?;
    let took = began.elapsed();
    let joined = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    tokio::time::sleep(BASELINE_DURATION).await;
    let responses = pace.stop().await?;
    let last = LatencyHistogram::read_from(&testbed.operator, &slots).await;
    testbed.report.record(
        "a fourth node joins during 100 restarts per second: time until it is ready; time until it is an up-to-date learner",
        &format!("{}; {}", seconds(ready_after), seconds(took)),
    );
    report_latency(testbed, "before it joins", &before.since(&first));
    report_latency(testbed, "while it joins", &joined.since(&before));
    report_latency(testbed, "after it has joined", &last.since(&joined));
    let results = dispatches::results(&testbed.operator, 4, &responses.accepted).await;
    check_deliveries(testbed, "while a fourth node joins", &responses, &results).await?;
    testbed.wait_until_recovered(WAIT_LIMIT).await.map(drop)
}

fn report_latency(testbed: &mut Testbed, when: &str, latency: &LatencyHistogram) {
    let (p50, p99) = (latency.quantile_ms(0.5), latency.quantile_ms(0.99));
    testbed.report.add_with_target(
        &format!("{when}: time from accepted to the socket, p50 and p99"),
        &format!("{p50:.0} ms and {p99:.0} ms of {:.0}", latency.count()),
        "p99 ≤ 50 ms",
        p99 <= TARGET_MS,
    );
}

/// Checks that every dispatch is finished, including those whose request had no response, and that the number of
/// restarts that agents carried out matches the reported results.
pub(crate) async fn check_deliveries(
    testbed: &mut Testbed,
    when: &str,
    responses: &Responses,
    results: &DispatchResults,
) -> anyhow::Result<()> {
    let took = |percent| percentile(&results.finished_ms, percent);
    testbed.report.require(
        &format!("{when}: requested restarts; results with the time from accepted to confirmed"),
        &format!("{}; {}, p50 {} ms, p99 {} ms", responses.describe(), results.describe(), took(50), took(99)),
        "all finished",
        results.open == 0,
    );
    let slot = *testbed.slots().last().context("no node is running")?;
    let totals = Totals::of_fleet(&testbed.operator, slot).await?;
    let Totals { succeeded, failed, open } = totals;
    let restarts = testbed.restarts();
    testbed.report.require(
        "all deliveries so far: succeeded, failed, unfinished; restarts that agents carried out",
        &format!("{succeeded}, {failed}, {open}; {restarts}"),
        "no duplicate restart",
        open == 0 && (succeeded..=succeeded + failed).contains(&restarts),
    );
    Ok(())
}
