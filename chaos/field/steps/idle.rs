//! Measures how many log entries, network bytes and disk bytes an idle cluster produces.

use std::time::Duration;

use ampora_test_kit::Stopwatch;
use anyhow::Context;

use crate::lab;
use crate::testbed::{Testbed, WAIT_LIMIT};
use crate::wait::until;

/// Duration of a measurement.
const WINDOW: Duration = Duration::from_secs(40);

/// The log counts as idle at or below this many entries per second: the leader's two ticks, plus a margin.
const IDLE_ENTRIES_MAX: u64 = 4;

struct Counters {
    entries: u64,
    between_nodes: u64,
    written: Vec<u64>,
}

impl Counters {
    async fn now(testbed: &Testbed) -> anyhow::Result<Self> {
        let cluster = testbed.operator.cluster(1).await.context("no response")?;
        let mut written = Vec::new();
        for slot in testbed.slots() {
            written.push(crate::node::bytes_written(testbed.node(slot)?)?);
        }
        Ok(Self { entries: cluster.last_log_index, between_nodes: lab::bytes_between_nodes()?, written })
    }
}

/// The disks count as idle once all nodes together write at most this many bytes between two samples.
///
/// Writes continue after the log is idle, because the store writes rows and reorganizes its files later.
const IDLE_BYTES_MAX: u64 = 4_000_000;
const SAMPLES: usize = 12;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Waits until the log and the disks are idle again after agents have connected.
pub(crate) async fn wait_until_idle(testbed: &Testbed) -> anyhow::Result<()> {
    let mut last = 0;
    until("a quiet log", WAIT_LIMIT, async || {
        let index = testbed.operator.cluster(1).await?.last_log_index;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let previous = std::mem::replace(&mut last, index);
        (index - previous <= IDLE_ENTRIES_MAX).then_some(())
    })
    .await?;
    let mut last = 0;
    for _ in 0..SAMPLES {
        let written: u64 = Counters::now(testbed).await?.written.iter().sum();
        if written - last <= IDLE_BYTES_MAX {
            break;
        }
        last = written;
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    Ok(())
}

/// Measures log entries and bytes per minute.
pub(crate) async fn measure_writes(testbed: &mut Testbed, scenario: &str) -> anyhow::Result<()> {
    let (before, began) = (Counters::now(testbed).await?, Stopwatch::now());
    tokio::time::sleep(WINDOW).await;
    let (after, took) = (Counters::now(testbed).await?, began.elapsed());
    let per_minute = |count: u64| count as f64 * 60.0 / took.as_secs_f64();
    let kilobytes = |count: u64| format!("{:.0} kB", per_minute(count) / 1000.0);
    let written = after.written.iter().zip(&before.written);
    let written: Vec<String> = written.map(|(now, then)| kilobytes(now - then)).collect();
    testbed.report.record(
        &format!("per minute with {scenario}: log entries; bytes between nodes, including packet headers; bytes written to each disk"),
        &format!(
            "{:.0}; {}; {}",
            per_minute(after.entries - before.entries),
            kilobytes(after.between_nodes - before.between_nodes),
            written.join(", "),
        ),
    );
    Ok(())
}
