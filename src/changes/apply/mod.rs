//! Turns a declared state into proposals by carrying it out on a copy of the fleet.

mod differences;
mod order;
mod pinned;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_proto::config::Files;
use ampora_raft::consensus::View;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::Rejection;
use ampora_raft::proposal::{Assign, CreateVersion, DeleteConfiguration, DeleteGroup, Proposal};
use ampora_raft::records::Pace;
use ampora_rest::apply::{ApplyRequest, ApplyResult, PlannedChange, PlannedKind};
use ampora_rest::checks::{Finding, Severity};
use ampora_rest::configurations::NewVersion;
use ampora_rest::groups::PutGroup;
use ampora_rest::problem::ProblemDetail;

use self::differences::{file_differences, group_differences, planned_deletion, planned_put};
use self::order::{Impact, precedence};
use crate::files::{reject_redacted, validate_files};
use crate::groups::to_change;
use crate::impact::check_limit;
use crate::names::validate_name;
use crate::render::GroupChange;
use crate::versions::{Upload, file_metadata, hash_files, read_files, staging_proposals, synopsis};
use crate::{ChangeContext, ChangeError};

/// The maximum total size of the files that the changed groups get. Each is parsed, so this bounds the work.
const CHECKED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A change and the proposals that make it.
pub struct ApplyStep {
    /// The description of the change.
    pub change: PlannedChange,
    /// The proposals, in order.
    pub proposals: Vec<Proposal>,
}

/// The change of a group, with the input for the checks that can run only after all groups are planned.
struct GroupStep {
    step: ApplyStep,
    /// The group's own limit on the number of affected agents.
    max_affected: Option<usize>,
    /// The requested change, if the group's members must still be checked for missing components. The rendered files
    /// are too large to keep, so that check renders them again from this request.
    request_to_check: Option<GroupChange>,
}

struct Planner<'a> {
    context: &'a ChangeContext<'a>,
    before: Fleet,
    /// The fleet with the changes so far.
    after: View,
    /// The files of the listed configurations.
    files: BTreeMap<ConfigHash, Files>,
    /// The size of the groups' files so far; see [`CHECKED_BYTES_MAX`].
    checked_bytes: usize,
    warnings: Vec<String>,
}

/// Returns the steps of a request, and its result without `changes`.
///
/// # Errors
/// Fails if any of the changes would be refused. The error points to its object in the request.
pub async fn plan(
    context: &ChangeContext<'_>,
    view: View,
    mut declared_state: ApplyRequest,
) -> Result<(Vec<ApplyStep>, ApplyResult), ChangeError> {
    let mut planner = Planner {
        context,
        before: view.fleet.clone(),
        after: view,
        files: BTreeMap::new(),
        checked_bytes: 0,
        warnings: Vec::new(),
    };
    let pinned_steps = planner.resolve_pinned(&mut declared_state).await?;
    let listed_configurations: BTreeSet<_> = declared_state.configurations.keys().cloned().collect();
    let listed_groups: BTreeSet<_> = declared_state.groups.keys().cloned().collect();
    let (mut steps, mut group_steps) = (Vec::new(), Vec::new());
    for (name, version) in declared_state.configurations {
        let step = planner.plan_configuration(&name, version, declared_state.allow_errors).await;
        steps.extend(step.map_err(locate_error(PlannedKind::Configuration, &name))?);
    }
    // This copy has the new versions but no group changes, so each group's files are rendered from the same state as
    // when its change is proposed.
    let fleet_with_versions = planner.after.fleet.clone();
    for (name, group) in declared_state.groups {
        let step = planner.plan_group(&name, group).await;
        group_steps.extend(step.map_err(locate_error(PlannedKind::Group, &name))?);
        tokio::task::yield_now().await;
    }
    let unchanged = listed_configurations.len() + listed_groups.len() - steps.len() - group_steps.len();
    steps.splice(..0, pinned_steps);
    let mut deletions = Vec::new();
    if declared_state.prune {
        deletions.extend(planner.prune_groups(&listed_groups)?);
        deletions.extend(planner.prune_configurations(&listed_configurations)?);
    }
    let impact = Impact::between(&planner.before, &planner.after.fleet).await;
    let order = impact.order(&planner.after.fleet);
    group_steps.sort_by_key(|group| order.get(&group.step.change.name));
    for group in group_steps {
        let name = Arc::clone(&group.step.change.name);
        let step = planner.check_members(group, &fleet_with_versions, &impact).await;
        steps.push(step.map_err(locate_error(PlannedKind::Group, &name))?);
    }
    steps.extend(deletions);
    let result = ApplyResult {
        affected: impact.affected.values().sum(),
        disconnected: impact.disconnected,
        unchanged,
        warnings: planner.warnings,
        ..ApplyResult::default()
    };
    Ok((steps, result))
}

