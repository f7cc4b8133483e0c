//! The content of a change: its edits, and what the proposer found out about the agents that they move.

use std::sync::Arc;

use ampora_ids::{ConfigHash, RevisionSpecId, RolloutId};
use serde::{Deserialize, Serialize};

use super::{PutSecret, RolloutCommand, SetLabels};
use crate::outcome::Rejection;
use crate::proposal::{CreateVersion, Declaration, Proposal};
use crate::records::{
    Approval, Collector, ExpectedDrop, Explanation, LayerSource, Part, PlanPreset, StagedPlan, TemporaryPart, Variables,
};
use crate::selector::Selector;

/// Edits that take effect together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The Raft log index of the state from which the proposer rendered the files and found the agents that move
    /// between groups. The change is rejected if an operator has changed a group since. `None` for edits that depend on
    /// neither.
    pub basis: Option<u64>,
    /// The id and the number of the [`crate::proposal::StageEdits`] whose edits come before `edits`.
    pub staged: Option<(u128, u16)>,
    /// The edits. Together with the staged ones, there are at most [`crate::state::limits::EDITS_MAX`].
    pub edits: Vec<Edit>,
    /// The reason to skip the plans, at most 512 bytes. Rollouts then use slow start instead.
    pub skip_plan: Option<Arc<str>>,
    /// The open rollouts that may end together with their plans.
    pub replaces: Vec<RolloutId>,
    /// The data that the revisions of the change are meant to drop. With `None`, a rollout inherits the declaration of
    /// the group's latest rollout, if that had the same revision.
    pub expected_drop: Option<ExpectedDrop>,
    /// The invited cluster that makes the change. It can only start rollouts, and steer those that it controls.
    pub cluster: Option<Arc<str>>,
    /// The groups whose new files the proposer has read, and found to send data to no new place. Any other group with
    /// [`Approval::Destinations`] needs approval for new files.
    pub keeps_destinations: Vec<Arc<str>>,
    /// An administrator's reason to make the change without approval, at most 512 bytes. The proposer checks the role.
    pub skip_approval: Option<Arc<str>>,
    /// See [`crate::records::Rollout::is_declared_one_way`]. It applies to every rollout that the change starts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_one_way: bool,
    /// Whether the change comes from `ampora apply`, which runs unattended, and not from a person. The value of a
    /// secret that it replaces may then return later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_apply: bool,
}

/// One step of a change. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Creates a version, which later edits can assign.
    CreateVersion(CreateVersion),
    /// Creates or changes a group.
    PutGroup(PutGroup),
    /// Removes a group. Its agents move to the next group that matches them.
    DeleteGroup {
        name: Arc<str>,
        /// The resource version from `If-Match`.
        resource_version: Option<ExpectedResourceVersion>,
    },
    /// Rolls the open rollout of a group back, or returns all members to an earlier revision at once.
    RollBackGroup {
        name: Arc<str>,
        /// The resource version from `If-Match`.
        resource_version: Option<ExpectedResourceVersion>,
        /// The version to return to; `None` for the revision before the current one.
        to: Option<Assign>,
    },
    /// Unblocks the revisions of a group, and ends its withdrawal of a revision.
    RetryGroup {
        name: Arc<str>,
        /// The resource version from `If-Match`.
        resource_version: Option<ExpectedResourceVersion>,
    },
    /// Replaces the labels that operators gave an agent.
    SetLabels(SetLabels),
    /// Pauses, resumes, promotes, rolls back or cancels a rollout.
    Steer { rollout: RolloutId, command: RolloutCommand },
    /// Pauses every rollout that can be paused, or only those of the proposer's team.
    PauseAll,
    /// States that the other edits move agents into a group.
    Arrive(Arrival),
    /// Creates or changes a secret.
    PutSecret(PutSecret),
    /// Removes a secret that no group uses, and revokes its values.
    DeleteSecret {
        name: Arc<str>,
        /// Its team; `None` for that of the proposer.
        team: Option<Arc<str>>,
    },
    /// Assigns a group its revision again, with the current value of a secret. All such edits
    /// of one group make one revision.
    RenewSecret { group: Arc<str>, secret: Arc<str> },
    /// Says why the other edits are made.
    Explain(Explanation),
    /// Names the source (the directory of `ampora apply`) from which the other edits come.
    Declare(Declaration),
    /// Names the groups that break policies after the change, each with such a policy, for the audit. One edit names at
    /// most [`crate::state::limits::AUDITED_VIOLATIONS_MAX`], and a change has as many of these edits as it needs.
    NoteViolations(Vec<(Arc<str>, Arc<str>)>),
}

/// The state in which a proposer expects to find a group or a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpectedResourceVersion {
    /// It must not exist.
    Absent,
    /// It must exist, and have this resource version. That of a configuration is the number of its newest version.
    At(u64),
}

impl ExpectedResourceVersion {
    /// Returns the expectation that an object stays as it is. `current` is its resource version, if it exists.
    pub fn of(current: Option<u64>) -> Self {
        current.map_or(Self::Absent, Self::At)
    }

    /// Rejects a change unless the object is as expected. The rejection calls the resource version of a missing object
    /// 0.
    pub(crate) fn check(self, current: Option<u64>) -> Result<(), Rejection> {
        if self == Self::of(current) {
            return Ok(());
        }
        let expected = match self {
            Self::Absent => 0,
            Self::At(resource_version) => resource_version,
        };
        Err(Rejection::ResourceVersionMismatch { current: current.unwrap_or(0), expected })
    }
}

