//! Plans the configurations of `ampora apply`: adds a `CreateVersion` edit for each declared configuration whose files
//! differ from those of its newest version.

use std::sync::Arc;

use ampora_api_types::apply::{PlannedChange, PlannedKind};
use ampora_api_types::checks::{Finding, Severity};
use ampora_api_types::configurations::NewVersion;
use ampora_api_types::problem::{ProblemDetail, ROOT_POINTER};
use ampora_collector::files::is_valid_after_merge;
use ampora_fleet::proposal::{CreateVersion, Edit, ExpectedResourceVersion};
use ampora_fleet::records::RevisionSpecRef;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::STAGED_BODIES_MAX;
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;
use ampora_redact::REPLACEMENT;

use super::differences::{file_differences, planned_put};
use super::{Planner, locate_error};
use crate::files::{reject_redacted, validate_files};
use crate::names::validate_name;
use crate::settings::escalate_for_groups_using;
use crate::versions::{Upload, file_metadata, hash_files, is_stored, read_files, synopsis};
use crate::{ChangeError, hidden};

/// A version that the request creates.
pub(super) struct AddedVersion {
    /// The index of the version's entry in `Planner::result.changes`.
    change_index: usize,
    pub(super) name: Arc<str>,
    number: u32,
    files: Files,
    /// Whether these files are in a group's current or previous fully rolled-out revision. Validation errors are then
    /// ignored, so that a rollback always works.
    was_run: bool,
}

