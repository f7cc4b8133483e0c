//! Prepares a change to a group: renders the assigned version, and checks the result.
//!
//! Rendering replaces each `${ampora:NAME}` in the files with the value of the group's variable.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::files::parses_with_content;
use ampora_collector::variables::{self, VariableError};
use ampora_proto::config::Files;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;
use ampora_raft::proposal::{Assign, Proposal, PutGroup, Rendered};
use ampora_raft::records::{ReleaseRef, Variables};

use crate::groups::group_version;
use crate::versions::{hash_files, read_files};
use crate::{Bodies, ChangeError, components};

/// Maximum number of attempts to substitute the variables of a group and propose the change.
///
/// A proposal is rejected if it was prepared from outdated state. By the time this node sees the rejection, it has
/// applied all earlier entries, so the next attempt starts from current state and usually succeeds.
pub const RENDER_ATTEMPTS: usize = 3;

/// A requested change of a group.
#[derive(Clone, Debug)]
pub struct GroupChange {
    /// The edit, without its rendering.
    pub group: PutGroup,
    /// The new variables; `None` keeps the current variables.
    pub variables: Option<Variables>,
}

/// A change that is ready to be proposed.
pub struct PreparedChange {
    /// The proposal that edits the group.
    pub proposal: Proposal,
    group: Arc<str>,
    /// `None` if the group's target version does not change.
    new_target: Option<RenderedVersion>,
}

/// A version with the variables of a group.
pub(crate) struct RenderedVersion {
    pub(crate) version: ReleaseRef,
    /// The files as they are stored.
    pub(crate) template: Files,
    /// The files as agents get them.
    pub(crate) files: Files,
}

impl GroupChange {
    /// Builds the proposal. Takes the files of the version from `preloaded` if present, and otherwise from the store.
    ///
    /// # Errors
    ///
    /// Fails if variables are missing, or if the rendered files are invalid. An unknown version is not an error
    /// here, because this node may not have received it yet. Applying the proposal checks that the version exists.
    pub async fn prepare(
        self,
        bodies: &dyn Bodies,
        fleet: &Fleet,
        preloaded: &BTreeMap<ConfigHash, Files>,
    ) -> Result<PreparedChange, ChangeError> {
        let GroupChange { mut group, variables } = self;
        // Whether the request replaces the group's variables, rather than keeping the stored ones.
        let sets_values = variables.is_some();
        let name = Arc::clone(&group.name);
        let needs_rendering = sets_values || matches!(group.assign, Assign::Version { .. });
        let values = variables.unwrap_or_else(|| fleet.variables(&group.name).clone());
        let (mut hashes, mut new_target) = (None, None);
        if needs_rendering && let Ok(Some(version)) = fleet.version_to_assign(&group) {
            let template = match preloaded.get(&version.hash) {
                Some(files) => files.clone(),
                None => read_files(bodies, version.hash).await?,
            };
            let files =
                variables::render(&template, &values).map_err(|error| variable_error(&group.name, &version, error))?;
            let hash = hash_files(fleet, &files);
            hashes = Some((version.hash, hash));
            let current = fleet.group(&group.name).and_then(|old| fleet.target_release(old));
            if current.is_none_or(|current| current.hash != hash) {
                if hash != version.hash {
                    check_syntax(&version, files.clone()).await?;
                }
                new_target = Some(RenderedVersion { version: ReleaseRef { hash, ..version }, template, files });
            }
        }
        group.rendered = needs_rendering.then(|| Box::new(Rendered { values, sets_values, hashes }));
        Ok(PreparedChange { group: name, proposal: Proposal::PutGroup(group), new_target })
    }

    /// If the change names no version number, sets it to that of the newest version.
    ///
    /// A proposal without a number is rejected if a newer version is uploaded between rendering and applying it. The
    /// caller then pins the version and tries again, so that further uploads cannot cause another rejection.
    pub fn pin_version(&mut self, fleet: &Fleet) {
        if let Assign::Version { configuration, version: version @ None } = &mut self.group.assign {
            *version = fleet.configuration(configuration).map(|stored| stored.newest);
        }
    }
}

impl PreparedChange {
    /// Returns the total size of the rendered files, or 0 if the target version does not change.
    pub(crate) fn new_bytes(&self) -> usize {
        let files = self.new_target.iter().flat_map(|target| target.files.iter());
        files.map(|file| file.body.len()).sum()
    }

    /// Rejects the change if the group's members lack components that the new files require. `after` is the fleet with
    /// the change applied.
    pub(crate) async fn check_components(&self, bodies: &dyn Bodies, after: &Fleet) -> Result<(), ChangeError> {
        match (&self.new_target, after.group(&self.group)) {
            (Some(target), Some(group)) if after.target_release(group) == Some(&target.version) => {
                components::require(bodies, after, group, target).await
            }
            _ => Ok(()),
        }
    }
}

/// Checks the syntax of rendered files. The parser's message is omitted, because it may quote a secret variable value.
async fn check_syntax(version: &ReleaseRef, files: Files) -> Result<(), ChangeError> {
    let syntax_check = heavy(move || {
        let unreadable = files.iter().find_map(|file| Some((file, parses_with_content(file).err()?.error.line)));
        unreadable.map(|(file, line)| match &*file.name {
            "" => format!("line {line}"),
            name => format!("line {line} of {name}"),
        })
    });
    let Some(location) = syntax_check.await.map_err(ChangeError::unreadable)? else {
        return Ok(());
    };
    let detail = format!(
        "with these variables, {}@{} has a syntax error in {location}: a value may need quotes",
        version.configuration, version.version
    );
    Err(ChangeError::invalid("/variables", detail))
}

fn variable_error(group: &Arc<str>, version: &ReleaseRef, error: VariableError) -> ChangeError {
    let VariableError::Missing(names) = error else {
        return ChangeError::invalid("/variables", error);
    };
    ChangeError::VariablesMissing { group: Arc::clone(group), version: group_version(version), names }
}
