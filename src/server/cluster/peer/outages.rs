//! Tracks unreachable peers. The start and end of each outage are logged once.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ampora_base::clock::SystemClock;
use ampora_ids::NodeId;
use ampora_time::{BootTime, Clock};
use parking_lot::Mutex;

use super::address_book::AddressBook;

/// An outage is logged once it has lasted this long. A normal restart takes less time, so it is not logged.
const LOG_THRESHOLD: Duration = Duration::from_secs(5);

/// If two failed attempts are further apart than this, the second starts a new outage, because the peer may have been
/// up in between.
const ATTEMPT_GAP_MAX: Duration = Duration::from_secs(15);

/// Records the outages of one node, and logs them.
#[derive(Clone, Debug)]
pub(super) struct OutageWatch {
    node: NodeId,
    outages: Outages,
}

impl OutageWatch {
    pub(super) fn new(node: NodeId, outages: Outages) -> Self {
        Self { node, outages }
    }

    /// Records a failed attempt to reach the node.
    pub(super) fn record_failure(&self, book: &AddressBook, why: &io::Error) {
        let node = self.node;
        let Some(duration) = self.outages.record_failure(node, SystemClock.boot_time()) else {
            return;
        };
        let endpoint = book.get(node);
        let address = endpoint.map_or_else(|| "no address".into(), |endpoint| endpoint.address);
        let seconds = duration.as_secs();
        tracing::warn!(peer.id = node.0, "node {node} ({address}) has not answered for {seconds} s: {why}");
    }

    /// Records a response from the node.
    pub(super) fn record_answer(&self, address: &str) {
        let node = self.node;
        if let Some(duration) = self.outages.record_answer(node, SystemClock.boot_time()) {
            let seconds = duration.as_secs();
            tracing::info!(peer.id = node.0, "node {node} ({address}) answers again after {seconds} s");
        }
    }
}

/// The current outages, at most one per member. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(super) struct Outages {
    nodes: Arc<Mutex<BTreeMap<NodeId, Outage>>>,
}

/// One outage of a peer. Times are milliseconds since this machine booted.
#[derive(Clone, Copy, Debug)]
struct Outage {
    since: BootTime,
    last_attempt_at: BootTime,
    is_logged: bool,
}

impl Outages {
    /// Records a failed attempt. Returns the duration of the outage if it should be logged now, which happens at most
    /// once per outage.
    fn record_failure(&self, node: NodeId, now: BootTime) -> Option<Duration> {
        let mut nodes = self.nodes.lock();
        let new_outage = Outage { since: now, last_attempt_at: now, is_logged: false };
        let outage = nodes.entry(node).or_insert(new_outage);
        if elapsed(outage.last_attempt_at, now) > ATTEMPT_GAP_MAX {
            *outage = new_outage;
        }
        outage.last_attempt_at = now;
        let duration = elapsed(outage.since, now);
        if outage.is_logged || duration < LOG_THRESHOLD {
            return None;
        }
        outage.is_logged = true;
        Some(duration)
    }

    /// Records a response. Returns the duration of the outage if its start was logged.
    fn record_answer(&self, node: NodeId, now: BootTime) -> Option<Duration> {
        let outage = self.nodes.lock().remove(&node)?;
        outage.is_logged.then(|| elapsed(outage.since, now))
    }

    /// Returns the nodes that are currently unreachable.
    pub(super) fn unreachable(&self, now: BootTime) -> BTreeSet<NodeId> {
        let nodes = self.nodes.lock();
        let recent = nodes.iter().filter(|(_, outage)| elapsed(outage.last_attempt_at, now) <= ATTEMPT_GAP_MAX);
        recent.map(|(node, _)| *node).collect()
    }

    /// Forgets nodes that are no longer members.
    pub(super) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        self.nodes.lock().retain(|node, _| is_member(node));
    }
}

fn elapsed(from: BootTime, now: BootTime) -> Duration {
    Duration::from_millis(now.ms_since(from))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    #[test]
    fn an_outage_is_logged_once_and_so_is_its_end() {
        let outages = Outages::default();
        // An attempt fails every 100 ms for one minute.
        let logged_durations: Vec<_> = (0..600)
            .filter_map(|attempt| outages.record_failure(NODE, BootTime::from_ms(1_000 + attempt * 100)))
            .collect();
        assert_eq!(logged_durations, [LOG_THRESHOLD]);
        assert_eq!(outages.unreachable(BootTime::from_ms(61_000)), [NODE].into());
        assert_eq!(outages.record_answer(NODE, BootTime::from_ms(61_000)), Some(Duration::from_secs(60)));
        assert_eq!(outages.record_answer(NODE, BootTime::from_ms(61_000)), None);
        assert!(outages.unreachable(BootTime::from_ms(61_000)).is_empty());
    }

    #[test]
    fn a_short_outage_is_not_logged() {
        let outages = Outages::default();
        assert_eq!(outages.record_failure(NODE, BootTime::ZERO), None);
        assert_eq!(outages.record_failure(NODE, BootTime::from_ms(4_999)), None);
        assert_eq!(outages.record_answer(NODE, BootTime::from_ms(5_001)), None);
    }

    #[test]
    fn a_failure_after_a_long_gap_starts_a_new_outage() {
        let outages = Outages::default();
        assert_eq!(outages.record_failure(NODE, BootTime::ZERO), None);
        assert!(outages.unreachable(BootTime::from_ms(15_001)).is_empty());
        assert_eq!(outages.record_failure(NODE, BootTime::from_ms(3_600_000)), None);
        assert_eq!(outages.unreachable(BootTime::from_ms(3_600_000)), [NODE].into());
        outages.retain(|_| false);
        assert!(outages.unreachable(BootTime::from_ms(3_600_000)).is_empty());
    }
}
