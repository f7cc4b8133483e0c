//! Interning: lets agent records share one allocation for equal values. Most agents have the same label keys and
//! profile, and those that a rollout reached together have the same configuration and rollout history.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;

use super::serializer::{Sink, serialize};
use crate::records::{AgentRecord, ConfigState, Profile, RolloutHistory};
use crate::rows::Row;

/// The number of cached values of one type. A fleet has a few common ones for each group.
const VALUES_MAX: usize = 4096;
/// The same for rollout histories. A rollout to a million agents leaves some thousands of different ones.
const HISTORIES_MAX: usize = 4 * VALUES_MAX;

/// A bounded cache of recently seen values.
///
/// It does not affect the content of records. If a value was evicted, its next occurrence gets a separate allocation.
#[derive(Clone, Debug, Default)]
pub struct Interner {
    texts: Cache<str, VALUES_MAX>,
    shapes: Cache<String, VALUES_MAX>,
    profiles: Cache<Profile, VALUES_MAX>,
    configs: Cache<ConfigState, VALUES_MAX>,
    histories: Cache<RolloutHistory, HISTORIES_MAX>,
}

impl Interner {
    /// Interns the parts of a row. Call this right after decoding it, so that the next row can reuse the memory.
    pub fn intern_row(&mut self, row: &mut Row) {
        if let Row::Agent(record) = row {
            self.intern_record(Arc::make_mut(record), None);
        } else if let Row::Enrollment(enrollment) = row {
            let enrollment = Arc::make_mut(enrollment);
            let labels = enrollment.labels.iter_mut().flat_map(|(key, value)| [key, value]);
            labels.chain(&mut enrollment.token).for_each(|text| self.texts.intern(text, None));
        }
    }

    /// Interns the parts in which a record differs from `old`, the record that it replaces.
    pub(super) fn intern_record(&mut self, record: &mut AgentRecord, old: Option<&AgentRecord>) {
        if old.is_none_or(|old| !Arc::ptr_eq(&old.description, &record.description)) {
            self.shapes.intern(&mut Arc::make_mut(&mut record.description).shape, None);
        }
        if let Some(health) = &mut record.health {
            let old = old.and_then(|old| old.health.as_ref());
            self.texts.intern(&mut health.status, old.map(|old| &old.status));
            self.texts.intern(&mut health.last_error, old.map(|old| &old.last_error));
        }
        self.profiles.intern(&mut record.profile, old.map(|old| &old.profile));
        self.configs.intern(&mut record.config, old.map(|old| &old.config));
        self.histories.intern(&mut record.rollout_history, old.map(|old| &old.rollout_history));
    }
}

/// At most `MAX` values by their hashes. The cache is cleared when it is full.
#[derive(Debug)]
struct Cache<T: ?Sized, const MAX: usize>(BTreeMap<u64, Arc<T>>);

impl<T: ?Sized, const MAX: usize> Default for Cache<T, MAX> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: ?Sized, const MAX: usize> Clone for Cache<T, MAX> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: Eq + Serialize + ?Sized, const MAX: usize> Cache<T, MAX> {
    /// Replaces `value` with an equal one, which is `old` or from the cache. Caches the value if there is none.
    fn intern(&mut self, value: &mut Arc<T>, old: Option<&Arc<T>>) {
        if old.is_some_and(|old| Arc::ptr_eq(old, value)) {
            return;
        }
        if self.0.len() >= MAX {
            self.0.clear();
        }
        let equal = old.filter(|old| *old == value).or_else(|| {
            let cached = self.0.entry(serialize(&**value, Hash(0)).0).or_insert_with(|| Arc::clone(value));
            Some(&*cached).filter(|cached| *cached == value)
        });
        if let Some(equal) = equal {
            *value = Arc::clone(equal);
        }
    }
}

/// A fast hash. A collision only keeps a value from being shared.
struct Hash(u64);

impl Sink for Hash {
    fn number<const N: usize>(&mut self, bytes: [u8; N]) {
        self.bytes(&bytes);
    }

    fn prefix(&mut self, value: u64) {
        self.0 = (self.0.rotate_left(23) ^ value).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.prefix(u64::from_le_bytes(*word)));
        rest.iter().for_each(|byte| self.prefix((*byte).into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_values_are_shared() {
        let mut cache = Cache::<str, 8>::default();
        let [first, second, other] = ["a", "a", "b"].map(|text| {
            let mut text = Arc::from(text);
            cache.intern(&mut text, Some(&"c".into()));
            text
        });
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!([&*second, &*other], ["a", "b"]);
    }

    #[test]
    fn a_value_with_the_hash_of_another_stays_as_it_is() {
        let mut cache = Cache::<str, 8>(BTreeMap::from([(serialize("a", Hash(0)).0, "b".into())]));
        let mut text = Arc::from("a");
        cache.intern(&mut text, None);
        assert_eq!(&*text, "a");
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = Cache::<str, 8>::default();
        for number in 0..20 {
            cache.intern(&mut number.to_string().into(), None);
            assert!(cache.0.len() <= 8);
        }
    }
}
