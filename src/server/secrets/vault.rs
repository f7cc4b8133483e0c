//! A node's secrets keys, and the values that it has decrypted with them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ampora_base::entropy;
use ampora_fleet::proposal::PutKeyring;
use ampora_fleet::records::{EncryptedValue, Keyring, Sealed, SecretValue};
use ampora_fleet::state::Fleet;
use ampora_ids::{KeyId, ValueId};
use parking_lot::{Mutex, RwLock};

use crate::{Key, KeyFile, KeyFileError, Scrubber};

/// The keys of one node. The default has no file, and so forgets its keys with the process.
#[derive(Default)]
pub struct Vault {
    /// Locked while the file is read or written.
    file: Option<Mutex<KeyFile>>,
    /// Whether the keys come from `secrets.key_file`.
    is_given: bool,
    /// The secrets keys that this process has seen.
    keys: RwLock<BTreeMap<KeyId, Key>>,
    /// The contents of the newest state so far; `None` after a key has arrived.
    contents: Mutex<Option<Arc<DecryptedSecrets>>>,
}

/// The decrypted values of secrets that a node can read in one state of the fleet.
pub struct DecryptedSecrets {
    resource_version: u64,
    data_keys: BTreeMap<KeyId, Key>,
    values: BTreeMap<ValueId, Arc<str>>,
    is_complete: bool,
    scrubber: Scrubber,
}

/// The node does not have the cluster's secrets key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node does not have the secrets key")]
pub struct MissingKey;

/// The reason why a node has no key to switch to.
#[derive(Debug, thiserror::Error)]
pub enum NewKeyError {
    /// The file cannot be used.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// The operator has not provided a new key.
    #[error("secrets.key_file does not begin with a new key: add one as its first line on every node")]
    NotProvided,
}

impl Vault {
    /// Reads a node's keys. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be used.
    pub fn open(file: KeyFile) -> Result<Self, KeyFileError> {
        let vault = Self { is_given: !file.is_managed, file: Some(Mutex::new(file)), ..Self::default() };
        vault.read_file()?;
        Ok(vault)
    }

    /// Returns `true` if the nodes create and share the key, and `false` if it comes from `secrets.key_file`.
    pub fn is_managed(&self) -> bool {
        !self.is_given
    }

    /// Returns `true` if the node has a secrets key.
    pub fn has(&self, id: KeyId) -> bool {
        self.keys.read().contains_key(&id)
    }

    /// Returns the cluster's secrets key if this node does not have it.
    pub fn missing_key(&self, fleet: &Fleet) -> Option<KeyId> {
        fleet.keyring().key.filter(|id| !self.has(*id))
    }

    /// Returns a secrets key for another member or an administrator. A key from `secrets.key_file` never leaves the node.
    pub fn share(&self, id: KeyId) -> Option<Key> {
        if self.is_managed() { self.keys.read().get(&id).cloned() } else { None }
    }

    /// Reads the file again, and returns the id of its first key. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be used. The node then keeps the keys that it has.
    pub fn read_file(&self) -> Result<Option<KeyId>, KeyFileError> {
        let keys = self.file.as_ref().map(|file| file.lock().read()).transpose()?.unwrap_or_default();
        let first = keys.first().map(Key::id);
        keys.into_iter().for_each(|key| self.remember(key));
        Ok(first)
    }

    /// Adds a key to a managed vault, durably. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn add(&self, key: Key, keyring: &Keyring) -> Result<(), KeyFileError> {
        if let Some(file) = &self.file {
            file.lock().add(&key, keyring.key)?;
        }
        self.remember(key);
        Ok(())
    }

    fn remember(&self, key: Key) {
        let is_new = self.keys.write().insert(key.id(), key).is_none();
        if is_new {
            *self.contents.lock() = None;
        }
    }

    /// Prepares the switch to another secrets key: a random one, which is stored first, or the first one in
    /// `secrets.key_file`. The values that this node cannot read are given up. Blocks on file I/O.
    ///
    /// # Errors
    /// Fails if the file cannot be used, or has no new key.
    pub fn new_keyring(&self, fleet: &Fleet) -> Result<PutKeyring, NewKeyError> {
        let keyring = fleet.keyring();
        let key = if self.is_managed() {
            let key = Key::random();
            self.add(key.clone(), keyring)?;
            key
        } else {
            let first = self.read_file()?.filter(|first| Some(*first) != keyring.key);
            first.and_then(|id| self.keys.read().get(&id).cloned()).ok_or(NewKeyError::NotProvided)?
        };
        let data_keys = self.data_keys(keyring).into_values().chain([Key::random()]);
        Ok(PutKeyring {
            replaces: keyring.key,
            key: key.id(),
            data_keys: data_keys.map(|data_key| key.wrap(&data_key)).collect(),
        })
    }

    fn data_keys(&self, keyring: &Keyring) -> BTreeMap<KeyId, Key> {
        let key = keyring.key.and_then(|id| self.keys.read().get(&id).cloned());
        keyring.data_keys.iter().filter_map(|wrapped| Some((wrapped.0, key.as_ref()?.open_key(wrapped)?))).collect()
    }

    /// Returns the values in this state of the fleet or a newer one. The state must be committed. Values are decrypted
    /// only after they or the keys have changed.
    pub fn contents(&self, fleet: &Fleet) -> Arc<DecryptedSecrets> {
        let keyring = fleet.keyring();
        let mut cached = self.contents.lock();
        if let Some(contents) = cached.as_ref().filter(|contents| contents.resource_version >= keyring.resource_version)
        {
            return Arc::clone(contents);
        }
        let mut data_keys = self.data_keys(keyring);
        // A node that has missed a rotation still reads the earlier values.
        let earlier = cached.iter().flat_map(|earlier| earlier.data_keys.clone());
        data_keys.extend(earlier.filter(|(id, _)| keyring.data_keys.iter().any(|(kept, _)| kept == id)));
        let contents = DecryptedSecrets::decrypt(fleet, data_keys, cached.as_deref());
        Arc::clone(cached.insert(Arc::new(contents)))
    }
}

