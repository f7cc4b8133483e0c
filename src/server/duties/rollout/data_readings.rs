//! Collects the measurements for the data gate, which stops a rollout that loses data.
//!
//! They come from the nodes that own the agents' sessions. This runs concurrently with the rounds of the rollout task,
//! so that a slow node delays no rollout step. A *sample* here is the set of agents that the gate compares.

use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::{Flow, difference, evidence, survey};
use ampora_rollouts::data_gate::{DataReading, DataSample, Measurements, Readings, Subject};
use futures_util::future::join_all;
use tokio::sync::watch;

/// The number of samples that are measured at the same time.
const CONCURRENT_MAX: usize = 16;

/// Keeps `readings` current for the samples of the latest census. Returns when their sender is dropped.
pub(super) async fn keep_current(
    flow: &Arc<Flow>,
    mut samples: watch::Receiver<Vec<DataSample>>,
    readings: watch::Sender<Readings>,
) {
    loop {
        let now = flow.node.consensus.fleet_time();
        let (due, wait_ms) = {
            let samples = samples.borrow_and_update();
            let mut schedule = Vec::new();
            readings.send_if_modified(|readings| {
                readings.retain(|subject, _| samples.binary_search_by_key(&subject, DataSample::subject).is_ok());
                let next_at =
                    |sample: &DataSample| readings.get(sample.subject()).map(|last| last.next_at(&sample.rollout));
                schedule.extend(samples.iter().map(|sample| (next_at(sample), sample)));
                false
            });
            schedule.sort_by_key(|(at, _)| *at);
            let due = schedule.iter().take(CONCURRENT_MAX).filter(|(at, _)| *at <= Some(now));
            let due: Vec<_> = due.map(|(_, sample)| (*sample).clone()).collect();
            (due, schedule.first().and_then(|(at, _)| Some(at.as_ref()?.ms_since(now))))
        };
        if !due.is_empty() {
            let taken = join_all(due.iter().map(|sample| take(flow, sample))).await;
            readings.send_modify(|readings| readings.extend(taken));
            continue;
        }
        tokio::select! {
            changed = samples.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(Duration::from_millis(wait_ms.unwrap_or(0))), if wait_ms.is_some() => {}
        }
    }
}

async fn take(flow: &Arc<Flow>, sample: &DataSample) -> (Subject, DataReading) {
    let difference = difference(flow, &sample.rollout, &sample.earlier_revisions()).await;
    let survey = survey(flow, sample.surveyed_agents()).await;
    // Take the time before asking the nodes, so that no metrics export counts as more recent than it is.
    let now = flow.node.consensus.fleet_time();
    let wall_time = flow.node.clock.wall_time();
    let evidence = evidence(flow, &sample.agents()).await;
    (sample.subject().clone(), sample.judge(Measurements { evidence, survey, difference }, now, wall_time))
}
