//! Identifiers in the *fleet*, the state that Raft replicates. Each has its own type, so that they cannot be confused.

pub mod quota;
pub mod refusal;

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies an agent. Any 16 bytes except all zeros.
pub type InstanceUid = uuid::Uuid;

/// Defines a newtype for a `u64` that is displayed as that number.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Identifies a member of the cluster. Ids are never reused.
    NodeId
}
number! {
    /// A number that grows each time a node registers. Sessions and leases of an older epoch are void.
    Epoch
}
number! {
    /// Fencing token of a session or lease. Fences only grow, and an operation with an outdated fence has no effect.
    Fence
}
number! {
    /// Identifies a dispatch. Dispatches are numbered in the order of their creation.
    DispatchId
}
number! {
    /// Identifies a rollout. Later rollouts have higher ids.
    RolloutId
}
number! {
    /// Identifies a change request. Later requests have higher ids.
    ChangeRequestId
}

/// The keyed hash of the files of a version. Agents report it back as `config_hash`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConfigHash(pub [u8; 32]);

/// A hash of the content of a revision (its *spec*), as opposed to the number of the revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RevisionSpecId(pub [u8; 16]);

/// Identifies one value of a secret. It is random, so it tells nothing about the value, and no restore reuses it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ValueId(pub [u8; 16]);

/// The public name of a key that encrypts secrets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub [u8; 16]);

/// The hash of a body, which is a large report of an agent. The node that owns the agent stores the body on its disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BodyHash(pub [u8; 32]);

impl BodyHash {
    /// Hashes a body with BLAKE3. On a processor without instructions for it, SHA-256 would take more than a quarter of
    /// the time that a rollout to supervisors costs.
    pub fn of(body: &[u8]) -> Self {
        Self(blake3::hash(body).into())
    }
}

/// Identifies a sampled span of a trace, so that spans on any node can name it as their parent.
///
/// The replicated state stores it, but no decision depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext {
    pub trace_id: [u8; 16],
    pub span_id: [u8; 8],
}

/// Implements `Display` and `Debug` for a hash, in hexadecimal.
macro_rules! hex {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let (halves, _) = self.0.as_chunks();
                let mut halves = halves.iter().map(|half| u128::from_be_bytes(*half));
                halves.try_for_each(|half| write!(f, "{half:032x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }
    };
}
hex!(ConfigHash);
hex!(RevisionSpecId);
hex!(BodyHash);
hex!(ValueId);
hex!(KeyId);
