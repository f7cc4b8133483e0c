//! Finds the combinations of parts that the members of a group have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::groups::{CombinedVersion, GroupCombinations};
use ampora_collector::composition::Layer;
use ampora_fleet::records::{AgentRecord, FileRules, Group, RevisionSpec, RevisionSpecRef, TemporaryPart};
use ampora_fleet::state::Fleet;
use ampora_rollouts::impact::PartSet;
use futures_util::future::BoxFuture;

use crate::members::visit_members;
use crate::settings;

/// The maximum number of combinations that the members of one group have.
pub(crate) const COMBINATIONS_MAX: usize = 256;

/// The most versions of the collector that are told apart in one group.
const VERSIONS_MAX: usize = 16;

/// The parts that an agent has of a revision, and of the temporary parts of its group.
pub(crate) type Combination = (PartSet, PartSet);

/// The members of one group that can get a revision.
#[derive(Default)]
pub(crate) struct Members {
    /// The distinct combinations. Collecting stops at [`COMBINATIONS_MAX`] + 1, which shows that the limit is exceeded.
    pub(crate) combinations: BTreeSet<Combination>,
    /// The number of members that lack each label which the files refer to.
    pub(crate) without_label: BTreeMap<Arc<str>, usize>,
    /// Whether a connected member runs the collector version against which settings are validated.
    pub(crate) runs_validated_version: bool,
    /// The first [`VERSIONS_MAX`] versions that connected members report.
    pub(crate) versions: BTreeSet<String>,
}

impl Members {
    /// Scans the members of a group. `temporary` has all of its temporary parts, or none.
    pub(crate) async fn of(
        fleet: &Fleet,
        group: &str,
        spec: &RevisionSpecRef,
        temporary: &[Arc<TemporaryPart>],
    ) -> Self {
        let mut members = Self::default();
        visit_members(fleet, group, |agent| members.add(fleet, agent, spec, temporary)).await;
        members
    }

    fn add(&mut self, fleet: &Fleet, agent: &AgentRecord, spec: &RevisionSpecRef, temporary: &[Arc<TemporaryPart>]) {
        if !agent.accepts_config() || !agent.has_kind_for(spec) {
            return;
        }
        self.runs_validated_version = self.runs_validated_version || settings::runs_validated_version(fleet, agent);
        let version = agent.description.agent_version();
        let is_new = !version.is_empty() && self.versions.len() < VERSIONS_MAX && !self.versions.contains(version);
        if is_new && fleet.session_valid(agent) {
            self.versions.insert(version.to_owned());
        }
        if let Some(key) = agent.missing_label(spec) {
            *self.without_label.entry(Arc::clone(key)).or_default() += 1;
        } else if self.combinations.len() <= COMBINATIONS_MAX {
            let due = if temporary.is_empty() { Vec::new() } else { fleet.due_parts(agent) };
            let added = temporary.iter().map(|part| due.iter().any(|due| Arc::ptr_eq(due, part))).collect();
            self.combinations.insert((PartSet::of(spec.parts(), agent), added));
        }
    }
}

/// Returns the spec that `reference` refers to, with the version names of `reference`. The stored spec may have other
/// names, because groups with the same files share it.
pub(crate) fn resolve_spec(fleet: &Fleet, reference: &RevisionSpecRef) -> Option<RevisionSpec> {
    let stored = fleet.revision_spec(reference.id)?;
    Some(RevisionSpec { reference: reference.clone(), ..RevisionSpec::clone(stored) })
}

/// Returns the layers of a combination, in the order in which they are merged.
pub(crate) fn layers_of(
    spec: &RevisionSpec,
    temporary: &[Arc<TemporaryPart>],
    (own, added): Combination,
) -> Vec<Layer> {
    let mut layers = Layer::of_spec(spec, |index, _| own.contains(index));
    let added = temporary.iter().enumerate().filter(|(index, _)| added.contains(*index));
    layers.extend(added.map(|(_, part)| Layer::of_temporary(part)));
    layers
}

/// Lists the combinations of a group's settled revision, and of the one that is being rolled out. The values of
/// variables are not redacted.
pub fn list_combinations<'a>(fleet: &'a Fleet, group: &'a Group) -> BoxFuture<'a, GroupCombinations> {
    Box::pin(async move {
        let mut list = GroupCombinations::default();
        let mut known = Vec::new();
        let next = if fleet.blocked_assignment(group).is_none() { group.next() } else { None };
        for reference in group.settled.iter().chain(next) {
            let Some(spec) = resolve_spec(fleet, reference) else { continue };
            let mut combinations = Members::of(fleet, &group.name, reference, &group.temporary).await.combinations;
            if combinations.is_empty() && reference.parts().iter().all(|part| part.selector.is_none()) {
                combinations.insert((reference.parts().iter().map(|_| true).collect(), PartSet::default()));
            }
            list.truncated |= combinations.len() > COMBINATIONS_MAX;
            for combination in combinations.into_iter().take(COMBINATIONS_MAX) {
                let layers = layers_of(&spec, &group.temporary, combination);
                let indices = layers.into_iter().map(|layer| index_in(&mut known, layer)).collect();
                if !list.combinations.contains(&indices) {
                    list.combinations.push(indices);
                }
            }
        }
        let describe = |Layer { name, variables, overrides, source }| CombinedVersion {
            name,
            r#override: overrides,
            rules: (source.rules != FileRules::First).then_some(source.rules as u8),
            variables,
        };
        GroupCombinations { versions: known.into_iter().map(describe).collect(), ..list }
    })
}

/// Returns the position of a layer in a list, to which it is added if necessary.
fn index_in(known: &mut Vec<Layer>, layer: Layer) -> usize {
    known.iter().position(|other| *other == layer).unwrap_or_else(|| {
        known.push(layer);
        known.len() - 1
    })
}