impl Planner<'_> {
    /// Adds a version, unless the newest one has files with the same names, types and contents. Returns whether it did.
    pub(super) async fn add_version(
        &mut self,
        name: &str,
        requested: NewVersion,
        allow_errors: bool,
    ) -> Result<bool, ChangeError> {
        let name = validate_name(name, ROOT_POINTER)?;
        let team = requested.team.clone().or_else(|| self.before.fleet.scope().cloned());
        let Upload { files, comment, allow_empty } = Upload::of(requested)?;
        let files = self.redact_for_caller(files).await?;
        let existing = self.with_versions.fleet.configuration(&name).cloned();
        let newest = existing.as_ref().map_or(0, |existing| existing.newest);
        let expected = ExpectedResourceVersion::of(existing.as_ref().map(|existing| u64::from(existing.newest)));
        let mut planned = planned_put(PlannedKind::Configuration, &name, newest.into());
        if let Some(version) = existing.as_ref().and_then(|existing| existing.versions.last()) {
            planned.details = file_differences(&self.visible_version(version.hash).await?, &files);
            // Do not return early for another team's configuration, even with the same files: `apply_to_copy` must
            // reject it.
            let is_shared_or_own_team = existing
                .as_ref()
                .is_some_and(|configuration| configuration.team.is_none() || configuration.team == team);
            if planned.details.is_empty() && is_shared_or_own_team {
                return Ok(false);
            }
            // Skip a configuration that another cluster has sent. After one local version, that cluster could no longer
            // update it.
            let mut clusters = self.before.fleet.regions().invitations.keys();
            if let Some(cluster) =
                clusters.find(|cluster| existing.as_ref().is_some_and(|own| own.is_imported_from(cluster)))
            {
                self.result.warnings.push(format!("the configuration {name} is left as cluster {cluster} has sent it"));
                return Ok(false);
            }
            planned.details.insert(0, format!("version: {newest} -> {}", newest.saturating_add(1)));
        }
        planned.findings = validate_files(&files, allow_empty).await?;
        if self.merged.contains(&*name) {
            planned.findings.retain(is_valid_after_merge);
        }
        let was_run = self.was_run(&files);
        if !allow_errors && !was_run {
            refuse_errors(&planned, &files)?;
        }
        if !self.context.hides_secrets {
            reject_redacted(self.context.bodies, &self.before.fleet, &name, &files).await?;
        }
        let version = CreateVersion {
            configuration: Arc::clone(&name),
            team,
            hash: self.add_files(&files)?,
            files: file_metadata(&files),
            synopsis: synopsis(&files).await?,
            comment: comment.into(),
            after: Some(expected),
        };
        (self.with_versions, _) = self.context.apply_to_copy(&self.with_versions, &version.clone().into())?;
        self.request.change.edits.push(Edit::CreateVersion(version));
        let change_index = self.result.changes.len();
        self.added.push(AddedVersion { change_index, name, number: newest.saturating_add(1), files, was_run });
        self.result.changes.push(planned);
        Ok(true)
    }

    /// Turns warnings about the settings in the new versions into errors, depending on the collectors of the agents
    /// that get them. Those agents are known only once the groups are planned.
    pub(super) async fn escalate_setting_warnings(
        &mut self,
        after: &Fleet,
        allow_errors: bool,
    ) -> Result<(), ChangeError> {
        for AddedVersion { change_index, name, number, files, was_run } in &self.added {
            let planned = &mut self.result.changes[*change_index];
            escalate_for_groups_using(after, name, Some(*number), &mut planned.findings).await;
            if !allow_errors && !was_run {
                refuse_errors(planned, files).map_err(locate_error(PlannedKind::Configuration, &planned.name))?;
            }
        }
        Ok(())
    }

    /// Returns `true` if these files are in a group's fully rolled-out revision, or in the one before. Validation rules
    /// that were added since then must not block a rollback.
    fn was_run(&self, files: &Files) -> bool {
        let fleet = &self.before.fleet;
        let hash = hash_files(&self.before.fleet, files);
        let proven = fleet.groups(None).flat_map(|group| group.settled.iter().chain(&group.previous));
        proven.flat_map(RevisionSpecRef::versions).any(|used| used.template == hash)
    }

    /// Adds the files of a new version to the request, unless they are stored. Returns their hash.
    fn add_files(&mut self, files: &Files) -> Result<ConfigHash, ChangeError> {
        let fleet = &self.before.fleet;
        let hash = hash_files(fleet, files);
        if is_stored(fleet, hash) {
            return Ok(hash);
        }
        if self.request.new_files.len() >= STAGED_BODIES_MAX {
            return Err(ChangeError::invalid(
                ROOT_POINTER,
                format!("one request can create {STAGED_BODIES_MAX} versions"),
            ));
        }
        let hash = if self.context.hides_secrets { hidden::preview_hash(fleet, files) } else { hash };
        self.context.stage(&mut self.with_versions, hash, files)?;
        self.request.new_files.insert(hash, files.clone());
        Ok(hash)
    }

    /// Redacts the files if the caller may not see secrets, so that comparisons and checks reveal none.
    pub(super) async fn redact_for_caller(&mut self, files: Files) -> Result<Files, ChangeError> {
        if !self.context.hides_secrets {
            return Ok(files);
        }
        let files = hidden::files(files).await?;
        self.has_hidden |= files.iter().any(|file| String::from_utf8_lossy(&file.body).contains(REPLACEMENT));
        Ok(files)
    }

    /// Like [`Self::redact_for_caller`], for the stored or new files with this hash.
    pub(super) async fn visible_version(&mut self, hash: ConfigHash) -> Result<Files, ChangeError> {
        match self.request.new_files.get(&hash) {
            Some(files) => Ok(files.clone()),
            None => self.redact_for_caller(read_files(self.context.bodies, hash).await?).await,
        }
    }
}

/// Fails if the check of a new version with these files has found errors.
fn refuse_errors(planned: &PlannedChange, files: &Files) -> Result<(), ChangeError> {
    let errors: Vec<_> = planned.findings.iter().filter_map(|found| error_detail(found, files)).collect();
    if errors.is_empty() {
        return Ok(());
    }
    let detail = format!("collectors would reject the configuration {}", planned.name);
    Err(ChangeError::Content { detail, errors })
}

/// Converts a finding into an error detail that points into the uploaded `files`. Returns `None` unless its
/// severity is `error`.
fn error_detail(finding: &Finding, files: &Files) -> Option<ProblemDetail> {
    let index = files.iter().position(|file| file.name == finding.file)?;
    (finding.severity == Severity::Error).then(|| ProblemDetail {
        pointer: Some(format!("/files/{index}/body")),
        line: Some(finding.line as u64),
        column: Some(finding.column as u64),
        detail: finding.message.clone(),
    })
}
