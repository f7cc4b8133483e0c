//! Remembers why this node has recently refused hosts whose token, enrollment rule or credential it recognized.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::InstanceUid;
use ampora_index::flow::Refusal;
use ampora_time::WallTime;
use parking_lot::Mutex;

/// The time without a refusal after which a series of refusals counts as ended. A refused supervisor retries at least
/// once a minute.
const QUIET_MS: u64 = 180_000;

/// A team and a reason.
type Key = (Option<Arc<str>>, &'static str);

/// The ongoing series of refusals, by team and reason. There are only a few reasons, so the number of teams bounds the
/// size of the map.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<Key, Refusal>>);

impl Refusals {
    pub(crate) fn note(&self, key: Key, agent: Option<InstanceUid>, now: WallTime) {
        let mut all = self.0.lock();
        let series = all.entry(key).or_insert(Refusal { since: now, lasted_ms: 0, count: 0, agent });
        series.lasted_ms = now.ms_since(series.since);
        series.count = series.count.saturating_add(1);
        series.agent = agent;
    }

    /// Returns the series that are still ongoing, and forgets the others.
    pub(crate) fn current(&self, now: WallTime) -> BTreeMap<(Option<Arc<str>>, Arc<str>), Refusal> {
        let mut all = self.0.lock();
        all.retain(|_, series| now.abs_diff(series.since + series.lasted_ms) < QUIET_MS);
        all.iter().map(|((team, reason), series)| ((team.clone(), Arc::from(*reason)), series.clone())).collect()
    }
}
