//! The API representation of groups.

use std::sync::Arc;

use ampora_api_types::groups::{self as rest, RevisionRef, RunningRevision, SlowStartStage};
use ampora_api_types::rollout_plans::GroupPlan;
use ampora_changes::approval::approval_name;
use ampora_changes::groups::{group_revision, preset_name, switch_name};
use ampora_changes::members::MemberCounts;
use ampora_changes::parts::parts_body;
use ampora_changes::sources::source_ownership;
use ampora_fleet::records::{
    BlockedRevision, Group, ObjectKind, RevisionSpecRef, Role, Rollout, RolloutPlan, Variables,
};
use ampora_fleet::state::Fleet;
use ampora_rollouts::phase;
use ampora_time::timestamp::rfc3339;

use crate::resources::rollouts::plan_body;

/// Builds the representation of a group from its record and counts, as `role` may see it.
pub(crate) fn group_body(fleet: &Fleet, group: &Group, counts: &MemberCounts, role: Role) -> rest::Group {
    let blocked_revisions = fleet.blocked_revisions(&group.name);
    let latest = group.rollout.and_then(|id| fleet.rollout(id));
    let of_assigned =
        latest.filter(|latest| group.assigned.as_ref().is_some_and(|assigned| assigned.id == latest.to.id));
    let revision = |spec: &RevisionSpecRef| group_revision(fleet, &group.name, spec);
    let target = fleet.target_spec(group).map(revision).unwrap_or_default();
    let body = rest::Group {
        addresses: group.addresses.clone(),
        flow: switch_name(group.flow),
        volume: switch_name(group.volume),
        samples: switch_name(group.samples),
        outdated: counts.outdated,
        applied_index: None,
        updated_at: rfc3339(group.changed_at),
        updated_by: group.changed_by.clone(),
        collector: group.collector().map(|collector| (&collector.package).into()),
        configuration: group.assigned.as_ref().map(revision),
        up_to_date: counts.up_to_date,
        disconnected: counts.disconnected,
        dry_run: None,
        effect: None,
        failed: of_assigned.map_or(0, |latest| latest.progress.counts.failed_or_unhealthy() as usize),
        latest_rollout: latest.map(|latest| latest.id.to_string()),
        agents: counts.agents,
        name: group.name.clone(),
        next: group.next().map(revision),
        approval: approval_name(group.approval),
        parts: parts_body(group),
        plan: match &group.plan {
            Some(plan) => GroupPlan::Staged(plan_body(plan)),
            None => GroupPlan::Preset(preset_name(group.plan_preset)),
        },
        previous: group.previous.as_ref().map(revision),
        priority: group.priority,
        blocked: blocked_revisions.last().map(|blocked| blocked_revision_body(blocked, revision(&blocked.spec))),
        blocked_hashes: blocked_revisions.iter().map(|blocked| blocked.spec.hash.to_string()).collect(),
        resource_version: group.resource_version,
        revision_number: target.revision_number,
        revision_summary: target.revision_summary,
        rollout: fleet.open_rollout(&group.name).map(|open| open.id.to_string()),
        rollout_state: fleet.open_rollout(&group.name).map(|open| phase::state(open)),
        latest_rollout_state: latest.map(|latest| phase::state(latest)),
        running: counts
            .most_common_revisions(fleet, group)
            .into_iter()
            .map(|(spec, agents)| running_revision(revision(&spec), agents))
            .collect(),
        selector: group.selector.source.clone(),
        settled: group.settled.as_ref().map(revision),
        silence_after_seconds: group.silence_after_seconds(),
        source: source_ownership(fleet, &ObjectKind::Group.named(Arc::clone(&group.name))),
        taken_by: None,
        team: group.team.clone(),
        admitted_teams: group.admitted_teams.clone(),
        variables: group.variables.clone(),
        warnings: None,
        slow_start: latest.and_then(|latest| slow_start_body(latest)),
        region: None,
    };
    redacted_for(body, role)
}

/// Redacts the selectors and the variables for viewers. Operators see the real values, so that they can edit the
/// group.
fn redacted_for(mut group: rest::Group, role: Role) -> rest::Group {
    if role == Role::Viewer {
        group.selector = ampora_redact::selector(&group.selector);
        let stages = match &mut group.plan {
            GroupPlan::Staged(plan) => plan.stages.as_mut_slice(),
            GroupPlan::Preset(_) => &mut [],
        };
        let of_parts = group.parts.iter_mut().filter_map(|part| part.selector.as_mut());
        for selector in stages.iter_mut().filter_map(|stage| stage.selector.as_mut()).chain(of_parts) {
            *selector = ampora_redact::selector(&selector.as_str().into()).to_string();
        }
        hide_values(&mut group.variables);
    }
    group
}

/// Redacts all values, because any variable may hold a password, whatever its name.
pub(super) fn hide_values(variables: &mut Variables) {
    variables.values_mut().for_each(|value| *value = ampora_redact::REPLACEMENT.into());
}

fn running_revision(revision: RevisionRef, agents: usize) -> RunningRevision {
    let RevisionRef { hash, name, parts, revision_number, version, .. } = revision;
    RunningRevision { agents, hash, name, parts, revision_number, version }
}

/// Returns the progress of a slow start that is under way.
fn slow_start_body(rollout: &Rollout) -> Option<SlowStartStage> {
    if rollout.plan != RolloutPlan::SlowStart || !rollout.is_under_way() {
        return None;
    }
    let current = rollout.stages.last()?;
    Some(SlowStartStage {
        agents: rollout.stages.iter().map(|stage| stage.size).fold(0, u32::saturating_add),
        failed: rollout.progress.counts.failed_or_unhealthy() as usize,
        opened_at: rfc3339(current.opened_at),
    })
}

fn blocked_revision_body(blocked: &BlockedRevision, version: RevisionRef) -> rest::BlockedRevision {
    rest::BlockedRevision {
        agents: blocked.failures,
        hash: version.hash,
        message: ampora_redact::text(&blocked.message).into_owned(),
        name: version.name,
        parts: version.parts,
        reason: ampora_redact::text(&blocked.reason()).into_owned(),
        reason_shortened: blocked.is_reason_shortened(),
        revision_number: version.revision_number,
        since: rfc3339(blocked.since),
        version: version.version,
    }
}
