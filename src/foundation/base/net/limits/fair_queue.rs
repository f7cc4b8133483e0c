//! A round-robin queue, so that one backlog does not delay the others. Teams take turns, and so do the quota keys
//! within each team.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::QuotaKey;

/// Holds the waiting items of each quota key sorted by the item's own key. The caller limits the number of items.
#[derive(Debug)]
pub struct FairQueue<K, V> {
    /// Quota keys without items have no entry.
    queues: BTreeMap<QuotaKey, BTreeMap<K, V>>,
    /// The quota key that had the last turn.
    last: Option<QuotaKey>,
    /// Teams without items have no entry.
    teams: BTreeMap<Arc<str>, TeamQueue>,
    len: usize,
}

#[derive(Debug, Default)]
struct TeamQueue {
    /// The quota key that had the team's last turn.
    last: Option<QuotaKey>,
    len: usize,
}

impl<K, V> Default for FairQueue<K, V> {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), last: None, teams: BTreeMap::new(), len: 0 }
    }
}

/// The item of a [`FairQueue`] whose turn it is.
#[derive(Debug)]
pub struct Turn<'a, K, V> {
    pub quota_key: QuotaKey,
    pub key: K,
    pub value: &'a V,
}

impl<K: Ord + Clone, V> FairQueue<K, V> {
    /// Adds an item, or replaces the quota key's item with this key.
    pub fn insert(&mut self, quota_key: QuotaKey, key: K, value: V) {
        let team = quota_key.team().cloned();
        let added = usize::from(self.queues.entry(quota_key).or_default().insert(key, value).is_none());
        self.len += added;
        if let Some(team) = team {
            self.teams.entry(team).or_default().len += added;
        }
    }

    /// Removes the item with this key from the queue of `quota_key`, and returns its value.
    pub fn remove(&mut self, quota_key: &QuotaKey, key: &K) -> Option<V> {
        let queue = self.queues.get_mut(quota_key)?;
        let value = queue.remove(key)?;
        if queue.is_empty() {
            self.queues.remove(quota_key);
        }
        self.len -= 1;
        subtract_from_team(&mut self.teams, quota_key, 1);
        Some(value)
    }

    /// Keeps only the items that satisfy `keep`.
    pub fn retain(&mut self, mut keep: impl FnMut(&V) -> bool) {
        self.queues.retain(|quota_key, queue| {
            let before = queue.len();
            queue.retain(|_, value| keep(value));
            subtract_from_team(&mut self.teams, quota_key, before - queue.len());
            !queue.is_empty()
        });
        self.len = self.queues.values().map(BTreeMap::len).sum();
    }

    /// Passes the turn to the next quota key, and returns it with its first item. The item stays in the queue.
    pub fn next_turn(&mut self) -> Option<Turn<'_, K, V>> {
        let after = |last: &QuotaKey| self.queues.range((Excluded(last), Unbounded)).next();
        let following = self.last.as_ref().and_then(|last| {
            let Some(team) = last.team() else { return after(last) };
            let (next, _) = self.teams.range::<Arc<str>, _>((Excluded(team), Unbounded)).next()?;
            self.queues.range(QuotaKey::default().in_team(Some(Arc::clone(next)))..).next()
        });
        let (mut quota_key, mut queue) = following.or_else(|| self.queues.first_key_value())?;
        if let Some(team) = quota_key.team().and_then(|team| self.teams.get_mut(team)) {
            let sibling = team.last.as_ref().and_then(after).filter(|(next, _)| next.team() == quota_key.team());
            (quota_key, queue) = sibling.unwrap_or((quota_key, queue));
            team.last = Some(quota_key.clone());
        }
        self.last = Some(quota_key.clone());
        queue.first_key_value().map(|(key, value)| Turn { quota_key: quota_key.clone(), key: key.clone(), value })
    }

    /// Returns the smallest item key that is queued under `quota_key`.
    pub fn first_of(&self, quota_key: &QuotaKey) -> Option<K> {
        self.queues.get(quota_key)?.keys().next().cloned()
    }

    /// Returns the number of the quota key's items.
    pub fn len_of(&self, quota_key: &QuotaKey) -> usize {
        self.queues.get(quota_key).map_or(0, BTreeMap::len)
    }

    /// Returns the number of items of the quota key's [party](QuotaKey::party): its whole team, or itself if it has
    /// none.
    pub fn len_of_party(&self, quota_key: &QuotaKey) -> usize {
        let of_team = |team| self.teams.get::<Arc<str>>(team).map_or(0, |team| team.len);
        quota_key.team().map_or_else(|| self.len_of(quota_key), of_team)
    }

    /// Returns the number of quota keys that have items.
    pub fn quota_key_count(&self) -> usize {
        self.queues.len()
    }

    /// Returns the number of all items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no quota key has an item.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

fn subtract_from_team(teams: &mut BTreeMap<Arc<str>, TeamQueue>, quota_key: &QuotaKey, items: usize) {
    if let Some(name) = quota_key.team()
        && let Some(team) = teams.get_mut(name)
    {
        team.len -= items;
        if team.len == 0 {
            teams.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_keys_take_turns_and_each_keeps_its_order() {
        let mut queue = FairQueue::default();
        for (token, key) in [("a", 3), ("a", 1), ("a", 2), ("a", 2), ("a", 4), ("b", 5), ("b", 6), ("c", 7)] {
            queue.insert(QuotaKey::account(token), key, key);
        }
        queue.retain(|value| *value != 7);
        assert_eq!((queue.len(), queue.quota_key_count()), (6, 2));
        let taken = Vec::from_iter(std::iter::from_fn(|| {
            let Turn { quota_key, key, .. } = queue.next_turn()?;
            queue.remove(&quota_key, &key)
        }));
        assert_eq!(taken, [1, 5, 2, 6, 3, 4]);
        assert!(queue.is_empty() && queue.quota_key_count() == 0);
    }

    #[test]
    fn a_team_has_one_turn_for_all_its_tokens() {
        let mut queue = FairQueue::default();
        let items = ["h1", "h1", "h2", "h3", "h4", "q1", "q1", "q1", "-1", "-1"];
        for (number, item) in items.into_iter().enumerate() {
            let team = Some(&item[..1]).filter(|team| *team != "-");
            queue.insert(QuotaKey::account(item).in_team(team.map(Arc::from)), number, item);
        }
        queue.retain(|item| *item != "h4");
        assert_eq!(queue.len_of_party(&QuotaKey::account("new").in_team(Some("h".into()))), 4);
        let taken = Vec::from_iter(std::iter::from_fn(|| {
            let Turn { quota_key, key, .. } = queue.next_turn()?;
            queue.remove(&quota_key, &key)
        }));
        assert_eq!(taken, ["-1", "h1", "q1", "-1", "h2", "q1", "h3", "q1", "h1"]);
        assert!(queue.teams.is_empty());
    }
}
