//! The test steps, one module for each topic.

mod idle;
mod kills;
mod partitions;
mod restart_load;

use ampora_test_kit::Stopwatch;

use crate::report::note;
use crate::testbed::Testbed;
use crate::wait::seconds;

/// Runs all steps in a fixed order. After each step, all nodes are running and every agent has a session on one of
/// them.
pub(crate) async fn run_all(testbed: &mut Testbed) -> anyhow::Result<()> {
    let load = std::fs::read_to_string("/proc/loadavg")?;
    let load: Vec<&str> = load.split(' ').take(2).collect();
    testbed.report.record("load average before the test, over one and five minutes", &load.join(", "));
    note("the fleet without agents");
    idle::measure_writes(testbed, "no agents").await?;
    let took = testbed.connect_crowd().await?;
    let (agents, rate) = (testbed.agents(), testbed.arguments.rate);
    testbed.report.record(
        &format!("{agents} agents with {rate} new connections per second: time until all are owned"),
        &seconds(took),
    );
    idle::wait_until_idle(testbed).await?;
    idle::measure_writes(testbed, &format!("{agents} idle agents")).await?;
    restart_load::measure_restart_latency(testbed).await?;
    kills::kill_follower(testbed).await?;
    kills::kill_leaders(testbed).await?;
    note("restarting the agents, a third on each node");
    testbed.rebalance_crowd().await?;
    partitions::run_all(testbed).await?;
    restart_load::add_learner_under_load(testbed).await?;
    partitions::drop_random_packets(testbed).await?;
    let began = Stopwatch::now();
    let codes = testbed.shut_down().await?;
    testbed.report.require(
        "SIGTERM to all nodes at once, after the agents have left: time until the last one has ended",
        &format!("{}, exit codes {codes:?}", seconds(began.elapsed())),
        "0",
        codes.iter().all(|code| *code == 0),
    );
    Ok(())
}
