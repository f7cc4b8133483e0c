//! The facts about the content of a version that decisions need. The content itself is only on disk.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::ConfigKind;

/// A summary of the files of a version, made when the version is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Synopsis {
    /// Decides which agents are offered the version.
    pub kind: ConfigKind,
    /// The pipelines that a collector must report once it runs the version.
    pub pipelines: PipelineSet,
}

/// The names of a collector's pipelines, each with its exporters, as a Bloom filter that fits into an agent's record.
///
/// A set that contains another always [covers](Self::covers) it. The reverse can be wrong: with five pipelines of one
/// exporter each, one replaced exporter in 25 and one lost pipeline in 500 go unnoticed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PipelineSet([u8; 12]);

impl PipelineSet {
    /// Adds a pipeline, or one of its exporters. Sets are stored, so the choice of bits must never change.
    pub fn insert(&mut self, pipeline: &str, exporter: Option<&str>) {
        let hash = Sha256::new().chain_update(pipeline).chain_update([0]).chain_update(exporter.unwrap_or_default());
        for pair in hash.finalize().as_chunks::<2>().0.iter().take(2) {
            let bit = usize::from(u16::from_le_bytes(*pair)) % (8 * self.0.len());
            if let Some(byte) = self.0.get_mut(bit / 8) {
                *byte |= 1 << (bit % 8);
            }
        }
    }

    /// Returns `false` if `other` has a pipeline or an exporter that this set certainly lacks.
    pub fn covers(self, other: Self) -> bool {
        self.0.iter().zip(other.0).all(|(own, other)| own & other == other)
    }
}