impl fmt::Debug for Vault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vault").field("is_given", &self.is_given).finish_non_exhaustive()
    }
}

impl DecryptedSecrets {
    /// Reads the values of a state. Only those that `earlier` lacks cost time in proportion to their size.
    fn decrypt(fleet: &Fleet, data_keys: BTreeMap<KeyId, Key>, earlier: Option<&Self>) -> Self {
        let readable = fleet.secret_values().filter_map(|stored| {
            let key = data_keys.get(&stored.sealed.key)?;
            let text = earlier.and_then(|earlier| earlier.value(stored.id)).cloned().or_else(|| open(key, stored));
            if text.is_none() {
                tracing::error!(secret = %stored.secret, version = stored.version, "the value of a secret is damaged");
            }
            Some((stored, text?))
        });
        let readable: Vec<_> = readable.collect();
        let values = readable.iter().map(|(stored, text)| (stored.id, &*stored.secret, &**text));
        Self {
            resource_version: fleet.keyring().resource_version,
            is_complete: readable.len() == fleet.secret_values().count(),
            scrubber: match earlier {
                Some(earlier) => earlier.scrubber.with_values(values),
                None => Scrubber::empty(entropy::number()).with_values(values),
            },
            values: readable.into_iter().map(|(stored, text)| (stored.id, text)).collect(),
            data_keys,
        }
    }

    /// Decrypts a value that need not be committed yet, if this node has its key.
    pub fn open(&self, stored: &SecretValue) -> Option<Arc<str>> {
        self.value(stored.id).cloned().or_else(|| open(self.data_keys.get(&stored.sealed.key)?, stored))
    }

    /// Returns a value, even a revoked one, if this node can read it.
    pub fn value(&self, id: ValueId) -> Option<&Arc<str>> {
        self.values.get(&id)
    }

    /// Returns `true` if this node can read every value.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the scrubber for the values that this node can read.
    pub fn scrubber(&self) -> &Scrubber {
        &self.scrubber
    }

    /// Encrypts a new value of the secret `name`, and gives it a random id.
    ///
    /// # Errors
    /// Fails if this node cannot open the keyring.
    pub fn seal(&self, keyring: &Keyring, name: &str, value: &str) -> Result<EncryptedValue, MissingKey> {
        let id = ValueId(entropy::bytes());
        let sealed = self.newest_data_key(keyring)?.seal(&purpose(name, id), value.as_bytes());
        Ok(EncryptedValue { id, sealed, has_brace: value.contains('{') })
    }

    /// Encrypts a credential that the nodes use themselves. `owner` names the record and the field that hold it.
    ///
    /// # Errors
    /// Fails if this node cannot open the keyring.
    pub fn seal_credential(&self, keyring: &Keyring, owner: &str, credential: &[u8]) -> Result<Sealed, MissingKey> {
        Ok(self.newest_data_key(keyring)?.seal(&credential_purpose(owner), credential))
    }

    /// Decrypts the result of [`Self::seal_credential`]. Returns `None` if this node lacks the key, or if the credential
    /// was changed or has another owner.
    pub fn open_credential(&self, owner: &str, sealed: &Sealed) -> Option<Vec<u8>> {
        self.data_keys.get(&sealed.key)?.open(&credential_purpose(owner), sealed)
    }

    /// Returns a digest of `message` that may be stored, because it confirms no guess without the secrets key.
    ///
    /// # Errors
    /// Fails if this node cannot open the keyring.
    pub fn digest(&self, keyring: &Keyring, message: &[u8]) -> Result<[u8; 32], MissingKey> {
        Ok(self.newest_data_key(keyring)?.digest(message))
    }

    fn newest_data_key(&self, keyring: &Keyring) -> Result<&Key, MissingKey> {
        keyring.newest_data_key().and_then(|id| self.data_keys.get(&id)).ok_or(MissingKey)
    }
}

impl fmt::Debug for DecryptedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecryptedSecrets").field("resource_version", &self.resource_version).finish_non_exhaustive()
    }
}

fn open(key: &Key, stored: &SecretValue) -> Option<Arc<str>> {
    String::from_utf8(key.open(&purpose(&stored.secret, stored.id), &stored.sealed)?).ok().map(Arc::from)
}

