//! Turns the versions and parts that edits assign into revisions.
//!
//! Rendering replaces each `${ampora:NAME}` in the files with the value of the group's variable, and finds the labels
//! and secrets that remain to be filled in for each agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::problem::ROOT_POINTER;
use ampora_base::tasks::heavy;
use ampora_collector::composition::{self, Layer};
use ampora_collector::files::parses_with_content;
use ampora_collector::template::{self, Problem, Template, ValueError, ValueKind};
use ampora_collector::variables;
use ampora_fleet::outcome::Rejection;
use ampora_fleet::proposal::{Assign, Edit, PutGroup, Rendered};
use ampora_fleet::records::{FileRules, LayerSource, Part, RevisionSpecRef, TemporaryPart, Variables};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_proto::config::Files;
use ampora_time::WallTime;

use crate::groups::revision_ref;
use crate::parts::{DeclaredPart, DeclaredParts};
use crate::versions::{hash_files, read_files};
use crate::{ChangeContext, ChangeError, flow, hidden, secrets};

/// The maximum total size of the files that the groups of one change get. Each is parsed, so this bounds the work.
const CHECKED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The number of versions whose files are kept for further groups of the change.
const READ_VERSIONS_MAX: usize = 64;

/// A rendered revision, with the files whose syntax must be checked again.
pub(crate) struct RenderedSpec {
    pub(crate) version: RevisionSpecRef,
    /// The size of all files.
    bytes: usize,
    /// The files that variables have changed, each with the name of its version. They have placeholders if secrets are
    /// hidden.
    changed: Vec<(String, Files)>,
}

/// One version with the variables of a group.
struct RenderedVersion {
    found: RevisionSpecRef,
    source: LayerSource,
    /// The variables that it uses.
    variables: Variables,
    /// The files, or those with placeholders if secrets are hidden.
    files: Files,
}

/// The variables with which the versions of a group are rendered.
#[derive(Clone, Copy)]
struct Values<'a> {
    group: &'a Arc<str>,
    /// The team of the group, in which references to secrets resolve.
    team: Option<&'a Arc<str>>,
    requested: &'a Variables,
    /// The values that the group has in the fleet. Unlike `requested`, they cannot be a viewer's guesses.
    stored: &'a Variables,
    /// The revision whose values of secrets take the place of the current ones.
    secrets_of: Option<&'a RevisionSpecRef>,
    rules: FileRules,
}

/// Renders the versions of one change.
pub(crate) struct Renderer<'a> {
    context: &'a ChangeContext<'a>,
    /// The fleet before the change, but with the versions that the change creates.
    fleet: &'a Fleet,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    /// The files that have been read. Many groups of a change usually have the same versions.
    read: BTreeMap<ConfigHash, Files>,
    /// The size of the files that have been checked so far; see [`CHECKED_BYTES_MAX`].
    checked_bytes: usize,
}

pub(crate) struct LayerFiles {
    pub(crate) stored: Files,
    /// The stored files with the variables that the caller may know.
    pub(crate) rendered: Files,
}

impl<'a> Renderer<'a> {
    pub(crate) fn new(
        context: &'a ChangeContext<'a>,
        fleet: &'a Fleet,
        new_files: &'a BTreeMap<ConfigHash, Files>,
    ) -> Self {
        Self { context, fleet, new_files, read: BTreeMap::new(), checked_bytes: 0 }
    }

