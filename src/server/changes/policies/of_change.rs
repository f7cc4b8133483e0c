//! Evaluates the policies on the outcome of a change: the files that each group offers, and the agents that move.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::policies::Violation;
use ampora_collector::composition::Layer;
use ampora_fleet::proposal::Edit;
use ampora_fleet::records::{AgentRecord, Group, RevisionSpec, RevisionSpecRef};
use ampora_fleet::state::limits::AUDITED_VIOLATIONS_MAX;
use ampora_ids::ConfigHash;
use ampora_policy::{ChangedDestinations, GroupFacts, change_value, group_value};
use ampora_proto::config::Files;
use ampora_rollouts::impact::Impact;

use super::facts;
use super::reader::{PolicyInput, Reader};
use crate::content::Additions;
use crate::effect::Comparison;
use crate::in_use::resolve_spec;
use crate::possible::{self, LayerChange};
use crate::{ChangeContext, ChangeError};

/// The addition to the message of a policy that only the previous revision breaks.
const PREVIOUS_REVISION_NOTE: &str =
    "A rollback would give the group's previous revision to further agents. Roll out one more revision first.";

/// Returns the policies that the changed groups break, those that deny the change first.
///
/// Returning to the previous revision is exempt, and so are new values of secrets. That revision is therefore judged
/// when agents move in or get other labels.
pub(crate) async fn evaluate_change(
    context: &ChangeContext<'_>,
    comparison: &Comparison<'_>,
    (impact, additions): (&Impact, &Additions),
    new_files: &BTreeMap<ConfigHash, Files>,
) -> Result<Vec<Violation>, ChangeError> {
    let Comparison { before, after, .. } = *comparison;
    let mut reader =
        Reader::new(context.bodies, new_files, after.policies(None).cloned().collect(), context.hides_secrets);
    let entered: BTreeSet<_> = impact.moved.keys().filter_map(|(_, to)| to.as_ref()).collect();
    let labelled: Vec<_> = after.changed_agents(before).into_iter().filter_map(|uid| after.agent(uid)).collect();
    let their_groups = labelled.iter().filter_map(|agent| Some(&after.group_of(agent)?.name));
    let names: BTreeSet<_> = comparison.groups.iter().chain(entered.iter().copied()).chain(their_groups).collect();
    let mut found = Vec::new();
    for group in names.into_iter().filter_map(|name| after.own_or_teamless_group(name)) {
        if !reader.reaches(group) {
            continue;
        }
        // To agents that move in, all violations of the group are new, so compare with no earlier state.
        let old = if entered.contains(&group.name) {
            None
        } else {
            before.own_or_teamless_group(&group.name).map(Arc::as_ref)
        };
        let change = Some(change(context, &group.name, impact, additions));
        let facts = GroupFacts { change, earlier: old.map(|old| earlier_value(old, group)), ..facts(group) };
        let is_edited = facts.earlier != facts.group;
        let mut input = PolicyInput::new(facts);
        let steps_of_labelled = |spec: &RevisionSpecRef| {
            let steps = labelled.iter().flat_map(|agent| steps_of_agent(comparison, group, spec, agent, old.is_some()));
            Vec::from_iter(steps.filter(|step| !keeps_files(step)))
        };
        if labelled.is_empty() {
            add_steps_of_group(&mut input, comparison, (old, group), is_edited);
        } else {
            input.add(Some(
                after.target_spec(group).into_iter().chain(&group.settled).flat_map(steps_of_labelled).collect(),
            ));
        }
        let mut violations = if input.has_files() || is_edited { reader.evaluate(input).await? } else { Vec::new() };
        if let Some(previous) = &group.previous
            && !violations.iter().any(|violation| violation.denies)
        {
            let value = group_value(group, previous.collector());
            let earlier = old.map(|_| value.clone());
            let mut input = PolicyInput::new(GroupFacts { group: Some(value), earlier, ..super::facts(group) });
            if !labelled.is_empty() {
                input.add(Some(steps_of_labelled(previous)));
            } else if old.is_none()
                && let Some(spec) = resolve_spec(after, previous)
            {
                input.add(possible::layer_changes(None, (group, &spec)));
            }
            violations.extend(denials_of_previous_revision(&mut reader, input).await?);
        }
        found.extend(violations);
    }
    found.sort_by_key(|violation| !violation.denies);
    Ok(found)
}

async fn denials_of_previous_revision(
    reader: &mut Reader<'_>,
    input: PolicyInput,
) -> Result<Vec<Violation>, ChangeError> {
    let mut denials = if input.has_files() { reader.evaluate(input).await? } else { Vec::new() };
    denials.retain(|violation| violation.denies);
    for denial in &mut denials {
        denial.message = format!("{} {PREVIOUS_REVISION_NOTE}", denial.message).into();
    }
    Ok(denials)
}

/// Returns the edits with which the audit records violations that were let through.
pub(crate) fn audit_edits(violations: &[Violation]) -> impl Iterator<Item = Edit> {
    let names = |violation: &Violation| (Arc::clone(&violation.group), Arc::clone(&violation.name));
    violations.chunks(AUDITED_VIOLATIONS_MAX).map(move |chunk| Edit::NoteViolations(chunk.iter().map(names).collect()))
}

