//! Revisions: the revision specs that a group has been assigned, with the numbers and summaries that users see.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Part, RevisionSpec, RevisionSpecRef, RevisionVolume};

/// The maximum number of differences that a summary names.
const NAMED_MAX: usize = 3;

/// A revision spec as numbered by one group. A group that returns to an earlier spec reuses that spec's number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The name of the group.
    pub group: Arc<str>,
    /// The number, from 1.
    pub number: u32,
    /// What the group runs. This record does not prevent the removal of the versions and secret values that it names.
    pub spec: RevisionSpec,
    /// The difference from the group's previous revision. It names variables and secrets, but never their values.
    pub summary: Arc<str>,
    /// The number of the revision that the group had before, if it had one.
    pub parent: Option<u32>,
    /// Wall time of the change that created the revision.
    pub created_at: WallTime,
    /// The actor that created the revision.
    pub by: Arc<str>,
    /// What the actor said about the change.
    pub explanation: Explanation,
    /// The group's data volume before and after this revision's latest rollout; `None` if it was not counted.
    pub volume: Option<RevisionVolume>,
}

/// The number and the summary of a revision, copied into audit records and notices that outlive the revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionName {
    /// See [`Revision::number`].
    pub number: u32,
    /// See [`Revision::summary`].
    pub summary: Arc<str>,
}

/// An operator's reason for a change.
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

    /// Returns the key of a revision's row. Group names contain no slash, so the keys of one group sort together.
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
        let mut phrases = Vec::from_iter(match old {
            None => Some(name(new)),
            Some(old) => (old.template != new.template).then(|| format!("{} → {}", name(old), name(new))),
        });
        match (old.and_then(RevisionSpecRef::collector), new.collector()) {
            (old, new) if old == new => {}
            (Some(old), Some(new)) if old.package == new.package => {
                phrases.push(format!("more platforms of {}", new.package))
            }
            (Some(old), Some(new)) => phrases.push(format!("{} → {}", old.package, new.package)),
            (_, Some(new)) => phrases.push(format!("collector {}", new.package)),
            (_, None) => phrases.push("the hosts' own collector".to_owned()),
        }
        phrases.extend(part_differences(old.map_or(&[], RevisionSpecRef::parts), new.parts()));
        if let Some((earlier, old)) = earlier.zip(old) {
            let values = self.variables.iter();
            let changed = values.filter(|(name, new)| earlier.variables.get(*name).is_some_and(|old| old != *new));
            phrases.extend(changed.map(|(name, _)| format!("changed variable {name}")));
            let renewed = new.secrets().filter(|(name, value)| old.uses_secret(name) && old.secret(name) != *value);
            let renewed: BTreeSet<_> = renewed.map(|(name, _)| name).collect();
            phrases.extend(renewed.into_iter().map(|name| format!("changed secret {name}")));
            let switch = if new.flow { "switched flow on" } else { "switched flow off" };
            phrases.extend((old.flow != new.flow).then(|| switch.to_owned()));
            let switch = if new.counts_volume() { "switched volume on" } else { "switched volume off" };
            phrases.extend((old.counts_volume() != new.counts_volume()).then(|| switch.to_owned()));
        }
        let rest = phrases.len().saturating_sub(NAMED_MAX);
        phrases.truncate(NAMED_MAX);
        match (phrases.join(", "), rest) {
            (named, _) if named.is_empty() => "changed how values are filled in".to_owned(),
            (named, 0) => named,
            (named, rest) => format!("{named} and {rest} more"),
        }
    }
}

fn part_differences(old: &[Part], new: &[Part]) -> Vec<String> {
    let mut phrases = Vec::new();
    let mut unpaired = Vec::from_iter(old.iter().enumerate());
    let mut is_reordered = false;
    let mut previous_index = 0;
    for part in new {
        let name = &part.configuration;
        let Some(position) = unpaired.iter().position(|(_, old)| old.configuration == *name) else {
            phrases.push(format!("added part {name}"));
            continue;
        };
        let (index, old) = unpaired.remove(position);
        is_reordered |= index < std::mem::replace(&mut previous_index, index);
        if old.source.template != part.source.template {
            phrases.push(format!("{name}@{} → {name}@{}", old.version, part.version));
        } else if (&old.selector, old.overrides) != (&part.selector, part.overrides) {
            phrases.push(format!("changed part {name}"));
        }
    }
    phrases.extend(unpaired.iter().map(|(_, old)| format!("removed part {}", old.configuration)));
    phrases.extend(is_reordered.then(|| "reordered the parts".to_owned()));
    phrases
}
