//! `/groups/{name}/revisions`: everything that a group has been given to run, numbered.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::rollouts::RolloutState;
use crate::volume::RevisionVolume;

endpoints! {
    /// List a group's revisions, newest first
    LIST_REVISIONS = GET "/api/v1/groups/{name}/revisions" -> RevisionList;
    /// Compare two revisions of a group
    DIFF_REVISIONS = GET "/api/v1/groups/{name}/revisions/diff" query(RevisionDiffQuery) -> RevisionDiff;
}

/// The last 50 revisions of a group, and any older one that it runs or can return to. The newest comes first.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RevisionList {
    pub applied_index: u64,
    pub items: Vec<Revision>,
}

/// Everything that a group runs: a version, its parts, the values of variables and secrets, and whether flow and volume are on.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Revision {
    pub number: u32,
    /// The difference from the revision that the group had before, such as `added part cut`.
    pub summary: Arc<str>,
    pub created_at: String,
    /// The person or token that made it. Empty if that is not known.
    pub by: Arc<str>,
    /// The comment on the change; may be empty.
    pub comment: Arc<str>,
    /// The commit from which `apply` made it.
    pub commit: Option<Arc<str>>,
    /// The state of its latest rollout. Null if none is known.
    pub outcome: Option<RolloutState>,
    /// The id of that rollout.
    pub rollout: Option<String>,
    /// The reason why a gate has blocked it. Null unless it is still blocked.
    pub blocked: Option<String>,
    /// Whether the group runs it or is rolling it out.
    pub current: bool,
    /// The reason why the group cannot return to it, such as a deleted version. Null if it can.
    pub unavailable: Option<String>,
    /// The version and its parts.
    pub configuration: RevisionRef,
    /// The volume before and after its latest rollout. It needs volume to be on, and comes a minute after the rollout.
    pub volume: Option<RevisionVolume>,
}

/// The query of `GET /groups/{name}/revisions/diff`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct RevisionDiffQuery {
    /// The number of the older revision. Defaults to the one from which `to` was made.
    #[param(minimum = 1, example = 1)]
    pub from: Option<u32>,
    /// The number of the newer revision. Defaults to the newest.
    #[param(minimum = 1, example = 1)]
    pub to: Option<u32>,
}

/// The difference between two revisions.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RevisionDiff {
    /// Null if `to` was made from no revision that is still known.
    pub from: Option<u32>,
    pub to: u32,
    /// A redacted unified diff of the stored files, with a line that begins with `#` for each other difference.
    pub text: String,
    /// Whatever could not be compared.
    pub notes: Vec<String>,
}

/// The failure of a version in a group, which still blocks it there.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionFailure {
    pub configuration: Arc<str>,
    pub version: u32,
    pub group: Arc<str>,
    /// The revision that brought the version to the group.
    pub revision_number: Option<u32>,
    /// The number of failures and the most frequent error, or the verdict of the data gate.
    pub reason: String,
    pub since: String,
}

impl std::fmt::Display for VersionFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { configuration, version, group, reason, .. } = self;
        write!(f, "{configuration}@{version} has failed in {group}: {}", reason.trim_end_matches('.'))
    }
}

impl RevisionRef {
    /// Returns `revision 7`, or the version if it has no number.
    pub fn short_name(&self) -> String {
        self.revision_number.map_or_else(|| self.to_string(), |number| format!("revision {number}"))
    }

    /// Returns `revision 7: added part cut`, or the version if it has no number.
    pub fn full_name(&self) -> String {
        self.short_name() + &self.revision_summary.as_ref().map(|summary| format!(": {summary}")).unwrap_or_default()
    }
}

/// A revision of a group: its hash, its version and parts, and its number if it has one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RevisionRef {
    /// The collector, as `NAME@VERSION`. Omitted if the hosts run their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub collector: Option<String>,
    pub hash: String,
    pub name: Arc<str>,
    /// The parts, each as `NAME@VERSION`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
    /// The number of the group's revision, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision_number: Option<u32>,
    /// The summary of that revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub revision_summary: Option<Arc<str>>,
    pub version: u32,
}

impl fmt::Display for RevisionRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_version(f, &self.name, self.version, &self.parts)
    }
}

/// Writes `NAME@VERSION`, and `+NAME@VERSION` for each part. A long list of parts is only counted.
pub(crate) fn write_version(f: &mut fmt::Formatter<'_>, name: &str, version: u32, parts: &[String]) -> fmt::Result {
    write!(f, "{name}@{version}")?;
    match parts.len() {
        0..=3 => parts.iter().try_for_each(|part| write!(f, "+{part}")),
        count => write!(f, " with {count} parts"),
    }
}
