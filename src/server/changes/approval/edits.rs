//! Lists the objects that a requested change edits, and the rollouts that it starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_api_types::apply::PlannedAction;
use ampora_api_types::change_requests::{EditedKind, RequestedEdit, RequestedGroup};
use ampora_fleet::proposal::{Edit, PutSecret};
use ampora_fleet::records::{AgentRecord, ExpectedDrop, Gate, Group, Rollout, StageScope, StagedPlan, TemporaryPart};
use ampora_fleet::state::Fleet;
use ampora_rollouts::impact::Impact;
use ampora_time::timestamp::rfc3339;

use crate::apply::group_differences;
use crate::content::scope;
use crate::effect::Comparison;
use crate::groups::{plan_name, revision_ref};
use crate::rollouts::preview::agents_by_stage;

/// The maximum number of groups whose stages are counted. Each count scans the agents.
const COUNTED_GROUPS_MAX: usize = 20;

/// Describes the groups in which a rollout starts.
pub(super) async fn rollouts(comparison: &Comparison<'_>, impact: &Impact) -> Vec<RequestedGroup> {
    let describe = |rollout: &&Rollout| {
        let stages = rollout.staged_plan().map_or(&[][..], |plan| &plan.stages);
        let switches = impact.switches.iter().filter(|(switch, _)| switch.group.as_ref() == Some(&rollout.group));
        RequestedGroup {
            name: Arc::clone(&rollout.group),
            agents: switches.map(|(_, agents)| agents).sum(),
            plan: plan_name(&rollout.plan),
            stages: stages.len(),
            stage_agents: Vec::new(),
            soak_seconds: stages.iter().map(|stage| u64::from(stage.soak_seconds)).sum(),
        }
    };
    let mut groups: Vec<_> = comparison.started.iter().map(describe).collect();
    let staged: Vec<_> = groups.iter_mut().zip(&comparison.started).filter(|(group, _)| group.stages > 0).collect();
    for (group, rollout) in staged.into_iter().take(COUNTED_GROUPS_MAX) {
        group.stage_agents = agents_by_stage(comparison.after, rollout).await.iter().map(Vec::len).collect();
    }
    groups
}

/// Describes each object that differs.
pub(super) fn of(comparison: &Comparison<'_>) -> Vec<RequestedEdit> {
    let before = comparison.before;
    let after = comparison.after;
    let mut edits: Vec<_> = comparison.groups.iter().filter_map(|name| of_group(comparison, name)).collect();
    for name in after.changed_configurations(before) {
        let details = Vec::from_iter(
            after.configuration(&name).map(|configuration| format!("version {} added", configuration.newest)),
        );
        let action = action(before.configuration(&name).is_some(), true);
        edits.push(RequestedEdit { kind: EditedKind::Configuration, name, action, details });
    }
    for edit in &comparison.change.edits {
        if let Edit::PutSecret(put) = edit {
            edits.push(of_secret(before, put));
        } else if let Edit::SetLabels(labels) = edit {
            edits
                .extend(before.agent(labels.agent).zip(after.agent(labels.agent)).map(|(old, new)| of_agent(old, new)));
        }
    }
    edits
}

fn action(existed: bool, exists: bool) -> PlannedAction {
    match (existed, exists) {
        (false, _) => PlannedAction::Create,
        (true, true) => PlannedAction::Update,
        (true, false) => PlannedAction::Delete,
    }
}

fn of_group(comparison: &Comparison<'_>, name: &Arc<str>) -> Option<RequestedEdit> {
    let [old, new] = [comparison.before, comparison.after].map(|fleet| fleet.group(name).map(Arc::as_ref));
    let details = new.map(|new| group_details(comparison, old, new)).unwrap_or_default();
    let action = action(old.is_some(), new.is_some());
    (old.or(new).is_some() && (new.is_none() || !details.is_empty())).then(|| RequestedEdit {
        kind: EditedKind::Group,
        name: Arc::clone(name),
        action,
        details,
    })
}

