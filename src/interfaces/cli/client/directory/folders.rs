//! A directory as its top level and the folders of its teams, each of which can be read and applied without the others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use ampora_api_types::apply::{ApplyRequest, ApplyScope};
use serde_json::{Value, json};

use super::layout::{ADMIN_FOLDERS, CONFIGURATIONS, GROUPS, Layout, TEAMS};
use super::reading::{DirectoryContent, no_files};
use super::secret_files::SecretFiles;
use crate::CliError;
use crate::client::error::ClientError;

const EMPTY_FOLDER: &str = "the folder is empty, as after a failed checkout; to delete its objects, remove it or add a \
                            file `.gitkeep`";

/// The content of a directory at one moment.
pub(super) struct Folders {
    /// Everything outside the folders of teams. Its request also has the options of the command.
    pub(super) top_level: DirectoryContent,
    /// The folder and the secrets of each team, if they can be read.
    pub(super) teams: BTreeMap<String, DirectoryContent>,
    /// The teams whose folders cannot be read.
    pub(super) unreadable: BTreeSet<String>,
    /// The errors of those folders, and of the files of secrets that were left out.
    pub(super) errors: Vec<String>,
    /// The paths of the folders that exist, but have no content.
    empty: Vec<String>,
}

impl Folders {
    /// Reads a directory, and the values in the directory of `secrets`.
    ///
    /// # Errors
    /// Fails only for a mistake outside the folders of teams.
    pub(super) fn read(directory: &Path, secrets: Option<&Path>) -> Result<Self, CliError> {
        let layout = Layout::read_top_level(directory)?;
        let mut secrets = secrets.map(SecretFiles::read).transpose()?.unwrap_or_default();
        let mut folders = Self {
            top_level: DirectoryContent::of_layout(layout.clone())?,
            teams: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            errors: std::mem::take(&mut secrets.errors),
            empty: empty_folders(&layout),
        };
        secrets.move_into_notifications(&mut folders.top_level.request.notifications);
        folders.top_level.request.secrets = secrets.of_team(None);
        for team in BTreeSet::from_iter(layout.team_names().chain(secrets.team_names())) {
            match layout.read_team(team).and_then(DirectoryContent::of_layout) {
                Ok(mut content) => {
                    content.request.secrets = secrets.of_team(Some(team));
                    folders.teams.insert(team.to_owned(), content);
                }
                Err(error) => {
                    folders.errors.push(format!("team {team}: {:#}", anyhow::Error::from(error)));
                    folders.unreadable.insert(team.to_owned());
                }
            }
        }
        if folders.unreadable.is_empty() && folders.contents().all(|content| content.layout.is_empty()) {
            return Err(no_files(directory).into());
        }
        Ok(folders)
    }

    /// Iterates over the top level and the folders that could be read.
    pub(super) fn contents(&self) -> impl Iterator<Item = &DirectoryContent> {
        [&self.top_level].into_iter().chain(self.teams.values())
    }

    /// Returns a value that is equal for two readings of an unchanged directory.
    pub(super) fn fingerprint(&self) -> Value {
        let requests = Vec::from_iter(self.contents().map(|content| &content.request));
        json!([requests, self.top_level.commit, self.errors, self.empty])
    }

    /// Returns the top level together with the folders of some teams.
    pub(super) fn top_level_with(&self, is_included: impl Fn(&str) -> bool) -> Result<DirectoryContent, ClientError> {
        let mut content = self.top_level.clone();
        let mut left_out = self.unreadable.clone();
        let mut used_by_others = BTreeSet::new();
        for (team, folder) in &self.teams {
            if is_included(team) {
                content.add(folder.clone())?;
            } else {
                left_out.insert(team.clone());
                used_by_others.extend(used_configurations(&folder.request));
            }
        }
        // A shared configuration can only be checked with a group that uses it, because it may be a part.
        let deferred = &used_by_others - &used_configurations(&content.request);
        content.request.configurations.retain(|key, _| !deferred.contains(name_in(key)));
        if content.request.prune {
            content.unused.extend(self.empty.iter().map(|folder| (format!("--prune in {folder}"), EMPTY_FOLDER)));
        }
        let mut scope = self.scope_without_empty_folders();
        scope.except.extend(left_out.iter().map(|team| format!("{TEAMS}/{team}")));
        content.request.scope = (!scope.except.is_empty()).then_some(scope);
        Ok(content)
    }

    /// Returns the folder of one team, with the shared configurations that its groups use.
    pub(super) fn team_alone(&self, team: &str, folder: &DirectoryContent) -> Result<DirectoryContent, ClientError> {
        let mut content = self.top_level.clone();
        let used = used_configurations(&folder.request);
        content.request = ApplyRequest {
            groups: BTreeMap::new(),
            secrets: BTreeMap::new(),
            teams: BTreeMap::new(),
            policies: BTreeMap::new(),
            role_bindings: BTreeMap::new(),
            enrollment_rules: BTreeMap::new(),
            notifications: BTreeMap::new(),
            scope: Some(ApplyScope { only: Some(format!("{TEAMS}/{team}")), ..self.scope_without_empty_folders() }),
            ..content.request
        };
        content.request.configurations.retain(|key, _| used.contains(name_in(key)));
        content.unused.clear();
        content.add(folder.clone())?;
        Ok(content)
    }

    fn scope_without_empty_folders(&self) -> ApplyScope {
        let mut listed_elsewhere = BTreeSet::new();
        for DirectoryContent { request, .. } in self.contents() {
            listed_elsewhere.extend(request.groups.keys().map(|name| format!("group/{name}")));
            listed_elsewhere.extend(request.configurations.keys().map(|name| format!("configuration/{name}")));
        }
        ApplyScope { only: None, except: self.empty.clone(), listed_elsewhere }
    }
}

/// Returns the name in `NAME` or `NAME@VERSION`.
fn name_in(key: &str) -> &str {
    key.split_once('@').map_or(key, |(name, _)| name)
}

/// Returns the names of the configurations and parts of the groups in a request.
fn used_configurations(request: &ApplyRequest) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for group in request.groups.values() {
        names.extend(group.configuration.iter().flatten().map(|assigned| assigned.name.clone()));
        names.extend(group.parts.iter().flatten().map(|part| part.name.clone()));
    }
    names
}

/// Returns the folders that exist but are empty. Git removes a folder with its last file, so these are more likely the
/// work of a submodule or a mount that has failed than of a commit.
fn empty_folders(layout: &Layout) -> Vec<String> {
    let mut paths = Vec::from_iter(ADMIN_FOLDERS.into_iter().chain([CONFIGURATIONS, GROUPS]).map(str::to_owned));
    for team in layout.team_names() {
        paths.push(format!("{TEAMS}/{team}"));
        paths.extend([CONFIGURATIONS, GROUPS].map(|folder| format!("{TEAMS}/{team}/{folder}")));
    }
    paths.retain(|path| {
        fs::read_dir(layout.directory.join(path)).is_ok_and(|entries| {
            let mut names = entries.flatten().map(|entry| entry.file_name());
            names.all(|name| name.as_encoded_bytes().starts_with(b".") && name != ".gitkeep" && name != ".keep")
        })
    });
    paths
}
