//! The parts of groups as requests state them, and the change that moves all users of a configuration to its newest version.

use std::sync::Arc;

use ampora_api_types::groups as rest;
use ampora_fleet::proposal::{Assign, Edit, PutGroup};
use ampora_fleet::records::{Group, Part, RevisionSpecRef};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_fleet::state::limits::PARTS_MAX;
use ampora_time::WallTime;
use ampora_time::timestamp::{parse_rfc3339, rfc3339};

use crate::groups::revision_name;
use crate::names::{parse_group_selector, validate_name};
use crate::versions::find_configuration;
use crate::{ChangeError, RequestedChange};

/// The parts that a request gives to a group, before their files are read.
#[derive(Clone, Debug, Default)]
pub struct DeclaredParts {
    /// The parts of its revision.
    pub(crate) permanent: Vec<DeclaredPart>,
    /// The temporary parts with their end times; `None` keeps those that the group has.
    pub(crate) temporary: Option<Vec<(DeclaredPart, WallTime)>>,
}

/// One part of a request.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredPart {
    /// Its position in the request.
    index: usize,
    pub(crate) configuration: Arc<str>,
    /// The number; `None` for the newest version.
    pub(crate) version: Option<u32>,
    pub(crate) selector: Option<Selector>,
    pub(crate) overrides: bool,
}

