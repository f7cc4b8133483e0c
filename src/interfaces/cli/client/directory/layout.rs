//! Maps the paths below a directory to the objects that they define.
//!
//! A file with an unexpected name is an error. If it were skipped, a typo in a file name would make `--prune` delete
//! the configuration or group that the file defines.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use ampora_proto::config::FILES_MAX;

use super::{content_types, invalid};
use crate::client::args;
use crate::client::error::ClientError;
use crate::client::input::read_error;

pub(super) const CONFIGURATIONS: &str = "configurations";
pub(super) const GROUPS: &str = "groups";
pub(super) const POLICIES: &str = "policies";
/// The folder with a file for each team, and with a folder for its configurations and groups.
pub(super) const TEAMS: &str = "teams";
pub(super) const ROLE_BINDINGS: &str = "role-bindings";
pub(super) const ENROLLMENT_RULES: &str = "enrollment-rules";
pub(super) const NOTIFICATIONS: &str = "notifications";
/// The folders of the objects that only an administrator can change.
pub(super) const ADMIN_FOLDERS: [&str; 5] = [POLICIES, TEAMS, ROLE_BINDINGS, ENROLLMENT_RULES, NOTIFICATIONS];

/// In a configuration's folder, the file with this stem (such as `_.yaml`) is sent to agents as an unnamed file.
pub(super) const UNNAMED_STEM: &str = "_";
/// The extensions under which an unnamed file may be stored on disk.
pub(super) const EXTENSIONS: [&str; 5] = ["yaml", "yml", "json", "txt", "bin"];
const GROUP_EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Maximum number of files and folders in one configuration. The limit also stops symlink loops.
const ENTRIES_MAX: usize = 4 * FILES_MAX;

/// Paths, keyed by the name of the configuration, group or file.
pub(super) type Paths = BTreeMap<String, PathBuf>;

/// The files found in a directory.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) directory: PathBuf,
    /// The places that have been read: the directory itself, folders of teams, or both.
    bases: Vec<PathBuf>,
    /// The files in each of the [`ADMIN_FOLDERS`].
    pub(super) objects: BTreeMap<&'static str, Paths>,
    /// The folders of teams.
    teams: Paths,
    /// The newest versions by `NAME`, and the versions that groups pin by `NAME@VERSION`.
    pub(super) configurations: BTreeMap<String, ConfigurationPaths>,
    pub(super) groups: Paths,
    /// The list of content types, if there is one.
    pub(super) content_types: Option<PathBuf>,
}

/// The paths of one configuration.
#[derive(Clone, Debug)]
pub(super) struct ConfigurationPaths {
    /// The configuration's folder, or its only file if it has no folder.
    pub(super) path: PathBuf,
    /// Its files, keyed by the name that is sent to agents. The key of an unnamed file is empty.
    pub(super) files: Paths,
}

impl Layout {
    /// Finds the files below `directory`, without reading their content.
    pub(super) fn read(directory: &Path) -> Result<Layout, ClientError> {
        let top_level = Self::read_top_level(directory)?;
        let mut layout = top_level.clone();
        for team in top_level.team_names() {
            layout.add(&top_level.read_team(team)?)?;
        }
        Ok(layout)
    }

    /// Like [`Self::read`], without the files in the folders of teams.
    pub(super) fn read_top_level(directory: &Path) -> Result<Layout, ClientError> {
        let root = directory.canonicalize().map_err(read_error(directory))?;
        if !root.is_dir() {
            return Err(invalid(directory, "this is a file: name the directory that has the folder `groups`"));
        }
        let mut objects = BTreeMap::new();
        let mut teams = Paths::new();
        for folder in ADMIN_FOLDERS {
            let found = list_objects(&root, &directory.join(folder), &GROUP_EXTENSIONS)?.into_iter();
            let (folders, files): (Vec<_>, _) = found.partition(|(_, path)| folder == TEAMS && path.is_dir());
            teams.extend(folders);
            objects.insert(folder, collect_unique(files)?);
        }
        objects.values().try_for_each(check_files)?;
        for (name, path) in &teams {
            args::parse_name(name).map_err(|error| invalid(path, error))?;
        }
        let content_types =
            Some(directory.join(content_types::FILE_NAME)).filter(|path| path.symlink_metadata().is_ok());
        if let Some(path) = &content_types {
            check_inside(&root, path)?;
        }
        let configurations = configurations_in(&root, directory)?;
        let groups = groups_in(&root, directory)?;
        let bases = vec![directory.to_owned()];
        Ok(Layout { directory: directory.to_owned(), bases, objects, teams, configurations, groups, content_types })
    }

