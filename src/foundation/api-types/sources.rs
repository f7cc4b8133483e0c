//! `/sources`: the directories that own objects, because `apply` has named them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::paging::PageQuery;

endpoints! {
    /// List sources by team and name
    LIST_SOURCES = GET "/api/v1/sources" query(PageQuery) -> ApplySourceList;
    /// Delete a source, and keep its objects
    DELETE_SOURCE = DELETE "/api/v1/sources/{name}" query(SourceQuery);
    /// Suspend a source, so that `apply` changes nothing
    SUSPEND_SOURCE = POST "/api/v1/sources/{name}/suspend" query(SourceQuery);
    /// Resume a source
    RESUME_SOURCE = POST "/api/v1/sources/{name}/resume" query(SourceQuery);
    /// Report the result of applying a source
    REPORT_SOURCE_ATTEMPT = POST "/api/v1/sources/{name}/attempts" body(NewSourceAttempt);
}

/// The query that tells sources of the same name apart.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct SourceQuery {
    /// The team of the source. Defaults to the caller's.
    #[param(value_type = Option<String>)]
    pub team: Option<Arc<str>>,
}

page!(ApplySourceList of ApplySource: "A page of sources, sorted by team and name.");

/// A directory that owns objects.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ApplySource {
    pub name: Arc<str>,
    pub team: Option<Arc<str>>,
    /// The last commit that changed one of its objects.
    pub commit: Option<Arc<str>>,
    pub applied_at: String,
    pub applied_by: Arc<str>,
    /// The number of its objects.
    pub objects: usize,
    /// The groups and configurations that were changed or deleted by hand, such as `group prod`.
    pub drifted: Vec<String>,
    pub state: SyncState,
    /// The last run that was reported.
    pub last_attempt: Option<SourceAttempt>,
    pub suspended_at: Option<String>,
    pub suspended_by: Option<Arc<str>>,
}

/// The result of one run of `ampora apply`. Texts are redacted and cut to 512 bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewSourceAttempt {
    pub commit: Option<String>,
    /// Why the directory, or a part of it, could not be applied.
    pub error: Option<String>,
    /// One sentence for each thing that was left out on purpose, or that waits for approval. The first ten are kept.
    pub withheld: Vec<String>,
    /// The pause before the next run. The source is stale after three such pauses and two minutes without a report.
    pub interval_seconds: Option<u32>,
}

/// The last run of `ampora apply` for a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SourceAttempt {
    /// The time of the run. Runs with the same result are recorded at most every 30 s.
    pub at: String,
    pub commit: Option<Arc<str>>,
    /// Why the directory, or a part of it, could not be applied.
    pub error: Option<Arc<str>>,
    /// What was left out on purpose, or waits for approval.
    pub withheld: Vec<Arc<str>>,
}

/// The source that owns a group or a configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SourceOwnership {
    /// The name of the source.
    pub name: Arc<str>,
    /// The last commit that changed one of the source's objects.
    pub commit: Option<Arc<str>>,
    pub applied_at: String,
    pub state: SyncState,
    /// The source's last run. A team does not see that of a source which it shares with others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub last_attempt: Option<SourceAttempt>,
}

named_enum! {
    /// The relation between a directory and one of its objects, or all of them.
    SyncState {
        /// The object matches the directory.
        InSync = "in_sync",
        /// The object was changed or rolled back by hand.
        Drifted = "drifted",
        /// A gate has blocked the revision in the directory.
        Blocked = "blocked",
        /// The directory no longer has the object, so pruning would delete it.
        Unlisted = "unlisted",
        /// A part of the directory is withheld, for example after a rollback, or waits for approval.
        Held = "held",
        /// The last attempt to apply the directory has failed.
        Failing = "failing",
        /// The program that applies the directory has stopped reporting.
        Stale = "stale",
        /// An operator has suspended the source.
        Suspended = "suspended",
    }
}
