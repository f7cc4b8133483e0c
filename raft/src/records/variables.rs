//! Variables of groups. *Rendering* replaces the references to them in the files of a version with their values.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::ConfigHash;

/// Values by name.
pub type Variables = BTreeMap<Arc<str>, Arc<str>>;

/// The inputs from which any node can recompute a rendered version. The rendered files are not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendering {
    /// The hash of the files with their variables replaced, as offered to agents.
    pub hash: ConfigHash,
    /// The hash of the stored version.
    pub template: ConfigHash,
    /// All variables of the group at the time of rendering.
    pub values: Variables,
}
