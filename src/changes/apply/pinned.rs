//! Finds or plans the versions that a request lists as `NAME@NUMBER`, because its groups pin them.
//!
//! Each cluster numbers versions for itself. Such an entry says which files a number means, so that a directory has the
//! same effect in every cluster.

use std::collections::BTreeMap;

use ampora_rest::apply::{ApplyRequest, PlannedKind};
use ampora_rest::configurations::NewVersion;

use super::{ApplyStep, Planner, locate_error};
use crate::ChangeError;
use crate::versions::{decode_files, hash_files};

impl Planner<'_> {
    /// Removes the pinned versions from `request`, and makes its groups pin the numbers that these files have in this
    /// cluster. Returns the steps that store the versions which the cluster lacks.
    pub(super) async fn resolve_pinned(&mut self, request: &mut ApplyRequest) -> Result<Vec<ApplyStep>, ChangeError> {
        let pinned: Vec<_> = request.configurations.extract_if(.., |key, _| key.contains('@')).collect();
        let (mut steps, mut numbers) = (Vec::new(), BTreeMap::new());
        for (key, form) in pinned {
            let resolved = self.resolve(&key, form, request).await;
            let (number, step) = resolved.map_err(locate_error(PlannedKind::Configuration, &key))?;
            steps.extend(step);
            numbers.insert(key, number);
        }
        for assignment in request.groups.values_mut().filter_map(|group| group.configuration.as_mut()?.as_mut()) {
            let own_number = |number| numbers.get(&format!("{}@{number}", assignment.name)).copied().unwrap_or(number);
            assignment.version = assignment.version.map(own_number);
        }
        Ok(steps)
    }

    /// Returns the number of a version with these files, and the step that creates it if there is none yet.
    async fn resolve(
        &mut self,
        key: &str,
        form: NewVersion,
        request: &ApplyRequest,
    ) -> Result<(u32, Option<ApplyStep>), ChangeError> {
        let parts = key.split_once('@').and_then(|(name, number)| Some((name, number.parse::<u32>().ok()?)));
        let (name, number) = parts.ok_or_else(|| ChangeError::invalid("", "expected NAME or NAME@VERSION"))?;
        if !request.configurations.contains_key(name) {
            return Err(ChangeError::invalid("", format!("the newest version of {name} must be listed too")));
        }
        let hash = hash_files(&self.before, &decode_files(form.files.clone())?);
        let versions = self.after.fleet.configuration(name).into_iter().flat_map(|stored| &stored.versions);
        let equal = versions.filter(|version| version.hash == hash).map(|version| version.number);
        if let Some(found) = equal.min_by_key(|found| *found != number) {
            return Ok((found, None));
        }
        let mut step = self.plan_configuration(name, form, request.allow_errors).await?;
        if let Some(step) = &mut step {
            step.change.name = key.into();
        }
        Ok((self.after.fleet.configuration(name).map_or(0, |stored| stored.newest), step))
    }
}
