//! The reasons why a host does not run the collector of its revision.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// The kind of an error of a host. Its text begins the message in a status, as in `no_space: 120 MB are free`.
///
/// Faults are stored, so new variants must be added at the end.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    strum::Display,
    strum::EnumString,
    strum::IntoStaticStr,
    strum::EnumIter,
)]
#[strum(serialize_all = "snake_case")]
pub enum Fault {
    /// The package has no file for the host's platform. The node finds this, and offers nothing.
    NoFile,
    /// The host's disk has no room for the package.
    NoSpace,
    /// The file could not be fetched.
    Download,
    /// The file or its program is not the one that was signed.
    Checksum,
    /// None of the host's keys has signed the package, or its version is below the host's minimum.
    Untrusted,
    /// The program does not start on the host.
    NotExecutable,
    /// The collector has refused the configuration before the running one was stopped.
    Refused,
    /// The collector has exited or stayed unhealthy, and the previous one runs again.
    Exited,
    /// The previous collector does not run either.
    RollbackFailed,
}

impl Fault {
    /// Returns the message for a status.
    pub fn message(self, detail: impl Display) -> String {
        format!("{self}: {detail}")
    }
}