    /// Finds the files in the folder of one team. The folder need not exist.
    pub(super) fn read_team(&self, team: &str) -> Result<Layout, ClientError> {
        let root = self.directory.canonicalize().map_err(read_error(&self.directory))?;
        let base = self.directory.join(TEAMS).join(team);
        let layout = Layout {
            objects: ADMIN_FOLDERS.map(|folder| (folder, Paths::new())).into(),
            configurations: configurations_in(&root, &base)?,
            groups: groups_in(&root, &base)?,
            bases: vec![base],
            ..self.clone()
        };
        let others = self.teams.iter().filter(|(name, _)| *name != team);
        let others = Vec::from_iter(others.filter_map(|(_, folder)| folder.canonicalize().ok()));
        for path in layout.configuration_files().chain(layout.groups.values()) {
            let target = path.canonicalize().map_err(read_error(path))?;
            if others.iter().any(|folder| target.starts_with(folder)) {
                return Err(invalid(path, "the link leads into the folder of another team"));
            }
        }
        Ok(layout)
    }

    /// Adds the files of a team. Fails without a change if a name would occur twice.
    pub(super) fn add(&mut self, team: &Layout) -> Result<(), ClientError> {
        let configurations = self.configurations.iter().chain(&team.configurations);
        collect_unique(configurations.map(|(name, paths)| (name.clone(), paths.path.clone())).collect())?;
        self.groups = collect_unique(self.groups.clone().into_iter().chain(team.groups.clone()).collect())?;
        self.configurations.extend(team.configurations.clone());
        self.bases.extend(team.bases.clone());
        Ok(())
    }

    /// Iterates over the teams that have a folder.
    pub(super) fn team_names(&self) -> impl Iterator<Item = &str> {
        self.teams.keys().map(String::as_str)
    }

    /// Returns `true` if no file defines an object.
    pub(super) fn is_empty(&self) -> bool {
        self.files().all(|path| Some(path) == self.content_types.as_ref())
    }

    /// Returns `true` if a path is at the top level or in a team's folder, and that place has been read.
    pub(super) fn covers(&self, path: &Path) -> bool {
        self.bases.contains(self.teams.values().find(|folder| path.starts_with(folder)).unwrap_or(&self.directory))
    }

    /// Returns the team in whose folder a path is.
    pub(super) fn team_of(&self, path: &Path) -> Option<Arc<str>> {
        self.teams.iter().find(|(_, folder)| path.starts_with(folder)).map(|(name, _)| name.as_str().into())
    }

    /// Returns the entries that `apply` ignores although they look like definitions: YAML and JSON files, and folders
    /// that contain such files.
    pub(super) fn ignored_definitions(&self) -> Vec<PathBuf> {
        let own = [&ADMIN_FOLDERS[..], &[content_types::FILE_NAME]].concat();
        let known_in = |base: &PathBuf| if *base == self.directory { &own[..] } else { &[] };
        self.bases.iter().flat_map(|base| ignored_definitions(base, known_in(base))).collect()
    }

    /// Returns the paths of the files of all configurations.
    pub(super) fn configuration_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.configurations.values().flat_map(|paths| paths.files.values())
    }

    /// Returns the paths of all files.
    pub(super) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        self.configuration_files()
            .chain(self.groups.values())
            .chain(self.objects.values().flat_map(Paths::values))
            .chain(&self.content_types)
    }
}

/// Lists the folder `configurations` below `base`.
fn configurations_in(root: &Path, base: &Path) -> Result<BTreeMap<String, ConfigurationPaths>, ClientError> {
    let mut configurations = BTreeMap::new();
    for (name, path) in collect_unique(list_objects(root, &base.join(CONFIGURATIONS), &EXTENSIONS)?)? {
        args::parse_version_name(&name).map_err(|error| invalid(&path, error))?;
        let files = if path.is_dir() {
            list_files_recursively(root, &path)?
        } else {
            Paths::from([(String::new(), path.clone())])
        };
        // Git does not track folders, so an empty folder may stay behind.
        if !files.is_empty() {
            configurations.insert(name, ConfigurationPaths { path, files });
        }
    }
    Ok(configurations)
}

/// Lists the folder `groups` below `base`.
fn groups_in(root: &Path, base: &Path) -> Result<Paths, ClientError> {
    let groups = collect_unique(list_objects(root, &base.join(GROUPS), &GROUP_EXTENSIONS)?)?;
    check_files(&groups).map(|()| groups)
}

/// Checks that each object is a single file, and has a valid name.
fn check_files(objects: &Paths) -> Result<(), ClientError> {
    for (name, path) in objects {
        if path.is_dir() {
            return Err(invalid(path, "only a configuration can be a folder: move its files one level up"));
        }
        args::parse_name(name).map_err(|error| invalid(path, error))?;
    }
    Ok(())
}

/// Returns the definitions in `directory`, apart from its configurations, its groups and the entries `known`.
fn ignored_definitions(directory: &Path, known: &[&str]) -> Vec<PathBuf> {
    let visible = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten().take(ENTRIES_MAX);
        let named = entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
        named.filter(|(name, _)| !name.starts_with('.')).collect::<Paths>()
    };
    let is_definition = |name: &String| stem(name, &GROUP_EXTENSIONS).is_some();
    let mut entries = visible(directory);
    entries.retain(|name, path| {
        ![CONFIGURATIONS, GROUPS].iter().chain(known).any(|expected| expected == name)
            && (is_definition(name) || visible(path).keys().any(is_definition))
    });
    entries.into_values().collect()
}

