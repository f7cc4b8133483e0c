//! Checks each combination of parts that the members of a group have, before any of them is offered it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::checks::Severity;
use ampora_api_types::problem::ROOT_POINTER;
use ampora_base::tasks::heavy;
use ampora_collector::check::{INVALID_ADDRESS, SETTING_RULES};
use ampora_collector::composition::{Composition, CompositionError, Layer};
use ampora_collector::files::{check_files, is_valid_after_merge};
use ampora_collector::parts::{Located, MergeError, Origin};
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::{
    FileRules, Group, RevisionSpec, RevisionSpecRef, TemporaryPart, Unrenderable, UnrenderableCause, UsedSecrets,
};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;
use ampora_rollouts::impact::PartSet;
use ampora_text::pluralize;

use crate::effect::Comparison;
use crate::in_use::{COMBINATIONS_MAX, Combination, Members, layers_of, resolve_spec};
use crate::members::visit_members_in_uid_order;
use crate::render::Renderer;
use crate::{ChangeContext, ChangeError, RequestedChange, secrets};

/// The maximum number of notes about one group.
const NOTES_MAX: usize = 5;
/// The maximum number of warnings about the merged files of one change.
const WARNINGS_MAX: usize = 20;

/// The cache key for the check of a combination.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct CheckKey {
    layers: Vec<LayerKey>,
    /// If set, wrong settings are errors.
    runs_validated_version: bool,
}

/// The properties of a layer on which a check depends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct LayerKey {
    hash: ConfigHash,
    secrets: UsedSecrets,
    overrides: bool,
    rules: FileRules,
}

/// How thoroughly a combination is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// Only the merge is checked, because other parts may be needed to complete the files.
    Merge,
    /// The merged files are checked, apart from settings and addresses, because the values of variables are hidden.
    Structure,
    /// The merged files are checked.
    Files,
    /// Wrong settings are errors too.
    Settings,
}

/// What is known about a combination.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CombinationStatus {
    /// No member has it, and other parts may be needed to complete it.
    Incomplete,
    /// Members get it for the first time.
    New,
    /// Members have had it, perhaps with other values of secrets. Validation rules that were added since then must not
    /// block it.
    AlreadyRun,
}

/// The state that is shared while the groups of one change are checked.
struct Check<'a, 'r> {
    renderer: &'a mut Renderer<'r>,
    refuses_errors: bool,
    /// The layers that have passed, with the labels that decide where their secrets go. Groups often share them.
    passed: BTreeMap<CheckKey, Vec<(String, Origin)>>,
    /// The combinations in `passed` whose merged files have been checked too.
    checked: BTreeSet<CheckKey>,
    /// The warnings about merged files, each once. One more than [`WARNINGS_MAX`] at most.
    warnings: Vec<String>,
    /// The secrets of the current group.
    secrets: secrets::SecretValues,
    /// The warnings about values of secrets that do not have the form which their settings expect.
    misfits: BTreeSet<String>,
    /// Whether a member of the current group runs the collector version against which settings are validated.
    runs_validated_version: bool,
}

