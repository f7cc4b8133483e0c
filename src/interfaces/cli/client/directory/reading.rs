//! Reads a directory into the request of `apply`.

use std::collections::BTreeMap;
use std::path::Path;

use ampora_api_types::apply::ApplyRequest;
use ampora_api_types::configurations::NewVersion;
use ampora_api_types::policies::Violation;
use ampora_proto::config::BODY_BYTES_MAX;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::group_file::GroupFile;
use super::layout::{
    CONFIGURATIONS, ENROLLMENT_RULES, GROUPS, Layout, NOTIFICATIONS, POLICIES, Paths, ROLE_BINDINGS, TEAMS,
};
use super::{TextPosition, content_types, error_at, invalid, read_yaml};
use crate::client::cells::cell;
use crate::client::configs::upload;
use crate::client::error::ClientError;

/// The node's request size limit. The client checks it first, because the node aborts a larger upload before the client
/// can read the error response.
const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The content of a directory, or of some of its folders, at one moment.
#[derive(Clone)]
pub(super) struct DirectoryContent {
    pub(super) layout: Layout,
    pub(super) request: ApplyRequest,
    /// The commit from which the directory comes, if it is known.
    pub(super) commit: Option<String>,
    /// The files and fields that have no effect, each with the reason.
    pub(super) unused: Vec<(String, &'static str)>,
}

impl DirectoryContent {
    /// Reads a whole directory.
    pub(super) fn of(directory: &Path) -> Result<Self, ClientError> {
        let layout = Layout::read(directory)?;
        if layout.is_empty() { Err(no_files(directory)) } else { Self::of_layout(layout) }
    }

    pub(super) fn of_layout(layout: Layout) -> Result<Self, ClientError> {
        let unread = layout
            .ignored_definitions()
            .into_iter()
            .map(|path| (path.display().to_string(), "apply reads no such file or folder"));
        let unused: Vec<_> = unread.collect();
        let mut request = ApplyRequest {
            configurations: read_configurations(&layout)?,
            teams: read_all(&layout.objects[TEAMS], "a team")?,
            policies: read_all(&layout.objects[POLICIES], "a policy")?,
            role_bindings: read_all(&layout.objects[ROLE_BINDINGS], "a role binding")?,
            enrollment_rules: read_all(&layout.objects[ENROLLMENT_RULES], "an enrollment rule")?,
            notifications: read_all(&layout.objects[NOTIFICATIONS], "a notification")?,
            ..ApplyRequest::default()
        };
        for (name, path) in &layout.groups {
            let file = GroupFile::read(path)?;
            request.groups.insert(name.clone(), file.into_request(layout.team_of(path)));
        }
        Ok(Self { layout, request, commit: None, unused })
    }

    /// Adds the content of a team's folder.
    pub(super) fn add(&mut self, team: Self) -> Result<(), ClientError> {
        self.layout.add(&team.layout)?;
        self.request.configurations.extend(team.request.configurations);
        self.request.groups.extend(team.request.groups);
        self.request.secrets.extend(team.request.secrets);
        self.unused.extend(team.unused);
        Ok(())
    }

    /// Checks that a node accepts a request of this size.
    pub(super) fn check_size(&self) -> Result<(), ClientError> {
        let is_too_large = json!(self.request).to_string().len() > REQUEST_BYTES_MAX;
        if is_too_large { Err(too_large(&self.layout.directory)) } else { Ok(()) }
    }
}

pub(super) fn no_files(directory: &Path) -> ClientError {
    invalid(directory, format!("there are no files in {CONFIGURATIONS}/ or {GROUPS}/"))
}

fn too_large(directory: &Path) -> ClientError {
    invalid(directory, format!("the files exceed {REQUEST_BYTES_MAX} bytes as JSON"))
}

/// Reads one object from each file. `what` names such an object in messages.
pub(super) fn read_all<T: DeserializeOwned>(paths: &Paths, what: &str) -> Result<BTreeMap<String, T>, ClientError> {
    paths.iter().map(|(name, path)| Ok((name.clone(), read_yaml(path, what)?))).collect()
}

fn read_configurations(layout: &Layout) -> Result<BTreeMap<String, NewVersion>, ClientError> {
    let directory = &layout.directory;
    let mut versions = BTreeMap::new();
    let mut request_bytes = 0;
    let types = content_types::read(directory, layout)?;
    for (name, paths) in &layout.configurations {
        let mut files = Vec::new();
        let mut version_bytes = 0;
        for (file_name, path) in &paths.files {
            let bytes = upload::read(path)?;
            version_bytes += bytes.len();
            if version_bytes > BODY_BYTES_MAX {
                return Err(invalid(&paths.path, format!("a version must not exceed {BODY_BYTES_MAX} bytes")));
            }
            let listed_type = types.get(content_types::relative(directory, path));
            files.push(upload::new_file(file_name, path, &bytes, listed_type.map(String::as_str)));
        }
        let version =
            NewVersion { files, comment: String::new(), allow_empty: false, team: layout.team_of(&paths.path) };
        request_bytes += json!(version).to_string().len();
        if request_bytes > REQUEST_BYTES_MAX {
            return Err(too_large(directory));
        }
        versions.insert(name.clone(), version);
    }
    Ok(versions)
}

/// Formats a violation with the path of the configuration file that causes it, or else with that of the group's file.
pub(super) fn violation_text(violation: &Violation, layout: &Layout) -> String {
    let Violation { group, name, source, file, line, .. } = violation;
    let blamed = source.as_deref().and_then(|version| {
        let pinned = layout.configurations.get(version);
        let paths = pinned.or_else(|| layout.configurations.get(version.split('@').next()?))?;
        Some((paths.files.get(file.as_deref()?)?, Some(TextPosition { line: (*line)? as u64, column: 1 })))
    });
    match blamed {
        Some((path, position)) => {
            error_at(path, position, format!("{group} breaks the policy {name}: {}", violation.reason()))
        }
        None => layout.groups.get(&**group).map_or_else(|| cell(violation), |path| error_at(path, None, violation)),
    }
}