/// Returns `true` if a file exported under this name keeps the name when it is read back.
pub(super) fn is_exportable_name(name: &str) -> bool {
    let is_plain = |part: &str| !part.is_empty() && !part.starts_with('.') && !part.contains(char::is_control);
    name.split('/').all(is_plain) && stem(name, &EXTENSIONS) != Some(UNNAMED_STEM) && !is_note_or_backup(name)
}

/// Returns `true` for Markdown notes, backup files and leftovers of merges.
fn is_note_or_backup(name: &str) -> bool {
    name.ends_with('~') || stem(name, &["bak", "md", "orig", "rej"]).is_some()
}

/// Returns `name` without its extension, or `None` if the extension is not one of `extensions`.
fn stem<'a>(name: &'a str, extensions: &[&str]) -> Option<&'a str> {
    let (stem, extension) = name.rsplit_once('.')?;
    extensions.contains(&extension).then_some(stem)
}

/// Lists the files of a folder that holds only policies, by name.
pub(super) fn policies_in(folder: &Path) -> Result<Paths, ClientError> {
    collect_unique(list_objects(&folder.canonicalize().map_err(read_error(folder))?, folder, &GROUP_EXTENSIONS)?)
}

/// Lists the objects in `folder` with their names.
fn list_objects(root: &Path, folder: &Path, extensions: &[&str]) -> Result<Vec<(String, PathBuf)>, ClientError> {
    if folder.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return Ok(Vec::new());
    }
    let mut paths = Vec::new();
    for (name, path) in list_entries(root, folder)? {
        if path.is_dir() {
            paths.push((name, path));
        } else if let Some(stem) = stem(&name, extensions) {
            paths.push((stem.to_owned(), path));
        } else if stem(&name, &["md"]).is_none() {
            return Err(invalid(&path, format!("expected one of the extensions {}", extensions.join(", "))));
        }
    }
    Ok(paths)
}

/// Lists the files of a configuration by their path relative to its folder.
fn list_files_recursively(root: &Path, folder: &Path) -> Result<Paths, ClientError> {
    let mut pending = Vec::from_iter(list_entries(root, folder)?);
    let mut files = Vec::new();
    for _ in 0..=ENTRIES_MAX {
        let Some((name, path)) = pending.pop() else {
            return collect_unique(files);
        };
        if path.is_dir() {
            let children = list_entries(root, &path)?.into_iter();
            pending.extend(children.map(|(child, path)| (format!("{name}/{child}"), path)));
        } else if is_note_or_backup(&name) {
            return Err(invalid(&path, "this backup or note would be sent to agents: move it elsewhere"));
        } else if stem(&name, &EXTENSIONS) == Some(UNNAMED_STEM) {
            files.push((String::new(), path));
        } else {
            files.push((name, path));
        }
    }
    Err(invalid(folder, format!("more than {ENTRIES_MAX} files and folders")))
}

/// Collects named paths into a map, and fails if a name occurs twice. Names that differ only in case count as equal,
/// because they would collide on macOS or Windows.
pub(super) fn collect_unique(paths: Vec<(String, PathBuf)>) -> Result<Paths, ClientError> {
    let mut by_lowercase = BTreeMap::new();
    for (name, path) in &paths {
        if let Some((other_name, other)) = by_lowercase.insert(name.to_lowercase(), (name, path)) {
            let other = other.display();
            let message = if name == other_name {
                format!("{name:?} is also defined by {other}")
            } else {
                format!("the name differs only in case from {other}")
            };
            return Err(invalid(path, message));
        }
    }
    Ok(paths.into_iter().collect())
}

/// Lists a folder without its hidden entries.
fn list_entries(root: &Path, folder: &Path) -> Result<Paths, ClientError> {
    check_inside(root, folder)?;
    let mut paths = Paths::new();
    for entry in fs::read_dir(folder).map_err(read_error(folder))? {
        let entry = entry.map_err(read_error(folder))?;
        let path = entry.path();
        let name = entry.file_name().into_string().map_err(|_| invalid(&path, "the name is not UTF-8"))?;
        if !name.starts_with('.') {
            check_inside(root, &path)?;
            paths.insert(name, path);
        }
    }
    Ok(paths)
}

/// Fails unless `path` resolves to a regular file or a folder inside `root`. A symlink that leads outside could make a
/// CI job upload or overwrite other files on its host.
fn check_inside(root: &Path, path: &Path) -> Result<(), ClientError> {
    let target = path.canonicalize().map_err(read_error(path))?;
    // Treat `.git` as outside of `root`, because it may contain credentials.
    if !target.strip_prefix(root).is_ok_and(|inside| !inside.starts_with(".git")) {
        return Err(invalid(path, "the link leads out of the directory"));
    }
    if !target.is_dir() && !target.is_file() {
        return Err(invalid(path, "not a regular file"));
    }
    Ok(())
}
