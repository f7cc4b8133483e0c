//! Finds or plans the versions that a request lists as `NAME@NUMBER`, because its groups pin them.
//!
//! Each cluster numbers versions for itself. Such an entry says which files a number means, so that a directory has the
//! same effect in every cluster.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ampora_api_types::apply::{ApplyRequest, PlannedKind};
use ampora_api_types::configurations::NewVersion;
use ampora_api_types::problem::ROOT_POINTER;
use ampora_proto::config::Files;

use super::differences::file_differences;
use super::{Planner, locate_error};
use crate::ChangeError;
use crate::versions::{decode_files, hash_files};

/// The maximum number of versions that are compared with the files in a viewer's dry run. Those files cannot be looked
/// up by their hash, because a match would confirm a guessed secret.
const COMPARED_MAX: usize = 16;

impl Planner<'_> {
    /// Removes the pinned versions from `request`, and makes its groups pin the numbers that these files have in this
    /// cluster. Adds the versions that the cluster lacks to the change.
    pub(super) async fn resolve_pinned(&mut self, request: &mut ApplyRequest) -> Result<(), ChangeError> {
        let pinned: Vec<_> = request.configurations.extract_if(.., |key, _| key.contains('@')).collect();
        let mut numbers = BTreeMap::new();
        for (key, form) in pinned {
            let number = self.resolve(&key, form, request).await;
            let number = number.map_err(locate_error(PlannedKind::Configuration, &key))?;
            numbers.insert(key, number);
        }
        for group in request.groups.values_mut() {
            let base = group
                .configuration
                .iter_mut()
                .flatten()
                .map(|configuration| (&configuration.name, &mut configuration.version));
            for (name, version) in
                base.chain(group.parts.iter_mut().flatten().map(|part| (&part.name, &mut part.version)))
            {
                *version = version.map(|number| numbers.get(&format!("{name}@{number}")).copied().unwrap_or(number));
            }
        }
        Ok(())
    }

    /// Returns the number of a version with these files, which is added to the change if there is none yet.
    async fn resolve(&mut self, key: &str, form: NewVersion, request: &ApplyRequest) -> Result<u32, ChangeError> {
        let parts = key.split_once('@').and_then(|(name, number)| Some((name, number.parse::<u32>().ok()?)));
        let (name, number) =
            parts.ok_or_else(|| ChangeError::invalid(ROOT_POINTER, "expected NAME or NAME@VERSION"))?;
        if !request.configurations.contains_key(name) {
            return Err(ChangeError::invalid(ROOT_POINTER, format!("the newest version of {name} must be listed too")));
        }
        if let Some(found) = self.find_equal(name, number, decode_files(form.files.clone())?).await? {
            return Ok(found);
        }
        if self.add_version(name, form, request.allow_errors).await?
            && let Some(change) = self.result.changes.last_mut()
        {
            change.name = key.into();
        }
        Ok(self.with_versions.fleet.configuration(name).map_or(0, |stored| stored.newest))
    }

    /// Returns the number of a version of `name` with these files, preferably `number`.
    async fn find_equal(&mut self, name: &str, number: u32, files: Files) -> Result<Option<u32>, ChangeError> {
        let stored = self.with_versions.fleet.configuration(name);
        let mut versions = stored.map(|stored| stored.versions.clone()).unwrap_or_default();
        if !self.context.hides_secrets {
            let hash = hash_files(&self.before.fleet, &files);
            let equal = versions.iter().filter(|version| version.hash == hash).map(|version| version.number);
            return Ok(equal.min_by_key(|found| *found != number));
        }
        let files = self.redact_for_caller(files).await?;
        versions.sort_by_key(|version| (version.number != number, Reverse(version.number)));
        versions.truncate(COMPARED_MAX);
        for version in versions {
            if file_differences(&self.visible_version(version.hash).await?, &files).is_empty() {
                return Ok(Some(version.number));
            }
        }
        Ok(None)
    }
}
