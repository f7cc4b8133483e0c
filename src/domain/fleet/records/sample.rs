//! Taps and samples. A *tap* copies some of an agent's telemetry to Ampora, and a *sample* is the captured telemetry.
//! The replicated state says only who has opened which taps until when; the telemetry itself never enters it.
//!
//! See `docs/adr/2026-12-30-samples.md`.

use std::sync::Arc;

use ampora_flow::Signal;
use ampora_ids::{BodyHash, InstanceUid, NodeId, RevisionSpecId, RolloutId};
use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

/// The components that are added to the files of one agent, so that it sends a copy of some of its telemetry to Ampora.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tap {
    pub agent: InstanceUid,
    /// The hash of the collector's available components when the tap was chosen. If that list changes, the agent loses
    /// the tap.
    pub components: BodyHash,
    pub shape: TapShape,
    /// Changes with the agent's credentials, because the files of the tap contain one. It is not secret.
    pub credential_tag: [u8; 4],
    /// The [tag](super::AgentRecord::collector_tag) of the collector for which the tap was chosen.
    pub collector: [u8; 4],
}

/// How much telemetry a tap copies, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TapShape {
    /// Offers one batch of each signal every few seconds, at little cost.
    Standing,
    /// Offers all records of one signal, for the time of one sample.
    Temporary {
        signal: Signal,
        /// Whether the collector has the connector `forward`, without which only its receivers can be tapped.
        has_forward: bool,
    },
}

/// The standing taps of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupTaps {
    /// The name of the group.
    pub group: Arc<str>,
    /// At most [`crate::state::limits::TAPS_MAX`].
    pub taps: Vec<Tap>,
    /// The revision on which a tap has failed, with the agent's error. No agent gets a tap while that revision is
    /// settled.
    pub failure: Option<(RevisionSpecId, Arc<str>)>,
}

/// The metadata of a sample. The captured telemetry is only in the memory of `node`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    pub id: Arc<str>,
    pub group: Arc<str>,
    /// The team of the group.
    pub team: Option<Arc<str>>,
    pub signal: Signal,
    /// The taps that are opened, at most [`crate::state::limits::TAPS_MAX`].
    pub taps: Vec<Tap>,
    /// The node that keeps the records.
    pub node: NodeId,
    /// The number of records at which the taps close.
    pub wanted_records: u32,
    /// The time after which the taps close at the latest.
    pub seconds: u32,
    /// Whether the taps are still open.
    pub is_open: bool,
    /// Fleet time at which the taps were opened.
    pub opened_at: FleetTime,
    /// The same instant as wall time, for display.
    pub taken_at: WallTime,
    /// The actor that took the sample.
    pub taken_by: Arc<str>,
}

impl Sample {
    /// Returns `true` if records may still enter the sample at the fleet time `now`.
    pub fn takes_records(&self, now: FleetTime) -> bool {
        self.is_open && now < self.opened_at + u64::from(self.seconds) * 1000
    }
}

/// The volume of a group over all its signals and destinations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeFigure {
    /// The records in an hour.
    pub records: u64,
    /// Their bytes; `None` unless taps have measured them.
    pub bytes: Option<u64>,
    /// The length of the period over which the volume was measured.
    pub minutes: u32,
}

/// The volume around the latest rollout of a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionVolume {
    pub rollout: RolloutId,
    /// The volume before the rollout started.
    pub before: VolumeFigure,
    /// The volume after the rollout had reached all agents; `None` until a minute later.
    pub after: Option<VolumeFigure>,
}
