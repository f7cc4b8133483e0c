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
}

named_enum! {
    /// The relation between an object and the directory that was last applied.
    SyncState {
        /// The object matches the directory.
        InSync = "in_sync",
        /// The object was changed or rolled back by hand.
        Drifted = "drifted",
        /// A gate has blocked the revision in the directory.
        Blocked = "blocked",
        /// The directory no longer has the object, so pruning would delete it.
        Unlisted = "unlisted",
    }
}
