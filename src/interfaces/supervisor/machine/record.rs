//! The state that the supervisor must remember across a power cut.

use ampora_packaging::{CollectorChoice, SyntaxError};
use ampora_proto::wire::{AgentRemoteConfig, RemoteConfigStatus};

use super::content::has_same_content;

/// An offered configuration. Its file [`CollectorChoice::FILE_NAME`], if present, names the package of the collector to
/// run. The default value stands for the host's own files and collector.
pub(crate) type RemoteConfig = AgentRemoteConfig;

/// Returns the package that a configuration asks for, or `None` for the host's own collector.
pub(crate) fn choice_of(remote_config: &RemoteConfig) -> Result<Option<CollectorChoice>, SyntaxError> {
    let file = remote_config.config.as_ref().and_then(|files| files.config_map.get(CollectorChoice::FILE_NAME));
    file.map(|file| String::from_utf8_lossy(&file.body).parse()).transpose()
}

/// Returns `true` unless a configuration runs on the host's own collector.
pub(crate) fn has_package(remote_config: &RemoteConfig) -> bool {
    choice_of(remote_config) != Ok(None)
}

/// Returns the same files for the host's own collector. They have no hash, because no server has offered them.
pub(super) fn without_package(remote_config: &RemoteConfig) -> RemoteConfig {
    let mut files = remote_config.config.clone().unwrap_or_default();
    files.config_map.remove(CollectorChoice::FILE_NAME);
    // A configuration without any file would also end the pipelines of the host's files.
    files.config_map.entry(String::new()).or_default();
    RemoteConfig { config: Some(files), ..RemoteConfig::default() }
}

/// Returns a configuration that only names the package of this one.
pub(super) fn only_package(remote_config: &RemoteConfig) -> RemoteConfig {
    let mut files = remote_config.config.clone().unwrap_or_default();
    files.config_map.retain(|name, _| name == CollectorChoice::FILE_NAME);
    RemoteConfig { config: Some(files), ..RemoteConfig::default() }
}

/// The state on disk. It is replaced as a whole.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    /// The last configuration that has passed its trial.
    #[prost(message, optional, tag = 1)]
    pub(crate) working: Option<RemoteConfig>,
    /// Names the last package that has worked before the collector of `working`. The package is kept, so that going back
    /// needs no free space. Other files, which version 0.4.0 has stored here, are ignored.
    #[prost(message, optional, tag = 2)]
    pub(crate) previous: Option<RemoteConfig>,
    /// The configuration that runs instead of `working`, and has not yet been healthy for long enough to replace it.
    #[prost(message, optional, tag = 3)]
    pub(crate) trial: Option<RemoteConfig>,
    /// How often the supervisor has ended during the trial.
    #[prost(uint32, tag = 4)]
    pub(crate) interruptions: u32,
    /// The components that were failing before the trial.
    #[prost(string, repeated, tag = 5)]
    pub(crate) failing_before: Vec<String>,
    /// The error of a failed trial, until `working` runs again.
    #[prost(string, optional, tag = 6)]
    pub(crate) failure: Option<String>,
    /// The status to report for the last offer.
    #[prost(message, optional, tag = 7)]
    pub(crate) status: Option<RemoteConfigStatus>,
    /// The last configuration that has worked with the host's own collector, while `working` has a package.
    #[prost(message, optional, tag = 8)]
    pub(crate) last_without_package: Option<RemoteConfig>,
}

impl Record {
    /// Returns the configuration that should run.
    pub(crate) fn current(&self) -> RemoteConfig {
        self.trial.as_ref().or(self.working.as_ref()).cloned().unwrap_or_default()
    }

    /// Returns the current files with the previous package, and without a hash; `None` if there is no other package.
    pub(super) fn with_previous_package(&self) -> Option<RemoteConfig> {
        let current = self.current();
        let previous = self.previous.as_ref()?;
        if !has_package(previous) || choice_of(previous) == choice_of(&current) {
            return None;
        }
        let mut files = current.config?;
        files.config_map.extend(only_package(previous).config?.config_map);
        Some(RemoteConfig { config: Some(files), ..RemoteConfig::default() })
    }

    /// Returns `true` if there is a working configuration whose content differs from that of `remote_config`.
    pub(super) fn can_roll_back_from(&self, remote_config: &RemoteConfig) -> bool {
        self.working.as_ref().is_some_and(|working| !has_same_content(working, remote_config))
    }
}
