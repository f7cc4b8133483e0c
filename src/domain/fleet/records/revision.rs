//! Revisions: the revision specs that a group has been assigned, under the numbers by which people know them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Part, RevisionSpec, RevisionSpecRef, RevisionVolume};

/// The maximum number of differences that a summary names.
const NAMED_MAX: usize = 3;

/// A revision spec in one group. A group has each spec under one number, so going back takes no new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The name of the group.
    pub group: Arc<str>,
    /// The number, from 1.
    pub number: u32,
    /// What the group runs. It keeps neither its versions nor the values of its secrets from being removed.
    pub spec: RevisionSpec,
    /// The difference from the revision that the group had before. It names variables and secrets, but has no value.
    pub summary: Arc<str>,
    /// The number of the revision that the group had before, if it had one.
    pub parent: Option<u32>,
    /// Wall time of the change that made it.
    pub created_at: WallTime,
    /// The actor that made it.
    pub by: Arc<str>,
    /// What the actor said about the change.
    pub explanation: Explanation,
    /// The volume of the group around its latest rollout, if the group counted it.
    pub volume: Option<RevisionVolume>,
}

/// The number and the summary of a revision, which outlast its record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionName {
    /// See [`Revision::number`].
    pub number: u32,
    /// See [`Revision::summary`].
    pub summary: Arc<str>,
}

/// An operator's words about a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The redacted reason, at most [`crate::state::limits::DETAIL_BYTES_MAX`] bytes; may be empty.
    pub comment: Arc<str>,
    /// The commit from which the change is made, at most [`crate::state::limits::KEY_BYTES_MAX`] bytes.
    pub commit: Option<Arc<str>>,
}

impl Revision {
    /// Returns the number and the summary.
    pub fn name(&self) -> RevisionName {
        RevisionName { number: self.number, summary: Arc::clone(&self.summary) }
    }

    /// Returns the key of a revision's row. No name of a group has a slash, so the keys of one group are neighbors.
    pub fn key(group: &str, number: u32) -> Arc<str> {
        format!("{group}/{number:010}").into()
    }
}

/// Writes the name, such as `prod revision 7: added part cut`.
impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} revision {}: {}", self.group, self.number, self.summary)
    }
}

impl RevisionSpec {
    /// Says in a few words how this revision differs from an earlier one.
    pub fn summary(&self, earlier: Option<&Self>) -> String {
        let old = earlier.map(|spec| &spec.reference);
        let new = &self.reference;
        let name = |spec: &RevisionSpecRef| format!("{}@{}", spec.configuration, spec.version);
        let mut found = Vec::from_iter(match old {
            None => Some(name(new)),
            Some(old) => (old.template != new.template).then(|| format!("{} → {}", name(old), name(new))),
        });
        match (old.and_then(RevisionSpecRef::collector), new.collector()) {
            (old, new) if old == new => {}
            (Some(old), Some(new)) if old.package == new.package => {
                found.push(format!("more platforms of {}", new.package))
            }
            (Some(old), Some(new)) => found.push(format!("{} → {}", old.package, new.package)),
            (_, Some(new)) => found.push(format!("collector {}", new.package)),
            (_, None) => found.push("the hosts' own collector".to_owned()),
        }
        found.extend(part_differences(old.map_or(&[], RevisionSpecRef::parts), new.parts()));
        if let Some((earlier, old)) = earlier.zip(old) {
            let values = self.variables.iter();
            let changed = values.filter(|(name, new)| earlier.variables.get(*name).is_some_and(|old| old != *new));
            found.extend(changed.map(|(name, _)| format!("changed variable {name}")));
            let renewed = new.secrets().filter(|(name, value)| old.uses_secret(name) && old.secret(name) != *value);
            let renewed: BTreeSet<_> = renewed.map(|(name, _)| name).collect();
            found.extend(renewed.into_iter().map(|name| format!("changed secret {name}")));
            let switch = if new.flow { "switched flow on" } else { "switched flow off" };
            found.extend((old.flow != new.flow).then(|| switch.to_owned()));
            let switch = if new.counts_volume() { "switched volume on" } else { "switched volume off" };
            found.extend((old.counts_volume() != new.counts_volume()).then(|| switch.to_owned()));
        }
        let rest = found.len().saturating_sub(NAMED_MAX);
        found.truncate(NAMED_MAX);
        match (found.join(", "), rest) {
            (named, _) if named.is_empty() => "changed how values are filled in".to_owned(),
            (named, 0) => named,
            (named, rest) => format!("{named} and {rest} more"),
        }
    }
}

fn part_differences(old: &[Part], new: &[Part]) -> Vec<String> {
    let mut found = Vec::new();
    let mut unpaired = Vec::from_iter(old.iter().enumerate());
    let mut is_reordered = false;
    let mut last = 0;
    for part in new {
        let name = &part.configuration;
        let Some(position) = unpaired.iter().position(|(_, old)| old.configuration == *name) else {
            found.push(format!("added part {name}"));
            continue;
        };
        let (index, old) = unpaired.remove(position);
        is_reordered |= index < std::mem::replace(&mut last, index);
        if old.source.template != part.source.template {
            found.push(format!("{name}@{} → {name}@{}", old.version, part.version));
        } else if (&old.selector, old.overrides) != (&part.selector, part.overrides) {
            found.push(format!("changed part {name}"));
        }
    }
    found.extend(unpaired.iter().map(|(_, old)| format!("removed part {}", old.configuration)));
    found.extend(is_reordered.then(|| "reordered the parts".to_owned()));
    found
}
