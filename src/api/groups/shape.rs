//! The API representation of groups.

use std::sync::Arc;

use ampora_raft::fleet::Fleet;
use ampora_raft::ids::InstanceUid;
use ampora_raft::records::{Candidate, Group, Pace, Quarantined, Role, VersionRef};
use serde::Serialize;
use utoipa::ToSchema;

use super::numbers::{Change, Numbers, TakenBy};
use crate::view::redact;
use crate::view::timestamp::rfc3339;

/// A page of groups, by name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupList {
    pub(super) applied_index: u64,
    pub(super) r#continue: Option<String>,
    pub(super) items: Vec<GroupShown>,
}

/// A group with its member counts.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Group)]
pub(crate) struct GroupShown {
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
    configuration: Option<VersionShown>,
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
    next: Option<VersionShown>,
    /// `slow-start` or `all-at-once`.
    pace: &'static str,
    /// The previously settled version, which `revert` restores.
    previous: Option<VersionShown>,
    priority: i32,
    /// The most recently quarantined version.
    quarantined: Option<QuarantineShown>,
    /// The hashes of all versions quarantined in this group.
    quarantined_hashes: Vec<String>,
    /// The revision, which is also the `ETag`.
    revision: u64,
    /// The id of the open rollout.
    rollout: Option<String>,
    /// The five most common versions among connected members.
    running: Vec<RunningShown>,
    selector: Arc<str>,
    settled: Option<VersionShown>,
    /// Other groups that contain agents matching the selector, largest overlap first. Omitted from
    /// list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) taken_by: Option<Vec<GroupAgents>>,
    /// The affected agents. Present only in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) would_change: Option<WouldChange>,
    /// Warnings about the group. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) warnings: Option<Vec<String>>,
    /// The progress of a slow start.
    window: Option<Window>,
}

/// A group name and a number of agents.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct GroupAgents {
    agents: usize,
    name: Arc<str>,
}

impl GroupAgents {
    /// Returns the groups with the largest overlap.
    pub(super) fn of(taken: TakenBy) -> Vec<GroupAgents> {
        let groups = taken.most().into_iter();
        groups
            .map(|(name, agents)| GroupAgents { agents, name })
            .collect()
    }
}

/// A version that members run.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RunningVersion)]
pub(crate) struct RunningShown {
    agents: usize,
    hash: String,
    name: Arc<str>,
    version: u32,
}

impl RunningShown {
    fn of(version: &VersionRef, agents: usize) -> RunningShown {
        RunningShown {
            agents,
            hash: version.hash.to_string(),
            name: Arc::clone(&version.configuration),
            version: version.version,
        }
    }
}

/// The current batch of a slow start.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = GroupWindow)]
pub(crate) struct Window {
    /// The number of agents that may receive the version so far.
    agents: u32,
    failed: usize,
    opened_at: String,
}

/// A version that failed on too many agents.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Quarantine)]
pub(crate) struct QuarantineShown {
    /// Agents on which it failed.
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
pub(crate) struct DryDelete {
    pub(super) dry_run: bool,
    pub(super) name: Arc<str>,
    pub(super) would_change: WouldChange,
}

/// A version by name, number and hash.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = GroupVersion)]
pub(crate) struct VersionShown {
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
    /// Agents that are not connected and would change when they return.
    pub(crate) disconnected: usize,
}

impl GroupShown {
    /// Builds the representation of a group from its record and counts.
    pub(super) fn of(fleet: &Fleet, group: &Group, numbers: &Numbers) -> GroupShown {
        let assignment = group.assignment.as_ref();
        let settled = assignment.and_then(|assignment| assignment.settled.as_ref());
        let next = assignment.and_then(|assignment| assignment.next.as_ref());
        let rollout = fleet.rollout(&group.name);
        let quarantined = rollout.map_or(&[][..], |rollout| &rollout.quarantined);
        let candidate = rollout.and_then(|rollout| rollout.candidate.as_ref());
        let previous = rollout.and_then(|rollout| rollout.previous.as_ref());
        GroupShown {
            affected: numbers.affected,
            applied_index: None,
            changed_at: rfc3339(group.changed_ms),
            changed_by: group.changed_by.clone(),
            configuration: next.or(settled).map(VersionShown::of),
            confirmed: numbers.confirmed,
            disconnected: numbers.disconnected,
            dry_run: None,
            failed: numbers.failed,
            matched: numbers.matched,
            name: group.name.clone(),
            next: next.map(VersionShown::of),
            pace: pace_name(group.pace),
            previous: previous.map(VersionShown::of),
            priority: group.priority,
            quarantined: quarantined.last().map(QuarantineShown::of),
            quarantined_hashes: quarantined
                .iter()
                .map(|held| held.version.hash.to_string())
                .collect(),
            revision: group.revision,
            rollout: fleet
                .open_rollout(&group.name)
                .map(|open| open.id.to_string()),
            running: numbers
                .running(fleet, group)
                .into_iter()
                .map(|(version, agents)| RunningShown::of(&version, agents))
                .collect(),
            selector: group.selector.source.clone(),
            settled: settled.map(VersionShown::of),
            taken_by: None,
            warnings: None,
            would_change: None,
            window: candidate.and_then(Window::of),
        }
    }
}

impl GroupShown {
    /// Redacts the selector for viewers. Operators see it unredacted because they write it back.
    pub(super) fn seen_by(mut self, role: Role) -> GroupShown {
        if role == Role::Viewer {
            self.selector = redact::selector(&self.selector);
        }
        self
    }
}

impl Window {
    /// Returns the current batch, if a slow start is in progress.
    fn of(candidate: &Candidate) -> Option<Window> {
        (candidate.settled_at_ms.is_none() && candidate.size > 0).then(|| Window {
            agents: candidate.size,
            failed: candidate.failed.len(),
            opened_at: rfc3339(candidate.opened_ms),
        })
    }
}

impl QuarantineShown {
    fn of(held: &Quarantined) -> QuarantineShown {
        let version = VersionShown::of(&held.version);
        QuarantineShown {
            agents: held.failures,
            failures: held.failures,
            hash: version.hash,
            message: redact::text(held.message()).into_owned(),
            name: version.name,
            reason: redact::text(&held.reason).into_owned(),
            since: rfc3339(held.since_ms),
            version: version.version,
        }
    }
}

impl VersionShown {
    /// Converts a version reference.
    pub(crate) fn of(version: &VersionRef) -> VersionShown {
        VersionShown {
            hash: version.hash.to_string(),
            name: version.configuration.clone(),
            version: version.version,
        }
    }
}

impl WouldChange {
    /// Converts the result of a comparison.
    pub(super) fn of(change: Change) -> WouldChange {
        WouldChange {
            agents: change.first,
            count: change.agents,
            disconnected: change.disconnected,
        }
    }
}

fn pace_name(pace: Pace) -> &'static str {
    match pace {
        Pace::SlowStart => "slow-start",
        Pace::AllAtOnce => "all-at-once",
    }
}
