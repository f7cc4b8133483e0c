//! A limit that is divided as [`Shares`], and whose units return when their permit is dropped.

use std::sync::Arc;

use ampora_ids::quota::{ActiveTeams, QuotaKey, Shares};
use parking_lot::Mutex;

/// A limited number of units, such as connections or bytes, that are divided as [`Shares`]. Clones share the units.
#[derive(Clone, Debug)]
pub struct SharedLimit(Arc<Mutex<Shares>>);

impl SharedLimit {
    /// Creates `capacity` units; see [`Shares::new`].
    pub fn new(capacity: usize, percent: usize) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(capacity, percent))))
    }

    /// See [`Shares::divide_among`].
    pub fn divide_among(&self, teams: &ActiveTeams, part_min: usize) {
        self.0.lock().divide_among(teams, part_min);
    }

    /// Takes one unit. Returns `None` if the quota key has used up its share.
    pub fn take(&self, quota_key: QuotaKey) -> Option<SharePermit> {
        self.take_many(quota_key, 1)
    }

    /// Takes `units`. Returns `None` if they do not fit into the share of the quota key.
    pub fn take_many(&self, quota_key: QuotaKey, units: usize) -> Option<SharePermit> {
        let fits = self.0.lock().take(&quota_key, units);
        fits.then(|| SharePermit { limit: self.clone(), quota_key, units })
    }

    /// Passes the current amounts to `read`.
    pub fn read<T>(&self, read: impl FnOnce(&Shares) -> T) -> T {
        read(&self.0.lock())
    }
}

/// Some units of a [`SharedLimit`], released on drop.
#[derive(Debug)]
pub struct SharePermit {
    limit: SharedLimit,
    quota_key: QuotaKey,
    units: usize,
}

impl SharePermit {
    /// Takes `units` more if they fit into the share, and returns whether they did.
    pub fn grow(&mut self, units: usize) -> bool {
        let fits = self.limit.0.lock().take(&self.quota_key, units);
        self.units += if fits { units } else { 0 };
        fits
    }

    /// Returns the party that is charged.
    pub fn quota_key(&self) -> &QuotaKey {
        &self.quota_key
    }
}

impl Drop for SharePermit {
    fn drop(&mut self) {
        self.limit.0.lock().give_back(&self.quota_key, self.units);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(limit: &SharedLimit, token: &str) -> Vec<SharePermit> {
        std::iter::from_fn(|| limit.take(QuotaKey::account(token))).collect()
    }

    #[test]
    fn each_quota_key_leaves_a_part_for_the_next() {
        let limit = SharedLimit::new(1_000, 90);
        let places = ["a", "b", "c", "d", "e"].map(|token| take_all(&limit, token));
        assert_eq!(places.each_ref().map(Vec::len), [900, 90, 9, 1, 0]);
        drop(places);
        assert_eq!(limit.read(|shares| shares.teams().len()), 0);
        assert_eq!(take_all(&limit, "e").len(), 900);
    }
}
