//! `/groups`: sets of agents, each defined by a selector, and the revisions that are assigned to them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::change_requests::Approval;
use crate::changes::{ChangeQuery, Effect};
use crate::data_gate::ExpectedDrop;
use crate::flow::Switch;
use crate::packages::PackageVersion;
use crate::regions::MissingRegion;
pub use crate::revisions::RevisionRef;
pub(crate) use crate::revisions::write_version;
use crate::rollout_plans::GroupPlan;
use crate::sources::SourceOwnership;

endpoints! {
    /// List groups by name
    LIST_GROUPS = GET "/api/v1/groups" query(GroupListQuery) -> GroupList;
    /// Get a group and its member counts
    SHOW_GROUP = GET "/api/v1/groups/{name}" -> Group;
    /// List the combinations of parts that a group's members have
    LIST_COMBINATIONS = GET "/api/v1/groups/{name}/combinations" -> GroupCombinations;
    /// Create or update a group
    PUT_GROUP = PUT "/api/v1/groups/{name}" query(ChangeQuery) body(PutGroup) -> Group;
    /// Delete a group
    DELETE_GROUP = DELETE "/api/v1/groups/{name}" query(ChangeQuery);
    /// Retry the blocked revisions of a group
    RETRY_GROUP = POST "/api/v1/groups/{name}/retry" query(ChangeQuery) body(RetryGroup) -> Group;
    /// Roll a group back to its previous revision
    ROLL_BACK_GROUP = POST "/api/v1/groups/{name}/rollback" query(GroupRollbackQuery) -> Group;
}

named_enum! {
    /// A built-in plan.
    PlanPreset {
        /// An agent of each kind first, then a tenth, half and all of the group.
        SlowStart = "slow-start",
        /// All agents at once.
        AllAtOnce = "all-at-once",
    }
}

/// The query of `GET /groups`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GroupListQuery {
    /// A case-insensitive substring of the name.
    #[param(example = "prod")]
    pub text: Option<String>,
    pub limit: Option<String>,
    pub r#continue: Option<String>,
}

/// The optional body of `POST /groups/{name}/retry`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetryGroup {
    /// The data that the revision is meant to drop, so that the data gate does not stop it again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_drop: Option<ExpectedDrop>,
}

/// The query of `POST /groups/{name}/rollback`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GroupRollbackQuery {
    /// Reports the effect without changing anything. A viewer may make a dry run.
    pub dry_run: Option<bool>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    pub max_affected: Option<usize>,
    /// The version of the configuration to return to, as `NUMBER` or `NAME@NUMBER`.
    #[param(pattern = "^([a-z0-9][a-z0-9._-]{0,62}@)?[1-9][0-9]{0,8}$", example = "edge@1")]
    pub to_version: Option<String>,
    /// The number of the revision to return to instead of the previous one.
    #[param(minimum = 1)]
    pub to_revision: Option<u32>,
    /// The reason for the change, for approvers and the timeline.
    #[param(max_length = 512)]
    pub comment: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[param(max_length = 512)]
    pub skip_approval: Option<String>,
}