/// Checks the groups in which a rollout starts, a temporary part is added or a secret gets hosts. Group rollbacks are
/// not checked, because nothing may delay them.
///
/// Returns notes, and a copy of the fleet after the change in which the offers that nodes will be unable to render are
/// marked.
pub(crate) async fn check(
    context: &ChangeContext<'_>,
    renderer: &mut Renderer<'_>,
    request: &RequestedChange,
    comparison: &Comparison<'_>,
) -> Result<(Vec<String>, Fleet), ChangeError> {
    let after = comparison.after;
    let mut notes = Vec::new();
    let mut foreseen = comparison.after.clone();
    let mut check = Check {
        renderer,
        refuses_errors: request.refuses_errors,
        passed: BTreeMap::new(),
        checked: BTreeSet::new(),
        warnings: Vec::new(),
        secrets: Default::default(),
        misfits: BTreeSet::new(),
        runs_validated_version: false,
    };
    let mut with_restricted_secret = BTreeSet::new();
    for edit in &request.change.edits {
        if let Edit::PutSecret(put) = edit
            && put.hosts.is_some()
        {
            with_restricted_secret
                .extend(after.groups_using(put.team.as_ref().or(after.scope()), &put.name).map(|group| &group.name));
        }
    }
    let names: BTreeSet<_> = comparison.groups.iter().chain(with_restricted_secret.iter().copied()).collect();
    for group in names.into_iter().filter_map(|name| after.group(name)) {
        let Some(spec) = after.target_spec(group).and_then(|target| resolve_spec(after, target)) else { continue };
        let starts = comparison.started.iter().any(|started| started.group == group.name && !started.is_group_rollback);
        // Check temporary parts only when one is added. An existing one must not block a revision: it is withdrawn if
        // the two conflict.
        let temporary = if comparison.new_temporary_parts(group).next().is_some() { &group.temporary[..] } else { &[] };
        let has_restricted_secret = with_restricted_secret.contains(&group.name);
        if starts && spec.reference.recipe.is_some() || !temporary.is_empty() || has_restricted_secret {
            check.secrets = secrets::SecretValues::of(context, after, &spec.reference);
            let found = check.group(comparison, &group.name, &spec, temporary).await;
            notes.extend(found.map_err(|error| error.in_group(&group.name))?.into_iter().take(NOTES_MAX));
            if starts && spec.reference.secret_values().next().is_some() {
                let found = check.reported_endpoints(comparison, &group.name, &spec, &mut foreseen).await;
                notes.extend(found.map_err(|error| error.in_group(&group.name))?);
            }
        }
    }
    notes.extend(check.misfits.into_iter().take(secrets::WARNINGS_MAX));
    if let Some(last) = check.warnings.get_mut(WARNINGS_MAX) {
        "further warnings about merged files are left out".clone_into(last);
    }
    notes.append(&mut check.warnings);
    Ok((notes, foreseen))
}

impl Check<'_, '_> {
    /// Checks a group's revision.
    async fn group(
        &mut self,
        comparison: &Comparison<'_>,
        name: &Arc<str>,
        spec: &RevisionSpec,
        temporary: &[Arc<TemporaryPart>],
    ) -> Result<Vec<String>, ChangeError> {
        let old = comparison.before.group(name).map(Arc::as_ref);
        let old_settled = old.and_then(|old| old.settled.as_ref());
        let parts = spec.reference.parts();
        let settled_parts = old_settled.map_or(&[][..], RevisionSpecRef::parts);
        if let Some(part) = parts.iter().find(|part| part.configuration == spec.reference.configuration) {
            let detail = format!("{} is the configuration of {name}, so it cannot be a part", part.configuration);
            return Err(ChangeError::invalid("/parts", detail));
        }
        let members = Members::of(comparison.after, name, &spec.reference, temporary).await;
        self.runs_validated_version = members.runs_validated_version;
        if members.combinations.len() > COMBINATIONS_MAX {
            let detail = format!("the members of {name} have more than {COMBINATIONS_MAX} combinations of these parts");
            return Err(ChangeError::invalid("/parts", detail));
        }
        let mut notes: Vec<_> =
            members.without_label.iter().map(|(key, count)| label_note(name, key, *count)).collect();
        let layers = |combination| layers_of(spec, temporary, combination);
        // A future member gets at least the parts without a selector. Other parts may be needed to complete them.
        let with =
            |extra| parts.iter().enumerate().map(|(at, part)| part.selector.is_none() || Some(at) == extra).collect();
        let already_run = previous_combinations(comparison.before, old, &spec.reference).await;
        let status = |combination| {
            if already_run.contains(&combination) { CombinationStatus::AlreadyRun } else { CombinationStatus::New }
        };
        if members.combinations.is_empty() {
            let common = (with(None), PartSet::default());
            let is_complete = parts.iter().all(|part| part.selector.is_none());
            let status = if is_complete { status(common) } else { CombinationStatus::Incomplete };
            notes.extend(self.combination(name, layers(common), status).await?);
        }
        for combination in &members.combinations {
            notes.extend(self.combination(name, layers(*combination), status(*combination)).await?);
        }
        // Parse unused parts, but ignore their conflicts: those only block a later offer.
        let is_unused = |index: &usize| members.combinations.iter().all(|(own, _)| !own.contains(*index));
        for index in (0..parts.len()).filter(is_unused) {
            match self
                .combination(name, layers((with(Some(index)), PartSet::default())), CombinationStatus::Incomplete)
                .await
            {
                Err(ChangeError::PartsConflict { conflict, .. }) => {
                    notes.push(format!(
                        "no member of {name} gets {} yet, and none can: {conflict}",
                        parts[index].configuration
                    ));
                }
                Err(error) => return Err(error),
                Ok(_) if members.combinations.is_empty() || settled_parts.contains(&parts[index]) => {}
                Ok(_) => notes.push(format!(
                    "no member of {name} gets {} yet, so the rollout cannot try it: once the rollout has ended, \
                     agents that come to match it get it at once",
                    parts[index].configuration
                )),
            }
        }
        Ok(notes)
    }

