//! Computes upper bounds for the sizes of encoded values.
//!
//! `apply` accepts or rejects changes based on these sizes, so they must not depend on an encoding library. A number
//! counts as its longest variable-length form, which has one byte more than the number. A length or a tag counts as one
//! byte up to 250, and as the longest number beyond that. A struct has one byte for the number of its fields.

use serde::Serialize;

use super::serializer::{Sink, serialize};
use crate::records::{AgentRecord, Label};

/// The highest length or tag that is encoded in one byte.
const SHORT_PREFIX_MAX: u64 = 250;

/// The space that an agent's record reserves for its session, and for the end of the previous one.
const SESSION_BYTES: usize = 64;

/// An upper bound for the size of an encoded value.
pub fn encoded_bytes(value: &(impl Serialize + ?Sized)) -> usize {
    serialize(value, Counter(0)).0
}

/// An upper bound for the size of an encoded agent record, with any session and without its rollout history and
/// the states of its packages. A claim or a release therefore never makes a record too large.
pub fn record_bytes(agent: &AgentRecord) -> usize {
    let session_bytes = encoded_bytes(&(&agent.session, &agent.released));
    debug_assert!(session_bytes <= SESSION_BYTES);
    // The states of packages have limits of their own.
    let states_bytes = agent.profile.packages.as_ref().map_or(0, |packages| encoded_bytes(&packages.states));
    encoded_bytes(agent) - encoded_bytes(&agent.rollout_history) - session_bytes + SESSION_BYTES - states_bytes
}

/// An upper bound for the size of an encoded [`Label`].
pub fn label_bytes(key: &str, value: &str) -> usize {
    encoded_bytes(&Label { key, value, scalar: true })
}

struct Counter(usize);

impl Sink for Counter {
    #[inline]
    fn number<const N: usize>(&mut self, _: [u8; N]) {
        self.0 += if N == 1 { 1 } else { 1 + N };
    }

    #[inline]
    fn prefix(&mut self, value: u64) {
        self.0 += if value <= SHORT_PREFIX_MAX { 1 } else { 1 + size_of::<u64>() };
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    #[inline]
    fn begin_struct(&mut self) {
        self.0 += 1;
    }
}
