//! The checks that can refuse a change which the fleet would accept: its size, its stages and its components.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ampora_api_types::checks::Severity;
use ampora_fleet::records::{AgentRecord, Rollout};
use ampora_fleet::selector::Selector;
use ampora_fleet::state::Fleet;
use ampora_rollouts::impact::Impact;

use crate::effect::Comparison;
use crate::files::run_collector_checks;
use crate::groups::revision_ref;
use crate::render::Renderer;
use crate::settings::escalate_for_groups_using;
use crate::{ChangeContext, ChangeError, OnMissing, RequestedChange, components};

/// Checks the affected agents against `max_affected`, for the whole change and for each group.
pub(crate) fn check_limits(request: &RequestedChange, impact: &Impact) -> Result<(), ChangeError> {
    let check = |agents: usize, max_affected: Option<usize>| match max_affected {
        Some(max) if agents > max => Err(ChangeError::TooManyAffected { agents, max }),
        Some(_) | None => Ok(()),
    };
    check(impact.affected(), request.safeguards.max_affected)?;
    request.group_safeguards.iter().try_for_each(|(group, own)| {
        let affected = impact.affected_by_group.get(group).copied().unwrap_or(0);
        check(affected, own.max_affected).map_err(|error| error.in_group(group))
    })
}

/// Finds the stages of started rollouts whose selectors match no member. The rollouts are listed by group.
pub(crate) struct StageMatches<'a>(BTreeMap<&'a str, Unmatched<'a>>);

struct Unmatched<'a> {
    rollout: &'a Rollout,
    /// The stages that no member has matched so far, with their indices.
    stages: Vec<(usize, &'a Selector)>,
    has_members: bool,
}

impl<'a> StageMatches<'a> {
    pub(crate) fn new(comparison: &Comparison<'a>) -> Self {
        let rollouts = comparison.started.iter().copied().filter_map(|rollout| {
            let stages = rollout.staged_plan()?.stages.iter().enumerate();
            let stages = stages.filter_map(|(index, stage)| Some((index, stage.selector()?))).collect();
            Some((&*rollout.group, Unmatched { rollout, stages, has_members: false }))
        });
        Self(rollouts.collect())
    }

    /// Adds an agent of `after`.
    pub(crate) fn add(&mut self, after: &Fleet, agent: &AgentRecord) {
        if !self.0.is_empty()
            && let Some(unmatched) = after.group_of(agent).and_then(|group| self.0.get_mut(&*group.name))
            && agent.can_join_rollout(&unmatched.rollout.to)
        {
            unmatched.has_members = true;
            unmatched.stages.retain(|(_, selector)| !selector.matches(agent));
        }
    }

    /// Refuses a stage that matches no member, if the request itself states the plan.
    ///
    /// An inherited plan is checked only if it rolls out a new revision to existing members, so that a group can be set
    /// up before its agents exist.
    pub(crate) fn check(&self, comparison: &Comparison<'_>) -> Result<(), ChangeError> {
        for Unmatched { rollout, stages, has_members } in self.0.values() {
            let Some(&(index, _)) = stages.first() else { continue };
            let group = Arc::clone(&rollout.group);
            if comparison.has_own_plan(rollout) {
                return Err(ChangeError::StageEmpty { index, group });
            }
            if *has_members && comparison.is_new_spec(rollout) {
                let (plan, remedy) = match rollout.plan_of {
                    Some(id) => (format!("the plan of rollout {id}"), "label an agent, or replace that rollout"),
                    None => ("the group's plan".to_owned(), "label an agent, or change the plan"),
                };
                return Err(ChangeError::InheritedStageEmpty { index, group, plan, remedy }.in_group(&rollout.group));
            }
        }
        Ok(())
    }
}

/// Checks the files of each rollout that starts, except for group rollbacks, which nothing may delay. Returns notes.
pub(crate) async fn check_files(
    context: &ChangeContext<'_>,
    renderer: &mut Renderer<'_>,
    request: &RequestedChange,
    comparison: &Comparison<'_>,
    impact: &Impact,
) -> Result<Vec<String>, ChangeError> {
    let after = comparison.after;
    let mut notes = Vec::new();
    let mut seen = BTreeSet::new();
    for rollout in &comparison.started {
        let name = &rollout.group;
        let to = &rollout.to;
        if rollout.is_group_rollback {
            continue;
        }
        let Some((group, spec)) = after.group(name).zip(after.revision_spec(to.id)) else {
            continue;
        };
        let is_new = comparison.is_new_spec(rollout);
        let was_run = comparison.before.group(name).is_some_and(|old| old.specs().any(|spec| spec.has_inputs_of(to)));
        // Skip a version that this change creates, because the response lists its findings, and a revision with a
        // recipe, because `combinations` checks its merged files.
        if is_new
            && !was_run
            && to.recipe.is_none()
            && !request.new_files.contains_key(&to.template)
            && seen.insert(to.template)
        {
            let mut findings = run_collector_checks(renderer.template(to.template).await?).await?.report.findings;
            escalate_for_groups_using(after, &to.configuration, Some(to.version), &mut findings).await;
            if findings.iter().any(|finding| finding.severity == Severity::Error) {
                notes.push(format!("the check finds errors in {}, so collectors may reject it", revision_ref(to)));
            }
        }
        let on_missing = request.group_safeguards.get(name).unwrap_or(&request.safeguards).on_missing;
        let has_newcomers = || impact.moved.keys().any(|(_, entered)| entered.as_ref() == Some(name));
        if on_missing == OnMissing::Ignore || !impact.changed_by_group.contains_key(name) || !is_new && !has_newcomers()
        {
            continue;
        }
        match components::require(context.bodies, renderer, after, group, spec).await {
            Ok(unchecked) => notes.extend(unchecked),
            Err(ChangeError::ComponentsMissing { version, .. }) if on_missing == OnMissing::Note => {
                notes.push(format!("connected agents of {name} lack components that {version} uses"));
            }
            Err(unknown @ ChangeError::ComponentsUnknown { .. }) if on_missing == OnMissing::Note => {
                notes.push(unknown.to_string());
            }
            Err(error) => return Err(error.in_group(name)),
        }
    }
    Ok(notes)
}
