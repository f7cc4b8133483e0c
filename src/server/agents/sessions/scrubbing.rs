//! The locks and caches, by team, for removing secrets from reports; see `reports::scrub`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use ampora_fleet::state::Fleet;
use parking_lot::Mutex;

/// A team; `None` stands for the agents without one.
type Team = Option<Arc<str>>;

/// The keys of labels.
type Keys = Arc<BTreeSet<Arc<str>>>;

/// The lock that is held while a large report is searched for secrets.
type Turn = tokio::sync::Mutex<()>;

/// The state of the searches, by team.
#[derive(Debug, Default)]
pub(crate) struct Scrubbing {
    /// The locks that a search holds or waits for.
    turns: Mutex<BTreeMap<Team, Weak<Turn>>>,
    /// The index of the fleet's last change, and the results of `Fleet::deciding_labels` that have been cached since.
    deciding_labels: Mutex<(u64, BTreeMap<Team, Keys>)>,
}

impl Scrubbing {
    /// Returns the lock by which the large reports of a team are searched one at a time.
    pub(crate) fn turn(&self, team: Option<&Arc<str>>) -> Arc<Turn> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(&team.cloned()).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(team.cloned(), Arc::downgrade(&turn));
        turn
    }

    /// Returns [`Fleet::deciding_labels`]. The result is cached until the fleet changes.
    pub(crate) fn deciding_labels(&self, fleet: &Fleet, team: Option<&Arc<str>>) -> Keys {
        let (change, known) = &mut *self.deciding_labels.lock();
        if std::mem::replace(change, fleet.meta().last_change) != fleet.meta().last_change {
            known.clear();
        }
        Arc::clone(known.entry(team.cloned()).or_insert_with(|| Arc::new(fleet.deciding_labels(team))))
    }
}