/// Returns the associated data that binds a ciphertext to its secret, so that nobody can edit a backup to move the
/// value to a secret that may be sent to other hosts.
fn purpose(name: &str, id: ValueId) -> Vec<u8> {
    [&id.0, name.as_bytes()].concat()
}

/// Returns the associated data that binds a credential to its owner. No name of a secret ends with a colon, so the
/// credential cannot be passed off as a secret's value and sent to agents.
fn credential_purpose(owner: &str) -> Vec<u8> {
    [owner.as_bytes(), b":"].concat()
}

#[cfg(test)]
mod tests {
    use ampora_fleet::proposal::{Edit, Entry, Origin, Proposal, PutSecret};
    use ampora_time::{FleetTime, WallTime};
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn apply(fleet: &mut Fleet, proposal: impl Into<Proposal>) {
        let origin = Origin { actor: "ada".into(), request_id: "".into(), idempotency: None, team: None, trace: None };
        let entry = Entry { fleet_time: FleetTime::ZERO, wall_time: WallTime::ZERO, origin, proposal: proposal.into() };
        fleet.apply(1, &entry).outcome.check().unwrap();
    }

    /// Another implementation of HMAC and AES-GCM has computed these bytes.
    #[test]
    fn stored_keys_values_and_digests_keep_their_meaning() {
        let [key, data_key] = [7, 8].map(|byte| Key::from_text(&STANDARD.encode([byte; 32])).unwrap());
        let sealed = |key: &Key, nonce, text| Sealed {
            key: key.id(),
            nonce: [nonce; 12],
            bytes: STANDARD.decode(text).unwrap(),
        };
        let wrapped = sealed(&key, 1, "XJuSZqGlmKvLEIZgquIxfkU+amweuKm/mfu0/9SERnS7nHEh6hdz1GLjdZXqsRaH");
        let data_key = key.open_key(&(data_key.id(), wrapped)).unwrap();
        let value = sealed(&data_key, 2, "qr9gwZNwU9Vu0ruyom+U4t1GJeCi");
        assert_eq!(data_key.open(&purpose("name", ValueId([9; 16])), &value).unwrap(), b"value");
        let credential = sealed(&data_key, 3, "cCW6Z+oApfcs+K7+XZc/jXenbMgMvdvxyho=");
        assert_eq!(data_key.open(&credential_purpose("owner"), &credential).unwrap(), b"credential");
        assert_eq!(STANDARD.encode(data_key.digest(b"message")), "8Da92mbV81zty3lZeh0V0SjpHaidyCYs3Iisy55O5yc=");
    }

    fn put(fleet: &mut Fleet, vault: &Vault, name: &str, text: &str) -> ValueId {
        let value = vault.contents(fleet).seal(fleet.keyring(), name, text).unwrap();
        apply(fleet, Edit::PutSecret(PutSecret { name: name.into(), value: Some(value), ..PutSecret::default() }));
        fleet.secret(None, name).unwrap().value
    }

    fn rotate(fleet: &mut Fleet, vault: &Vault) -> Key {
        let keyring = vault.new_keyring(fleet).unwrap();
        let key = vault.share(keyring.key).unwrap();
        apply(fleet, keyring);
        key
    }

    fn with_key(key: Key) -> Vault {
        let vault = Vault::default();
        vault.add(key, &Keyring::default()).unwrap();
        vault
    }

    #[test]
    fn after_a_rotation_only_the_new_key_opens_the_fleet() {
        let (mut fleet, vault) = (Fleet::default(), Vault::default());
        let old_key = rotate(&mut fleet, &vault);
        let early = put(&mut fleet, &vault, "early", "first value");
        let left_behind = with_key(old_key.clone());
        assert!(left_behind.contents(&fleet).is_complete());
        let new_key = rotate(&mut fleet, &vault);
        let late = put(&mut fleet, &vault, "late", "second value");

        let readable = |vault: &Vault| [early, late].map(|id| vault.contents(&fleet).value(id).is_some());
        assert_eq!(readable(&with_key(new_key.clone())), [true, true]);
        assert_eq!(readable(&with_key(old_key)), [false, false]);
        assert_eq!(readable(&left_behind), [true, false]);
        assert_eq!(left_behind.contents(&fleet).seal(fleet.keyring(), "a", "b"), Err(MissingKey));
        left_behind.add(new_key, fleet.keyring()).unwrap();
        assert_eq!(readable(&left_behind), [true, true]);
    }

    #[test]
    fn a_rotation_without_the_key_loses_the_values() {
        let (mut fleet, vault, restored) = (Fleet::default(), Vault::default(), Vault::default());
        rotate(&mut fleet, &vault);
        put(&mut fleet, &vault, "token", "first value");
        rotate(&mut fleet, &restored);
        assert!(fleet.is_lost(fleet.secret(None, "token").unwrap()) && !restored.contents(&fleet).is_complete());
        put(&mut fleet, &restored, "token", "first value");
        assert!(!fleet.is_lost(fleet.secret(None, "token").unwrap()) && restored.contents(&fleet).is_complete());
    }
}
