//! The test steps, one module for each topic.

mod kills;
mod paces;
mod partitions;
mod quiet;

use crate::report::note;
use crate::testbed::Testbed;
use crate::wait::{Stopwatch, seconds};

/// Runs all steps in a fixed order. After each step, the cluster is complete and every agent is owned.
pub(crate) async fn all(testbed: &mut Testbed) -> anyhow::Result<()> {
    let load = std::fs::read_to_string("/proc/loadavg")?;
    let load: Vec<&str> = load.split(' ').take(2).collect();
    testbed.report.figure(
        "load average before the test, over one and five minutes",
        &load.join(", "),
    );
    note("the fleet without agents");
    quiet::measure_writes(testbed, "no agents").await?;
    let took = testbed.connect_crowd().await?;
    let (agents, rate) = (testbed.agents(), testbed.arguments.rate);
    testbed.report.figure(
        &format!(
            "{agents} agents with {rate} new connections per second: time until all are owned"
        ),
        &seconds(took),
    );
    quiet::settled(testbed).await?;
    quiet::measure_writes(testbed, &format!("{agents} idle agents")).await?;
    paces::hundred_a_second(testbed).await?;
    kills::owner(testbed).await?;
    kills::leaders(testbed).await?;
    note("restarting the agents, a third on each node");
    testbed.spread().await?;
    partitions::all(testbed).await?;
    paces::learner(testbed).await?;
    partitions::loss(testbed).await?;
    let began = Stopwatch::now();
    let codes = testbed.end().await?;
    testbed.report.require(
        "SIGTERM to all nodes at once, with all agents connected: time until the last one has ended",
        &format!("{}, exit codes {codes:?}", seconds(began.elapsed())),
        "0",
        codes.iter().all(|code| *code == 0),
    );
    Ok(())
}