fn group_details(comparison: &Comparison<'_>, old: Option<&Group>, new: &Group) -> Vec<String> {
    let mut lines = group_differences(old, new, false);
    let plan = new.plan.as_ref().filter(|plan| old.is_none_or(|old| old.plan.as_ref() != Some(plan)));
    lines.extend(plan.map(|plan| format!("new plan: {}", plan_text(plan))));
    let old_parts = old.map_or(&[][..], |old| &old.temporary);
    let part = |temporary: &TemporaryPart| {
        format!("temporary part {}@{}", temporary.part.configuration, temporary.part.version)
    };
    let added = new.temporary.iter().filter(|temporary| !old_parts.contains(temporary));
    lines.extend(added.map(|temporary| {
        format!("{} added{} until {}", part(temporary), scope(&temporary.part), rfc3339(temporary.until))
    }));
    let ended = old_parts.iter().filter(|old| new.temporary.iter().all(|new| new.part != old.part));
    lines.extend(ended.map(|temporary| format!("{} ended", part(temporary))));
    let blocked_revisions = comparison.before.blocked_revisions(&new.name).iter();
    let unblocked =
        blocked_revisions.filter(|blocked| comparison.after.blocked_revision(&new.name, blocked.spec.id).is_none());
    lines.extend(unblocked.map(|blocked| format!("{} is no longer blocked", revision_ref(&blocked.spec))));
    let is_retry = |edit: &Edit| matches!(edit, Edit::RetryGroup { name, .. } if *name == new.name);
    if old.is_some_and(|old| old.withdrawn.is_some() || !old.rejected_inputs.is_empty())
        && comparison.change.edits.iter().any(is_retry)
    {
        lines.push("withdrawn revision allowed again".to_owned());
    }
    if let Some(old) = old
        && comparison.change.edits.iter().any(is_retry)
    {
        let teams = comparison.before.teams_left_out(old).map(|stop| stop.team.as_deref().unwrap_or("none"));
        lines.extend(teams.map(|team| format!("revision offered again to team: {team}")));
    }
    if let Some(started) = comparison.started.iter().find(|rollout| rollout.group == new.name) {
        if let Some(plan) = started.staged_plan()
            && comparison.has_own_plan(started)
        {
            lines.push(format!("plan of this rollout: {}", plan_text(plan)));
        }
        let reason = comparison.change.skip_plan.as_deref().map(ampora_redact::text);
        lines.extend(reason.map(|reason| format!("by slow start instead of any plan: {reason}")));
        lines.extend(started.is_declared_one_way.then(|| "one-way: the gates only pause".to_owned()));
        let drop = Some(started.expected_drop).filter(|drop| *drop != ExpectedDrop::default());
        lines.extend(drop.map(|percent| {
            format!(
                "expected drop: traces {} %, metrics {} %, logs {} %",
                percent.traces, percent.metrics, percent.logs
            )
        }));
    }
    lines
}

/// Lists the stages of a plan, its gates and its window.
fn plan_text(plan: &StagedPlan) -> String {
    let stages = plan.stages.iter().map(|stage| {
        let agents = match &stage.scope {
            StageScope::Selector(selector) => ampora_redact::selector(&selector.source).to_string(),
            StageScope::Percent(percent) => format!("{percent} %"),
        };
        format!("{agents} for {} s{}", stage.soak_seconds, if stage.is_manual { " (manual)" } else { "" })
    });
    let limits = Gate::COUNTING.map(|gate| format!("{} {} %", gate.as_str(), plan.gates.percent.get(gate)));
    let window = if plan.window.is_some() { "; only in a window" } else { "" };
    format!("{}; gates: {}{window}", stages.collect::<Vec<_>>().join(", then "), limits.join(", "))
}

fn of_secret(before: &Fleet, put: &PutSecret) -> RequestedEdit {
    let hosts =
        |hosts: &Vec<Arc<str>>| format!("hosts: {}", if hosts.is_empty() { "all".into() } else { hosts.join(", ") });
    let details = [
        put.value.as_ref().map(|_| "new value".to_owned()),
        put.hosts.as_ref().map(hosts),
        put.revokes_old.then(|| "earlier values revoked".to_owned()),
    ];
    let action = action(before.secret(put.team.as_ref().or(before.scope()), &put.name).is_some(), true);
    let details = details.into_iter().flatten().collect();
    RequestedEdit { kind: EditedKind::Secret, name: Arc::clone(&put.name), action, details }
}

fn of_agent(old: &AgentRecord, new: &AgentRecord) -> RequestedEdit {
    let [before, after] =
        [old, new].map(|agent| agent.profile.server_labels.iter().cloned().collect::<BTreeMap<_, _>>());
    let set = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let set = set.map(|(key, value)| format!("label {key}={}", ampora_redact::labelled(key, value)));
    let removed = before.keys().filter(|key| !after.contains_key(*key)).map(|key| format!("label {key} removed"));
    let name = format!("{} ({})", ampora_redact::text(new.description.name()), new.uid).trim().into();
    RequestedEdit {
        kind: EditedKind::Agent,
        name,
        action: PlannedAction::Update,
        details: set.chain(removed).collect(),
    }
}
