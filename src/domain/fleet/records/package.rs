//! Packages: collector binaries that Ampora distributes. Covers the uploaded packages, the package that a revision
//! names, and the download state on each host.
//!
//! The files themselves never enter the Raft log. See `docs/adr/2026-12-30-upgrades.md`.

use std::sync::Arc;

use ampora_ids::RevisionSpecId;
use ampora_packaging::{CollectorChoice, Digest, PLATFORM_ATTRIBUTE, PackageId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{AgentRecord, ClassifiedError, ErrorClass, HashKey, LayerSource, RevisionSpecRef, Rollout};

/// One version of a collector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    /// The package as `NAME@VERSION`.
    pub id: Arc<str>,
    /// One file for each platform, sorted by platform. At most [`Self::FILES_MAX`].
    pub files: Vec<PackageFile>,
}

/// The facts about the file of a package for one platform.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageFile {
    pub platform: Arc<str>,
    /// The name under which the file is downloaded.
    pub name: Arc<str>,
    /// The SHA-256 of the file.
    pub sha256: [u8; 32],
    /// The size in bytes.
    pub size: u64,
    /// One [`Signature`](ampora_packaging::Signature) for each key, the oldest first. At most
    /// [`Package::SIGNATURES_MAX`].
    pub signatures: Vec<Arc<str>>,
    /// Wall time of the first upload.
    pub added_at: WallTime,
    /// The actor that made the first upload.
    pub added_by: Arc<str>,
}

impl Package {
    /// The maximum number of packages.
    pub const MAX: usize = 256;
    /// The maximum number of files of a package.
    pub const FILES_MAX: usize = 8;
    /// The maximum number of signatures of a file. A further one replaces the oldest.
    pub const SIGNATURES_MAX: usize = 4;

    /// Returns the package as a revision names it.
    pub fn to_collector(&self) -> Option<Collector> {
        let files = self.files.iter().map(|file| (Arc::clone(&file.platform), Digest(file.sha256)));
        Some(Collector::new(self.id.parse().ok()?, files))
    }
}

/// The collector of a revision: a package with the files that it had when the revision was made. A file that is
/// uploaded later reaches hosts only through a new rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Collector {
    pub package: PackageId,
    /// Its files, sorted by platform.
    pub files: Vec<CollectorFile>,
}

/// One file of a [`Collector`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectorFile {
    pub platform: Arc<str>,
    /// The SHA-256 of the file.
    pub sha256: Digest,
    /// The [hash](PackageId::hash) under which hosts know the package with this file.
    pub hash: Digest,
}

impl Collector {
    fn new(package: PackageId, files: impl IntoIterator<Item = (Arc<str>, Digest)>) -> Self {
        let file = |(platform, sha256)| CollectorFile { platform, sha256, hash: package.hash(sha256) };
        Self { files: files.into_iter().map(file).collect(), package }
    }
}

/// The stored form is `NAME@VERSION PLATFORM=SHA256 …`.
impl From<Collector> for String {
    fn from(Collector { package, files }: Collector) -> Self {
        files.iter().fold(package.to_string(), |text, file| format!("{text} {}={}", file.platform, file.sha256))
    }
}

impl TryFrom<String> for Collector {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut words = text.split(' ');
        let package = words.next().and_then(|word| word.parse().ok());
        let file = |word: &str| word.split_once('=').and_then(|(name, hash)| Some((name.into(), hash.parse().ok()?)));
        let read = package.zip(words.map(file).collect::<Option<Vec<_>>>());
        read.map(|(package, files)| Self::new(package, files)).ok_or("the collector of a revision cannot be read")
    }
}

/// A summary of an agent's package statuses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentPackages {
    /// The hash of the offered packages, as reported by the agent.
    pub offered_hash: Vec<u8>,
    /// The number of installed packages.
    pub installed: u32,
    /// The number of packages that are being installed.
    pub pending: u32,
    /// The number of packages that failed.
    pub failed: u32,
    /// The states of up to [`Self::STATES_MAX`] packages, by their hashes.
    pub states: Vec<([u8; 32], PackageState)>,
}

impl AgentPackages {
    /// The maximum number of states. A host is offered four packages at most, and keeps two more by itself.
    pub const STATES_MAX: usize = 6;
    /// The maximum total size of the errors in the states.
    pub const ERROR_BYTES_MAX: usize = 384;

    pub(crate) fn is_within_limits(&self) -> bool {
        let errors = self.states.iter().map(|(_, state)| state.error().map_or(0, |error| error.text.len()));
        self.states.len() <= Self::STATES_MAX && errors.sum::<usize>() <= Self::ERROR_BYTES_MAX
    }
}

/// The state of a package on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PackageState {
    /// The host has fetched this percentage of the file.
    Downloading(u8),
    /// The host has verified the package, and can switch to it.
    Stored,
    /// The host has given up with this redacted error, until it is offered the package again.
    Failed { error: Arc<str>, error_class: ErrorClass },
}

