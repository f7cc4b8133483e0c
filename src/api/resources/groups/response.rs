//! The API representation of groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::timestamp::rfc3339;
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{Candidate, Group, Pace, Quarantined, Role, VersionRef};
use ampora_view::redact;
use serde::Serialize;
use utoipa::ToSchema;

use super::counts::{AffectedAgents, MemberCounts, OverlapCounts};

/// A page of groups, sorted by name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<GroupBody>,
}

/// A group with its member counts.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Group)]
pub(crate) struct GroupBody {
    /// Connected members that do not run the target version.
    affected: usize,
    /// The last applied log index. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) applied_index: Option<u64>,
    changed_at: String,
    /// The name of the token that made the last change.
    changed_by: Arc<str>,
    /// The assigned version: `next` if set, otherwise `settled`.
    configuration: Option<GroupVersion>,
    /// Connected members that have confirmed the target version.
    confirmed: usize,
    /// Disconnected members. They count toward `matched`, but toward no other number.
    disconnected: usize,
    /// True in the response to a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) dry_run: Option<bool>,
    /// Connected members on which the assigned version failed.
    failed: usize,
    /// The number of members.
    matched: usize,
    name: Arc<str>,
    /// The version that is being rolled out.
    next: Option<GroupVersion>,
    /// `slow-start` or `all-at-once`.
    pace: &'static str,
    /// The previously settled version, which `revert` restores.
    previous: Option<GroupVersion>,
    priority: i32,
    /// The most recently quarantined version.
    quarantined: Option<QuarantineBody>,
    /// The hashes of all versions quarantined in this group.
    quarantined_hashes: Vec<String>,
    /// The revision, which is also the `ETag`.
    revision: u64,
    /// The id of the open rollout.
    rollout: Option<String>,
    /// The five most common versions among connected members.
    running: Vec<RunningVersion>,
    selector: Arc<str>,
    /// The version that members run until a rollout of `next` reaches them.
    settled: Option<GroupVersion>,
    /// Other groups that contain agents matching the selector, largest overlap first. Omitted from
    /// list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) taken_by: Option<Vec<GroupAgents>>,
    /// The values for `${ampora:NAME}`. Viewers see only the names.
    #[schema(value_type = BTreeMap<String, String>)]
    variables: BTreeMap<Arc<str>, Arc<str>>,
    /// The affected agents. Present only in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) would_change: Option<WouldChange>,
    /// Warnings about the group. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) warnings: Option<Vec<String>>,
    /// The progress of a slow start, which offers a version to growing batches of agents.
    window: Option<GroupWindow>,
}

/// A group name and a number of agents.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupAgents {
    agents: usize,
    name: Arc<str>,
}

impl GroupAgents {
    /// Returns the groups with the largest overlap.
    pub(super) fn of(taken_by: OverlapCounts) -> Vec<GroupAgents> {
        let groups = taken_by.largest().into_iter();
        groups.map(|(name, agents)| GroupAgents { agents, name }).collect()
    }
}

/// A version that members run.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RunningVersion {
    agents: usize,
    hash: String,
    name: Arc<str>,
    version: u32,
}

impl RunningVersion {
    fn of(version: &VersionRef, agents: usize) -> RunningVersion {
        RunningVersion {
            agents,
            hash: version.hash.to_string(),
            name: Arc::clone(&version.configuration),
            version: version.version,
        }
    }
}

/// The current batch of a slow start.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupWindow {
    /// The number of agents that may receive the version so far.
    agents: u32,
    failed: usize,
    opened_at: String,
}

/// A version that failed on too many agents.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Quarantine)]
pub(crate) struct QuarantineBody {
    /// The number of agents on which the version failed.
    agents: u32,
    /// The same as `agents`.
    failures: u32,
    hash: String,
    /// The error of the agent that failed last.
    message: String,
    name: Arc<str>,
    /// A summary with the number of failures and the last error.
    reason: String,
    since: String,
    version: u32,
}

/// The result of a dry run of a deletion.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DeleteDryRun {
    pub(super) dry_run: bool,
    pub(super) name: Arc<str>,
    pub(super) would_change: WouldChange,
}

/// A version by name, number and hash.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupVersion {
    hash: String,
    name: Arc<str>,
    version: u32,
}

