//! Proposals that only record a fact, such as an operator's access to unredacted data or an observation of the leader.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{BodyHash, Fence, InstanceUid, NodeId};
use crate::records::Silence;

/// See [`super::Proposal::NoteRead`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteRead {
    /// The agent.
    pub agent: InstanceUid,
    /// The kind of data.
    pub body: RawBody,
    /// The hash of the body, if it has one.
    pub hash: Option<BodyHash>,
}

/// A reported body that operators can read unredacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RawBody {
    /// The effective configuration.
    EffectiveConfig,
    /// The health tree.
    Health,
    /// The component list.
    Components,
}

/// See [`super::Proposal::NoteVersionRead`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteVersionRead {
    /// The configuration.
    pub configuration: Arc<str>,
    /// The version that is read.
    pub version: u32,
    /// The other version, if a diff is read.
    pub compared_with: Option<u32>,
}

/// See [`super::Proposal::NoteSnapshot`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSnapshot {
    /// The id of the snapshot, at most 128 bytes.
    pub id: Arc<str>,
    /// The operator's action.
    pub step: SnapshotStep,
}

/// An operator's action on a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotStep {
    /// Takes the snapshot.
    Take,
    /// Reads the snapshot.
    Read,
}

/// See [`super::Proposal::NoteProgress`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteProgress {
    /// The highest log index that each member has confirmed. At most [`crate::fleet::limits::CONFIRMED_MAX`] members.
    ///
    /// An index of 0 removes the member from the record, so that it can start again with an empty log.
    pub confirmed: Vec<(NodeId, u64)>,
    /// A log index, and the digest of the leader's state after the entry at that index.
    pub digest: Option<(u64, u128)>,
    /// Whether each node computes the digest of its state after this entry.
    pub takes_digest: bool,
}

/// See [`super::Proposal::NoteClock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteClock {
    /// Whether the leader was just elected. If so, the time without a leader is added to deadline time.
    pub begins: bool,
    /// The latest wall time that the clocks of a majority of voters have reached.
    pub wall_ms: u64,
}

/// See [`crate::proposal::Proposal::NoteSilence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SilenceNote {
    /// The agent is silent.
    Silent(Silence),
    /// The silence is over: the agent sent a message in the session with this fence, or that session has ended.
    Ended(Fence),
}