/// A request to create or update a group. Omitted fields are unchanged.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutGroup {
    /// Selects the members. Required for a new group.
    #[schema(format = "ampora-selector")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// An agent belongs to the matching group with the highest priority. New groups default to 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<i32>,
    /// The version to assign, or null to remove the assignment.
    #[serde(default, deserialize_with = "deserialize_present")]
    #[schema(value_type = Option<Assignment>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Option<Assignment>>,
    /// The package that members with `ampora-supervisor` run, or null for each host's own collector. A change is rolled
    /// out like a new version.
    #[serde(default, deserialize_with = "deserialize_present")]
    #[schema(value_type = Option<PackageVersion>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collector: Option<Option<PackageVersion>>,
    /// Replaces all parts, including the temporary ones: at most 32. A change of the permanent parts is rolled out like
    /// a new version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<Part>>,
    /// The plan that every later change of the group follows, or null for the default, `slow-start`. It replaces the
    /// whole previous plan.
    #[serde(default, deserialize_with = "deserialize_present")]
    #[schema(value_type = Option<GroupPlan>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<Option<GroupPlan>>,
    /// The changes that need the approval of a second person. New groups default to `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approval: Option<Approval>,
    /// Whether the members send their own metrics. New groups default to `on`, unless their files switch these metrics
    /// off. A change restarts the collectors, and is rolled out like a new version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flow: Option<Switch>,
    /// Whether the members count their records by service. It needs `flow`, and switches `flow` on unless the request
    /// sets it. New groups default to `off`. A change is rolled out like a new version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<Switch>,
    /// Whether up to three members get taps, which send copies of records to Ampora for samples. Only an administrator
    /// can switch it on. New groups default to `off`. A change restarts those collectors, and creates no revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub samples: Option<Switch>,
    /// Replaces the hosts by which other collectors reach this group, each as `HOST` or `HOST:PORT`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<Vec<Arc<str>>>,
    /// The time for which a steady signal or receiver may stop before an incident opens: at most a day, or 0 for never.
    /// New groups default to 300.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 86_400)]
    pub silence_after_seconds: Option<u32>,
    /// Replaces all values for `${ampora:NAME}`: at most 64, with 8 KiB in total. A change is rolled
    /// out like a new version.
    #[schema(value_type = Option<BTreeMap<String, String>>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<BTreeMap<Arc<str>, Arc<str>>>,
    /// Fails the request with 409 `too_many_affected` if more agents would change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_affected: Option<usize>,
    /// Assigns the version even if connected agents lack some of its components, instead of failing
    /// with 409 `components_missing`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_missing: bool,
    /// The data that the change is meant to drop, so that the data gate does not count it as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_drop: Option<ExpectedDrop>,
    /// Declares the change one-way. The gates of its rollout then only pause, and lost data returns no agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_way: bool,
    /// The revision to which `expected_drop` and `one_way` apply. `POST /apply` needs it for them; `PUT` refuses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub for_revision: Option<u32>,
    /// The reason to skip the plan. The change follows slow start instead of any plan, and the reason is audited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_plan: Option<String>,
    /// The ids of open rollouts that the change may end together with their plans, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_approval: Option<String>,
    /// The team of a new group. Defaults to the caller's, and cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<Arc<str>>,
    /// For a group without a team: replaces the teams whose agents can be members. `*` stands for all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_items = 64)]
    pub admitted_teams: Option<Vec<Arc<str>>>,
}

/// A version to assign.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    pub name: String,
    /// The version number. Defaults to the currently newest version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
}

/// A configuration that a group adds to its own.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// The name of the configuration.
    pub name: String,
    /// The version number. In a request, it defaults to the currently newest version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Selects the members that get the part. Defaults to all.
    #[schema(format = "ampora-selector")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Lets its values replace different earlier ones, instead of failing with 422 `parts_conflict`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub r#override: bool,
    /// The end of a temporary part, in RFC 3339. Such a part is added and removed by slow start, independently of any
    /// rollout.
    #[schema(format = DateTime)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// Distinguishes a null field from an absent one.
pub(crate) fn deserialize_present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

/// A page of groups, sorted by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupList {
    pub applied_index: u64,
    pub r#continue: Option<String>,
    pub items: Vec<Group>,
    /// Only with the query parameter `region`: the regions whose data is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub incomplete: Option<Vec<MissingRegion>>,
}

