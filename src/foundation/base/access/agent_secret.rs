//! The secret of one agent, which it sends as a bearer token.

use ampora_ids::InstanceUid;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use super::secrets::PREFIX;

/// The length of the text after the prefix. Tokens have the same prefix, but are shorter.
const ENCODED_BYTES: usize = 64;

/// The secret of one agent. Its text contains the uid, so that a node needs no index of secrets.
#[derive(Clone, Copy)]
pub struct AgentSecret {
    pub agent: InstanceUid,
    /// The random bytes, which the agent's host has generated.
    pub random: [u8; 32],
}

impl AgentSecret {
    /// Parses the result of [`Self::to_text`]. Returns `None` for any other text, such as an enrollment token.
    pub fn parse(text: &str) -> Option<Self> {
        let encoded = text.strip_prefix(PREFIX).filter(|encoded| encoded.len() == ENCODED_BYTES)?;
        let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (agent, random) = bytes.split_first_chunk()?;
        Some(Self { agent: InstanceUid::from_bytes(*agent), random: random.try_into().ok()? })
    }

    /// Returns the text, which has the prefix of every token.
    pub fn to_text(&self) -> String {
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode([&self.agent.as_bytes()[..], &self.random].concat()))
    }

    /// Returns the hash that the fleet stores. It leaves out the uid, which a host with a JWT learns only afterwards.
    pub fn hash(&self) -> [u8; 32] {
        Sha256::digest(self.random).into()
    }
}
