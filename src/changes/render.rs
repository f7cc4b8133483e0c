//! Turns the versions that edits assign into releases.
//!
//! Rendering replaces each `${ampora:NAME}` in the files with the value of the group's variable.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::heavy;
use ampora_collector::files::parses_with_content;
use ampora_collector::template::{Problem, Template, ValueError};
use ampora_collector::variables;
use ampora_proto::config::Files;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::ConfigHash;
use ampora_raft::outcome::Rejection;
use ampora_raft::proposal::{Assign, Edit, PutGroup, Rendered};
use ampora_raft::records::{Release, ReleaseRef, Variables};

use crate::groups::group_version;
use crate::versions::{hash_files, read_files};
use crate::{ChangeContext, ChangeError, hidden};

/// The maximum total size of the files that the groups of one change get. Each is parsed, so this bounds the work.
const CHECKED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A version with the variables of a group.
pub(crate) struct RenderedVersion {
    pub(crate) version: ReleaseRef,
    /// The files as they are stored.
    pub(crate) template: Files,
    /// The files as agents get them, or with placeholders if secrets are hidden.
    pub(crate) files: Files,
}

/// Renders the versions of one change.
pub(crate) struct Renderer<'a> {
    context: &'a ChangeContext<'a>,
    /// The fleet before the change, but with the versions that the change creates.
    fleet: &'a Fleet,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    /// The files that were read last. Many groups of a change usually have the same version.
    last_read: Option<(ConfigHash, Files)>,
    /// The size of the new releases so far; see [`CHECKED_BYTES_MAX`].
    checked_bytes: usize,
}

impl<'a> Renderer<'a> {
    pub(crate) fn new(
        context: &'a ChangeContext<'a>,
        fleet: &'a Fleet,
        new_files: &'a BTreeMap<ConfigHash, Files>,
    ) -> Self {
        Self { context, fleet, new_files, last_read: None, checked_bytes: 0 }
    }

    /// Completes the assignment of an edit, and checks its files if they are new to the group.
    pub(crate) async fn render_edit(&mut self, edit: &mut Edit) -> Result<(), ChangeError> {
        let (name, rendered) = if let Edit::PutGroup(put) = edit {
            (Arc::clone(&put.name), self.render_put(put).await)
        } else if let Edit::Revert { name, to: Some(to), .. } = edit {
            (Arc::clone(name), self.render_return(name, to).await)
        } else {
            return Ok(());
        };
        let assigned = self.fleet.group(&name).and_then(|group| group.assigned.as_ref()).map(|release| release.id);
        match rendered.map_err(|error| error.in_group(&name))? {
            Some(new) if Some(new.version.id) != assigned => self.check(new).await.map_err(|it| it.in_group(&name)),
            Some(_) | None => Ok(()),
        }
    }

    /// Completes the assignment of a put, and returns the release that it assigns. New variables without a
    /// configuration assign the group's version again.
    pub(crate) async fn render_put(&mut self, put: &mut PutGroup) -> Result<Option<RenderedVersion>, ChangeError> {
        let (group, stored) = (self.fleet.group(&put.name), self.fleet.variables(&put.name));
        if group.is_none() && put.start.is_some() {
            return Err(Rejection::UnknownGroup(Arc::clone(&put.name)).into());
        }
        let assigned = group.and_then(|group| group.assigned.as_ref());
        if let Some(assigned) = assigned.filter(|_| put.variables.is_some() && put.assign == Assign::Keep) {
            put.assign = Assign::version(Arc::clone(&assigned.configuration), Some(assigned.version));
        }
        if self.context.hides_secrets {
            let with_other_names = put.variables.take().filter(|values| !values.keys().eq(stored.keys()));
            put.variables = with_other_names.as_ref().map(hidden::variables);
        }
        let telemetry = put.telemetry.unwrap_or_else(|| group.is_some_and(|group| group.telemetry));
        let new = self.render(&put.name, &mut put.assign, put.variables.as_ref().unwrap_or(stored), stored).await?;
        Ok(new.map(|new| RenderedVersion { version: new.version.with_telemetry(telemetry), ..new }))
    }

