//! A size-limited LRU cache of encoded offers (the messages that send a configuration to an agent), so that each
//! version is read and encoded only once.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ampora_collector::variables;
use ampora_proto::config::{self, decode_files};
use ampora_proto::frame::encode_offer;
use ampora_raft::consensus::Consensus;
use ampora_raft::ids::ConfigHash;
use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The size of the cache: 64 versions of the largest size (1 MiB). Fleets run far fewer at a time.
const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// An encoded offer, or the reason why there is none.
pub type LoadedOffer = Result<Bytes, Arc<OfferError>>;

/// Encoded offers by configuration hash.
#[derive(Debug, Default)]
pub struct OfferCache {
    cached: Mutex<OfferLru>,
    /// Loads in progress. Many sockets request a new version at the same time, so they share one load.
    loading: Mutex<BTreeMap<ConfigHash, Arc<OnceCell<LoadedOffer>>>>,
}

#[derive(Debug)]
struct OfferLru {
    offers: LruCache<ConfigHash, Bytes>,
    /// The total size of `offers`, which limits the cache.
    bytes: usize,
}

/// Why an offer cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum OfferError {
    /// The body cannot be read from the store.
    #[error("cannot read the body of configuration {0}")]
    Read(ConfigHash, #[source] io::Error),
    /// The version has been deleted.
    #[error("there is no body of configuration {0}")]
    Missing(ConfigHash),
    /// The stored body cannot be decoded.
    #[error("the body of configuration {0} is damaged")]
    Damaged(ConfigHash, #[source] ampora_proto::config::FilesError),
    /// Replacing the variables does not produce the files that were assigned.
    #[error("configuration {0} cannot be rendered as it was assigned")]
    Rendering(ConfigHash),
}

impl OfferCache {
    /// Returns the encoded `remote_config` field for a version, with its variables replaced.
    ///
    /// # Errors
    /// Fails when the body is missing, unreadable or damaged; the agent is then not offered anything.
    pub async fn get(&self, hash: ConfigHash, consensus: &Consensus) -> LoadedOffer {
        if let Some(offer) = self.cached.lock().find(hash) {
            return Ok(offer);
        }
        let shared_load = self.loading.lock().entry(hash).or_default().clone();
        let load = || async {
            let loaded = self.load(hash, consensus).await;
            self.loading.lock().remove(&hash);
            loaded.map_err(Arc::new)
        };
        shared_load.get_or_init(load).await.clone()
    }

    async fn load(&self, hash: ConfigHash, consensus: &Consensus) -> Result<Bytes, OfferError> {
        let offer = encode_offer(&read_files(hash, consensus).await?, hash.0);
        self.cached.lock().insert(hash, offer.clone());
        Ok(offer)
    }
}

/// Reads the files with this hash, with their variables replaced.
pub(crate) async fn read_files(hash: ConfigHash, consensus: &Consensus) -> Result<config::Files, OfferError> {
    // A release has no body of its own, so its files are rendered from those of its version.
    let release = consensus.view().fleet.release_with_hash(hash).filter(|it| it.reference.template != hash).cloned();
    let hash_key = consensus.view().fleet.meta().hash_key;
    let body = consensus
        .read_body(release.as_ref().map_or(hash, |found| found.reference.template))
        .await
        .map_err(|error| OfferError::Read(hash, error))?
        .ok_or(OfferError::Missing(hash))?;
    let files = decode_files(body.into()).map_err(|error| OfferError::Damaged(hash, error))?;
    match release {
        None => Ok(files),
        Some(release) => variables::render(&files, &release.variables)
            .ok()
            .filter(|files| hash_key.config_hash(config::hash(files)) == hash)
            .ok_or(OfferError::Rendering(hash)),
    }
}

impl Default for OfferLru {
    fn default() -> Self {
        Self { offers: LruCache::unbounded(), bytes: 0 }
    }
}

impl OfferLru {
    fn find(&mut self, hash: ConfigHash) -> Option<Bytes> {
        self.offers.get(&hash).cloned()
    }

    fn insert(&mut self, hash: ConfigHash, offer: Bytes) {
        self.bytes += offer.len();
        self.bytes -= self.offers.put(hash, offer).map_or(0, |replaced| replaced.len());
        while self.bytes > CACHE_BYTES_MAX
            && let Some((_, oldest)) = self.offers.pop_lru()
        {
            self.bytes -= oldest.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_recently_used_offer_is_evicted_first() {
        let mut cached = OfferLru::default();
        let half = Bytes::from(vec![0; CACHE_BYTES_MAX / 2]);
        let hash = |n| ConfigHash([n; 32]);
        cached.insert(hash(1), half.clone());
        cached.insert(hash(2), half.clone());
        assert!(cached.find(hash(1)).is_some());
        cached.insert(hash(3), half);
        assert!(cached.find(hash(2)).is_none());
        assert!(cached.find(hash(1)).is_some() && cached.find(hash(3)).is_some());
        assert!(cached.bytes <= CACHE_BYTES_MAX);
    }
}
