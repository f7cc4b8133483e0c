//! Keeps similar bodies in memory as one shared *base* and a small [patch] each.

use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ampora_ids::BodyHash;
use bytes::Bytes;
use lru::LruCache;

use super::patch;

/// The size of the smallest base. A patch would save too little of a smaller body.
pub const BASE_BYTES_MIN: usize = 1024;

/// The size of the largest base.
pub const BASE_BYTES_MAX: usize = 1024 * 1024;

/// The maximum total size of the bases that are offered to new bodies.
const CACHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The maximum total size of all bases, including replaced ones that queued bodies still need.
const LIVE_BYTES_MAX: usize = 2 * CACHED_BYTES_MAX;

/// A base is replaced once its patches add up to this many times its size. A base that has gone out of date is
/// therefore replaced soon, and replacing a good one costs little.
const PATCHES_PER_BASE: usize = 4;

/// A whole body against which similar bodies are stored as patches.
#[derive(Debug)]
pub struct Base {
    /// The hash of `bytes`.
    pub hash: BodyHash,
    pub bytes: Bytes,
    live_bytes: Arc<AtomicUsize>,
}

impl Drop for Base {
    fn drop(&mut self) {
        self.live_bytes.fetch_sub(self.bytes.len(), Ordering::Relaxed);
    }
}

/// A body in memory, which may share most of its bytes with others. Clones are cheap.
#[derive(Clone, Debug)]
pub struct CompactBody {
    base: Option<Arc<Base>>,
    /// The patch, or without a base the body itself.
    own: Bytes,
    whole_bytes: usize,
}

impl From<Bytes> for CompactBody {
    fn from(own: Bytes) -> Self {
        Self { base: None, whole_bytes: own.len(), own }
    }
}

impl CompactBody {
    /// Returns the base, if the body has one. It may be the body itself.
    pub fn base(&self) -> Option<&Base> {
        self.base.as_deref()
    }

    /// Returns the memory that the body takes beside its base, in bytes. [`Bases`] limits the memory of bases.
    pub fn own_bytes(&self) -> usize {
        self.own.len()
    }

    /// Returns the size of the whole body.
    pub fn whole_bytes(&self) -> usize {
        self.whole_bytes
    }

    /// Returns the whole body.
    pub fn to_bytes(&self) -> Bytes {
        match &self.base {
            None => self.own.clone(),
            Some(base) if self.own.is_empty() => base.bytes.clone(),
            Some(base) => patch::apply(&base.bytes, &self.own).expect("a patch should fit its own base").into(),
        }
    }
}

/// One recent base for each key. Bodies with different keys share nothing.
#[derive(Debug)]
pub struct Bases<K: Hash + Eq> {
    cached: LruCache<K, CachedBase>,
    cached_bytes: usize,
    live_bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct CachedBase {
    base: Arc<Base>,
    /// The total size of the patches against the base, and of the bodies that it did not fit.
    spent_bytes: usize,
}

impl<K: Hash + Eq> Default for Bases<K> {
    fn default() -> Self {
        Self { cached: LruCache::unbounded(), cached_bytes: 0, live_bytes: Arc::default() }
    }
}

impl<K: Hash + Eq> Bases<K> {
    /// Stores a body as a patch against the base of `key`, or makes it that base. `hash` must be the hash of the body.
    pub fn compact(&mut self, key: K, hash: BodyHash, body: &Bytes) -> CompactBody {
        if !(BASE_BYTES_MIN..=BASE_BYTES_MAX).contains(&body.len()) {
            return body.clone().into();
        }
        let cached = self.cached.get_mut(&key);
        if let Some(cached) = cached.filter(|cached| cached.spent_bytes < PATCHES_PER_BASE * cached.base.bytes.len()) {
            let compact = match patch::between(&cached.base.bytes, body) {
                Some(patch) => {
                    CompactBody { base: Some(cached.base.clone()), own: patch.into(), whole_bytes: body.len() }
                }
                None => body.clone().into(),
            };
            cached.spent_bytes += compact.own_bytes();
            return compact;
        }
        if self.live_bytes.load(Ordering::Relaxed) + body.len() > LIVE_BYTES_MAX {
            return body.clone().into();
        }
        self.live_bytes.fetch_add(body.len(), Ordering::Relaxed);
        let base = Arc::new(Base { hash, bytes: body.clone(), live_bytes: self.live_bytes.clone() });
        self.cached_bytes += body.len();
        let replaced = self.cached.put(key, CachedBase { base: base.clone(), spent_bytes: 0 });
        self.cached_bytes -= replaced.map_or(0, |replaced| replaced.base.bytes.len());
        while self.cached_bytes > CACHED_BYTES_MAX
            && let Some((_, evicted)) = self.cached.pop_lru()
        {
            self.cached_bytes -= evicted.base.bytes.len();
        }
        CompactBody { base: Some(base), own: Bytes::new(), whole_bytes: body.len() }
    }

    /// Forgets all bases, so that later bodies do not keep the content of old ones in memory.
    pub fn clear(&mut self) {
        self.cached.clear();
        self.cached_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compact(bases: &mut Bases<usize>, key: usize, text: String) -> CompactBody {
        let body = Bytes::from(text);
        let compact = bases.compact(key, BodyHash::of(&body), &body);
        assert_eq!(compact.to_bytes(), body);
        compact
    }

    fn config(version: usize, host: usize) -> String {
        format!("{}host: {host}\n{}", format!("version: {version}\n").repeat(20), "same: value\n".repeat(1_000))
    }

    #[test]
    fn only_bodies_with_the_same_key_share_a_base() {
        let mut bases = Bases::default();
        let mut base_of = |key, host| compact(&mut bases, key, config(1, host)).base().unwrap().hash;
        let first = base_of(1, 1);
        assert_eq!([base_of(1, 2) == first, base_of(2, 3) == first], [true, false]);
    }

    #[test]
    fn an_outdated_base_is_replaced() {
        let mut bases = Bases::default();
        compact(&mut bases, 1, config(1, 0));
        let sizes: Vec<_> = (0..200).map(|host| compact(&mut bases, 1, config(2, host)).own_bytes()).collect();
        assert!(sizes[0] > 400 && sizes[199] < 30, "{sizes:?}");
    }

    #[test]
    fn bases_that_are_in_use_count_against_the_limit() {
        let mut bases = Bases::default();
        let mut add = |key| compact(&mut bases, key, "x".repeat(BASE_BYTES_MAX));
        let held: Vec<_> = (0..LIVE_BYTES_MAX / BASE_BYTES_MAX).map(&mut add).collect();
        assert!(held.iter().all(|body| body.base().is_some()) && add(100).base().is_none());
        drop(held);
        assert!(add(100).base().is_some());
    }
}
