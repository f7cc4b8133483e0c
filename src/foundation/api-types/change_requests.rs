//! `/change-requests`: changes that wait for the approval of a second person.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::apply::PlannedAction;
use crate::changes::Effect;
use crate::rollouts::RolloutPlan;

endpoints! {
    /// List change requests, newest first
    LIST_CHANGE_REQUESTS = GET "/api/v1/change-requests" query(ChangeRequestQuery) -> ChangeRequestList;
    /// Get a change request
    SHOW_CHANGE_REQUEST = GET "/api/v1/change-requests/{id}" -> ChangeRequest;
    /// Approve a change request, and so make its change
    APPROVE_CHANGE_REQUEST = POST "/api/v1/change-requests/{id}/approve" body(Remark) -> ChangeRequest;
    /// Reject a change request
    REJECT_CHANGE_REQUEST = POST "/api/v1/change-requests/{id}/reject" body(Remark) -> ChangeRequest;
    /// Withdraw a change request
    WITHDRAW_CHANGE_REQUEST = POST "/api/v1/change-requests/{id}/withdraw" body(Remark) -> ChangeRequest;
}

named_enum! {
    /// The changes of a group that need the approval of a second person.
    Approval {
        /// No change.
        None = "none",
        /// Those that could take data or secrets to a new place.
        Destinations = "destinations",
        /// All but pausing and going back one revision.
        Always = "always",
    }
}

named_enum! {
    /// The state of a change request.
    ChangeRequestState {
        Open = "open",
        Applied = "applied",
        Rejected = "rejected",
        Withdrawn = "withdrawn",
        /// The state on which the request was based has changed since.
        Outdated = "outdated",
        Expired = "expired",
    }
}

named_enum! {
    /// The effect on a group for which a change needs approval.
    ApprovalCause {
        /// The group is deleted, or demands less approval afterwards.
        Weakening = "weakening",
        /// Agents may enter or leave the group, now or later.
        Members = "members",
        /// New labels may alter the files of a member.
        Labels = "labels",
        /// The group gets a new secret or a new value of one, or a secret may go to further hosts.
        Secret = "secret",
        /// The group may send data to a new place.
        Destination = "destination",
        /// The group demands approval of every change.
        Edit = "edit",
        /// The group gets another collector.
        Collector = "collector",
    }
}

named_enum! {
    /// The topic of a consequence. The first three deserve an approver's special attention.
    ConsequenceKind {
        Destination = "destination",
        Secret = "secret",
        /// A group is less protected afterwards, for example because it demands less approval.
        Protection = "protection",
        /// Agents move to another group.
        Move = "move",
        Restart = "restart",
        Unchanged = "unchanged",
    }
}

named_enum! {
    /// The type of an object that a change request edits.
    EditedKind {
        Group = "group",
        Configuration = "configuration",
        Secret = "secret",
        Agent = "agent",
    }
}

/// The query of `GET /change-requests`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequestQuery {
    /// Lists only the requests in this state.
    #[param(inline)]
    pub state: Option<ChangeRequestState>,
    /// Lists only the requests for which this group demands approval.
    #[param(example = "prod")]
    pub group: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The body of an answer to a change request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Remark {
    /// A text for the requester, of at most 512 bytes. A rejection needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 512)]
    pub comment: Option<String>,
}

page!(ChangeRequestList of ChangeRequest: "A page of change requests, newest first. Their effects have no diffs.");

/// A change that needs the approval of a second person.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangeRequest {
    pub id: String,
    pub state: ChangeRequestState,
    /// The most important consequence.
    pub title: Arc<str>,
    /// The requester's reason; empty if none was given.
    pub comment: Arc<str>,
    pub requested_by: Arc<str>,
    pub requested_at: String,
    pub expires_at: String,
    /// The team that sees the request. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
    /// The effect in words, the most important first.
    pub consequences: Vec<Consequence>,
    /// The groups in which a rollout starts.
    pub groups: Vec<RequestedGroup>,
    /// The objects that change.
    pub edits: Vec<RequestedEdit>,
    /// The effect, as it was when the change was requested. If an operator gets a single open request, the effect is
    /// computed again.
    pub effect: Effect,
    /// Omitted while the request is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub decision: Option<RequestDecision>,
    /// The ids of the rollouts that the approval has started.
    pub rollouts: Vec<String>,
    /// The reason why the caller cannot approve the request. Omitted if the caller can.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cannot_approve: Option<String>,
    /// Whether the caller can withdraw the request.
    pub can_withdraw: bool,
}

/// The fields of a [`ChangeRequest`] that are worked out when the change is requested, and stored with it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Description {
    pub consequences: Vec<Consequence>,
    pub groups: Vec<RequestedGroup>,
    pub edits: Vec<RequestedEdit>,
    pub effect: Effect,
    /// The people whom the requester's JWT names. They cannot approve, and no answer shows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<Arc<str>>,
}

/// A reason why a change needs approval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ApprovalReason {
    /// The group that demands approval.
    pub group: Arc<str>,
    pub cause: ApprovalCause,
    /// The reason in words.
    pub text: String,
}

/// One fact about the effect of a change.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Consequence {
    pub kind: ConsequenceKind,
    /// One sentence.
    pub text: String,
    /// A further sentence, or an empty text.
    pub detail: String,
}

/// A group in which a requested change starts a rollout.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RequestedGroup {
    pub name: Arc<str>,
    /// The agents that get another configuration, connected or not.
    pub agents: usize,
    pub plan: RolloutPlan,
    /// The number of stages; 0 unless the plan is `staged`.
    pub stages: usize,
    /// The agents that each stage adds, connected or not. Only the first 20 groups with stages are counted.
    #[serde(default)]
    pub stage_agents: Vec<usize>,
    /// The soak times of all stages together.
    pub soak_seconds: u64,
}

/// The change of one object.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RequestedEdit {
    pub kind: EditedKind,
    pub name: Arc<str>,
    pub action: PlannedAction,
    /// The differences in words. They contain no value of a variable or a secret.
    pub details: Vec<String>,
}

/// The end of a change request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RequestDecision {
    /// Null if the request is outdated or has expired.
    pub by: Option<Arc<str>>,
    pub at: String,
    /// The comment on the decision, or the reason why the request is outdated. It may be empty.
    pub comment: Arc<str>,
}
