//! Takes the readings of the data gate beside the rounds of the duty, so that a slow owner delays no step.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use ampora_agents::flow::{Flow, evidence};
use ampora_agents::node::LocalNode;
use ampora_agents::offers::cache::read_files;
use ampora_base::tasks;
use ampora_collector::composition::Layer;
use ampora_collector::reception;
use ampora_flow::{PerSignal, Signal};
use ampora_ids::{ConfigHash, RolloutId};
use ampora_rollouts::data_gate::{DataReading, DataSample};
use futures_util::future::join_all;
use lru::LruCache;
use tokio::sync::watch;

/// The number of rollouts whose owners are asked at the same time.
const CONCURRENT_MAX: usize = 16;

/// The number of pairs of combinations whose comparison is remembered.
const COMPARISONS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// The latest reading of each rollout.
pub(super) type Readings = BTreeMap<RolloutId, DataReading>;

/// For pairs of an earlier and a new combination: the signals that they receive differently.
type Comparisons = LruCache<[ConfigHash; 2], PerSignal<bool>>;

/// Keeps `readings` current for the samples of the latest census. Returns when their sender is dropped.
pub(super) async fn keep_current(
    flow: &Arc<Flow>,
    mut samples: watch::Receiver<Vec<DataSample>>,
    readings: watch::Sender<Readings>,
) {
    let mut comparisons = Comparisons::new(COMPARISONS_MAX);
    loop {
        let now = flow.node.consensus.fleet_time();
        let (due, wait_ms) = {
            let (samples, mut schedule) = (samples.borrow_and_update(), Vec::new());
            readings.send_if_modified(|readings| {
                readings.retain(|id, _| samples.binary_search_by_key(id, |sample| sample.rollout.id).is_ok());
                let next_at = |it: &DataSample| readings.get(&it.rollout.id).map(|last| last.next_at(&it.rollout));
                schedule.extend(samples.iter().map(|sample| (next_at(sample), sample)));
                false
            });
            schedule.sort_by_key(|(at, _)| *at);
            let due = schedule.iter().take(CONCURRENT_MAX).filter(|(at, _)| *at <= Some(now));
            let due: Vec<_> = due.map(|(_, sample)| (*sample).clone()).collect();
            (due, schedule.first().and_then(|(at, _)| Some(at.as_ref()?.ms_since(now))))
        };
        if !due.is_empty() {
            let taken = take(flow, &due, &mut comparisons).await;
            readings.send_modify(|readings| readings.extend(taken));
            continue;
        }
        tokio::select! {
            changed = samples.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(Duration::from_millis(wait_ms.unwrap_or(0))), if wait_ms.is_some() => {}
        }
    }
}

async fn take(flow: &Arc<Flow>, samples: &[DataSample], comparisons: &mut Comparisons) -> Readings {
    let mut touches = Vec::new();
    for sample in samples {
        touches.push(touched_signals(&flow.node, sample, comparisons).await);
    }
    let read = samples.iter().zip(touches).map(|(sample, touches)| async move {
        // The time precedes the answers, so that no export is taken for later than it is.
        let now = (flow.node.consensus.fleet_time(), flow.node.clock.wall_time());
        (sample.rollout.id, sample.judge(evidence(flow, &sample.agents()).await, touches, now))
    });
    join_all(read).await.into_iter().collect()
}

/// Returns the signals that the agents on the new release receive differently than with the releases that they ran before.
async fn touched_signals(node: &LocalNode, sample: &DataSample, known: &mut Comparisons) -> PerSignal<bool> {
    let (mut touches, mut seen) = (PerSignal::default(), BTreeSet::new());
    let fleet = node.consensus.view().fleet.clone();
    for (uid, earlier) in sample.earlier_releases() {
        let releases = fleet.release(earlier).zip(fleet.release(sample.rollout.to.id));
        let Some((agent, releases)) = fleet.agent(uid).zip(releases.map(<[_; 2]>::from)) else {
            continue;
        };
        let pair = releases.map(|release| agent.combination_of(&release.reference));
        if seen.insert(pair) && !known.contains(&pair) {
            match compare(node, releases.map(|release| Layer::of_agent(release, agent))).await {
                Ok(changed) => drop(known.put(pair, changed)),
                Err(error) => tracing::warn!(error = format!("{error:#}"), "cannot compare the receivers of releases"),
            }
        }
        // Without a comparison, silence may be the fault of the release. That can only pause a rollout.
        let changed = known.get(&pair).copied();
        touches = PerSignal::from_fn(|signal| touches[signal] || changed.is_none_or(|changed| changed[signal]));
    }
    touches
}

async fn compare(node: &LocalNode, [earlier, new]: [Vec<Layer>; 2]) -> anyhow::Result<PerSignal<bool>> {
    let (earlier, new) = (read_files(earlier, &node.consensus).await?, read_files(new, &node.consensus).await?);
    let changed = tasks::heavy(move || reception::differs(&earlier, &new, Signal::ALL.map(Signal::name))).await?;
    let [traces, metrics, logs] = changed;
    Ok(PerSignal { traces, metrics, logs })
}
