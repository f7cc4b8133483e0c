//! A key of 256 bits, and authenticated encryption with it: AES-256-GCM with random nonces.

use std::fmt;

use ampora_base::entropy;
use ampora_fleet::records::Sealed;
use ampora_ids::KeyId;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// A *data key*, which encrypts values, or the *secrets key*, which encrypts the data keys. `Debug` shows only its id.
#[derive(Clone, Serialize, Deserialize)]
pub struct Key([u8; 32]);

impl Key {
    /// Returns a new random key.
    pub(crate) fn random() -> Self {
        Self(entropy::bytes())
    }

    /// Parses the result of [`Self::to_text`].
    pub fn from_text(text: &str) -> Option<Self> {
        STANDARD.decode(text).ok()?.try_into().ok().map(Self)
    }

    /// Returns the key in Base64, as a key file holds it.
    pub fn to_text(&self) -> String {
        STANDARD.encode(self.0)
    }

    /// Returns the public name of the key.
    pub fn id(&self) -> KeyId {
        KeyId(self.derive(b"id").first_chunk().copied().unwrap_or_default())
    }

    /// Returns a keyed digest (HMAC) of `message`. Without the key, nobody can use it to test a guess of the message.
    pub(crate) fn digest(&self, message: &[u8]) -> [u8; 32] {
        Self(self.derive(b"digest")).derive(message)
    }

    /// Encrypts bytes. They can only be opened with the same `purpose`.
    pub(crate) fn seal(&self, purpose: &[u8], plain: &[u8]) -> Sealed {
        let nonce = entropy::bytes();
        let mut bytes = plain.to_vec();
        self.cipher()
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(purpose), &mut bytes)
            .expect("the bytes are far below the limit of the cipher");
        Sealed { key: self.id(), nonce, bytes }
    }

    /// Decrypts bytes. Returns `None` if they were changed, or sealed with another key or for another purpose.
    pub(crate) fn open(&self, purpose: &[u8], sealed: &Sealed) -> Option<Vec<u8>> {
        let nonce = Nonce::assume_unique_for_key(sealed.nonce);
        let mut bytes = sealed.bytes.clone();
        let length = self.cipher().open_in_place(nonce, Aad::from(purpose), &mut bytes).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }

    /// Encrypts a data key.
    pub(crate) fn wrap(&self, data_key: &Self) -> (KeyId, Sealed) {
        (data_key.id(), self.seal(&data_key.id().0, &data_key.0))
    }

    /// Decrypts the result of [`Self::wrap`].
    pub(crate) fn open_key(&self, (id, sealed): &(KeyId, Sealed)) -> Option<Self> {
        self.open(&id.0, sealed)?.try_into().ok().map(Self)
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.derive(b"cipher")).expect("the key has 256 bits"))
    }

    /// Derives independent bytes for each label.
    fn derive(&self, label: &[u8]) -> [u8; 32] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), label);
        *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_open_only_unchanged_with_their_key_and_purpose() {
        let key = Key::random();
        let mut sealed = key.seal(b"a", b"the value");
        assert_eq!(key.open(b"a", &sealed).unwrap(), b"the value");
        assert_ne!(key.seal(b"a", b"the value").bytes, sealed.bytes);
        assert!(key.open(b"b", &sealed).is_none() && Key::random().open(b"a", &sealed).is_none());
        sealed.bytes[0] ^= 1;
        assert!(key.open(b"a", &sealed).is_none());
    }

    /// Backups name their key by its id, so the id must never change.
    #[test]
    fn a_key_has_a_stable_id_and_prints_nothing_else() {
        let key = Key::from_text(&Key([7; 32]).to_text()).unwrap();
        assert_eq!(format!("{key:?}"), "Key(ee3532246f33f6a2f35c19fa5df08146)");
    }
}