/// Creates or changes a group. Omitted fields keep their values. If nothing changes, the resource version stays the
/// same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutGroup {
    pub name: Arc<str>,
    /// The resource version that the group must have.
    pub resource_version: Option<ExpectedResourceVersion>,
    /// The team; `None` for that of the proposer. An existing group must have it, unless `start` is set.
    pub team: Option<Arc<str>>,
    /// All teams that a group without a team admits, sorted. At most [`crate::state::limits::GROUP_TEAMS_MAX`].
    pub admitted_teams: Option<Vec<Arc<str>>>,
    /// Selects the members. A new group needs one.
    pub selector: Option<Selector>,
    /// The priority; 0 for a new group.
    pub priority: Option<i32>,
    /// The plan to use without `plan`; slow start for a new group.
    pub plan_preset: Option<PlanPreset>,
    /// The plan for all rollouts of the group, or `Some(None)` to remove it.
    pub plan: Option<Option<Arc<StagedPlan>>>,
    /// The changes that need approval; none in a new group.
    pub approval: Option<Approval>,
    /// All variables. They reach agents only through `assign`.
    pub variables: Option<Variables>,
    /// Whether agents are asked for their own metrics; not in a new group. A switch changes the assigned revision, even
    /// with [`Assign::Keep`].
    pub flow: Option<bool>,
    /// See [`crate::records::Group::volume`]. A switch changes the assigned revision, like one of flow.
    pub volume: Option<bool>,
    /// See [`crate::records::Group::samples`]. The proposer checks that only an administrator switches it on.
    pub samples: Option<bool>,
    /// See [`crate::records::Group::silence_after_seconds`]. At most
    /// [`crate::state::limits::SILENCE_AFTER_SECONDS_MAX`].
    pub silence_after_seconds: Option<u32>,
    /// The collector, or `Some(None)` for each host's own. It changes the assigned revision.
    pub collector: Option<Option<Arc<Collector>>>,
    /// All addresses, at most [`crate::state::limits::ADDRESSES_MAX`].
    pub addresses: Option<Vec<Arc<str>>>,
    /// The change to the assignment.
    pub assign: Assign,
    /// All temporary parts. The other parts belong to `assign`.
    pub temporary: Option<Vec<Arc<TemporaryPart>>>,
    /// Set if the operator asks for a rollout. The edit is then rejected unless one starts.
    pub start: Option<Start>,
    /// What the group's file states about one revision. It starts no rollout, and the group does not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision_options: Option<RevisionOptions>,
}

/// Options of a [`Change`] that apply only if it starts the rollout of one revision of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionOptions {
    /// The number of the revision.
    pub revision: u32,
    /// Applies unless the change has its own [`Change::expected_drop`].
    pub expected_drop: Option<ExpectedDrop>,
    /// See [`Change::is_one_way`].
    pub is_one_way: bool,
}

/// How an edit changes the assignment of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Assign {
    /// Keeps it.
    #[default]
    Keep,
    /// Removes it.
    Nothing,
    /// Assigns a version.
    Version {
        configuration: Arc<str>,
        /// The number; `None` for the newest version.
        version: Option<u32>,
        /// Its values and parts; `None` if it has neither.
        rendered: Option<Box<Rendered>>,
    },
    /// Assigns the group's revision with this number.
    Revision(u32),
}

impl Assign {
    /// Assigns a version without values and parts, or that has not been rendered yet.
    pub fn version(configuration: impl Into<Arc<str>>, version: Option<u32>) -> Self {
        Self::Version { configuration: configuration.into(), version, rendered: None }
    }
}

/// The result of reading the files of a version and its parts. `apply` cannot read files, so it checks only that the
/// proposer read the right versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendered {
    /// The files of the version.
    pub base: LayerSource,
    pub parts: Vec<Part>,
    /// The variables that the version and the parts use.
    pub variables: Variables,
}

impl Rendered {
    /// Describes a version that uses only variables, and whose stored files `template` are rendered to the files
    /// `hash`.
    pub fn with_variables(template: ConfigHash, variables: Variables, hash: ConfigHash) -> Self {
        Self { base: LayerSource::fixed(template, hash), parts: Vec::new(), variables }
    }
}

/// An operator's request for a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The plan; `None` for that of the group.
    pub plan: Option<Arc<StagedPlan>>,
}

/// The agents that a change moves into a group. `apply` never scans agents, so the proposer finds them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    pub group: Arc<str>,
    /// The groups from which the agents come, or which last gave them a revision. `group` inherits the blocked
    /// revisions of these groups.
    pub sources: Vec<Arc<str>>,
    /// The group from which all the agents come, if there is one.
    pub only_source: Option<Arc<str>>,
    /// The revisions that the agents have, at most [`crate::state::limits::ROLLBACK_TARGETS_MAX`]. `None` stands for a
    /// configuration that is not a known revision. Agents that have no configuration, or accept none, are left out.
    pub specs: Vec<Option<RevisionSpecId>>,
}

impl From<Edit> for Change {
    fn from(edit: Edit) -> Self {
        Self { edits: vec![edit], ..Self::default() }
    }
}

impl From<Edit> for Proposal {
    fn from(edit: Edit) -> Self {
        Change::from(edit).into()
    }
}
