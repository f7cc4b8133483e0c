//! Sources: the directories with which `ampora apply` synchronizes the fleet, and the objects that each owns. See
//! `docs/adr/2026-12-25-applying-a-directory.md`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ampora_time::{FleetTime, WallTime};
use serde::{Deserialize, Serialize};

/// The time that a run of `apply` may take, beyond three of its intervals, before its source counts as stale.
const RUN_TIME_MAX_MS: u64 = 120_000;

/// A directory that was applied, and the objects that it owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplySource {
    /// The name, which is unique within the team.
    pub name: Arc<str>,
    /// The team that applies it.
    pub team: Option<Arc<str>>,
    /// The last commit that changed one of its objects.
    pub commit: Option<Arc<str>>,
    /// Wall time of that change.
    pub applied_at: WallTime,
    /// The actor that made it.
    pub applied_by: Arc<str>,
    /// The objects that it owns.
    pub objects: BTreeMap<Object, Listing>,
    /// The team of each owned object that has a team. If the object is deleted and another team reuses its name, the
    /// source does not own the new object.
    pub teams: BTreeMap<Object, Arc<str>>,
    /// The last run of `ampora apply`, whether it changed anything or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_attempt: Option<SourceAttempt>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspension: Option<Suspension>,
}

impl ApplySource {
    /// Returns the key of a source's row. No name has a slash.
    pub fn key(team: Option<&Arc<str>>, name: &str) -> Arc<str> {
        format!("{}/{name}", team.map_or("", |team| team)).into()
    }
}

/// What `ampora apply` reports about one run. The texts are redacted, and are only for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    pub commit: Option<Arc<str>>,
    /// Why the directory, or a part of it, could not be applied.
    pub error: Option<Arc<str>>,
    /// One sentence for each thing that was left out on purpose, or that waits for approval.
    pub withheld: Vec<Arc<str>>,
    /// The pause before the next run; `None` if no further run is expected.
    pub interval_seconds: Option<u32>,
}

/// The last run of `ampora apply` for a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAttempt {
    pub report: AttemptReport,
    /// Wall time of the report, for display.
    pub at: WallTime,
    /// The fleet time since which the next report is awaited.
    pub awaited_since: FleetTime,
    /// The fleet time since which all runs have failed, or none has.
    pub outcome_since: FleetTime,
}

impl SourceAttempt {
    /// Returns `true` if a further run should have been reported by now.
    pub fn is_stale(&self, now: FleetTime) -> bool {
        let limit_ms = self.report.interval_seconds.map(|seconds| 3_000 * u64::from(seconds) + RUN_TIME_MAX_MS);
        limit_ms.is_some_and(|limit_ms| now.ms_since(self.awaited_since) > limit_ms)
    }
}

/// The order of an operator that a source must not be applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    pub by: Arc<str>,
    /// Wall time of the order, for display.
    pub since: WallTime,
}

/// The role bindings and enrollment rules that people have deleted, the latest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedGrants {
    pub objects: Vec<Object>,
}

/// Something that a directory can define.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Object {
    pub kind: ObjectKind,
    pub name: Arc<str>,
}

/// The kind of an [`Object`]. New variants must be added at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ObjectKind {
    Configuration,
    Group,
    Policy,
    Team,
    RoleBinding,
    EnrollmentRule,
    Notification,
}

impl ObjectKind {
    /// Returns the object of this kind with a name.
    pub fn named(self, name: impl Into<Arc<str>>) -> Object {
        Object { kind: self, name: name.into() }
    }

    /// Returns the name of the kind in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::Group => "group",
            Self::Policy => "policy",
            Self::Team => "team",
            Self::RoleBinding => "role_binding",
            Self::EnrollmentRule => "enrollment_rule",
            Self::Notification => "notification",
        }
    }
}

/// Writes the kind and the name, such as `role binding deploy`.
impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.as_str().replace('_', " "), self.name)
    }
}

/// Whether the directory of a source still defines an object that the source owns. New variants must be added at the
/// end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listing {
    /// The directory defines the object. Holds the [digest](crate::state::Fleet::declared_digest) from the last time
    /// that the stored object equalled its definition, or zeros if it never has.
    Listed([u8; 16]),
    /// The directory no longer defines the object. Pruning deletes it, and another source may take it.
    Unlisted,
}
