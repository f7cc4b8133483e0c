//! The types shared by all requests that can change the configuration of agents.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::change_requests::ApprovalReason;
use crate::groups::RevisionRef;
use crate::policies::Violation;
use crate::replays::ChangeReplay;
use crate::revisions::VersionFailure;
use crate::rollouts::{RolloutPlan, RolloutState};
use crate::sentences::Sentence;

/// Query parameters that preview or limit a change. A request with a body may state some of them there instead.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct ChangeQuery {
    /// Reports the effect without changing anything. A viewer may make a dry run.
    pub dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if `changed` and `unmanaged` of its effect add up to more.
    pub max_affected: Option<usize>,
    /// The reason to skip the plan. The change follows slow start instead of any plan, and the reason is audited.
    pub skip_plan: Option<String>,
    /// The ids of open rollouts that the change may end together with their plans, separated by commas.
    pub replaces: Option<String>,
    /// Declares the change one-way. The gates of its rollouts then only pause, and lost data returns no agent.
    pub one_way: Option<bool>,
    /// The reason for the change, for approvers and the timeline.
    #[param(max_length = 512)]
    pub comment: Option<String>,
    /// The commit from which the change is made. The new revisions record it.
    #[param(max_length = 128)]
    pub commit: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[param(max_length = 512)]
    pub skip_approval: Option<String>,
}

impl ChangeQuery {
    /// Returns whether a dry run is requested.
    pub fn is_dry_run(&self) -> bool {
        self.dry_run == Some(true)
    }

    /// Returns whether the change is declared one-way.
    pub fn is_one_way(&self) -> bool {
        self.one_way == Some(true)
    }

    /// Declares the change one-way if the request body does.
    #[must_use]
    pub fn with_one_way(self, is_one_way: bool) -> Self {
        Self { one_way: is_one_way.then_some(true).or(self.one_way), ..self }
    }

    /// Sets the limit to `max_affected` from the request body, unless the query has a lower limit.
    #[must_use]
    pub fn with_max_affected(self, max_affected: Option<usize>) -> Self {
        Self { max_affected: self.max_affected.into_iter().chain(max_affected).min(), ..self }
    }

    /// Sets `skip_plan` and `replaces` to the values from the request body, unless the query has its own.
    #[must_use]
    pub fn with_plan_overrides(self, skip_plan: Option<String>, replaces: Option<String>) -> Self {
        Self { skip_plan: self.skip_plan.or(skip_plan), replaces: self.replaces.or(replaces), ..self }
    }

    /// Sets `skip_approval` to the value from the request body, unless the query has its own.
    #[must_use]
    pub fn with_skip_approval(self, skip_approval: Option<String>) -> Self {
        Self { skip_approval: self.skip_approval.or(skip_approval), ..self }
    }
}

/// What a change does to the fleet. A dry run and the real request compute it in the same way.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Effect {
    /// Connected agents that will get another configuration.
    pub changed: usize,
    /// Those of `changed` that get another configuration without waiting for a stage, not even for the first.
    pub at_once: usize,
    /// Agents that are not connected, and will get another configuration when they return. Those that have left do not
    /// count.
    pub offline: usize,
    /// Connected agents that lose their assignment. They keep what they run; none of them counts as `changed`.
    pub unmanaged: usize,
    /// The agents that change groups, connected or not, with the largest number first.
    pub moved: Vec<MovedAgents>,
    /// The rollouts that start.
    pub starts: Vec<StartedRollout>,
    /// The open rollouts that end or are rolled back.
    pub ends: Vec<EndedRollout>,
    pub destinations: Destinations,
    /// The differences between the files that agents have and those that they get, redacted.
    pub diffs: Vec<GroupDiff>,
    /// The collectors that the bridge of the Kubernetes operator will delete, each as `NAMESPACE/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_collectors: Vec<Arc<str>>,
    /// The failures in other groups of the versions that the change brings. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<VersionFailure>,
    /// Whatever else an operator should know, such as a check that could not be made. Each is one sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The policies that the changed groups break. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Violation>,
    /// The replays on the newest samples of up to three groups. Present only in a change request, and in the dry run of
    /// a caller who may read those samples.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replays: Vec<ChangeReplay>,
    /// The answers of the agents' own collector versions to the new files. Present only in a change request, and in a
    /// dry run, which has failed if one of them is `refused`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub validations: Vec<CollectorValidation>,
    /// Whether the change needs a `comment`, because a source owns what it edits. A note names the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_comment: bool,
    /// The reasons why the change needs approval. Omitted if it needs none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approval: Vec<ApprovalReason>,
    /// The effect in words, apart from `diffs`, `notes`, `policies`, `replays`, `validations` and `approval`.
    // A change request stores its effect without the sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required)]
    pub sentences: Vec<Sentence>,
}

named_enum! {
    /// The answer of a collector to some files.
    ValidationOutcome {
        /// It accepts all settings. That does not show that the components start.
        Accepted = "accepted",
        /// The node lacks that collector or a sandbox, or the answer depends on the agents' hosts.
        NotChecked = "not_checked",
        Refused = "refused",
    }
}

/// The groups whose new files have got the same answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CollectorValidation {
    pub groups: Vec<Arc<str>>,
    pub outcome: ValidationOutcome,
    /// The answer in one sentence, with the collector's error or the reason why there is none.
    pub text: String,
}

/// Agents that move from one group to another. Null stands for no group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MovedAgents {
    pub from: Option<Arc<str>>,
    pub to: Option<Arc<str>>,
    pub agents: usize,
}

/// A rollout that a change starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StartedRollout {
    pub group: Arc<str>,
    pub plan: RolloutPlan,
    pub to: RevisionRef,
    /// The secrets that get a new value. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renewed_secrets: Vec<Arc<str>>,
    /// The time at which its start time and change window first allow offers; null if they allow them now.
    pub starts_at: Option<String>,
    /// The id of the rollout whose plan it takes over.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub plan_of: Option<String>,
}

/// An open rollout that a change ends or rolls back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EndedRollout {
    pub rollout: String,
    pub started_by: Arc<str>,
    pub group: Arc<str>,
    /// Its state after the change.
    pub state: RolloutState,
}

/// The places to which the changed agents start or stop sending data, each as `HOST:PORT`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Destinations {
    pub added: Vec<String>,
    pub removed: Vec<String>,
}

/// The difference between the files that agents of a group have and those that they get.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupDiff {
    pub group: Arc<str>,
    /// A unified diff.
    pub text: String,
}
