//! Releases: everything that decides what a group runs, and the releases that a group must not get.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Gate, Synopsis};
use crate::ids::{ConfigHash, ReleaseId};

/// Values by name.
pub type Variables = BTreeMap<Arc<str>, Arc<str>>;

/// A version with the values of its variables, and with or without telemetry. Any node can render the files from it;
/// they are not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The identity, with the name under which the release was last assigned.
    pub reference: ReleaseRef,
    /// The variables that the version uses.
    pub variables: Variables,
}

/// Names a release, and holds the facts about it that decisions need. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReleaseRef {
    /// The identity. Versions with equal files have the same one, whatever their names and numbers.
    pub id: ReleaseId,
    /// The configuration.
    pub configuration: Arc<str>,
    /// The number of the version.
    pub version: u32,
    /// The hash of the stored files.
    pub template: ConfigHash,
    /// The hash of the files with their variables replaced, as offered to agents.
    pub hash: ConfigHash,
    /// Whether agents are asked for their own metrics.
    pub telemetry: bool,
    /// The synopsis of the version.
    pub synopsis: Synopsis,
}

impl ReleaseId {
    /// Returns the identity of the release whose stored files `template` are rendered to the files `hash`. Both hashes
    /// are keyed, so the identity does not allow guessing a value.
    pub fn of(template: ConfigHash, hash: ConfigHash, telemetry: bool) -> Self {
        let digest =
            Sha256::new().chain_update(template.0).chain_update(hash.0).chain_update([u8::from(telemetry)]).finalize();
        Self(digest.first_chunk().copied().unwrap_or_default())
    }
}

impl ReleaseRef {
    /// Returns the release of the same version whose rendered files have this hash.
    #[must_use]
    pub fn rendered_to(self, hash: ConfigHash) -> Self {
        Self { id: ReleaseId::of(self.template, hash, self.telemetry), hash, ..self }
    }

    /// Returns the release that has the same files, with or without telemetry.
    #[must_use]
    pub fn with_telemetry(self, telemetry: bool) -> Self {
        Self { id: ReleaseId::of(self.template, self.hash, telemetry), telemetry, ..self }
    }

    /// Returns the release that differs from this one only in its telemetry.
    pub fn twin(&self) -> ReleaseId {
        ReleaseId::of(self.template, self.hash, !self.telemetry)
    }
}

/// The quarantined releases of a group. The row outlives the group, so that deleting a group lifts nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantines {
    /// The name of the group.
    pub group: Arc<str>,
    /// The releases, oldest first. At most [`crate::fleet::limits::QUARANTINED_MAX`].
    pub releases: Vec<Quarantined>,
}

/// A release that no rollout of a group offers until an operator lifts the quarantine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    /// The release.
    pub release: ReleaseRef,
    /// The release's [twin](ReleaseRef::twin), which is quarantined with it. `None` if the rollout only switched
    /// telemetry, so that the files are not to blame.
    pub twin: Option<ReleaseId>,
    /// The gate that stopped the release.
    pub gate: Gate,
    /// The most frequent error of the agents, or the verdict of the data gate. At most 512 bytes.
    pub message: Arc<str>,
    /// The number of agents that failed, or lost data.
    pub failures: u32,
    /// Wall time of the quarantine, for display.
    pub since: WallTime,
}

impl Quarantined {
    /// Returns a sentence with the number of failed agents and their error, or the verdict of the data gate.
    pub fn reason(&self) -> String {
        if self.gate == Gate::Data {
            return self.message.to_string();
        }
        let agents = if self.failures == 1 { "agent" } else { "agents" };
        format!("{} {agents} failed: {}", self.failures, self.message)
    }
}