/// The agents that a change would affect.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct WouldChange {
    /// The first 1000 connected agents that would change, in UID order.
    #[schema(value_type = Vec<String>)]
    pub(crate) agents: Vec<InstanceUid>,
    /// The total number of connected agents that would change.
    pub(crate) count: usize,
    /// Agents that are not connected and would change when they reconnect.
    pub(crate) disconnected: usize,
}

impl GroupBody {
    /// Builds the representation of a group from its record and counts.
    pub(crate) fn of(fleet: &Fleet, group: &Group, counts: &MemberCounts) -> GroupBody {
        let assignment = group.assignment.as_ref();
        let settled = assignment.and_then(|assignment| assignment.settled.as_ref());
        let next = assignment.and_then(|assignment| assignment.next.as_ref());
        let rollout = fleet.rollout(&group.name);
        let quarantined = rollout.map_or(&[][..], |rollout| &rollout.quarantined);
        let candidate = rollout.and_then(|rollout| rollout.candidate.as_ref());
        let previous = rollout.and_then(|rollout| rollout.previous.as_ref());
        GroupBody {
            affected: counts.affected,
            applied_index: None,
            changed_at: rfc3339(group.changed_ms),
            changed_by: group.changed_by.clone(),
            configuration: next.or(settled).map(GroupVersion::of),
            confirmed: counts.confirmed,
            disconnected: counts.disconnected,
            dry_run: None,
            failed: counts.failed,
            matched: counts.matched,
            name: group.name.clone(),
            next: next.map(GroupVersion::of),
            pace: pace_name(group.pace),
            previous: previous.map(GroupVersion::of),
            priority: group.priority,
            quarantined: quarantined.last().map(QuarantineBody::of),
            quarantined_hashes: quarantined.iter().map(|quarantine| quarantine.version.hash.to_string()).collect(),
            revision: group.revision,
            rollout: fleet.open_rollout(&group.name).map(|open| open.id.to_string()),
            running: counts
                .most_common_versions(fleet, group)
                .into_iter()
                .map(|(version, agents)| RunningVersion::of(&version, agents))
                .collect(),
            selector: group.selector.source.clone(),
            settled: settled.map(GroupVersion::of),
            taken_by: None,
            variables: fleet.variables(&group.name).clone(),
            warnings: None,
            would_change: None,
            window: candidate.and_then(GroupWindow::of),
        }
    }
}

impl GroupBody {
    /// Redacts the selector and the variables for viewers. Operators see the real values, so that they can edit the
    /// group.
    pub(crate) fn redacted_for(mut self, role: Role) -> GroupBody {
        if role == Role::Viewer {
            self.selector = redact::selector(&self.selector);
            // Redact all values, because any variable may hold a password, whatever its name.
            for value in self.variables.values_mut() {
                *value = redact::REPLACEMENT.into();
            }
        }
        self
    }
}

impl GroupWindow {
    /// Returns the current batch, if a slow start is in progress.
    fn of(candidate: &Candidate) -> Option<GroupWindow> {
        (candidate.settled_at_ms.is_none() && candidate.size > 0).then(|| GroupWindow {
            agents: candidate.size,
            failed: candidate.failed.len(),
            opened_at: rfc3339(candidate.opened_ms),
        })
    }
}

impl QuarantineBody {
    fn of(quarantine: &Quarantined) -> QuarantineBody {
        let version = GroupVersion::of(&quarantine.version);
        QuarantineBody {
            agents: quarantine.failures,
            failures: quarantine.failures,
            hash: version.hash,
            message: redact::text(quarantine.message()).into_owned(),
            name: version.name,
            reason: redact::text(&quarantine.reason).into_owned(),
            since: rfc3339(quarantine.since_ms),
            version: version.version,
        }
    }
}

impl GroupVersion {
    /// Converts a version reference.
    pub(crate) fn of(version: &VersionRef) -> GroupVersion {
        GroupVersion { hash: version.hash.to_string(), name: version.configuration.clone(), version: version.version }
    }
}

impl WouldChange {
    /// Converts the affected agents into their API representation.
    pub(crate) fn of(affected: AffectedAgents) -> WouldChange {
        WouldChange { agents: affected.first_uids, count: affected.connected, disconnected: affected.disconnected }
    }
}

/// Returns the name of a pace in the API.
pub(crate) fn pace_name(pace: Pace) -> &'static str {
    match pace {
        Pace::SlowStart => "slow-start",
        Pace::AllAtOnce => "all-at-once",
    }
}
