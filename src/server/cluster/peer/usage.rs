//! The resource usage that nodes report to each other.

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

/// The resource usage of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUsage {
    /// The clock of the node's machine when it answered.
    pub wall_time: WallTime,
    /// The resources that the node could measure.
    pub readings: Vec<Reading>,
}

/// The usage of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// The name of the resource in `GET /capacity`. A node ignores names that it does not know.
    pub name: String,
    /// The amount in use.
    pub used: u64,
    /// The limit, in the same unit.
    pub limit: u64,
}

impl Reading {
    /// Creates a reading.
    #[must_use]
    pub fn new(name: &str, used: u64, limit: u64) -> Self {
        Self { name: name.to_owned(), used, limit }
    }
}
