//! Monitors the agent states that each node reports.
//!
//! A connected agent must never be shown as disconnected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::operator::{Operator, metric};
use crate::report::note;

/// Interval between queries. For each one, a node counts all its agents.
const PERIOD: Duration = Duration::from_millis(500);

/// The highest numbers of agents that a node has shown in each state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeakCounts {
    pub(crate) samples: usize,
    pub(crate) stale: u64,
    pub(crate) disconnected: u64,
}

/// Monitors nodes until it is dropped.
pub(crate) struct Watch {
    seen: Arc<Mutex<BTreeMap<u64, PeakCounts>>>,
    // dropping the set ends its tasks
    _tasks: JoinSet<()>,
}

impl Watch {
    /// Starts to monitor these nodes.
    pub(crate) fn begin(operator: &Operator, slots: &[u64]) -> Self {
        let seen = Arc::new(Mutex::new(BTreeMap::new()));
        let mut tasks = JoinSet::new();
        for slot in slots {
            tasks.spawn(monitor_node(operator.clone(), *slot, seen.clone()));
        }
        Self {
            seen,
            _tasks: tasks,
        }
    }

    /// Returns the highest numbers of all nodes so far.
    pub(crate) fn most(&self) -> PeakCounts {
        let seen = self.seen.lock();
        let most = |all: PeakCounts, one: &PeakCounts| PeakCounts {
            samples: all.samples + one.samples,
            stale: all.stale.max(one.stale),
            disconnected: all.disconnected.max(one.disconnected),
        };
        seen.values().fold(PeakCounts::default(), most)
    }
}

async fn monitor_node(operator: Operator, slot: u64, seen: Arc<Mutex<BTreeMap<u64, PeakCounts>>>) {
    let mut tick = tokio::time::interval(PERIOD);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let text = operator.metrics(slot).await;
        let count = |state: &str| {
            let name = format!("ampora_agents{{state=\"{state}\"}}");
            metric(&text, &name).and_then(|count| format!("{count:.0}").parse::<u64>().ok())
        };
        if let (Some(stale), Some(disconnected)) = (count("stale"), count("disconnected")) {
            let mut seen = seen.lock();
            let of_node = seen.entry(slot).or_default();
            if disconnected > 0 && of_node.disconnected == 0 {
                note(&format!(
                    "node {slot} shows {disconnected} agents as disconnected"
                ));
            }
            of_node.samples += 1;
            of_node.stale = of_node.stale.max(stale);
            of_node.disconnected = of_node.disconnected.max(disconnected);
        }
    }
}