    /// Finds the members that cannot get the revision, because a label that they report themselves (not a server label)
    /// would decide where a secret goes.
    ///
    /// Marks them in `foreseen`, and returns a note about them. Refuses an edit of the group if no member could get the
    /// revision.
    async fn reported_endpoints(
        &self,
        comparison: &Comparison<'_>,
        group: &Arc<str>,
        spec: &RevisionSpec,
        foreseen: &mut Fleet,
    ) -> Result<Option<String>, ChangeError> {
        if self.passed.values().all(Vec::is_empty) {
            return Ok(None);
        }
        let to = &spec.reference;
        let mut by_parts = BTreeMap::new();
        let mut members = 0;
        let mut held = 0;
        let mut first = None;
        visit_members_in_uid_order(comparison.after, group, |agent| {
            if !agent.accepts_config() || !agent.has_kind_for(to) || agent.missing_label(to).is_some() {
                return;
            }
            members += 1;
            let labels = *by_parts.entry(PartSet::of(to.parts(), agent)).or_insert_with_key(|own| {
                self.passed.get(&self.key(&layers_of(spec, &[], (*own, PartSet::default()))))
            });
            if let Some(labels) = labels
                && agent.secrets_of(to).any(|(_, value)| value.is_some())
                && let Some((key, origin)) = labels.iter().find(|(key, _)| agent.is_label_only_reported(key))
            {
                let reason: Arc<str> =
                    CompositionError::ReportedEndpoint(origin.clone(), key.clone()).to_string().into();
                first.get_or_insert_with(|| Arc::clone(&reason));
                let offer = Unrenderable { hash: agent.hash_of(to), reason, cause: UnrenderableCause::InvalidFiles };
                foreseen.note_unrenderable_in_preview(agent.uid, offer);
                held += 1;
            }
        })
        .await;
        let is_edited =
            comparison.change.edits.iter().any(|edit| matches!(edit, Edit::PutGroup(put) if put.name == *group));
        match first {
            Some(reason) if held == members && is_edited => {
                Err(ChangeError::invalid(ROOT_POINTER, format!("no member of {group} can get the version: {reason}")))
            }
            first => {
                Ok(first
                    .map(|reason| format!("{held} of {members} agents of {group} cannot get the version: {reason}")))
            }
        }
    }

    fn key(&self, layers: &[Layer]) -> CheckKey {
        let sources = layers.iter().map(|layer| LayerKey {
            hash: layer.source.hash,
            secrets: layer.source.secrets.clone(),
            overrides: layer.overrides,
            rules: layer.source.rules,
        });
        CheckKey { layers: sources.collect(), runs_validated_version: self.runs_validated_version }
    }