impl DeclaredParts {
    /// Converts the field `parts` of a request.
    ///
    /// # Errors
    /// Fails if there are too many parts, or if a name, a selector or a time is not valid.
    pub fn of(parts: Vec<rest::Part>) -> Result<Self, ChangeError> {
        if parts.len() > PARTS_MAX {
            return Err(ChangeError::invalid("/parts", format!("a group can have {PARTS_MAX} parts")));
        }
        let mut permanent = Vec::new();
        let mut temporary = Vec::new();
        for (index, rest::Part { name, version, selector, r#override, until }) in parts.into_iter().enumerate() {
            let at = |field| format!("/parts/{index}/{field}");
            let configuration = validate_name(&name, &at("name"))?;
            let selector = selector.map(|text| parse_group_selector(&text, &at("selector"))).transpose()?;
            let part = DeclaredPart { index, configuration, version, selector, overrides: r#override };
            match until.as_deref().map(parse_rfc3339) {
                None => permanent.push(part),
                Some(Some(until)) => temporary.push((part, until)),
                Some(None) => return Err(ChangeError::invalid(at("until"), "expected an RFC 3339 time")),
            }
        }
        Ok(Self { permanent, temporary: Some(temporary) })
    }
}

impl DeclaredPart {
    /// Converts the parts of an existing revision to the form that they have in a request.
    pub(crate) fn all_of(parts: &[Part]) -> Vec<Self> {
        let declare = |(index, part): (usize, &Part)| Self {
            index,
            configuration: Arc::clone(&part.configuration),
            version: Some(part.version),
            selector: part.selector.clone(),
            overrides: part.overrides,
        };
        parts.iter().enumerate().map(declare).collect()
    }

    /// Returns the location of the part in the request.
    pub(crate) fn pointer(&self) -> String {
        format!("/parts/{}", self.index)
    }

    /// Returns `true` if this declaration resolves to the existing `part`.
    pub(crate) fn is(&self, part: &Part, fleet: &Fleet) -> bool {
        let newest = || fleet.configuration(&self.configuration).map(|stored| stored.newest);
        (&self.configuration, &self.selector, self.overrides) == (&part.configuration, &part.selector, part.overrides)
            && self.version.or_else(newest) == Some(part.version)
    }
}

/// Returns the parts of a group as the API shows them.
pub fn parts_body(group: &Group) -> Vec<rest::Part> {
    let permanent = group.assigned.iter().flat_map(|spec| spec.parts()).map(|part| (part, None));
    let temporary = group.temporary.iter().map(|temporary| (&temporary.part, Some(temporary.until)));
    let body = |(part, until): (&Part, Option<WallTime>)| rest::Part {
        name: part.configuration.to_string(),
        version: Some(part.version),
        selector: part.selector.as_ref().map(|selector| selector.source.to_string()),
        r#override: part.overrides,
        until: until.map(rfc3339),
    };
    permanent.chain(temporary).map(body).collect()
}

/// Adds an edit to `request` for each group whose revision has an older version of the configuration `name`, as its
/// configuration or as a part.
///
/// Returns the number of the newest version, and a note for each group that is skipped.
///
/// A group whose revision is blocked is skipped, unless this configuration alone can be at fault. Its new revision
/// would otherwise offer the rest of the blocked one again.
///
/// # Errors
/// Fails if the configuration does not exist.
pub fn move_to_newest(
    fleet: &Fleet,
    name: &str,
    request: &mut RequestedChange,
) -> Result<(u32, Vec<String>), ChangeError> {
    let newest = find_configuration(fleet, name)?.newest;
    let mut notes = Vec::new();
    for group in fleet.groups(None) {
        let Some(spec) = &group.assigned else { continue };
        if !spec.versions().any(|used| **used.name == *name && used.number != newest) {
            continue;
        }
        if fleet.blocked_assignment(group).is_some() && !differs_only_in(name, spec, group.settled.as_ref()) {
            let group = &group.name;
            let version = revision_name(fleet, group, spec);
            notes.push(format!(
                "{group} is skipped, because {version} is blocked there and {name} may not be the cause; \
                 correct it, or run `ampora rollouts rollback {group}`"
            ));
            continue;
        }
        let mut permanent = DeclaredPart::all_of(spec.parts());
        permanent.iter_mut().filter(|part| *part.configuration == *name).for_each(|part| part.version = Some(newest));
        request.parts.insert(Arc::clone(&group.name), DeclaredParts { permanent, temporary: None });
        let version = if *spec.configuration == *name { newest } else { spec.version };
        let assign = Assign::version(Arc::clone(&spec.configuration), Some(version));
        request.change.edits.push(Edit::PutGroup(PutGroup {
            name: Arc::clone(&group.name),
            team: group.team.clone(),
            assign,
            ..PutGroup::default()
        }));
    }
    Ok((newest, notes))
}

/// Takes the groups of a team out of a request of [`move_to_newest`], and returns a note about that.
///
/// This happens if `error` says that one of the team's groups does not fit the new version, in a way that the caller
/// cannot waive. Nothing is taken out if no group would remain, so a version that fits nobody is still refused.
pub fn skip_team(fleet: &Fleet, request: &mut RequestedChange, error: &ChangeError) -> Option<String> {
    let ChangeError::InGroup { group, error } = error else { return None };
    let is_specific_to_team = matches!(
        **error,
        ChangeError::PartsConflict { .. }
            | ChangeError::VariablesMissing { .. }
            | ChangeError::SecretMissing { .. }
            | ChangeError::SecretHost { .. }
            | ChangeError::RepeatsBlockedRevision { .. }
            | ChangeError::InheritedStageEmpty { .. }
    );
    if !is_specific_to_team {
        return None;
    }
    let team = fleet.group(group)?.team.as_ref()?;
    let stays = |name: &str| fleet.group(name).is_some_and(|group| group.team.as_ref() != Some(team));
    if !request.parts.keys().any(|name| stays(name)) {
        return None;
    }
    request.parts.retain(|name, _| stays(name));
    request.change.edits.retain(|edit| !matches!(edit, Edit::PutGroup(put) if !stays(&put.name)));
    Some(format!("the groups of team {team} are skipped, and keep their version: {error}"))
}

/// Returns `true` if the configuration `name` is the only difference between `spec` and the settled revision.
fn differs_only_in(name: &str, spec: &RevisionSpecRef, settled: Option<&RevisionSpecRef>) -> bool {
    let rest = |spec: &RevisionSpecRef| {
        let base = (*spec.configuration != *name).then(|| spec.base().into_owned());
        let parts = spec.parts().iter().filter(|part| *part.configuration != *name);
        (base, parts.cloned().collect::<Vec<_>>())
    };
    rest(spec) == settled.map(rest).unwrap_or_default()
}