impl PackageState {
    /// Creates the state of a failed package, and classifies its error.
    pub fn failed(error: impl Into<Arc<str>>) -> Self {
        let error: Arc<str> = error.into();
        let error_class = ErrorClass::of(&error);
        Self::Failed { error, error_class }
    }

    /// Returns the error with which the host has given up.
    pub fn error(&self) -> Option<ClassifiedError<'_>> {
        let Self::Failed { error, error_class } = self else { return None };
        Some(ClassifiedError { text: error, class: *error_class })
    }
}

impl RevisionSpecRef {
    /// Returns the collector that hosts are given; `None` if they run their own.
    pub fn collector(&self) -> Option<&Arc<Collector>> {
        self.recipe.as_ref()?.base.collector.as_ref()
    }

    /// Returns `true` if this revision may fail for the same reason as `failed`, because it has the same files.
    ///
    /// If `failed` had the files of the `running` revision and changed only the collector, the collector is to blame.
    /// This revision must then have that collector too.
    pub fn may_fail_like(&self, failed: &Self, running: Option<&Self>) -> bool {
        let is_collector_to_blame =
            running.is_some_and(|spec| spec.has_files_of(failed) && spec.collector() != failed.collector());
        self.has_files_of(failed) && (!is_collector_to_blame || self.collector() == failed.collector())
    }

    /// Returns the revision that has the same files, with this collector. `key` is that of the cluster.
    #[must_use]
    pub fn with_collector(self, collector: Option<Arc<Collector>>, key: HashKey) -> Self {
        if self.collector() == collector.as_ref() {
            return self;
        }
        let base = LayerSource { collector, ..self.base().into_owned() };
        let parts = self.parts().to_vec();
        self.with_files_and_parts(base, parts, key)
    }
}

impl Rollout {
    /// Returns `true` if the new revision has another collector than the one that it replaces.
    pub fn changes_collector(&self) -> bool {
        self.from.as_ref().and_then(RevisionSpecRef::collector) != self.to.collector()
    }

    /// Returns `true` if the rollout brings a package, and so succeeds only once a host runs it.
    pub fn is_upgrade(&self) -> bool {
        self.to.collector().is_some() && (self.changes_collector() || self.continues_upgrade) && !self.is_group_rollback
    }
}

impl AgentRecord {
    /// Returns the agent's platform if it takes collectors from Ampora. Other agents would install packages in ways
    /// that cannot be rolled back. Labels that operators set have no influence on this.
    pub fn package_platform(&self) -> Option<&str> {
        // The bit is OpAMP's capability `AcceptsPackages`.
        let label = (self.capabilities & 0x8 != 0).then(|| self.description.label(PLATFORM_ATTRIBUTE))??;
        label.scalar.then_some(label.value)
    }

    /// Returns the collector binary with which the agent runs a revision; `None` if it runs its own collector, or if
    /// the package has no file for its platform.
    pub fn package_in<'a>(&self, spec: &'a RevisionSpecRef) -> Option<&'a CollectorFile> {
        let collector = spec.collector()?;
        let platform = self.package_platform()?;
        collector.files.iter().find(|file| *file.platform == *platform)
    }

    /// Returns the content of the extra file in the agent's offer, which tells its supervisor which package to run.
    pub fn choice_in(&self, spec: &RevisionSpecRef) -> Option<CollectorChoice> {
        Some(CollectorChoice { file: self.package_in(spec)?.sha256, package: spec.collector()?.package.clone() })
    }

    /// Returns a short hash of the collector binary with which the agent runs a revision; zeros if it runs its own
    /// collector.
    pub fn collector_tag(&self, spec: &RevisionSpecRef) -> [u8; 4] {
        self.package_in(spec).and_then(|file| file.hash.0.first_chunk().copied()).unwrap_or_default()
    }

    /// Returns `true` if the agent should get the collector of a revision, but the package has no file for the agent's
    /// platform.
    pub fn lacks_file_in(&self, spec: &RevisionSpecRef) -> bool {
        spec.collector().is_some() && self.package_platform().is_some() && self.package_in(spec).is_none()
    }

    /// Returns what the agent has last reported about a file.
    pub fn package_state(&self, file: &CollectorFile) -> Option<&PackageState> {
        self.profile.packages.as_ref()?.states.iter().find(|(hash, _)| *hash == file.hash.0).map(|(_, state)| state)
    }

    /// Returns the file that the agent must download before it can switch to a revision.
    pub fn missing_package<'a>(&self, spec: &'a RevisionSpecRef) -> Option<&'a CollectorFile> {
        self.package_in(spec).filter(|file| self.package_state(file) != Some(&PackageState::Stored))
    }

    /// Returns the error with which the agent has failed to store the collector of a revision.
    pub fn download_error(&self, spec: &RevisionSpecRef) -> Option<ClassifiedError<'_>> {
        self.package_state(self.package_in(spec)?)?.error()
    }

    /// Iterates over the revision that the agent was given last, and its rollback target.
    pub fn own_specs(&self) -> impl Iterator<Item = RevisionSpecId> {
        self.rollout_history.spec.into_iter().chain(self.attempt().and_then(|attempt| attempt.rollback_target))
    }
}
