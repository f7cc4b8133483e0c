//! `ampora export`: writes all groups, the versions that they pin, and the newest version of each configuration to a
//! directory for `ampora apply`. Groups and configurations of teams other than the caller's go to `teams/NAME/`. For an
//! administrator, the export also has policies, teams, role bindings, enrollment rules and notifications.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ampora_api_types::configurations::{FileWithBody, LIST_CONFIGURATIONS, SHOW_VERSION, VersionQuery};
use ampora_api_types::groups::{Group, LIST_GROUPS};
use ampora_api_types::session::SHOW_SESSION;
use ampora_api_types::tokens::Role;
use ampora_collector::secrets::plain_secret_variables;
use ampora_proto::config::UNNAMED_FILE;
use ampora_redact::Certainty;
use ampora_text::counted;
use serde::Serialize;
use serde_json::{Value, json};

use super::content_types::{self, ContentTypes};
use super::group_file::GroupFile;
use super::layout::{self, CONFIGURATIONS, EXTENSIONS, GROUPS, Layout, TEAMS, UNNAMED_STEM};
use super::{error_at, invalid, objects, parse_directory};
use crate::CliError;
use crate::args::ConnectionArgs;
use crate::client::configs::{file_bytes, raw_files, upload};
use crate::client::error::ClientError;
use crate::client::output::{Renderers, print_note};
use crate::client::{CommandContext, args};

const SECRET_ADVICE: &str = "before you commit it, use `ampora secrets put NAME` and ${ampora:secret.NAME} instead";

/// Arguments of `export`.
#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    /// Directory; created if it does not exist
    #[arg(value_name = "DIR", value_parser = parse_directory)]
    directory: PathBuf,
    /// Replace files that differ, and remove those of objects that no longer exist
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub connection: ConnectionArgs,
}

/// The result of an export.
#[derive(Debug, Default, Serialize)]
struct ExportResult {
    written: Vec<String>,
    removed: Vec<String>,
    configurations: usize,
    groups: usize,
}

const RESULT: Renderers<ExportResult> = Renderers {
    text: |result, _| {
        format!(
            "exported {} and {}: {} written, {} removed\n",
            counted(result.configurations, "configuration", "configurations"),
            counted(result.groups, "group", "groups"),
            counted(result.written.len(), "file", "files"),
            result.removed.len(),
        )
    },
    names: |result| result.written.clone(),
};

/// The existing and the desired files of the target directory.
struct Export<'a> {
    directory: &'a Path,
    existing: Layout,
    /// The content that each file should have after the export.
    desired: BTreeMap<PathBuf, Vec<u8>>,
    /// The content types that the extensions of those files do not imply.
    content_types: ContentTypes,
    /// The versions that the files of groups pin, as the name of the configuration and a number.
    pinned: BTreeSet<(String, u32)>,
    /// The team whose objects are at the top of the directory.
    own_team: Option<Arc<str>>,
}

pub(in crate::client) async fn run(context: &CommandContext, args: ExportArgs) -> Result<(), CliError> {
    let client = &context.client;
    let session = client.call(SHOW_SESSION.call()).await?.body;
    let mut groups = client.list(LIST_GROUPS.call(), None).await?.body.items;
    let mut configurations = client.list(LIST_CONFIGURATIONS.call(), None).await?.body.items;
    // A caller with a team also sees objects without a team, but cannot change them. Leave them out.
    groups.retain(|group| session.team.is_none() || group.team == session.team);
    configurations.retain(|configuration| session.team.is_none() || configuration.team == session.team);
    let directory = &*args.directory;
    fs::create_dir_all(directory).map_err(write_error(directory))?;
    let mut export = Export {
        directory,
        existing: Layout::read(directory)?,
        desired: BTreeMap::new(),
        content_types: ContentTypes::new(),
        pinned: BTreeSet::new(),
        own_team: session.team.clone(),
    };
    let mut newest_versions = BTreeMap::new();
    let mut teams = BTreeMap::new();
    let raw = VersionQuery { raw: Some(true), hash: None };
    for configuration in configurations {
        let name = export.validated_name(&configuration.name)?;
        let version = client.call(SHOW_VERSION.at([&name, "newest"]).query(&raw)).await?.body;
        export.add_configuration(&name, configuration.team.as_ref(), &version.files)?;
        teams.insert(name.clone(), configuration.team);
        newest_versions.insert(name, version.version);
    }
    for group in &groups {
        let path = export.add_group(group, &newest_versions)?;
        for name in secret_variables(context, group).await? {
            warn(&path, &format!("the variable {name} seems to be a secret: {SECRET_ADVICE}"));
        }
    }
    for (name, number) in
        std::mem::take(&mut export.pinned).into_iter().filter(|pinned| newest_versions.contains_key(&pinned.0))
    {
        let version = client.call(SHOW_VERSION.at([&name, &number.to_string()]).query(&raw)).await?.body;
        export.add_configuration(&format!("{name}@{number}"), teams[&name].as_ref(), &version.files)?;
    }
    export.add_content_types()?;
    if session.role == Role::Admin {
        for objects::ObjectFile { folder, name, content: object } in
            objects::fetch(client, session.team.as_ref()).await?
        {
            export.add_object(folder, &name, object)?;
        }
    } else {
        // The caller cannot tell whether these files are outdated.
        export.existing.objects.clear();
    }
    let result =
        ExportResult { configurations: newest_versions.len(), groups: groups.len(), ..export.write(args.force)? };
    context.show(&result.into(), RESULT)
}

