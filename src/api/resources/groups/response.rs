//! The API representation of groups.

use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_changes::groups::{group_version, pace_name};
use ampora_changes::members::MemberCounts;
use ampora_raft::fleet::Fleet;
use ampora_raft::records::{Candidate, Group, Quarantined, ReleaseRef, Role};
use ampora_rest::groups::{self as rest, GroupWindow, Quarantine, RunningVersion};
use ampora_view::redact;

/// Builds the representation of a group from its record and counts, as `role` may see it.
pub(crate) fn group_body(fleet: &Fleet, group: &Group, counts: &MemberCounts, role: Role) -> rest::Group {
    let assignment = group.assignment.as_ref();
    let settled = assignment.and_then(|assignment| assignment.settled.as_ref());
    let next = assignment.and_then(|assignment| assignment.next.as_ref());
    let rollout = fleet.rollout(&group.name);
    let quarantined = rollout.map_or(&[][..], |rollout| &rollout.quarantined);
    let candidate = rollout.and_then(|rollout| rollout.candidate.as_ref());
    let previous = rollout.and_then(|rollout| rollout.previous.as_ref());
    let body = rest::Group {
        addresses: Vec::new(),
        telemetry: ampora_rest::flow::Telemetry::Off,
        affected: counts.affected,
        applied_index: None,
        changed_at: rfc3339(group.changed_at),
        changed_by: group.changed_by.clone(),
        configuration: next.or(settled).map(group_version),
        confirmed: counts.confirmed,
        disconnected: counts.disconnected,
        dry_run: None,
        failed: counts.failed,
        matched: counts.matched,
        name: group.name.clone(),
        next: next.map(group_version),
        pace: pace_name(group.pace),
        previous: previous.map(group_version),
        priority: group.priority,
        quarantined: quarantined.last().map(quarantine_body),
        quarantined_hashes: quarantined.iter().map(|quarantine| quarantine.version.hash.to_string()).collect(),
        revision: group.revision,
        rollout: fleet.open_rollout(&group.name).map(|open| open.id.to_string()),
        running: counts
            .most_common_versions(fleet, group)
            .into_iter()
            .map(|(version, agents)| running_version(&version, agents))
            .collect(),
        selector: group.selector.source.clone(),
        settled: settled.map(group_version),
        taken_by: None,
        variables: fleet.variables(&group.name).clone(),
        warnings: None,
        would_change: None,
        window: candidate.and_then(current_batch),
        region: None,
    };
    redacted_for(body, role)
}

/// Redacts the selector and the variables for viewers. Operators see the real values, so that they can edit the
/// group.
fn redacted_for(mut group: rest::Group, role: Role) -> rest::Group {
    if role == Role::Viewer {
        group.selector = redact::selector(&group.selector);
        // Redact all values, because any variable may hold a password, whatever its name.
        for value in group.variables.values_mut() {
            *value = redact::REPLACEMENT.into();
        }
    }
    group
}

fn running_version(version: &ReleaseRef, agents: usize) -> RunningVersion {
    RunningVersion {
        agents,
        hash: version.hash.to_string(),
        name: Arc::clone(&version.configuration),
        version: version.version,
    }
}

/// Returns the current batch, if a slow start is in progress.
fn current_batch(candidate: &Candidate) -> Option<GroupWindow> {
    (candidate.settled_at.is_none() && candidate.size > 0).then(|| GroupWindow {
        agents: candidate.size,
        failed: candidate.failed.len(),
        opened_at: rfc3339(candidate.opened_at),
    })
}

fn quarantine_body(quarantine: &Quarantined) -> Quarantine {
    let version = group_version(&quarantine.version);
    Quarantine {
        agents: quarantine.failures,
        failures: quarantine.failures,
        hash: version.hash,
        message: redact::text(quarantine.message()).into_owned(),
        name: version.name,
        reason: redact::text(&quarantine.reason).into_owned(),
        since: rfc3339(quarantine.since),
        version: version.version,
    }
}
