//! The inputs of a revision that a rollback or a gate has rejected, and that `ampora apply` therefore withholds.
//!
//! The id of a revision changes with every input, even with a secret that a vault renews at night. So it is not enough
//! to remember that id. See `docs/adr/2027-01-02-holds.md`.

use std::sync::Arc;

use ampora_ids::ValueId;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{LayerSource, RevisionSpecRef};

/// Identifies files with their variables filled in, but without the values of their secrets.
pub type FilesDigest = [u8; 16];

/// One way in which a rejected revision differed from the revision to which its group returned. New variants must be
/// added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejectedInput {
    /// The configuration and the parts that were new. They were rejected together, so an edit of any of them is a new
    /// input, but an edit of another part is not.
    Files(Vec<FilesDigest>),
    /// The package as `NAME@VERSION`; `None` for the hosts' own collectors.
    Collector(Option<Arc<str>>),
    /// The value of a secret.
    Value {
        id: ValueId,
        /// If the value came with new files, the old files. It is then rejected only for those, because a correction of
        /// the new files needs it.
        only_with: Option<FilesDigest>,
    },
    /// The settings `flow` and `volume`, if nothing else differed.
    Measurements { flow: bool, volume: bool },
}

impl RejectedInput {
    /// Returns the inputs in which `rejected` differs from `restored`.
    pub fn between(rejected: &RevisionSpecRef, restored: Option<&RevisionSpecRef>) -> Vec<Self> {
        let mut inputs = Vec::new();
        let old_files = restored.map(digest_of_all_files);
        let has_new_files = old_files != Some(digest_of_all_files(rejected));
        if has_new_files {
            let old_layers = restored.map(digests_of_layers).unwrap_or_default();
            let mut new_layers = digests_of_layers(rejected);
            new_layers.retain(|layer| !old_layers.contains(layer));
            if new_layers.is_empty() {
                // Parts were only removed or reordered.
                new_layers.push(digest_of_all_files(rejected));
            }
            inputs.push(Self::Files(new_layers));
        }
        if rejected.collector() != restored.and_then(RevisionSpecRef::collector) {
            inputs.push(Self::Collector(package_of(rejected)));
        }
        for (name, value) in rejected.secrets() {
            let is_renewed = restored.is_some_and(|old| old.uses_secret(name) && old.secret(name) != value);
            if is_renewed && let Some(id) = value {
                inputs.push(Self::Value { id, only_with: if has_new_files { old_files } else { None } });
            }
        }
        let measurements = Self::Measurements { flow: rejected.flow, volume: rejected.counts_volume() };
        if inputs.is_empty() && restored.is_some_and(|old| !measurements.is_in(old)) {
            inputs.push(measurements);
        }
        inputs
    }

    /// Returns `true` if a revision has this input.
    pub fn is_in(&self, spec: &RevisionSpecRef) -> bool {
        match self {
            Self::Files(rejected) => {
                let mut present = digests_of_layers(spec);
                present.push(digest_of_all_files(spec));
                rejected.iter().all(|digest| present.contains(digest))
            }
            Self::Collector(package) => *package == package_of(spec),
            Self::Value { id, only_with } => {
                spec.secret_values().any(|used| used == *id)
                    && only_with.is_none_or(|files| files == digest_of_all_files(spec))
            }
            Self::Measurements { flow, volume } => (*flow, *volume) == (spec.flow, spec.counts_volume()),
        }
    }
}

fn package_of(spec: &RevisionSpecRef) -> Option<Arc<str>> {
    spec.collector().map(|collector| collector.package.to_string().into())
}

/// Returns a digest of the configuration, and one of each part. They are stored, so their inputs must never change.
fn digests_of_layers(spec: &RevisionSpecRef) -> Vec<FilesDigest> {
    let of_files = |source: &LayerSource| Sha256::new().chain_update(source.template.0).chain_update(source.hash.0);
    let of_parts = spec.parts().iter().map(|part| {
        let selector = part.selector.as_ref().map_or("", |selector| &selector.source);
        of_files(&part.source).chain_update([u8::from(part.overrides)]).chain_update(selector)
    });
    [of_files(&spec.base())].into_iter().chain(of_parts).map(finish).collect()
}

fn digest_of_all_files(spec: &RevisionSpecRef) -> FilesDigest {
    finish(Sha256::new().chain_update(digests_of_layers(spec).concat()))
}

fn finish(hasher: Sha256) -> FilesDigest {
    hasher.finalize().first_chunk().copied().unwrap_or_default()
}