    /// Merges one combination, and checks the result if it is new. Returns a note about its errors.
    async fn combination(
        &mut self,
        group: &Arc<str>,
        layers: Vec<Layer>,
        status: CombinationStatus,
    ) -> Result<Option<String>, ChangeError> {
        let key = self.key(&layers);
        let is_complete = status != CombinationStatus::Incomplete;
        let is_done =
            if status == CombinationStatus::New { self.checked.contains(&key) } else { self.passed.contains_key(&key) };
        // A viewer's dry run lacks the variables, which may form endpoints and other settings.
        let has_values = !layers.iter().any(|layer| self.renderer.hides_values_of(layer));
        let checks_secrets = has_values && layers.iter().any(|layer| !layer.source.secrets.is_empty());
        if layers.len() == 1 && !is_complete && !checks_secrets || is_done {
            return Ok(None);
        }
        let names = layers.iter().map(|layer| &*layer.name).collect::<Vec<_>>().join("+");
        let refuses_errors = self.refuses_errors && layers.len() > 1;
        let depth = match status {
            CombinationStatus::AlreadyRun => None,
            CombinationStatus::Incomplete => Some(Depth::Merge),
            CombinationStatus::New if !has_values => Some(Depth::Structure),
            CombinationStatus::New if self.runs_validated_version => Some(Depth::Settings),
            CombinationStatus::New => Some(Depth::Files),
        };
        let layers = self.renderer.read_layers(layers).await?;
        let secrets = checks_secrets.then(|| self.secrets.clone());
        let examine = move || {
            let composition = Composition::new(&layers)?;
            let judgment = depth.map(|depth| check_merged(&layers, &composition, depth)).unwrap_or_default();
            Ok((judgment, secrets.map(|secrets| secrets.check(&composition, is_complete))))
        };
        let ((first_error, warnings), (labels, misfits)) =
            match heavy(examine).await.map_err(ChangeError::check_failed)? {
                Ok((judgment, secrets)) => (judgment, secrets.transpose()?.unwrap_or_default()),
                Err(CompositionError::Merge(conflict @ MergeError::Conflict { .. })) => {
                    return Err(ChangeError::PartsConflict { group: Arc::clone(group), conflict: Box::new(conflict) });
                }
                Err(error) => return Err(ChangeError::invalid("/parts", error)),
            };
        self.misfits.extend(misfits);
        let note = labels.first().map(|(key, origin)| {
            format!(
                "the label {key} on {origin} decides where a secret goes, so agents that only report it get nothing"
            )
        });
        for warning in warnings {
            if self.warnings.len() <= WARNINGS_MAX && !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        self.checked.extend((status == CombinationStatus::New).then(|| key.clone()));
        self.passed.extend(is_complete.then_some((key, labels)));
        match first_error {
            Some(error) if refuses_errors => {
                Err(ChangeError::invalid("/parts", format!("collectors would reject {names}: {error}")))
            }
            error => Ok(error
                .map(|error| format!("the check finds errors in {names}, so collectors may reject it: {error}"))
                .or(note)),
        }
    }
}

/// Returns the combinations of `spec` that the members of a group had before the change. The result is empty unless the
/// group has run the same files, apart from the values of secrets.
async fn previous_combinations(before: &Fleet, old: Option<&Group>, spec: &RevisionSpecRef) -> BTreeSet<Combination> {
    let Some(old) = old.filter(|old| old.specs().any(|known| known.has_inputs_of(spec))) else {
        return BTreeSet::new();
    };
    let mut combinations = Members::of(before, &old.name, spec, &[]).await.combinations;
    if spec.parts().iter().all(|part| part.selector.is_none()) {
        combinations.insert((spec.parts().iter().map(|_| true).collect(), PartSet::default()));
    }
    combinations
}

/// Checks merged files. Returns the first error, and the warnings that the configuration does not have without its
/// parts.
///
/// The error is given by its rule and origin, because its message could quote a variable.
fn check_merged(layers: &[(Layer, Files)], composition: &Composition, depth: Depth) -> (Option<String>, Vec<String>) {
    let check = |files| check_files(files).report.findings;
    let findings = if depth == Depth::Merge { Vec::new() } else { check(composition.template().files()) };
    let mut found = composition.merged().locate(findings);
    found.retain(|located| depth != Depth::Structure || located.finding.rule != INVALID_ADDRESS);
    let by_rule = |located: &Located| {
        format!("{} on {}, which `ampora configs check` explains", located.finding.rule, located.origin)
    };
    let is_error = |located: &&Located| {
        located.finding.severity == Severity::Error
            || depth == Depth::Settings && SETTING_RULES.contains(&&*located.finding.rule)
    };
    let first_error = found.iter().find(is_error).map(by_rule);
    let [(base, files), _, ..] = layers else { return (first_error, Vec::new()) };
    let is_warning = |located: &Located| depth == Depth::Files || !SETTING_RULES.contains(&&*located.finding.rule);
    found.retain(|located| located.finding.severity == Severity::Warning && is_warning(located));
    if found.iter().any(|located| *located.origin.source == base.name) {
        let own: Vec<_> =
            check(files).into_iter().filter(is_valid_after_merge).map(|finding| (finding.rule, finding.line)).collect();
        found.retain(|located| {
            *located.origin.source != base.name || !own.contains(&(located.finding.rule.clone(), located.origin.line))
        });
    }
    let has_variables = layers.iter().any(|(layer, _)| layer.source.hash != layer.source.template);
    let warning = |located: &Located| match located {
        Located { is_of_merge: false, .. } if has_variables => {
            format!("the merged file has the warning {}", by_rule(located))
        }
        Located { origin, finding, .. } => format!("{origin}: {} ({})", finding.message, finding.rule),
    };
    (first_error, found.iter().map(warning).collect())
}

fn label_note(group: &str, key: &str, agents: usize) -> String {
    let subject = pluralize(agents, "agent", "agents");
    let they_keep = pluralize(agents, "it keeps what it runs", "they keep what they run");
    format!("the label {} is missing on {agents} {subject} of {group}, so {they_keep}", ampora_redact::text(key))
}
