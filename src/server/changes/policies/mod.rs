//! Checks changes, groups and drafts against the policies. The crate `policy` evaluates them; this module chooses the
//! files.

mod of_change;
mod reader;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::policies::Violation;
use ampora_collector::composition::Layer;
use ampora_fleet::records::{FileRules, Group, LayerSource, Policy, PolicyMode, RevisionSpec};
use ampora_fleet::state::Fleet;
use ampora_ids::ConfigHash;
use ampora_policy::{GroupFacts, group_value};
use ampora_proto::config::Files;
use ampora_rollouts::impact::PartSet;
use futures_util::future::BoxFuture;

pub(crate) use self::of_change::{audit_edits, evaluate_change};
use self::reader::{PolicyInput, Reader};
use crate::drafts::{Draft, JUDGED_MAX};
use crate::in_use::{Members, layers_of, resolve_spec};
use crate::possible::{self, LayerChange};
use crate::{Bodies, ChangeError, hidden};

/// Returns the violations of `policies` by the revisions that `groups` run or are rolling out. All have `denies` unset.
/// `new_files` holds the versions that are not stored yet.
///
/// # Errors
/// Fails if the files cannot be read.
pub fn present_violations<'a>(
    bodies: &'a dyn Bodies,
    new_files: &'a BTreeMap<ConfigHash, Files>,
    fleet: &'a Fleet,
    policies: Vec<Arc<Policy>>,
    groups: Vec<&'a Arc<Group>>,
) -> BoxFuture<'a, Result<Vec<Violation>, ChangeError>> {
    Box::pin(async move {
        let mut reader = Reader::new(bodies, new_files, policies, false);
        let mut found = Vec::new();
        for group in groups {
            if reader.reaches(group) {
                let mut input = PolicyInput::new(facts(group));
                if let Some(spec) = fleet.target_spec(group).and_then(|target| resolve_spec(fleet, target)) {
                    input.add(possible::layer_changes(None, (group, &spec)));
                }
                found.extend(
                    reader.evaluate(input).await?.into_iter().map(|violation| Violation { denies: false, ..violation }),
                );
            }
        }
        Ok(found)
    })
}

/// Returns the violations that a group would have if the draft `files` took the place of a configuration or part, or of
/// all its files if it has none of that name.
///
/// Without a group, the conditions on groups are left out. Violations in the draft have an empty `source`.
///
/// # Errors
/// Fails if the other files cannot be read.
pub fn violations_of_draft<'a>(
    bodies: &'a dyn Bodies,
    fleet: &'a Fleet,
    group: Option<&'a Group>,
    draft: Draft<'a>,
) -> BoxFuture<'a, Result<Vec<Violation>, ChangeError>> {
    Box::pin(async move {
        let hash = hidden::preview_hash(fleet, draft.files);
        let new_files = BTreeMap::from([(hash, draft.files.clone())]);
        let mut reader = Reader::new(bodies, &new_files, fleet.policies(None).cloned().collect(), draft.hides_secrets);
        let of_team = GroupFacts { team: fleet.scope().cloned(), ..GroupFacts::default() };
        let mut input = PolicyInput::new(group.map_or(of_team, |group| GroupFacts {
            earlier: Some(group_value(group, group.collector())),
            ..facts(group)
        }));
        let source = LayerSource { rules: FileRules::LATEST, ..LayerSource::fixed(hash, hash) };
        let variables = group.map(|group| group.variables.clone()).unwrap_or_default();
        let own = Layer { name: String::new(), source, variables, overrides: false };
        let is_replaced = |layer: &Layer| layer.name.split('@').next() == Some(draft.configuration);
        let mut steps = Vec::new();
        if let Some((group, spec)) =
            group.and_then(|group| Some((group, resolve_spec(fleet, fleet.target_spec(group)?)?)))
        {
            for had in in_use(fleet, group, &spec).await.into_iter().filter(|layers| layers.iter().any(is_replaced)) {
                let layer = |layer: &Layer| {
                    if is_replaced(layer) { Layer { overrides: layer.overrides, ..own.clone() } } else { layer.clone() }
                };
                steps.push(LayerChange { wanted: had.iter().map(layer).collect(), had: Some(had) });
            }
        }
        steps.truncate(JUDGED_MAX);
        steps.extend(steps.is_empty().then(|| LayerChange { had: None, wanted: vec![own] }));
        input.add(Some(steps));
        reader.evaluate(input).await
    })
}

/// Returns the name of a policy that would deny a group's change from the `current` revision to `target`. As for any
/// change, a violation that both revisions have denies nothing. Conditions on the variable `change` are left out.
pub(crate) async fn policy_denying_return(
    bodies: &dyn Bodies,
    fleet: &Fleet,
    group: &Group,
    current: &RevisionSpec,
    target: &RevisionSpec,
) -> Result<Option<Arc<str>>, ChangeError> {
    let policies: Vec<_> = fleet
        .policies(None)
        .filter(|policy| policy.mode == PolicyMode::Deny && policy.reaches(group))
        .cloned()
        .collect();
    if policies.is_empty() {
        return Ok(None);
    }
    let mut input = PolicyInput::new(GroupFacts {
        group: Some(group_value(group, target.reference.collector())),
        earlier: Some(group_value(group, current.reference.collector())),
        ..facts(group)
    });
    input.add(possible::layer_changes(Some((group, current)), (group, target)));
    let new_files = BTreeMap::new();
    let violations = Reader::new(bodies, &new_files, policies, false).evaluate(input).await?;
    Ok(violations.into_iter().find(|violation| violation.denies).map(|violation| violation.name))
}

fn facts(group: &Group) -> GroupFacts {
    GroupFacts {
        name: Arc::clone(&group.name),
        team: group.team.clone(),
        group: Some(group_value(group, group.collector())),
        ..GroupFacts::default()
    }
}

/// Returns the layers that members have of a revision, or will have.
///
/// For a group without members, returns the layers of an agent that gets every part.
async fn in_use(fleet: &Fleet, group: &Group, spec: &RevisionSpec) -> Vec<Vec<Layer>> {
    let parts = spec.reference.parts();
    let temporary = &group.temporary;
    let is_selective =
        parts.iter().chain(temporary.iter().map(|temporary| &temporary.part)).any(|part| part.selector.is_some());
    let mut combinations = Vec::new();
    if is_selective {
        combinations.extend(Members::of(fleet, &group.name, &spec.reference, temporary).await.combinations);
    }
    if combinations.is_empty() {
        let all = |count| std::iter::repeat_n(true, count).collect::<PartSet>();
        combinations.push((all(parts.len()), all(temporary.len())));
    }
    // A temporary part expires without a change that policies could check, so include the layers without it too.
    if !temporary.is_empty() {
        let none = || std::iter::repeat_n(false, temporary.len()).collect::<PartSet>();
        let after_expiry: Vec<_> = combinations.iter().map(|(parts, _)| (*parts, none())).collect();
        combinations.extend(after_expiry);
    }
    combinations.into_iter().map(|combination| layers_of(spec, temporary, combination)).collect()
}