/// A group with its member counts.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Group {
    /// The hosts by which other collectors reach this group.
    pub addresses: Vec<Arc<str>>,
    /// The number of members.
    pub agents: usize,
    /// The last applied Raft log index. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub applied_index: Option<u64>,
    pub approval: Approval,
    pub updated_at: String,
    /// The name of the token that made the last change.
    pub updated_by: Arc<str>,
    /// The collector of the assigned revision. Omitted if the hosts run their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub collector: Option<PackageVersion>,
    /// The assigned revision: `next` if set, otherwise `settled`.
    pub configuration: Option<RevisionRef>,
    /// Connected members that have confirmed the target revision.
    pub up_to_date: usize,
    /// Connected members that do not run the target revision.
    pub outdated: usize,
    /// Disconnected members. They count toward `agents` only, and members that have left count nowhere.
    pub disconnected: usize,
    /// True in the response to a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub dry_run: Option<bool>,
    /// The effect of the change. Present only in the answer to a change.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub effect: Option<Effect>,
    /// The agents on which the latest rollout failed or that it made unhealthy. The filter `failed_in=ID`, with the id in
    /// `latest_rollout`, lists them. The number is 0 once another revision is assigned.
    pub failed: usize,
    /// The id of the group's latest rollout, whether it is open or not.
    pub latest_rollout: Option<String>,
    pub name: Arc<str>,
    /// The revision that is being rolled out.
    pub next: Option<RevisionRef>,
    /// The parts of the assigned revision in the order in which they are merged, followed by the temporary ones.
    pub parts: Vec<Part>,
    pub plan: GroupPlan,
    /// The previous fully rolled-out revision, which a rollback restores.
    pub previous: Option<RevisionRef>,
    pub priority: i32,
    /// The most recently blocked revision.
    pub blocked: Option<BlockedRevision>,
    /// The hashes of all revisions blocked in this group.
    pub blocked_hashes: Vec<String>,
    /// The `ETag`, for use in `If-Match`. It changes with every edit of the group.
    pub resource_version: u64,
    /// The revision that the group runs or is rolling out. Null without one.
    pub revision_number: Option<u32>,
    /// The summary of that revision, such as `added part cut`.
    pub revision_summary: Option<Arc<str>>,
    /// The id of the open rollout.
    pub rollout: Option<String>,
    /// The state of that rollout. Omitted without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rollout_state: Option<crate::rollouts::RolloutState>,
    /// The state of the latest rollout, whether it is open or not. Omitted without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub latest_rollout_state: Option<crate::rollouts::RolloutState>,
    /// The five most common revisions among connected members.
    pub running: Vec<RunningRevision>,
    pub selector: Arc<str>,
    /// The revision that members run until a rollout of `next` reaches them.
    pub settled: Option<RevisionRef>,
    /// The time for which a steady signal or receiver may stop before an incident opens; 0 for never.
    pub silence_after_seconds: u32,
    /// The source that owns the group. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub source: Option<SourceOwnership>,
    /// Other groups that contain agents matching the selector, largest overlap first. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub taken_by: Option<Vec<GroupAgents>>,
    /// Whether the members are asked for their own metrics.
    pub flow: Switch,
    /// Whether the members count their records by service.
    pub volume: Switch,
    /// Whether members get taps for samples.
    pub samples: Switch,
    /// The values for `${ampora:NAME}`. Viewers see only the names.
    #[schema(value_type = BTreeMap<String, String>)]
    pub variables: BTreeMap<Arc<str>, Arc<str>>,
    /// Warnings about the group. Omitted from list items.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warnings: Option<Vec<String>>,
    /// The progress of a slow start, which offers a revision in growing stages.
    pub slow_start: Option<SlowStartStage>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
    /// The team that owns it. Omitted if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub team: Option<Arc<str>>,
    /// For a group without a team: the teams whose agents can be members. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admitted_teams: Vec<Arc<str>>,
}

/// Returns the `silence_after_seconds` of a new group.
pub const fn default_silence_after_seconds() -> u32 {
    300
}

/// The combinations of a configuration and its parts that the members of a group run, or are about to run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GroupCombinations {
    /// Each combination as indices into `versions`, in the order of the merge.
    pub combinations: Vec<Vec<usize>>,
    /// True if a revision has more than 256 combinations, of which the others are not listed.
    pub truncated: bool,
    pub versions: Vec<CombinedVersion>,
    /// Only with the query parameter `region`: the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub region: Option<Arc<str>>,
}

/// A configuration or a part in a combination.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CombinedVersion {
    /// The version as `NAME@VERSION`.
    pub name: String,
    /// Whether its values replace different earlier ones.
    pub r#override: bool,
    /// The edition of the rules by which its values are filled in. Absent for the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rules: Option<u8>,
    /// The values with which it is rendered. Viewers see only the names.
    #[schema(value_type = BTreeMap<String, String>)]
    pub variables: BTreeMap<Arc<str>, Arc<str>>,
}

/// A group name and a number of agents.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupAgents {
    pub agents: usize,
    pub name: Arc<str>,
}

/// A revision that members run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RunningRevision {
    pub agents: usize,
    pub hash: String,
    pub name: Arc<str>,
    /// The parts, each as `NAME@VERSION`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
    /// The number of the group's revision, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision_number: Option<u32>,
    pub version: u32,
}

/// The progress of a slow start, up to its current stage.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SlowStartStage {
    /// The number of agents that may receive the revision so far.
    pub agents: u32,
    pub failed: usize,
    pub opened_at: String,
}

/// A revision that failed on too many agents.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct BlockedRevision {
    /// The number of agents on which the revision failed.
    pub agents: u32,
    pub hash: String,
    /// The most frequent error of those agents.
    pub message: String,
    pub name: Arc<str>,
    /// The parts, each as `NAME@VERSION`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
    /// A summary with the number of failures and that error.
    pub reason: String,
    /// Whether `reason` quotes only a part of `message`.
    pub reason_shortened: bool,
    /// The number of the group's revision, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision_number: Option<u32>,
    pub since: String,
    pub version: u32,
}

/// The result of a dry run of a deletion.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DeleteDryRun {
    pub dry_run: bool,
    pub effect: Effect,
    pub name: Arc<str>,
}