/// Returns a function that prefixes the pointers of an error with the location of the object in the request.
fn locate_error(kind: PlannedKind, name: &str) -> impl FnOnce(ChangeError) -> ChangeError {
    move |error| error.within(format!("/{kind}s/{name}"))
}

impl Planner<'_> {
    /// Applies proposals to `after`, the copy of the fleet.
    fn simulate_step(&mut self, change: PlannedChange, proposals: Vec<Proposal>) -> Result<ApplyStep, ChangeError> {
        for proposal in &proposals {
            if self.before.check_level(proposal).is_err() {
                return Err(ChangeError::NeedsUpgrade);
            }
            (self.after, _) = self.context.apply_to_copy(&self.after, proposal)?;
            self.after.applied_index += 1;
        }
        Ok(ApplyStep { change, proposals })
    }

    /// Plans a new version, unless the newest version has files with the same names, types and contents.
    async fn plan_configuration(
        &mut self,
        name: &str,
        form: NewVersion,
        allow_errors: bool,
    ) -> Result<Option<ApplyStep>, ChangeError> {
        let name = validate_name(name, "")?;
        let Upload { files, comment, allow_empty } = Upload::of(form)?;
        let existing = self.after.fleet.configuration(&name);
        let newest = existing.map_or(0, |existing| existing.newest);
        let mut change = planned_put(PlannedKind::Configuration, &name, newest.into());
        if let Some(version) = existing.and_then(|existing| existing.versions.last()) {
            let stored = match self.files.get(&version.hash) {
                Some(planned) => planned.clone(),
                None => read_files(self.context.bodies, version.hash).await?,
            };
            change.details = file_differences(&stored, &files);
            if change.details.is_empty() {
                self.files.insert(version.hash, stored);
                return Ok(None);
            }
            change.details.insert(0, format!("version: {newest} -> {}", newest.saturating_add(1)));
        }
        change.findings = validate_files(&files, allow_empty).await?;
        let errors: Vec<_> = change.findings.iter().filter_map(|found| error_detail(found, &files)).collect();
        if !errors.is_empty() && !allow_errors {
            let detail = format!("collectors would reject the configuration {name}");
            return Err(ChangeError::Content { detail, errors });
        }
        reject_redacted(self.context.bodies, &self.before, &name, &files).await?;
        let hash = hash_files(&self.before, &files);
        let mut proposals = staging_proposals(hash, &files)?;
        let version = CreateVersion {
            configuration: name,
            hash,
            files: file_metadata(&files),
            synopsis: synopsis(&files).await?,
            comment: comment.into(),
            after: Some(newest),
        };
        proposals.push(Proposal::CreateVersion(version));
        self.files.insert(hash, files);
        self.simulate_step(change, proposals).map(Some)
    }

    /// Plans the change of a group, unless the group already matches the request.
    async fn plan_group(&mut self, name: &str, form: PutGroup) -> Result<Option<GroupStep>, ChangeError> {
        let name = validate_name(name, "")?;
        let revision = self.before.group(&name).map_or(0, |group| group.revision);
        let (max_affected, allow_missing) = (form.max_affected, form.allow_missing);
        let request = with_defaults(to_change(form, Arc::clone(&name), Some(revision))?)?;
        let version = self.after.fleet.version_to_assign(&request.group);
        let version = version.map_err(|unknown| ChangeError::from(unknown).within("/configuration"))?;
        let prepared = request.clone().prepare(self.context.bodies, &self.after.fleet, &self.files).await?;
        self.checked_bytes += prepared.new_bytes();
        if self.checked_bytes > CHECKED_BYTES_MAX {
            let detail = format!(
                "the changed groups get more than {CHECKED_BYTES_MAX} bytes of files in total: change fewer at once"
            );
            return Err(ChangeError::invalid("", detail));
        }
        let mut change = planned_put(PlannedKind::Group, &name, revision);
        // The ID includes the version: if the request does not list the configuration, its newest version can change
        // between the dry run and the real request.
        change.id.extend(version.map(|version| format!("/{}", version.version)));
        let mut step = self.simulate_step(change, vec![prepared.proposal])?;
        let after = &self.after.fleet;
        let group = after.group(&name).ok_or_else(|| Rejection::UnknownGroup(Arc::clone(&name)))?;
        if after.is_next_quarantined(group) {
            self.warnings.push(format!("the version of group {name} is quarantined, so its agents do not get it"));
        }
        step.change.details = group_differences(&self.before, after, group);
        let request_to_check = (!allow_missing).then_some(request);
        Ok((group.revision != revision).then_some(GroupStep { step, max_affected, request_to_check }))
    }

    /// Checks a group against the members that it has after all changes.
    async fn check_members(
        &self,
        group: GroupStep,
        fleet_with_versions: &Fleet,
        impact: &Impact,
    ) -> Result<ApplyStep, ChangeError> {
        let GroupStep { mut step, max_affected, request_to_check } = group;
        let name = &step.change.name;
        step.change.affected = impact.affected.get(name).copied().unwrap_or(0);
        check_limit(step.change.affected, max_affected)?;
        if let Some(request) = request_to_check {
            let prepared = request.prepare(self.context.bodies, fleet_with_versions, &self.files).await?;
            prepared.check_components(self.context.bodies, &self.after.fleet).await?;
        }
        Ok(step)
    }

    fn prune_groups(&mut self, listed: &BTreeSet<String>) -> Result<Vec<ApplyStep>, ChangeError> {
        let mut groups: Vec<_> =
            self.before.groups(None).filter(|group| !listed.contains(&*group.name)).cloned().collect();
        // Delete groups in order of rising precedence, so that agents never move to a group that is deleted next.
        groups.sort_by_key(|group| precedence(group));
        let steps = groups.into_iter().rev().map(|group| {
            let change = planned_deletion(PlannedKind::Group, &group.name, group.revision);
            let (name, revision) = (Arc::clone(&group.name), Some(group.revision));
            self.simulate_step(change, vec![Proposal::DeleteGroup(DeleteGroup { name, revision })])
        });
        steps.collect()
    }

    fn prune_configurations(&mut self, listed: &BTreeSet<String>) -> Result<Vec<ApplyStep>, ChangeError> {
        let fleet = self.after.fleet.clone();
        let mut steps = Vec::new();
        for existing in fleet.configurations(None).filter(|existing| !listed.contains(&*existing.name)) {
            let name = &existing.name;
            let using_group =
                fleet.groups(None).find(|group| group.assigned().is_some_and(|version| version.configuration == *name));
            if let Some(using_group) = using_group {
                return Err(ChangeError::PrunesAssigned {
                    configuration: Arc::clone(name),
                    group: Arc::clone(&using_group.name),
                });
            }
            let change = planned_deletion(PlannedKind::Configuration, name, existing.newest.into());
            match self.simulate_step(
                change,
                vec![Proposal::DeleteConfiguration(DeleteConfiguration { name: Arc::clone(name) })],
            ) {
                Err(ChangeError::Rejected(Rejection::ConfigurationInUse { .. })) => {
                    self.warnings.push(format!(
                        "the configuration {name} is kept until the rollout that replaces it has settled"
                    ));
                }
                step => steps.push(step?),
            }
        }
        Ok(steps)
    }
}

/// Resets omitted fields, so that removing a setting from a file restores the default.
fn with_defaults(mut change: GroupChange) -> Result<GroupChange, ChangeError> {
    let group = &mut change.group;
    if group.selector.is_none() {
        return Err(ChangeError::invalid("/selector", "a group needs a selector"));
    }
    group.priority.get_or_insert(0);
    group.pace.get_or_insert(Pace::SlowStart);
    if group.assign == Assign::Keep {
        group.assign = Assign::Nothing;
    }
    change.variables.get_or_insert_default();
    Ok(change)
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
