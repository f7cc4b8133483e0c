//! The secret that makes the hashes of configurations safe to show next to their redacted text.

use std::fmt;

use ampora_ids::{BodyHash, ConfigHash, InstanceUid};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::EnrollmentRule;

/// A random key of the cluster. Without it, a reader of a redacted text cannot test guesses of the hidden parts against
/// the hash of the text. No response contains the key, and a restore keeps it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashKey(pub [u8; 32]);

impl HashKey {
    /// Returns the hash that names a version in this cluster. `digest` is the plain SHA-256 of its files.
    pub fn config_hash(&self, digest: [u8; 32]) -> ConfigHash {
        ConfigHash(self.keyed(digest))
    }

    /// Returns the hash under which responses and history show an effective configuration.
    pub fn effective_hash(&self, body: BodyHash) -> BodyHash {
        BodyHash(self.keyed(body.0))
    }

    /// Returns the code that authenticates an agent's own telemetry while it is enrolled with the token `enrollment`.
    ///
    /// The code uses a derived key. An agent could otherwise forge it: it can report any text as its effective
    /// configuration, and the keyed hash of that text is then shown.
    pub fn telemetry_code(&self, agent: InstanceUid, enrollment: &str) -> [u8; 32] {
        let key = Self(Sha256::new().chain_update(self.0).chain_update("telemetry").finalize().into());
        key.keyed(Sha256::new().chain_update(agent.as_bytes()).chain_update(enrollment).finalize().into())
    }

    /// Returns the uid of the agent that an enrollment rule knows by `name`. Nobody can predict it and take it first.
    pub fn attested_uid(&self, rule: &EnrollmentRule, name: &str) -> InstanceUid {
        let key = Self(Sha256::new().chain_update(self.0).chain_update("uids").finalize().into());
        let parts = [&*rule.name, rule.team().map_or("", |team| team), name];
        let digest = parts.iter().fold(Sha256::new(), |digest, part| digest.chain_update(Sha256::digest(part)));
        let bytes = key.keyed(digest.finalize().into()).first_chunk().copied().unwrap_or_default();
        // Some clients accept only UUIDs of version 7.
        let builder = uuid::Builder::from_bytes(bytes).with_variant(uuid::Variant::RFC4122);
        builder.with_version(uuid::Version::SortRand).into_uuid()
    }

    /// Returns the key for the hashes of offers that depend on labels. No hash that is shown depends on this key alone.
    #[must_use]
    pub fn for_offers(&self) -> Self {
        Self(Sha256::new().chain_update(self.0).chain_update("offers").finalize().into())
    }

    /// Both inputs have a fixed length, so this needs none of HMAC's protection against length extension.
    fn keyed(&self, digest: [u8; 32]) -> [u8; 32] {
        Sha256::new().chain_update(self.0).chain_update(digest).finalize().into()
    }
}

impl fmt::Debug for HashKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HashKey")
    }
}
