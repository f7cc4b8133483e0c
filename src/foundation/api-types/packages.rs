//! `/packages`: the collector binaries that Ampora can give to hosts, and each agent's progress in installing one.

use std::fmt;
use std::sync::Arc;

use ampora_packaging::PackageId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::paging::PageQuery;

endpoints! {
    /// List packages by name and version
    LIST_PACKAGES = GET "/api/v1/packages" query(PageQuery) -> PackageList;
    /// Get a package, with the nodes that have its files
    SHOW_PACKAGE = GET "/api/v1/packages/{name}/versions/{version}" -> Package;
    /// Upload the file of a package for one platform
    PUT_PACKAGE_FILE = PUT "/api/v1/packages/{name}/versions/{version}/files/{platform}" -> Package;
    /// Delete a package with all its files
    DELETE_PACKAGE = DELETE "/api/v1/packages/{name}/versions/{version}";
}

/// The header of an upload that holds the signature of the file.
pub const SIGNATURE_HEADER: &str = "Ampora-Signature";

/// A package by name and version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a map such as {name: otelcol-contrib, version: 0.164.0}")]
pub struct PackageVersion {
    pub name: String,
    /// A semantic version, such as `0.164.0`.
    pub version: String,
}

impl From<&PackageId> for PackageVersion {
    fn from(package: &PackageId) -> Self {
        Self { name: package.name().to_owned(), version: package.version().to_string() }
    }
}

impl fmt::Display for PackageVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version)
    }
}

page!(PackageList of Package: "A page of packages, sorted by name and version.");

/// One version of a collector.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Package {
    pub name: String,
    pub version: String,
    /// One file for each platform.
    pub files: Vec<PackageFile>,
    /// The groups that run it, are rolling it out, or can go back to it. A team sees only its own.
    pub groups: Vec<Arc<str>>,
}

/// The file of a package for one platform.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PackageFile {
    /// Such as `linux-amd64`.
    pub platform: Arc<str>,
    /// The name under which hosts download it, also from a mirror.
    pub name: Arc<str>,
    /// The size in bytes.
    pub size: u64,
    pub sha256: String,
    /// The public keys that have signed it, in hexadecimal. A host takes it if it trusts one of them.
    pub signers: Vec<String>,
    /// The nodes that answer and have the file. Null for a caller with a team.
    pub nodes: Option<Vec<u64>>,
    pub created_at: String,
    pub created_by: Arc<str>,
}

closed_enum! {
    /// An agent's progress in installing the collector of its group. These are the values of the filter key
    /// `collector_state`.
    CollectorState {
        /// `error` says why it does not run.
        Failed = "failed",
        /// The agent waits for its turn to download, or is not connected.
        Waiting = "waiting",
        Downloading = "downloading",
        /// The agent has verified the package, and waits for its stage.
        Stored = "stored",
        /// The agent has been told to start the new collector, and has not confirmed it yet.
        Starting = "starting",
        Running = "running",
        /// The agent keeps its own collector: its group names none, or its supervisor takes none.
        Unmanaged = "unmanaged",
    }
}

/// The collector of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct AgentCollector {
    /// The collector of its group, as `NAME@VERSION`; null if that names none.
    pub desired: Option<String>,
    /// The version that the agent reports; empty if it reports none.
    pub running: Arc<str>,
    pub state: CollectorState,
    /// While it is downloading: how much of the file it has.
    pub percent: Option<u8>,
    /// If it has failed: `no_file`, `no_space`, `download`, `checksum`, `untrusted`, `not_executable`, `refused`, `exited`
    /// or `rollback_failed`.
    pub error: Option<String>,
    /// The details of that error; otherwise empty.
    pub message: Arc<str>,
    /// The remedy for the error, or for an agent that takes no collector; otherwise empty.
    pub remedy: String,
}
