//! People: their names, and the accounts with which they have signed in at the identity provider.

use std::fmt;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Claim;

/// The name of a person, in lower case. Two callers are the same person if they have the same name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PersonName(Arc<str>);

impl PersonName {
    /// The maximum length of a name in bytes.
    pub const BYTES_MAX: usize = 128;

    /// Normalizes a name. Returns `None` if it is blank, is too long, or contains a control character.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.trim().to_lowercase();
        let is_valid = (1..=Self::BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        is_valid.then(|| Self(name.into()))
    }

    /// Returns the name as text.
    pub fn text(&self) -> &Arc<str> {
        &self.0
    }
}

impl fmt::Display for PersonName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A person who has signed in at the identity provider.
///
/// The record holds no role. The role follows from `claims` and the current [role bindings](super::RoleBinding).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The id; see [`Person::id_of`].
    pub id: Arc<str>,
    /// The name at the first sign-in. It is unique and never changes, so that nobody can become another person by
    /// editing a profile at the provider.
    pub name: PersonName,
    /// The URL of the provider.
    pub issuer: Arc<str>,
    /// Those claims from the last sign-in to which some role binding referred, sorted.
    pub claims: Vec<Claim>,
    /// Wall time of the last sign-in.
    pub signed_in_at: WallTime,
}

impl Person {
    /// Returns the id of the account `subject` at a provider. It differs from the id of every API token.
    pub fn id_of(issuer: &str, subject: &str) -> Arc<str> {
        let digest = Sha256::new().chain_update(Sha256::digest(issuer)).chain_update(subject).finalize();
        format!("person-{digest:.32x}").into()
    }
}
