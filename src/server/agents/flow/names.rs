//! Chooses which destinations are listed by name in a node's figures, if its agents export to more than
//! `MAX_DESTINATIONS`. The rest are summed up under `OTHER_DESTINATIONS`.

use std::collections::BTreeSet;
use std::sync::Arc;

use ampora_base::net::limits::{FairQueue, QuotaKey, Turn};
use ampora_flow::{Delta, MAX_DESTINATIONS, OTHER_DESTINATIONS};

/// The destinations to which the agents of each quota key export.
#[derive(Debug, Default)]
pub(super) struct WantedNames(FairQueue<Arc<str>, ()>);

impl WantedNames {
    pub(super) fn add<'a>(&mut self, quota_key: &QuotaKey, names: impl Iterator<Item = &'a Arc<str>>) {
        if self.0.len_of(quota_key) < MAX_DESTINATIONS {
            names.for_each(|name| self.0.insert(quota_key.clone(), Arc::clone(name), ()));
        }
    }

    /// Picks destinations from the quota keys in round-robin order, up to `MAX_DESTINATIONS`.
    pub(super) fn choose(mut self) -> ChosenNames {
        let mut chosen = BTreeSet::from([OTHER_DESTINATIONS.into()]);
        while chosen.len() < MAX_DESTINATIONS
            && let Some(Turn { quota_key, key: name, .. }) = self.0.next_turn()
        {
            self.0.remove(&quota_key, &name);
            chosen.insert(name);
        }
        ChosenNames(chosen)
    }
}

/// The destinations that are listed by name.
#[derive(Debug)]
pub(super) struct ChosenNames(BTreeSet<Arc<str>>);

impl ChosenNames {
    /// Renames every destination that was not chosen to `OTHER_DESTINATIONS`.
    pub(super) fn apply(&self, delta: &mut Delta) {
        let names = delta.exporters.iter_mut().filter_map(|exporter| exporter.destination.as_mut());
        names.filter(|name| !self.0.contains(&***name)).for_each(|name| *name = OTHER_DESTINATIONS.into());
    }
}
