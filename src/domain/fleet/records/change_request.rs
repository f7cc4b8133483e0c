//! Change requests: stored changes that wait for a second person. See `docs/guides/approval.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_ids::{ChangeRequestId, RolloutId};
use ampora_time::{DeadlineTime, WallTime};
use serde::{Deserialize, Serialize};

use super::{Membership, PersonName};
use crate::proposal::{Change, SetLabels};

/// The changes of a group that need approval. A later variant demands more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Approval {
    /// No change.
    #[default]
    None,
    /// Changes that could take its agents' data or secrets to a new place.
    Destinations,
    /// All changes except pausing a rollout and rolling back.
    Always,
}

/// The reason why a change needs approval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ApprovalReason {
    /// The group that demands approval.
    pub group: Arc<str>,
    /// The effect of the change on that group.
    pub cause: ApprovalCause,
}

/// An effect on a group that needs approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ApprovalCause {
    /// The group is deleted, or demands less approval afterwards.
    Weakening,
    /// Agents enter or leave the group, or future agents could be kept out of it.
    Members,
    /// New labels alter the files of a member.
    Labels,
    /// The group gets a new secret or a new value of a secret, or one of its secrets is allowed to go to more hosts.
    Secret,
    /// The group gets files that may send data to a new place.
    Destination,
    /// The group is edited, and has [`Approval::Always`].
    Edit,
    /// The group gets another collector.
    Collector,
}

/// The names of some groups, by the names of their teams.
pub type GroupsByTeam = BTreeMap<Arc<str>, Vec<Arc<str>>>;

/// A change that waits, or has waited, for approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRequest {
    pub id: ChangeRequestId,
    /// The team that sees and decides the request: that of the requester, or the one that owns all that it changes.
    pub team: Option<Arc<str>>,
    pub requester: Requester,
    /// The change as the requester saw it.
    pub summary: ChangeSummary,
    /// The groups that demand approval, sorted.
    pub groups: Vec<Arc<str>>,
    /// The teams that own some of these groups but do not see the request. They are told of each step.
    pub other_teams: GroupsByTeam,
    /// Whether only an administrator may make the change, and so approve it.
    pub needs_admin: bool,
    /// The change, with all its edits and without `Change::basis`. It is dropped once the request is decided, because
    /// it may hold secrets.
    pub change: Option<Change>,
    /// The state from which the change was planned.
    pub preconditions: Preconditions,
    /// Wall time of the request, for display.
    pub requested_at: WallTime,
    /// Deadline time at which the request expires.
    pub expires_at: DeadlineTime,
    /// The decision; `None` while the request is open.
    pub decision: Option<RequestDecision>,
}

/// The author of a change request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    pub actor: Arc<str>,
    /// The team in whose name the change is made.
    pub team: Option<Arc<str>>,
    /// The person who made the request, or who is known to be behind the program that did. That person cannot approve.
    pub person: Option<PersonName>,
    /// The id of the actor's token, or the equivalent id of an actor that has no token.
    pub token: Arc<str>,
}

/// The proposer's summary of a change. `Fleet::apply` cannot read files to compute it, so it stores the summary as
/// given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSummary {
    /// The [fingerprint](Change::fingerprint) of the change.
    pub fingerprint: [u8; 32],
    /// The effect in one sentence, at most [`crate::state::limits::DETAIL_BYTES_MAX`] bytes.
    pub title: Arc<str>,
    /// The requester's reason, with the same limit.
    pub comment: Arc<str>,
    /// All that the approver is shown, as redacted JSON of at most [`crate::state::limits::DESCRIPTION_BYTES_MAX`]
    /// bytes.
    pub description: Arc<str>,
}

/// The objects on which the effect of a change depends. The request is outdated as soon as one of them changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preconditions {
    /// The groups that the change edits or that demand approval, and those between which it moves agents.
    pub groups: Vec<Arc<str>>,
    /// The configurations that get a version.
    pub configurations: Vec<Arc<str>>,
    /// The secrets that are set or used, each with its team.
    pub secrets: Vec<(Option<Arc<str>>, Arc<str>)>,
    /// The agents that get other labels, with all server labels that they then have.
    pub agents: Vec<SetLabels>,
    /// Whether the change alters which agents a group selects. It then depends on the selectors of the other groups.
    pub alters_membership: bool,
    /// The digest of all these objects.
    pub digest: [u8; 32],
    /// The memberships that the change alters, before and after. The change depends only on the groups that overlap
    /// them. If the list would be too long, it is empty, and the change depends on all groups.
    pub memberships: Vec<Membership>,
}

/// The end of a change request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestDecision {
    pub ending: Ending,
    /// The actor that decided; `None` if the request became outdated or expired.
    pub by: Option<Arc<str>>,
    /// Wall time of the decision, for display.
    pub at: WallTime,
    /// The actor's comment, or the reason why the request is outdated. At most
    /// [`crate::state::limits::DETAIL_BYTES_MAX`] bytes.
    pub comment: Arc<str>,
    /// The rollouts that the approval has started.
    pub rollouts: Vec<RolloutId>,
}

/// The way in which a change request ends. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// It was approved, and has taken effect.
    Applied,
    /// An operator has rejected it.
    Rejected,
    /// Its author or an administrator has withdrawn it.
    Withdrawn,
    /// Its preconditions have changed.
    Outdated,
    /// The request expired without a decision.
    Expired,
}

impl ChangeRequest {
    /// Returns the end of the request at the time `now`, or `None` if it is open. The expiry need not be recorded yet.
    pub fn ending(&self, now: DeadlineTime) -> Option<Ending> {
        self.decision.as_ref().map(|decision| decision.ending).or((self.expires_at <= now).then_some(Ending::Expired))
    }
}
