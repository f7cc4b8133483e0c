//! Secrets, their encrypted values, and the keys that encrypt them. The fleet holds no value and no key in clear.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::{KeyId, ValueId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{HashKey, Recipe, RevisionSpecRef};

/// The secrets that files refer to, each with its value; `None` if there is no such secret, so that a default applies.
pub type UsedSecrets = BTreeMap<Arc<str>, Option<ValueId>>;

/// A named value that agents get and no response contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// The team whose groups get it; `None` for the groups without a team. Each team has its own names.
    pub team: Option<Arc<str>>,
    /// The value that new revisions get.
    pub value: ValueId,
    /// Wall time of the creation, for display.
    pub created_at: WallTime,
    /// Wall time of the last change, for display.
    pub changed_at: WallTime,
    /// The actor that made that change.
    pub changed_by: Arc<str>,
}

impl Secret {
    /// Returns the key under which a team's secret is stored and sorted.
    pub fn key(team: Option<&Arc<str>>, name: &str) -> Arc<str> {
        team.map_or_else(|| name.into(), |team| format!("{name}+{team}").into())
    }

    /// Returns the name for a message, with the team, because several teams may have that name.
    pub fn display_name(&self) -> String {
        self.team.as_ref().map_or_else(|| self.name.to_string(), |team| format!("{} (team {team})", self.name))
    }
}

/// One value of a secret. It is kept while a stored revision spec uses it, and then while there is room, even if the
/// secret has been deleted, because agents may still report it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretValue {
    pub id: ValueId,
    /// The name of the secret.
    pub secret: Arc<str>,
    /// The team of the secret.
    pub team: Option<Arc<str>>,
    /// The number of the value, from 1, for display.
    pub version: u32,
    /// The value, encrypted with a data key.
    pub sealed: Sealed,
    /// See [`EncryptedValue::has_brace`].
    pub has_brace: bool,
    /// The only hosts to which components that hold the value may connect, each as `HOST` or `HOST:PORT`. An empty list
    /// allows all. Each value has its own list, so that storing a new value cannot redirect an earlier one.
    pub hosts: Vec<Arc<str>>,
    /// Whether the value must not be offered any more.
    pub is_revoked: bool,
    /// Whether a person has stored the next value. This one may have leaked, so `ampora apply` does not store it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced_by_hand: bool,
}

impl SecretValue {
    /// Returns `true` if this is a value of a team's secret `name`.
    pub fn is_of(&self, team: Option<&Arc<str>>, name: &str) -> bool {
        *self.secret == *name && self.team.as_ref() == team
    }

    /// Returns `true` if the list `hosts` allows an address that this value does not.
    pub fn is_narrower_than(&self, hosts: &[Arc<str>]) -> bool {
        let is_covered = |address: &Arc<str>| {
            let mut suffixes = self.hosts.iter().filter_map(|allowed| address.strip_prefix(&**allowed));
            suffixes.any(|rest| rest.is_empty() || rest.starts_with(':'))
        };
        !self.hosts.is_empty() && (hosts.is_empty() || !hosts.iter().all(is_covered))
    }
}

/// A new value of a secret, as it enters the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedValue {
    pub id: ValueId,
    /// The value, encrypted with the newest data key.
    pub sealed: Sealed,
    /// Whether the value contains `{`, which limits where in a file it can be inserted. The flag lets changes be
    /// checked without decrypting the value.
    pub has_brace: bool,
}

/// Encrypted and authenticated bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The key that decrypts them.
    pub key: KeyId,
    /// The random nonce.
    pub nonce: [u8; 12],
    /// The ciphertext, followed by its tag.
    pub bytes: Vec<u8>,
}

/// The *data keys*, which encrypt values, each encrypted with the *secrets key*, which only the nodes' files hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyring {
    /// The secrets key; `None` until the first secret is stored.
    pub key: Option<KeyId>,
    /// The data keys, oldest first. The last one encrypts new values.
    pub data_keys: Vec<(KeyId, Sealed)>,
    /// Wall time since which the secrets key has been in use, for display.
    pub since: WallTime,
    /// Whether an administrator has exported the secrets key.
    pub is_exported: bool,
    /// Grows whenever a key or a value is added or removed.
    pub resource_version: u64,
}

impl Keyring {
    /// Returns the data key for new values.
    pub fn newest_data_key(&self) -> Option<KeyId> {
        self.data_keys.last().map(|(id, _)| *id)
    }

    /// Returns `true` if the key of a value has been given up, so that no node can ever read the value again.
    pub fn has_lost(&self, sealed: &Sealed) -> bool {
        self.data_keys.iter().all(|(id, _)| *id != sealed.key)
    }
}

impl RevisionSpecRef {
    /// Returns the secrets of the configuration and of all parts, each with its value. A secret may come several times.
    pub fn secrets(&self) -> impl Iterator<Item = (&Arc<str>, Option<ValueId>)> {
        let base = self.recipe.iter().map(|recipe| &recipe.base);
        let sources = base.chain(self.parts().iter().map(|part| &part.source));
        sources.flat_map(|source| &source.secrets).map(|(name, value)| (name, *value))
    }

    /// Returns the values of [`Self::secrets`].
    pub fn secret_values(&self) -> impl Iterator<Item = ValueId> {
        self.secrets().filter_map(|(_, value)| value)
    }

    /// Returns the value that the revision has for a secret.
    pub fn secret(&self, name: &str) -> Option<ValueId> {
        self.secrets().find(|(used, _)| ***used == *name)?.1
    }

    /// Returns `true` if the files refer to a secret, whether it exists or not.
    pub fn uses_secret(&self, name: &str) -> bool {
        self.secrets().any(|(used, _)| **used == *name)
    }

    /// Returns the same revision with another value of a secret. `key` is the cluster's hash key.
    pub(crate) fn with_secret(self, name: &str, value: ValueId, key: HashKey) -> Self {
        let Some(Recipe { mut base, mut parts, .. }) = self.recipe.as_deref().cloned() else {
            return self;
        };
        let sources = std::iter::once(&mut base).chain(parts.iter_mut().map(|part| &mut part.source));
        sources.filter_map(|source| source.secrets.get_mut(name)).for_each(|used| *used = Some(value));
        self.with_files_and_parts(base, parts, key)
    }
}
