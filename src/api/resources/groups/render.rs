//! Prepares a change to a group: renders the assigned version, and checks the result.
//!
//! Rendering replaces each `${ampora:NAME}` in the files with the value of the group's variable.

use std::collections::BTreeMap;

use ampora_base::tasks::heavy;
use ampora_collector::variables::{self, VariableError};
use ampora_proto::config::{self, Files};
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;
use ampora_raft::proposal::{Assign, Proposal, PutGroup, Rendered};
use ampora_raft::records::{Variables, VersionRef};
use ampora_view::redact::REPLACEMENT;

use crate::Api;
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::reject::read_error;
use crate::resources::configurations::{check, read_files, require_components};

/// A requested change of a group.
#[derive(Clone, Debug)]
pub(crate) struct GroupChange {
    pub(crate) group: PutGroup,
    /// The new variables; `None` keeps the current variables.
    pub(crate) variables: Option<Variables>,
}

/// A change that is ready to be proposed.
pub(crate) struct PreparedChange {
    pub(crate) proposal: Proposal,
    /// The new target version and its rendered files, or `None` if the group's target version does not change.
    new_files: Option<(VersionRef, Files)>,
}

/// Checks the variables of a request.
///
/// Rejects the value `[REDACTED]`, which a client sends if it writes back a group that it has read as a viewer.
pub(super) fn validate(values: &Variables) -> Result<(), Problem> {
    if let Some((name, _)) = values.iter().find(|(_, value)| ***value == *REPLACEMENT) {
        let detail = format!(
            "the value of {name} is the redaction marker {REPLACEMENT}: read the group with an operator token to get the real value"
        );
        return Err(Problem::at(Code::ValidationFailed, "/variables", detail));
    }
    variables::validate(values).map_err(|error| Problem::at(Code::ValidationFailed, "/variables", error))
}

impl GroupChange {
    /// Builds the proposal. Takes the files of the version from `preloaded` if present, and otherwise from the store.
    ///
    /// # Errors
    ///
    /// Returns 409 `variables_missing`, or 422 if the rendered files are invalid. An unknown version is not an error
    /// here, because this node may not have received it yet. Applying the proposal checks that the version exists.
    pub(crate) async fn prepare(
        self,
        api: &Api,
        fleet: &Fleet,
        preloaded: &BTreeMap<ConfigHash, Files>,
    ) -> Result<PreparedChange, Problem> {
        let GroupChange { mut group, variables } = self;
        // Whether the request replaces the group's variables, rather than keeping the stored ones.
        let sets_values = variables.is_some();
        let needs_rendering = sets_values || matches!(group.assign, Assign::Version { .. });
        let values = variables.unwrap_or_else(|| fleet.variables(&group.name).clone());
        let (mut hashes, mut new_files) = (None, None);
        if needs_rendering && let Ok(Some(version)) = fleet.version_to_assign(&group) {
            let template = match preloaded.get(&version.hash) {
                Some(files) => files.clone(),
                None => read_files(api, version.hash).await?,
            };
            let files = variables::render(&template, &values)
                .map_err(|error| variable_problem(&group.name, &version, &error))?;
            let hash = ConfigHash(config::hash(&files));
            hashes = Some((version.hash, hash));
            let current = fleet.group(&group.name).and_then(|old| fleet.target_version(old));
            if current.is_none_or(|current| current.hash != hash) {
                if hash != version.hash {
                    check_syntax(&version, files.clone()).await?;
                }
                new_files = Some((VersionRef { hash, ..version }, files));
            }
        }
        group.rendered = needs_rendering.then(|| Box::new(Rendered { values, sets_values, hashes }));
        Ok(PreparedChange { proposal: Proposal::PutGroup(group), new_files })
    }

    /// If the change names no version number, sets it to that of the newest version.
    ///
    /// A proposal without a number is rejected if a newer version is uploaded between rendering and applying it. The
    /// caller then pins the version and tries again, so that further uploads cannot cause another rejection.
    pub(super) fn pin_version(&mut self, fleet: &Fleet) {
        if let Assign::Version { configuration, version: version @ None } = &mut self.group.assign {
            *version = fleet.configuration(configuration).map(|stored| stored.newest);
        }
    }
}

impl PreparedChange {
    /// Returns the total size of the rendered files, or 0 if the target version does not change.
    pub(crate) fn new_bytes(&self) -> usize {
        let files = self.new_files.iter().flat_map(|(_, files)| files.iter());
        files.map(|file| file.body.len()).sum()
    }

    /// Rejects the change if the group's members lack components that the new files require. `after` is the fleet with
    /// the change applied.
    pub(crate) async fn check_components(&self, api: &Api, after: &Fleet, group: &str) -> Result<(), Problem> {
        match (&self.new_files, after.group(group)) {
            (Some((version, files)), Some(group)) if after.target_version(group) == Some(version) => {
                require_components(api, after, group, version, files.clone()).await
            }
            _ => Ok(()),
        }
    }
}

/// Checks the syntax of rendered files. The parser's message is omitted, because it may quote a secret variable value.
async fn check_syntax(version: &VersionRef, files: Files) -> Result<(), Problem> {
    let syntax_check = heavy(move || {
        check::first_unreadable(&files).map(|(file, line)| match &*file.name {
            "" => format!("line {line}"),
            name => format!("line {line} of {name}"),
        })
    });
    let Some(location) = syntax_check.await.map_err(|error| read_error(&error))? else {
        return Ok(());
    };
    let detail = format!(
        "with these variables, {}@{} has a syntax error in {location}: a value may need quotes",
        version.configuration, version.version
    );
    Err(Problem::at(Code::ValidationFailed, "/variables", detail))
}

fn variable_problem(group: &str, version: &VersionRef, error: &VariableError) -> Problem {
    let VariableError::Missing(names) = error else {
        return Problem::at(Code::ValidationFailed, "/variables", error);
    };
    let version = format!("{}@{}", version.configuration, version.version);
    let detail = format!("group {group} lacks variables that {version} uses: {}", names.join(", "));
    names.iter().fold(Problem::new(Code::VariablesMissing, detail), |problem, name| {
        problem.with(ProblemDetail {
            pointer: Some("/variables".to_owned()),
            detail: format!("{version} uses the variable {name}, which is not defined"),
            ..ProblemDetail::default()
        })
    })
}
