//! Encodes and decodes join tokens, with which new nodes join a cluster.
//!
//! A token contains the cluster ID, a secret, and the addresses and keys of members. A joining node trusts only those
//! keys.

use std::sync::Arc;

use ampora_base::config::Secret;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use crate::peer::{KeyError, NodeKey};

/// The prefix of every join token, by which people and secret scanners recognize it.
const PREFIX: &str = ampora_base::config::JOIN_TOKEN_PREFIX;
/// The prefix of an invitation for another cluster, which has the same encoding.
const INVITATION_PREFIX: &str = "ampr_";

/// The maximum number of addresses in a token. One reachable address is enough.
pub const ADDRESSES_MAX: usize = 5;

/// The maximum number of keys in a token, enough for seven voters and some learners.
pub const KEYS_MAX: usize = 16;

/// The maximum length of a `host:port`.
const ADDRESS_BYTES_MAX: usize = 255;

/// The maximum length of an encoded token.
const TEXT_BYTES_MAX: usize = 4_096;

/// The version of the binary format and of the key derivation.
const VERSION: u8 = 2;

/// The size of the trailing checksum, which detects truncated or mistyped tokens.
const CHECKSUM_BYTES: usize = 4;

/// A decoded join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedJoinToken {
    /// The ID of the cluster.
    pub cluster: u128,
    /// The peer addresses of 1 to 5 members.
    pub addresses: Vec<Arc<str>>,
    /// The SHA-256 hashes of the public keys of 1 to 16 members.
    pub keys: Vec<[u8; 32]>,
    /// The secret. The fleet stores only the hash of the public key derived from it.
    pub secret: Secret<[u8; 32]>,
}

/// An error in decoding a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    /// The text lacks the prefix.
    #[error("a join token begins with `{PREFIX}`")]
    MissingPrefix,
    /// The token is truncated or corrupt.
    #[error("the join token is damaged: copy it whole")]
    Damaged,
    /// The token has another format.
    #[error(
        "the join token has format {0}, which this version does not support: use the version \
         of the cluster"
    )]
    OtherFormat(u8),
}

impl DecodedJoinToken {
    /// Encodes the token. Addresses and keys above the limits are omitted.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend(self.cluster.to_be_bytes());
        bytes.extend(self.secret.expose());
        let addresses = self.addresses.iter().take(ADDRESSES_MAX);
        bytes.push(u8::try_from(addresses.len()).unwrap_or(0));
        for address in addresses {
            let length = u8::try_from(address.len()).unwrap_or(0);
            bytes.push(length);
            bytes.extend(&address.as_bytes()[..usize::from(length)]);
        }
        let keys = self.keys.iter().take(KEYS_MAX);
        bytes.push(u8::try_from(keys.len()).unwrap_or(0));
        keys.for_each(|key| bytes.extend(key));
        let checksum = checksum_of(&bytes);
        bytes.extend(checksum);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Decodes a token, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// Fails if the text is not a valid token of the current format.
    pub fn decode(text: &str) -> Result<Self, JoinTokenError> {
        let text = text.trim();
        let encoded = text.strip_prefix(PREFIX).ok_or(JoinTokenError::MissingPrefix)?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(JoinTokenError::Damaged);
        }
        let bytes = URL_SAFE_NO_PAD.decode(encoded);
        let bytes = bytes.map_err(|_| JoinTokenError::Damaged)?;
        let payload_len = bytes.len().checked_sub(CHECKSUM_BYTES);
        let (payload, checksum) = bytes.split_at(payload_len.ok_or(JoinTokenError::Damaged)?);
        if checksum_of(payload) != *checksum {
            return Err(JoinTokenError::Damaged);
        }
        let mut reader = TokenReader(payload);
        match reader.read_byte() {
            Some(VERSION) => reader.read_token().ok_or(JoinTokenError::Damaged),
            Some(other) => Err(JoinTokenError::OtherFormat(other)),
            None => Err(JoinTokenError::Damaged),
        }
    }

    /// Encodes the token as an invitation for another cluster.
    #[must_use]
    pub fn encode_invitation(&self) -> String {
        self.encode().replacen(PREFIX, INVITATION_PREFIX, 1)
    }

    /// Decodes an invitation, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// Returns the reason if the text is not a valid invitation.
    pub fn decode_invitation(text: &str) -> Result<Self, &'static str> {
        let encoded = text.trim().strip_prefix(INVITATION_PREFIX);
        let encoded =
            encoded.ok_or("an invitation begins with `ampr_`: create one with `ampora cluster regions invite`")?;
        Self::decode(&format!("{PREFIX}{encoded}")).map_err(|error| match error {
            JoinTokenError::MissingPrefix | JoinTokenError::Damaged => "the invitation is damaged: copy it whole",
            JoinTokenError::OtherFormat(_) => "the invitation has the format of another version",
        })
    }

    /// Derives the key with which the token's holder authenticates.
    ///
    /// # Errors
    /// Fails only if the cryptographic library fails.
    pub fn derive_holder_key(&self) -> Result<NodeKey, KeyError> {
        NodeKey::from_join_secret(self.secret.expose())
    }
}

fn checksum_of(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = Sha256::digest(bytes);
    let mut sum = [0; CHECKSUM_BYTES];
    sum.copy_from_slice(&digest[..CHECKSUM_BYTES]);
    sum
}

/// A reader over the remaining bytes of a token.
struct TokenReader<'a>(&'a [u8]);

impl TokenReader<'_> {
    fn read_token(mut self) -> Option<DecodedJoinToken> {
        let cluster = u128::from_be_bytes(self.read_array()?);
        let secret = Secret::new(self.read_array()?);
        let addresses = self.read_list(ADDRESSES_MAX, Self::read_address)?;
        let keys = self.read_list(KEYS_MAX, Self::read_array)?;
        let token = DecodedJoinToken { cluster, addresses, keys, secret };
        (self.0.is_empty() && cluster != 0).then_some(token)
    }

    fn read_byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn read_array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*head)
    }

    fn read_address(&mut self) -> Option<Arc<str>> {
        let length = usize::from(self.read_byte()?);
        let (head, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        let text = std::str::from_utf8(head).ok()?;
        let is_valid = text.contains(':') && text.bytes().all(|byte| byte.is_ascii_graphic());
        (is_valid && length <= ADDRESS_BYTES_MAX).then(|| text.into())
    }

    /// Reads a list of 1 to `max` items.
    fn read_list<T>(&mut self, max: usize, read_item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = usize::from(self.read_byte()?);
        if !(1..=max).contains(&count) {
            return None;
        }
        (0..count).map(|_| read_item(self)).collect()
    }
}

#[cfg(test)]
mod tests;