/// Returns the names of the group's variables that hold secrets for its version or for one of its parts.
async fn secret_variables(context: &CommandContext, group: &Group) -> Result<BTreeSet<Arc<str>>, ClientError> {
    if group.variables.is_empty() {
        return Ok(BTreeSet::new());
    }
    let own = group.configuration.iter().map(|assigned| (&*assigned.name, assigned.version));
    let parts = group.parts.iter().filter_map(|part| Some((part.name.as_str(), part.version?)));
    let versions: BTreeSet<_> = own.chain(parts).collect();
    // Fetch the files without redaction, which would hide the reference in `password: a${ampora:b}`.
    let mut names = BTreeSet::new();
    for (name, number) in versions {
        names.extend(plain_secret_variables(&raw_files(&context.client, name, number).await?, &group.variables));
    }
    Ok(names)
}

impl Export<'_> {
    /// Returns the name of a configuration or group, after checking that it is safe to use in a path.
    fn validated_name(&self, name: &str) -> Result<String, ClientError> {
        args::parse_name(name).map_err(|error| invalid(self.directory, error))
    }

    /// Returns the folder with the configurations and groups of a team.
    fn team_folder(&self, team: Option<&Arc<str>>) -> Result<PathBuf, ClientError> {
        Ok(match team {
            Some(name) if team != self.own_team.as_ref() => self.directory.join(TEAMS).join(self.validated_name(name)?),
            _ => self.directory.to_owned(),
        })
    }

    /// Adds the file of a policy, team or other object that only administrators manage. If the object is unchanged, its
    /// file keeps its comments and layout.
    fn add_object(&mut self, folder: &'static str, name: &str, object: Value) -> Result<(), ClientError> {
        let name = self.validated_name(name)?;
        let existing = self.existing.objects.get(folder).and_then(|paths| paths.get(&name));
        let path = existing.cloned().unwrap_or_else(|| self.directory.join(folder).join(format!("{name}.yaml")));
        let old = existing.and_then(|path| objects::read(folder, path));
        let object = objects::with_credentials(folder, &name, object, old.as_ref());
        let bytes = if old.as_ref() == Some(&object) { upload::read(&path)? } else { encode(&path, &object)? };
        self.desired.insert(path, bytes);
        Ok(())
    }

    /// Adds the files of a configuration's version to the desired files.
    fn add_configuration(
        &mut self,
        name: &str,
        team: Option<&Arc<str>>,
        files: &[FileWithBody],
    ) -> Result<(), ClientError> {
        let folder = self.team_folder(team)?.join(CONFIGURATIONS).join(name);
        if files.is_empty() {
            return Err(invalid(&folder, "a version without files cannot be exported"));
        }
        let old_unnamed_path = self.existing.configurations.get(name).and_then(|paths| paths.files.get(UNNAMED_FILE));
        let mut paths = Vec::new();
        for file in files {
            let file_name = file.name.as_str();
            let bytes = file_bytes(file);
            let implies_type = |path: &Path| file.content_type == upload::content_type(file_name, path, &bytes);
            let path = if file_name.is_empty() {
                let stem = if files.len() == 1 { folder.clone() } else { folder.join(UNNAMED_STEM) };
                let choices = EXTENSIONS.map(|extension| stem.with_added_extension(extension));
                let existing = old_unnamed_path.filter(|path| choices.contains(path));
                // Choose an extension that implies the content type, and prefer that of the existing file.
                let matching = existing.into_iter().chain(&choices).find(|path| implies_type(path));
                matching.unwrap_or(&choices[0]).clone()
            } else if layout::is_exportable_name(file_name) {
                folder.join(file_name)
            } else {
                return Err(invalid(&folder, format!("{file_name:?} cannot be the name of a file")));
            };
            if !implies_type(&path) {
                let listed = content_types::relative(self.directory, &path);
                self.content_types.insert(listed.to_owned(), file.content_type.clone());
            }
            paths.push((file_name.to_owned(), path.clone()));
            self.desired.insert(path, bytes);
        }
        // Fail if two file names collide.
        layout::collect_unique(paths).map(drop)
    }

    /// Adds a group's file to the desired files, and returns its path. `newest_versions` has the newest version number
    /// of each configuration.
    fn add_group(&mut self, group: &Group, newest_versions: &BTreeMap<String, u32>) -> Result<PathBuf, ClientError> {
        let name = self.validated_name(&group.name)?;
        let folder = self.team_folder(group.team.as_ref())?.join(GROUPS);
        let existing = self.existing.groups.get(&name).filter(|path| path.starts_with(&folder));
        let path = existing.cloned().unwrap_or_else(|| folder.join(format!("{name}.yaml")));
        let old_file = existing.and_then(|path| GroupFile::read(path).ok());
        let file = GroupFile::of(group, old_file.as_ref(), |name, number| newest_versions.get(name) == Some(&number));
        for (name, number) in file.pinned() {
            self.pinned.insert((self.validated_name(name)?, number));
        }
        let bytes = if old_file.as_ref() == Some(&file) {
            // The group is unchanged, so keep the file's comments and layout.
            upload::read(&path)?
        } else {
            encode(&path, &file)?
        };
        self.desired.insert(path.clone(), bytes);
        Ok(path)
    }

    /// Adds the list of content types to the desired files, if any file needs an entry.
    fn add_content_types(&mut self) -> Result<(), ClientError> {
        let path = self.directory.join(content_types::FILE_NAME);
        let old_types = content_types::read(self.directory, &self.existing);
        if self.existing.content_types.is_some() && old_types.is_ok_and(|old| old == self.content_types) {
            // The types are unchanged, so keep the file's comments and layout.
            self.desired.insert(path.clone(), upload::read(&path)?);
        } else if !self.content_types.is_empty() {
            let text = yaml_serde::to_string(&self.content_types).map_err(|error| invalid(&path, error))?;
            self.desired.insert(path, text.into_bytes());
        }
        Ok(())
    }

    /// Fails if an existing file is reached through a symlink. Two configurations or groups could then share the file,
    /// and writing one would overwrite the other.
    fn reject_symlinks(&self) -> Result<(), ClientError> {
        let mut paths =
            self.existing.files().flat_map(|path| path.ancestors().take_while(|part| *part != self.directory));
        match paths.find(|path| path.is_symlink()) {
            Some(link) => Err(invalid(link, "a directory with links cannot be updated: export to a new one")),
            None => Ok(()),
        }
    }

    /// Writes the changed files and removes the obsolete ones. Without `force`, fails if an existing file would change.
    fn write(mut self, force: bool) -> Result<ExportResult, ClientError> {
        let obsolete: Vec<_> = self.existing.files().filter(|path| !self.desired.contains_key(*path)).collect();
        // Skip the files that already have the desired content.
        self.desired.retain(|path, bytes| !upload::read(path).is_ok_and(|old| old == *bytes));
        let outdated = self.existing.files().find(|path| self.desired.contains_key(*path));
        if !force && let Some(path) = outdated.or(obsolete.first().copied()) {
            return Err(invalid(path, "differs from the cluster: --force replaces or removes it"));
        }
        if !obsolete.is_empty() || !self.desired.is_empty() {
            self.reject_symlinks()?;
        }
        for path in &obsolete {
            fs::remove_file(path).map_err(write_error(path))?;
            for folder in path.ancestors().skip(1).take_while(|folder| *folder != self.directory) {
                // This fails unless the folder has become empty.
                drop(fs::remove_dir(folder));
            }
        }
        for (path, bytes) in &self.desired {
            replace_file(path, bytes).map_err(write_error(path))?;
            if !ampora_redact::secrets(&String::from_utf8_lossy(bytes), Certainty::Likely).is_empty() {
                warn(path, &format!("seems to contain a secret: {SECRET_ADVICE}"));
            }
        }
        let text = |path: &PathBuf| path.display().to_string();
        let written: Vec<_> = self.desired.keys().map(text).collect();
        let removed: Vec<_> = obsolete.into_iter().map(text).collect();
        Ok(ExportResult { written, removed, ..ExportResult::default() })
    }
}

/// Writes an object in the format that its path implies.
fn encode(path: &Path, object: &impl Serialize) -> Result<Vec<u8>, ClientError> {
    if path.extension().is_some_and(|extension| extension == "json") {
        return Ok(format!("{:#}\n", json!(object)).into_bytes());
    }
    Ok(yaml_serde::to_string(object).map_err(|error| invalid(path, error))?.into_bytes())
}

/// Replaces a file atomically with one that only its owner can read.
fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    ampora_files::replace_shared(path, bytes)
}

fn warn(path: &Path, message: &str) {
    print_note(&format!("warning: {}", error_at(path, None, message)));
}

fn write_error(path: &Path) -> impl FnOnce(io::Error) -> ClientError {
    move |source| ClientError::Write { path: path.to_owned(), source }
}
