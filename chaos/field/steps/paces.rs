//! Requests a hundred restarts per second and measures how long they take to reach the socket, also while a node
//! joins.

use std::time::Duration;

use anyhow::Context;

use crate::age::Ages;
use crate::dispatches::{self, DispatchResults, PacedRequests, Responses, Totals, percentile};
use crate::report::note;
use crate::testbed::{SOON, Testbed};
use crate::wait::{Stopwatch, seconds};

const PER_SECOND: u32 = 100;

/// Duration of the test.
const LENGTH: Duration = Duration::from_secs(20);

/// Duration of the measurements before and after a node joins.
const AROUND: Duration = Duration::from_secs(5);

/// Target for the 99th percentile.
const TARGET_MS: f64 = 50.0;

/// Requests a hundred restarts per second, through all nodes in turn.
pub(crate) async fn hundred_a_second(testbed: &mut Testbed) -> anyhow::Result<()> {
    note("100 restarts per second");
    let slots = testbed.slots();
    let before = Ages::until_now(&testbed.operator, &slots).await;
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    tokio::time::sleep(LENGTH).await;
    let asked = pace.stop().await?;
    let ends = dispatches::ends(&testbed.operator, 1, &asked.accepted).await;
    let ages = Ages::until_now(&testbed.operator, &slots).await;
    report_latency(testbed, "100 restarts per second", &ages.since(&before));
    counted(testbed, "100 restarts per second", &asked, &ends).await
}

/// Adds a fourth node while restarts are requested.
pub(crate) async fn learner(testbed: &mut Testbed) -> anyhow::Result<()> {
    note("a fourth node joins during 100 restarts per second");
    let slots = testbed.slots();
    let first = Ages::until_now(&testbed.operator, &slots).await;
    let pace = PacedRequests::begin(&testbed.operator, &testbed.targets, &slots, PER_SECOND);
    tokio::time::sleep(AROUND).await;
    let before = Ages::until_now(&testbed.operator, &slots).await;
    let began = Stopwatch::now();
    testbed.start(4).await?;
    let serves = began.elapsed();
    let leader = testbed.leader().await?;
    let learns = |node: &crate::operator::Member| {
        node.id == 4 && node.live && node.role == "learner" && node.lag == Some(0)
    };
    testbed
        .until_seen(leader, "an up-to-date learner", |seen| {
            seen.nodes.iter().any(learns)
        })
        .await?;
    let took = began.elapsed();
    let joined = Ages::until_now(&testbed.operator, &slots).await;
    tokio::time::sleep(AROUND).await;
    let asked = pace.stop().await?;
    let last = Ages::until_now(&testbed.operator, &slots).await;
    testbed.report.figure(
        "a fourth node joins during 100 restarts per second: time until it is ready; time until it is an up-to-date learner",
        &format!("{}; {}", seconds(serves), seconds(took)),
    );
    report_latency(testbed, "before it joins", &before.since(&first));
    report_latency(testbed, "while it joins", &joined.since(&before));
    report_latency(testbed, "after it has joined", &last.since(&joined));
    let ends = dispatches::ends(&testbed.operator, 4, &asked.accepted).await;
    counted(testbed, "while a fourth node joins", &asked, &ends).await?;
    testbed.one_cluster(SOON).await.map(drop)
}

fn report_latency(testbed: &mut Testbed, when: &str, ages: &Ages) {
    let (half, most) = (ages.quantile_ms(0.5), ages.quantile_ms(0.99));
    testbed.report.add_with_target(
        &format!("{when}: time from accepted to the socket, p50 and p99"),
        &format!("{half:.0} ms and {most:.0} ms of {:.0}", ages.count()),
        "p99 ≤ 50 ms",
        most <= TARGET_MS,
    );
}

/// Checks that every dispatch is finished, including those whose request had no response, and that the agents carried
/// out what the results report.
pub(crate) async fn counted(
    testbed: &mut Testbed,
    when: &str,
    asked: &Responses,
    ends: &DispatchResults,
) -> anyhow::Result<()> {
    let took = |of_hundred| percentile(&ends.ended_ms, of_hundred);
    testbed.report.must(
        &format!("{when}: requested restarts; results with the time from accepted to confirmed"),
        &format!(
            "{}; {}, p50 {} ms, p99 {} ms",
            asked.describe(),
            ends.describe(),
            took(50),
            took(99)
        ),
        "all finished",
        ends.open == 0,
    );
    let slot = *testbed.slots().last().context("a node")?;
    let totals = Totals::of_fleet(&testbed.operator, slot).await?;
    let Totals {
        succeeded,
        failed,
        open,
    } = totals;
    let restarts = testbed.restarts();
    testbed.report.must(
        "all deliveries so far: succeeded, failed, unfinished; restarts that agents carried out",
        &format!("{succeeded}, {failed}, {open}; {restarts}"),
        "no duplicate restart",
        open == 0 && (succeeded..=succeeded + failed).contains(&restarts),
    );
    Ok(())
}
