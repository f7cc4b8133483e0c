//! Groups: agents selected by labels, with a priority, a plan and an assigned revision.

use std::sync::Arc;

use ampora_ids::{RevisionSpecId, RolloutId};
use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Approval, RejectedInput, RevisionSpecRef, StagedPlan, TemporaryPart, Variables};
use crate::selector::Selector;

/// A group of agents.
///
/// An agent belongs to at most one group: the matching one with the highest priority. In a tie, a selector with
/// conditions takes precedence over `*`, and then the name that sorts first wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// The team that owns the group, and whose agents alone can be members. It never changes.
    pub team: Option<Arc<str>>,
    /// For a group without a team: the teams whose agents can be members too, sorted; see [`super::ALL_TEAMS`].
    pub admitted_teams: Vec<Arc<str>>,
    /// Selects the members.
    pub selector: Selector,
    /// The priority; higher values take precedence. The default is 0.
    pub priority: i32,
    /// The rollout plan to use if `plan` is `None`. Otherwise it has no effect, and users do not see it.
    pub plan_preset: PlanPreset,
    /// The *standing plan*: the default for all rollouts of the group. It has no start time.
    pub plan: Option<Arc<StagedPlan>>,
    /// The changes that need a second person.
    pub approval: Approval,
    /// The values of variables for future revisions.
    pub variables: Variables,
    /// Whether the assigned revision, and later ones, ask agents for their own metrics.
    pub flow: bool,
    /// The hosts by which other collectors reach the members, each as `HOST` or `HOST:PORT`.
    pub addresses: Vec<Arc<str>>,
    /// The revision that an operator assigned last, even if it is blocked. With `None` the members are offered
    /// nothing, even if groups of lower priority match.
    pub assigned: Option<RevisionSpecRef>,
    /// The parts that have an end time. The other parts belong to the assigned revision.
    pub temporary: Vec<Arc<TemporaryPart>>,
    /// The revision for members that no rollout has reached; `None` until a revision has *settled*, which means that it
    /// was fully rolled out.
    pub settled: Option<RevisionSpecRef>,
    /// The revision that was settled before. A group rollback returns to it, and clears it.
    pub previous: Option<RevisionSpecRef>,
    /// The revision that an operator has rolled back or cancelled, unless another was assigned since.
    pub withdrawn: Option<RevisionSpecId>,
    /// Which members get the settled revision without a rollout.
    pub admission: Admission,
    /// The latest rollout, open or not.
    pub rollout: Option<RolloutId>,
    /// Wall time of the creation. A team does not see the flow of an earlier group with this name.
    pub created_at: WallTime,
    /// The Raft log index of the last change by an operator, used as the HTTP `ETag`.
    ///
    /// It always grows, even if the group is deleted and created again. The progress of a rollout does not change it.
    pub resource_version: u64,
    /// Wall time of that change, for display.
    pub changed_at: WallTime,
    /// The actor that made the change.
    pub changed_by: Arc<str>,
    /// The group's own limit for silence, or `None` for the default; see [`Self::silence_after_seconds`].
    pub own_silence_after_seconds: Option<u32>,
    /// Whether the assigned revision, and later ones, count records by service. It needs `flow`.
    pub volume: bool,
    /// Whether some members get taps, the components that send samples. This is not part of a revision, so that a
    /// rollback cannot switch it on.
    pub samples: bool,
    /// The inputs that operators have rolled back or cancelled since the last retry, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected_inputs: Vec<RejectedInput>,
}

impl Group {
    /// The `silence_after_seconds` of a new group.
    pub const SILENCE_AFTER_SECONDS: u32 = 300;

    /// How long a normally active signal or receiver may be silent before an incident opens; 0 for never.
    pub fn silence_after_seconds(&self) -> u32 {
        self.own_silence_after_seconds.unwrap_or(Self::SILENCE_AFTER_SECONDS)
    }

    /// The assigned revision, unless it is the settled one.
    pub fn next(&self) -> Option<&RevisionSpecRef> {
        self.assigned.as_ref().filter(|assigned| self.settled.as_ref().is_none_or(|settled| settled.id != assigned.id))
    }
}

/// Which members of a group get its settled revision without a rollout. The others keep what they run. Every revision
/// that settles admits all members again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Admission {
    /// All members.
    #[default]
    All,
    /// Only members that entered the group by themselves. This applies after an edit of groups has moved other agents
    /// in.
    Natives,
    /// Like `Natives`, after a restore. An agent is also excluded if it runs a configuration that the backup does not
    /// know.
    Restored,
}

/// The plan of a group that has no standing plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanPreset {
    /// To an agent of each kind first, then to a tenth, half and all of the group.
    #[default]
    SlowStart,
    /// To all agents at once.
    AllAtOnce,
}
