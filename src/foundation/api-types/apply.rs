//! `/apply`: makes configurations, groups and the objects of administrators match a declared state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::changes::{ChangeQuery, Effect};
use crate::checks::Finding;
use crate::configurations::NewVersion;
use crate::data_gate::ExpectedDrop;
use crate::enrollment_rules::NewEnrollmentRule;
use crate::groups::PutGroup;
use crate::notifications::PutNotification;
use crate::policies::NewPolicy;
use crate::role_bindings::NewRoleBinding;
use crate::secrets::PutSecret;
use crate::teams::PutTeam;

endpoints! {
    /// Apply a set of configurations and groups
    APPLY = POST "/api/v1/apply" query(ChangeQuery) body(ApplyRequest) -> ApplyResult;
}

/// The objects that should exist. Objects other than configurations, groups and secrets need an administrator.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// The newest version of each configuration, by name. An entry `NAME@NUMBER` holds the files of a version that
    /// groups of this request pin. They get the version with these files, whichever number it has. It is created if
    /// necessary.
    #[serde(default)]
    pub configurations: BTreeMap<String, NewVersion>,
    /// The groups by name. Unlike in `PUT /groups/{name}`, omitted fields are reset to their defaults.
    #[serde(default)]
    pub groups: BTreeMap<String, PutGroup>,
    /// The secrets, as in `POST /secrets`. They are stored first, and never pruned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, PutSecret>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub teams: BTreeMap<String, PutTeam>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, NewPolicy>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub role_bindings: BTreeMap<String, NewRoleBinding>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub enrollment_rules: BTreeMap<String, NewEnrollmentRule>,
    /// The notifications by name. Without `url` or `signing_secret`, an existing one keeps its own. A new one without
    /// `url` is left out, with a warning.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notifications: BTreeMap<String, PutNotification>,
    /// The name of the source that owns the listed objects from now on. It belongs to the caller's team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Deletes the objects of `source` that are not listed. Without `source`, it deletes the configurations and groups
    /// that are not listed, and that no source owns.
    #[serde(default)]
    pub prune: bool,
    /// The folders of the directory that the request holds. By default, it holds all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<ApplyScope>,
    /// Stores versions even if the check finds errors in them.
    #[serde(default)]
    pub allow_errors: bool,
    /// The `id` of each change that a dry run returned. If any other change is needed, the request fails with 412.
    #[schema(value_type = Option<Vec<String>>)]
    pub planned: Option<BTreeSet<String>>,
    /// The data that the change is meant to drop, so that the data gate does not count it as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_drop: Option<ExpectedDrop>,
    /// The reason to skip the plan. The change follows slow start instead of any plan, and the reason is audited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_plan: Option<String>,
    /// The ids of open rollouts that the change may end together with their plans, separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// An administrator's reason to make the change without approval. It is audited and notified.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skip_approval: Option<String>,
}

/// Some folders of a directory, each as a path such as `policies` or `teams/pay`. A request neither prunes the objects
/// of other folders nor withdraws their change requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApplyScope {
    /// The only folder. By default, all folders.
    pub only: Option<String>,
    /// The folders that are left out, at most 2000.
    pub except: Vec<String>,
    /// The objects that the other folders define, as `group/NAME` or `configuration/NAME`. They are not pruned either,
    /// because their files may have moved.
    #[schema(value_type = Vec<String>)]
    pub listed_elsewhere: BTreeSet<String>,
}

impl ApplyScope {
    /// The maximum length of `except`.
    pub const EXCEPT_MAX: usize = 2_000;
}

/// The changes that a request makes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ApplyResult {
    /// The changes. Those of configurations and groups take effect together.
    pub changes: Vec<PlannedChange>,
    pub dry_run: bool,
    /// The effect of the changes of configurations and groups together.
    pub effect: Effect,
    /// One sentence for each secret, role binding and enrollment rule that is left as a person has changed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<String>,
    /// In a dry run with `scope`, the teams that have agents whose group changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moved_teams: Vec<Arc<str>>,
    /// The ids of the rollouts that are under way in the listed groups, and in those that use a listed secret. Empty in a
    /// dry run that has changes.
    pub rollouts: Vec<String>,
    /// The effect of the new values of secrets, which are stored before the other changes. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub secrets_effect: Option<Effect>,
    /// The groups that are left as they are, although they differ from the request.
    pub skipped: Vec<SkippedGroup>,
    /// The number of listed objects that already match.
    pub unchanged: usize,
    /// Reasons why agents might not run the requested configurations.
    pub warnings: Vec<String>,
    /// The ids of the source's open change requests that the request no longer asks for. They are withdrawn.
    pub withdrawn: Vec<String>,
}

/// A group whose revision was blocked or rolled back, or to which another cluster is rolling out.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SkippedGroup {
    pub group: Arc<str>,
    /// Why the group is skipped, and how to resolve it.
    pub reason: String,
}

/// The change of one object.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PlannedChange {
    pub action: PlannedAction,
    /// For a group, the number of its connected members that get another configuration.
    pub changed: usize,
    /// A human-readable list of the differences.
    pub details: Vec<String>,
    /// For a configuration, the result of its check.
    pub findings: Vec<Finding>,
    /// Identifies the object and its resource version before the change.
    pub id: String,
    pub kind: PlannedKind,
    pub name: Arc<str>,
}

named_enum! {
    /// The effect of a change on its object.
    PlannedAction {
        Create = "create",
        Update = "update",
        Delete = "delete",
    }
}

named_enum! {
    /// The type of the changed object.
    PlannedKind {
        Configuration = "configuration",
        Group = "group",
        Secret = "secret",
        Policy = "policy",
        Team = "team",
        RoleBinding = "role_binding",
        EnrollmentRule = "enrollment_rule",
        Notification = "notification",
        /// The record of what a source owns. It is listed only if nothing else changes.
        Source = "source",
    }
}