    /// Completes the assignment of an edit, and checks its files if they are new to the group. `parts` holds the parts
    /// that the request states, by group.
    pub(crate) async fn render_edit(
        &mut self,
        edit: &mut Edit,
        parts: &BTreeMap<Arc<str>, DeclaredParts>,
    ) -> Result<(), ChangeError> {
        let (name, rendered) = if let Edit::PutGroup(put) = edit {
            let declared = parts.get(&put.name);
            (Arc::clone(&put.name), self.render_put(put, declared).await)
        } else if let Edit::RollBackGroup { name, to: Some(to @ Assign::Version { .. }), .. } = edit {
            (Arc::clone(name), self.render_rollback(name, to).await)
        } else {
            return Ok(());
        };
        let assigned = self.fleet.group(&name).and_then(|group| group.assigned.as_ref()).map(|spec| spec.id);
        match rendered.map_err(|error| error.in_group(&name))? {
            Some(new) if Some(new.version.id) != assigned => {
                self.check(new).await.map_err(|error| error.in_group(&name))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Completes the assignment of a put, and returns the revision that it assigns. New variables or parts without a
    /// configuration assign the group's version again. Without `declared`, the group keeps its parts. A new group
    /// gets the default for flow.
    pub(crate) async fn render_put(
        &mut self,
        put: &mut PutGroup,
        declared: Option<&DeclaredParts>,
    ) -> Result<Option<RenderedSpec>, ChangeError> {
        let fleet = self.fleet;
        let group = fleet.group(&put.name);
        let stored = fleet.variables(&put.name);
        if group.is_none() && put.start.is_some() {
            return Err(Rejection::UnknownGroup(Arc::clone(&put.name)).into());
        }
        // The files would otherwise be rendered with the secrets of the wrong team, and fail for that reason.
        if put.start.is_none() && put.team.is_some() && group.is_some_and(|group| group.team != put.team) {
            return Err(Rejection::TeamIsFixed(Arc::clone(&put.name)).into());
        }
        let assigned = group.and_then(|group| group.assigned.as_ref());
        let current = assigned.map_or(&[][..], RevisionSpecRef::parts);
        let parts = declared.map_or_else(|| DeclaredPart::all_of(current), |declared| declared.permanent.clone());
        let keeps_parts =
            parts.len() == current.len() && parts.iter().zip(current).all(|(new, old)| new.is(old, fleet));
        if let Some(assigned) = assigned
            && put.assign == Assign::Keep
            && (put.variables.is_some() || !keeps_parts)
        {
            put.assign = Assign::version(Arc::clone(&assigned.configuration), Some(assigned.version));
        }
        let temporary = declared.and_then(|declared| declared.temporary.as_deref());
        let declares_parts =
            declared.is_some() && !parts.is_empty() || temporary.is_some_and(|temporary| !temporary.is_empty());
        if declares_parts && (put.assign == Assign::Nothing || put.assign == Assign::Keep && assigned.is_none()) {
            return Err(ChangeError::invalid("/parts", "parts are added to a configuration, and the group has none"));
        }
        if self.context.hides_secrets {
            let with_other_names = put.variables.take().filter(|values| !values.keys().eq(stored.keys()));
            put.variables = with_other_names.as_ref().map(hidden::variables);
        }
        let team = group.map_or(put.team.as_ref().or(fleet.scope()), |group| group.team.as_ref());
        let values = Values {
            group: &put.name,
            team,
            requested: put.variables.as_ref().unwrap_or(stored),
            stored,
            secrets_of: None,
            rules: FileRules::LATEST,
        };
        if let Some(temporary) = temporary {
            put.temporary = Some(self.render_temporary(temporary, values).await?);
        }
        let known = known_specs(fleet, &put.name, put.selector.as_ref());
        let new = self.render(&mut put.assign, &parts, values, &known).await?;
        if group.is_none() && put.flow.is_none() {
            let spec = new.as_ref().map(|new| &new.version);
            put.flow = Some(flow::is_on_by_default(self, spec).await?);
        }
        let has_flow = put.flow.unwrap_or_else(|| group.is_some_and(|group| group.flow));
        Ok(new.map(|new| RenderedSpec { version: new.version.with_flow(has_flow), ..new }))
    }

    /// Completes the target of a group rollback.
    ///
    /// A version that the group ran before returns with the values and the parts that it had then. The group keeps its
    /// values of secrets, so that a value which was rolled back earlier does not reach all agents at once.
    async fn render_rollback(&mut self, name: &Arc<str>, to: &mut Assign) -> Result<Option<RenderedSpec>, ChangeError> {
        let fleet = self.fleet;
        let group = fleet.existing_group(name)?;
        let settled = if group.next().is_some() { group.settled.as_ref() } else { None };
        let mut earlier = settled.into_iter().chain(&group.previous);
        let known = earlier.find(|spec| *to == Assign::version(Arc::clone(&spec.configuration), Some(spec.version)));
        let known = known.filter(|spec| fleet.revision_spec(spec.id).is_some());
        let stored =
            known.and_then(|spec| fleet.revision_spec(spec.id)).map_or(&group.variables, |spec| &spec.variables);
        let parts = DeclaredPart::all_of(known.or(group.assigned.as_ref()).map_or(&[], RevisionSpecRef::parts));
        let team = group.team.as_ref();
        let secrets_of = fleet.target_spec(group);
        let rules = FileRules::LATEST;
        let values = Values { group: name, team, requested: stored, stored, secrets_of, rules };
        self.render(to, &parts, values, &Vec::from_iter(known)).await
    }

    /// Renders a version with its parts, and pins their numbers.
    ///
    /// If these are the inputs of a `known` revision, the `FileRules` of the first such revision are used, so that the
    /// result has the same identity.
    async fn render(
        &mut self,
        assign: &mut Assign,
        declared: &[DeclaredPart],
        values: Values<'_>,
        known: &[&RevisionSpecRef],
    ) -> Result<Option<RenderedSpec>, ChangeError> {
        let Some(new) = self.render_by_rules(assign, declared, values).await? else { return Ok(None) };
        let others: Vec<_> = known.iter().take_while(|spec| !spec.has_inputs_of(&new.version)).collect();
        if let Some(other) =
            others.iter().find(|spec| spec.has_files_of(&new.version) && spec.rules() != new.version.rules())
        {
            let mut kept = assign.clone();
            let old = self.render_by_rules(&mut kept, declared, Values { rules: other.rules(), ..values }).await?;
            if let Some(old) = old.filter(|old| others.iter().any(|spec| spec.has_inputs_of(&old.version))) {
                *assign = kept;
                return Ok(Some(old));
            }
        }
        Ok(Some(new))
    }

    async fn render_by_rules(
        &mut self,
        assign: &mut Assign,
        declared: &[DeclaredPart],
        values: Values<'_>,
    ) -> Result<Option<RenderedSpec>, ChangeError> {
        let Assign::Version { configuration, version, rendered } = assign else {
            return Ok(None);
        };
        let found = self.fleet.find_version(configuration, *version);
        let found = found.map_err(|unknown| ChangeError::from(unknown).within("/configuration"))?;
        let mut base = self.render_version(found.clone(), values).await?;
        // A configuration that renders the same under the first edition of `FileRules` keeps its hash, so that its
        // agents do not restart.
        if base.source.is_same_for_all_agents() && values.rules != FileRules::First {
            let first = self.render_version(found, Values { rules: FileRules::First, ..values }).await?;
            if first.source.hash == base.source.hash {
                base = first;
            }
        }
        let found = base.found.clone();
        let source = base.source.clone();
        let mut all = vec![base];
        let mut parts = Vec::new();
        for declared in declared {
            let (part, version) = self.render_part(declared, values).await?;
            parts.push(part);
            all.push(version);
        }
        let variables = all.iter().flat_map(|rendered| rendered.variables.clone()).collect();
        let bytes = all.iter().map(|rendered| size(&rendered.files)).sum();
        let changed = all.into_iter().filter(|rendered| rendered.source.hash != rendered.source.template);
        let changed = changed.map(|rendered| (revision_ref(&rendered.found).to_string(), rendered.files)).collect();
        *version = Some(found.version);
        *rendered = Some(Box::new(Rendered { base: source.clone(), parts: parts.clone(), variables }));
        let version =
            found.in_team(values.team.cloned()).with_files_and_parts(source, parts, self.fleet.meta().hash_key);
        Ok(Some(RenderedSpec { version, bytes, changed }))
    }

    /// Renders temporary parts. A part that the group already has keeps its values, so that its agents do not restart.
    async fn render_temporary(
        &mut self,
        declared: &[(DeclaredPart, WallTime)],
        values: Values<'_>,
    ) -> Result<Vec<Arc<TemporaryPart>>, ChangeError> {
        let fleet = self.fleet;
        let mut parts = Vec::new();
        let now = fleet.agreed_wall_time(self.context.fleet_time).unwrap_or(self.context.wall_time);
        for &(ref declared, until) in declared {
            let stored = fleet.group(values.group).into_iter().flat_map(|group| &group.temporary);
            let known =
                stored.filter(|stored| declared.is(&stored.part, fleet)).min_by_key(|stored| stored.until != until);
            if until <= now && known.is_none_or(|known| known.until != until) {
                return Err(ChangeError::invalid("/until", "this time has passed").within(declared.pointer()));
            }
            parts.push(Arc::new(if let Some(known) = known {
                TemporaryPart { until, ..TemporaryPart::clone(known) }
            } else {
                let (part, RenderedVersion { variables, .. }) = self.render_part(declared, values).await?;
                if !part.source.secrets.is_empty() {
                    let detail = "a temporary part cannot use a secret, because no new value would reach it";
                    return Err(ChangeError::invalid("/until", detail).within(declared.pointer()));
                }
                TemporaryPart { part, variables, until }
            }));
        }
        Ok(parts)
    }

    async fn render_part(
        &mut self,
        declared: &DeclaredPart,
        values: Values<'_>,
    ) -> Result<(Part, RenderedVersion), ChangeError> {
        let found = self.fleet.find_version(&declared.configuration, declared.version);
        let found = found.map_err(|unknown| ChangeError::from(unknown).within(declared.pointer()))?;
        let rendered = self.render_version(found, values).await?;
        let part = Part {
            configuration: Arc::clone(&declared.configuration),
            version: rendered.found.version,
            source: rendered.source.clone(),
            selector: declared.selector.clone(),
            overrides: declared.overrides,
        };
        Ok((part, rendered))
    }

    async fn render_version(
        &mut self,
        found: RevisionSpecRef,
        values: Values<'_>,
    ) -> Result<RenderedVersion, ChangeError> {
        let stored = self.template(found.template).await?;
        let error = |error| variable_error(values.group, &found, &stored, error);
        let template = Template::new(&stored, values.rules).map_err(error)?;
        let visible = template.with_variables(&self.visible(values.requested)).map_err(error)?;
        let files = visible.files().clone();
        let (filled, hash) = if files == stored {
            (visible, found.template)
        } else if !self.context.hides_secrets {
            (visible, hash_files(self.fleet, &files))
        } else if !self.context.may_have_written_versions
            && !self.new_files.contains_key(&found.template)
            && let Ok(real) = template.with_variables(values.stored)
        {
            // The viewer has chosen neither the text nor the values, so the real hash confirms no guess.
            let hash = hash_files(self.fleet, real.files());
            (real, hash)
        } else {
            (visible, hidden::preview_hash(self.fleet, &files))
        };
        let used = secrets::resolve(self.fleet, values.team, &found, &filled, values.secrets_of)?;
        let source = composition::source(found.template, hash, &filled, used);
        Ok(RenderedVersion { found, source, variables: filled.used_variables().clone(), files })
    }

    /// Returns layers with their stored files, in the form in which they may be merged for the caller. A conflict
    /// compares values, so secrets are replaced first if they are hidden.
    pub(crate) async fn read_layers(&mut self, layers: Vec<Layer>) -> Result<Vec<(Layer, Files)>, ChangeError> {
        let mut read = Vec::new();
        for layer in layers {
            let files = self.template(layer.source.template).await?;
            self.charge(size(&files))?;
            let files = if self.context.hides_secrets { hidden::files(files).await? } else { files };
            read.push((Layer { variables: self.visible(&layer.variables), ..layer }, files));
        }
        Ok(read)
    }

    pub(crate) async fn files_of(&mut self, layer: &Layer) -> Result<LayerFiles, ChangeError> {
        let stored = self.template(layer.source.template).await?;
        let files = variables::render(&stored, &self.visible(&layer.variables), layer.source.rules);
        Ok(LayerFiles { stored, rendered: files.map_err(|error| ChangeError::invalid("/variables", error))? })
    }

    /// Returns the stored or new files with this hash.
    pub(crate) async fn template(&mut self, hash: ConfigHash) -> Result<Files, ChangeError> {
        if let Some(files) = self.new_files.get(&hash).or_else(|| self.read.get(&hash)) {
            return Ok(files.clone());
        }
        let files = read_files(self.context.bodies, hash).await?;
        if self.read.len() == READ_VERSIONS_MAX {
            self.read.clear();
        }
        self.read.insert(hash, files.clone());
        Ok(files)
    }

    /// Returns `true` if [`Self::read_layers`] gives a layer other text than agents get.
    pub(crate) fn hides_values_of(&self, layer: &Layer) -> bool {
        self.context.hides_secrets && layer.source.hash != layer.source.template
    }

    /// Returns the values with which files may be rendered for the caller.
    fn visible(&self, values: &Variables) -> Variables {
        if self.context.hides_secrets { hidden::variables(values) } else { values.clone() }
    }

    /// Counts bytes that are about to be parsed, and fails once the change exceeds its limit.
    fn charge(&mut self, bytes: usize) -> Result<(), ChangeError> {
        self.checked_bytes += bytes;
        if self.checked_bytes <= CHECKED_BYTES_MAX {
            return Ok(());
        }
        let detail = format!(
            "the changed groups get more than {CHECKED_BYTES_MAX} bytes of files in total: change fewer at once"
        );
        Err(ChangeError::invalid(ROOT_POINTER, detail))
    }

    async fn check(&mut self, spec: RenderedSpec) -> Result<(), ChangeError> {
        self.charge(spec.bytes)?;
        for (version, files) in spec.changed {
            check_syntax(&version, files).await?;
        }
        Ok(())
    }
}

fn size(files: &Files) -> usize {
    files.iter().map(|file| file.body.len()).sum()
}

/// Checks the syntax of rendered files. The parser's message is omitted, because it may quote a secret variable value.
async fn check_syntax(version: &str, files: Files) -> Result<(), ChangeError> {
    let syntax_check = heavy(move || {
        let unreadable = files.iter().find_map(|file| Some((file, parses_with_content(file).err()?.error.line)));
        unreadable.map(|(file, line)| template::Place { file: file.name.clone(), line })
    });
    let Some(place) = syntax_check.await.map_err(ChangeError::unreadable)? else {
        return Ok(());
    };
    Err(ChangeError::invalid("/variables", format!("with these variables, {version} has a syntax error in {place}")))
}

fn variable_error(group: &Arc<str>, version: &RevisionSpecRef, files: &Files, error: ValueError) -> ChangeError {
    let version = revision_ref(version).to_string();
    let Problem::MissingVariables(names) = error.problem else {
        return ChangeError::invalid("/variables", format!("in {version}, {error}"));
    };
    let references = template::references(files);
    let with_place = |name: String| {
        let first = references.iter().find(|reference| reference.kind == ValueKind::Variable && reference.name == name);
        (name, first.map_or(&error.place, |reference| &reference.place).clone())
    };
    ChangeError::VariablesMissing {
        group: Arc::clone(group),
        version,
        names: names.into_iter().map(with_place).collect(),
    }
}

/// Returns the revisions that keep their [rules](FileRules) if a group is assigned their inputs again, the most recent
/// first. Under other rules they would have another identity, and `apply` would bring back one that was withdrawn or
/// blocked.
///
/// A new group is treated as a renamed one if an existing group has the same selector.
fn known_specs<'a>(fleet: &'a Fleet, name: &str, selector: Option<&Selector>) -> Vec<&'a RevisionSpecRef> {
    let group = fleet.group(name).or_else(|| fleet.groups(None).find(|group| Some(&group.selector) == selector));
    let withdrawn = group.and_then(|group| fleet.revision_spec(group.withdrawn?)).map(|spec| &spec.reference);
    let rejected = group.into_iter().flat_map(|group| {
        let specs = fleet.revisions(&group.name).map(|revision| &revision.spec.reference);
        specs.filter(|spec| group.rejected_inputs.iter().any(|input| input.is_in(spec)))
    });
    let blocked_revisions = fleet.blocked_revisions(group.map_or(name, |group| &group.name));
    let blocked_specs = blocked_revisions.iter().map(|blocked| &blocked.spec);
    group.into_iter().flat_map(|group| group.specs()).chain(withdrawn).chain(rejected).chain(blocked_specs).collect()
}
