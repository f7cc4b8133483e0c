//! Monitors the agent states that each node reports.
//!
//! A connected agent must never be reported as disconnected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::operator::Operator;
use crate::report::note;

/// Interval between queries. Each query makes a node count all its agents.
const PERIOD: Duration = Duration::from_millis(500);

/// The highest numbers of agents that a node has reported in each state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeakCounts {
    pub(crate) samples: usize,
    pub(crate) stale: u64,
    pub(crate) disconnected: u64,
}

/// Monitors nodes until it is dropped.
pub(crate) struct Watch {
    counts: Arc<Mutex<BTreeMap<u64, PeakCounts>>>,
    // dropping the set ends its tasks
    _tasks: JoinSet<()>,
}

impl Watch {
    /// Starts to monitor these nodes.
    pub(crate) fn begin(operator: &Operator, slots: &[u64]) -> Self {
        let counts = Arc::new(Mutex::new(BTreeMap::new()));
        let mut tasks = JoinSet::new();
        for slot in slots {
            tasks.spawn(monitor_node(operator.clone(), *slot, counts.clone()));
        }
        Self { counts, _tasks: tasks }
    }

    /// Returns the highest counts that any node has reported so far.
    pub(crate) fn peaks(&self) -> PeakCounts {
        let counts = self.counts.lock();
        let merge = |total: PeakCounts, node: &PeakCounts| PeakCounts {
            samples: total.samples + node.samples,
            stale: total.stale.max(node.stale),
            disconnected: total.disconnected.max(node.disconnected),
        };
        counts.values().fold(PeakCounts::default(), merge)
    }
}

async fn monitor_node(operator: Operator, slot: u64, counts: Arc<Mutex<BTreeMap<u64, PeakCounts>>>) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let text = operator.metrics(slot).await;
        let count = |state: &str| {
            let name = format!("ampora_agents{{state=\"{state}\"}}");
            ampora_test_kit::sample(&text, &name).and_then(|count| format!("{count:.0}").parse::<u64>().ok())
        };
        if let (Some(stale), Some(disconnected)) = (count("stale"), count("disconnected")) {
            let mut counts = counts.lock();
            let node_peaks = counts.entry(slot).or_default();
            if disconnected > 0 && node_peaks.disconnected == 0 {
                note(&format!("node {slot} shows {disconnected} agents as disconnected"));
            }
            node_peaks.samples += 1;
            node_peaks.stale = node_peaks.stale.max(stale);
            node_peaks.disconnected = node_peaks.disconnected.max(disconnected);
        }
    }
}