    /// Completes the target of a revert. A version that the group ran before returns with the values that it had then.
    async fn render_return(
        &mut self,
        name: &Arc<str>,
        to: &mut Assign,
    ) -> Result<Option<RenderedVersion>, ChangeError> {
        let fleet = self.fleet;
        let group = fleet.group(name).ok_or_else(|| Rejection::UnknownGroup(Arc::clone(name)))?;
        let mut earlier = group.settled.iter().filter(|_| group.next().is_some()).chain(&group.previous);
        let known = earlier.find(|it| *to == Assign::version(Arc::clone(&it.configuration), Some(it.version)));
        let values = known.and_then(|it| fleet.release(it.id)).map_or(&group.variables, |it| &it.variables);
        self.render(name, to, values, values).await
    }

    /// Renders a version with `values`, and pins its number. `stored` holds the values that no viewer has chosen.
    async fn render(
        &mut self,
        group: &Arc<str>,
        assign: &mut Assign,
        values: &Variables,
        stored: &Variables,
    ) -> Result<Option<RenderedVersion>, ChangeError> {
        let Assign::Version { configuration, version, rendered } = assign else {
            return Ok(None);
        };
        let found = self.fleet.find_version(configuration, *version);
        let found = found.map_err(|unknown| ChangeError::from(unknown).within("/configuration"))?;
        let template = self.template(found.template).await?;
        let values = self.visible(values);
        let files = variables::render(&template, &values).map_err(|error| variable_error(group, &found, error))?;
        let variables = used_variables(&template, &values);
        let (variables, hash) = if variables.is_empty() {
            (variables, found.template)
        } else if !self.context.hides_secrets {
            (variables, hash_files(self.fleet, &files))
        } else if !self.context.chooses_versions
            && !self.new_files.contains_key(&found.template)
            && let Ok(real) = variables::render(&template, stored)
        {
            // The viewer has chosen neither the text nor the values, so the real hash confirms no guess.
            (used_variables(&template, stored), hash_files(self.fleet, &real))
        } else {
            (variables, hidden::hash(self.fleet, &files))
        };
        *version = Some(found.version);
        *rendered = Some(Box::new(Rendered { template: found.template, variables, hash }));
        Ok(Some(RenderedVersion { version: found.rendered_to(hash), template, files }))
    }

    /// Returns the files of a release that `group` gets.
    pub(crate) async fn files_of(&mut self, group: &Arc<str>, it: &Release) -> Result<RenderedVersion, ChangeError> {
        let version = it.reference.clone();
        let template = self.template(version.template).await?;
        let files = variables::render(&template, &self.visible(&it.variables));
        let files = files.map_err(|error| variable_error(group, &version, error))?;
        Ok(RenderedVersion { version, template, files })
    }

    /// Returns the stored or new files with this hash.
    pub(crate) async fn template(&mut self, hash: ConfigHash) -> Result<Files, ChangeError> {
        let last_read = self.last_read.as_ref().filter(|(last, _)| *last == hash).map(|(_, files)| files);
        if let Some(files) = self.new_files.get(&hash).or(last_read) {
            return Ok(files.clone());
        }
        let files = read_files(self.context.bodies, hash).await?;
        self.last_read = Some((hash, files.clone()));
        Ok(files)
    }

    /// Returns the values with which files may be rendered for the caller.
    fn visible(&self, values: &Variables) -> Variables {
        if self.context.hides_secrets { hidden::variables(values) } else { values.clone() }
    }

    async fn check(&mut self, RenderedVersion { version, files, .. }: RenderedVersion) -> Result<(), ChangeError> {
        self.checked_bytes += files.iter().map(|file| file.body.len()).sum::<usize>();
        if self.checked_bytes > CHECKED_BYTES_MAX {
            let detail = format!(
                "the changed groups get more than {CHECKED_BYTES_MAX} bytes of files in total: change fewer at once"
            );
            return Err(ChangeError::invalid("", detail));
        }
        if version.hash == version.template { Ok(()) } else { check_syntax(&version, files).await }
    }
}

/// Returns the variables to which the files refer, directly or through other variables.
fn used_variables(template: &Files, values: &Variables) -> Variables {
    let filled = Template::new(template).and_then(|template| template.with_variables(values));
    filled.map(|filled| filled.used_variables().clone()).unwrap_or_default()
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
    let detail =
        format!("with these variables, {}@{} has a syntax error in {location}", version.configuration, version.version);
    Err(ChangeError::invalid("/variables", detail))
}

fn variable_error(group: &Arc<str>, version: &ReleaseRef, error: ValueError) -> ChangeError {
    let Problem::MissingVariables(names) = error.problem else {
        return ChangeError::invalid("/variables", error);
    };
    ChangeError::VariablesMissing { group: Arc::clone(group), version: group_version(version), names }
}