/// Returns the policy variable `group` as it was before the change, to tell old violations from new ones.
///
/// A group that returns to its previous revision is treated as if it already had that collector, so that no policy
/// denies the return.
fn earlier_value(old: &Group, new: &Group) -> serde_json::Value {
    let goes_back = old.spec_before().zip(new.assigned.as_ref()).is_some_and(|(before, new)| before.id == new.id);
    group_value(old, if goes_back { new.collector() } else { old.collector() })
}

/// Returns the policy variable `change` for a group.
fn change(context: &ChangeContext<'_>, group: &Arc<str>, impact: &Impact, additions: &Additions) -> serde_json::Value {
    let diff = additions.by_group.get(group);
    let added = Vec::from_iter(diff.into_iter().flat_map(|diff| &diff.gained).map(String::as_str));
    let removed = Vec::from_iter(diff.into_iter().flat_map(|diff| &diff.lost).map(String::as_str));
    let idle = removed.iter().copied().filter(|address| context.flow.figures.is_idle(group, address)).collect();
    let agents = impact.reached_by_group.get(group).copied().unwrap_or(0);
    change_value(agents, (!additions.unread.contains(group)).then_some(ChangedDestinations { added, removed, idle }))
}

/// Adds the combinations of each revision that a group offers or can return to. Adds none if nothing has changed.
fn add_steps_of_group(
    input: &mut PolicyInput,
    comparison: &Comparison<'_>,
    (old, new): (Option<&Group>, &Group),
    is_edited: bool,
) {
    let Comparison { before, after, .. } = *comparison;
    let Some(target) = after.target_spec(new).and_then(|target| resolve_spec(after, target)) else { return };
    // The revision before the latest is the settled one while the latest is blocked or being rolled out.
    let goes_back = old.and_then(Group::spec_before).is_some_and(|spec| spec.id == target.reference.id);
    let had = old.and_then(|old| resolve_spec(before, before.target_spec(old)?));
    let had = if goes_back { Some(&target) } else { had.as_ref() };
    let has_new_parts = old.is_some_and(|old| !new.temporary.iter().all(|part| old.has_temporary_part(part)));
    // A temporary part is also merged into the revisions that agents still have, or return to.
    let mut others: Vec<_> = if has_new_parts { new.specs().collect() } else { Vec::new() };
    // An agent that moves in may get the settled revision first.
    if old.is_none() {
        others.extend(new.settled.as_ref());
    }
    let others = others.into_iter().filter(|spec| spec.id != target.reference.id);
    let others: Vec<_> = others.filter_map(|spec| resolve_spec(after, spec)).collect();
    input.facts.keeps_files = !has_new_parts && had.is_some_and(|had| has_same_parts(had, &target));
    if input.facts.keeps_files && !is_edited {
        return;
    }
    for (had, spec) in [(had, &target)].into_iter().chain(others.iter().map(|other| (Some(other), other))) {
        input.add(possible::layer_changes(old.zip(had), (new, spec)));
    }
}

/// Returns `true` if two revisions give every agent the same files, apart from the values of secrets.
fn has_same_parts(old: &RevisionSpec, new: &RevisionSpec) -> bool {
    let [old_selectors, selectors] = [old, new].map(|spec| spec.reference.parts().iter().map(|part| &part.selector));
    let [had, wanted] = [old, new].map(|spec| Layer::of_spec(spec, |_, _| true));
    old_selectors.eq(selectors) && keeps_files(&LayerChange { had: Some(had), wanted })
}

fn keeps_files(LayerChange { had, wanted }: &LayerChange) -> bool {
    let key = |layer: &Layer| (layer.source.hash, layer.overrides, layer.source.rules);
    had.as_ref().is_some_and(|had| had.iter().map(key).eq(wanted.iter().map(key)))
}

/// Returns the layers of an agent before and after its labels change, under one revision of its group.
fn steps_of_agent(
    comparison: &Comparison<'_>,
    group: &Group,
    spec: &RevisionSpecRef,
    agent: &AgentRecord,
    stays_in_group: bool,
) -> Vec<LayerChange> {
    let Comparison { before, after, .. } = *comparison;
    let Some(spec) = resolve_spec(after, spec) else { return Vec::new() };
    let mut steps = Vec::new();
    for with_temporary in [false, true] {
        let layers = |agent: &AgentRecord| {
            let mut layers = Layer::of_spec(&spec, |_, part| part.applies_to(agent));
            let temporary =
                group.temporary.iter().filter(|temporary| with_temporary && temporary.part.applies_to(agent));
            layers.extend(temporary.map(|temporary| Layer::of_temporary(temporary)));
            layers
        };
        steps.push(LayerChange {
            had: if stays_in_group { before.agent(agent.uid).map(|earlier| layers(earlier)) } else { None },
            wanted: layers(agent),
        });
    }
    steps
}
