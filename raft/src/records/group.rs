//! Groups: agents selected by labels, with a priority and an assigned configuration.

use std::sync::Arc;

use ampora_time::WallTime;
use serde::{Deserialize, Serialize};

use super::{Rendering, Variables, VersionRef};
use crate::selector::Selector;

/// A group of agents.
///
/// An agent belongs to at most one group: the matching one with the highest priority. In a tie, a selector with
/// conditions takes precedence over `*`, and then the name that sorts first wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The name, which matches `[a-z0-9][a-z0-9._-]{0,62}`.
    pub name: Arc<str>,
    /// Selects the members.
    pub selector: Selector,
    /// The priority; higher values take precedence. The default is 0.
    pub priority: i32,
    /// The configuration for the members. With `None` they are offered nothing, even if groups of lower priority
    /// match.
    pub assignment: Option<Assignment>,
    /// How a new version is rolled out.
    pub pace: Pace,
    /// The values for the assigned version and for later assignments.
    pub variables: Variables,
    /// The renderings of the next, settled and previous versions. A version without variables has none.
    pub renderings: Vec<Rendering>,
    /// The log index of the last change by an operator, used as the HTTP `ETag`.
    ///
    /// It always grows, even if the group is deleted and created again. The progress of a rollout does not change it.
    pub revision: u64,
    /// Wall time of that change, for display.
    pub changed_at: WallTime,
    /// The actor that made the change.
    pub changed_by: Arc<str>,
}

impl Group {
    /// The version that an operator assigned last, even if it is in quarantine.
    pub fn assigned(&self) -> Option<&VersionRef> {
        let assignment = self.assignment.as_ref()?;
        assignment.next.as_ref().or(assignment.settled.as_ref())
    }
}

/// The configuration assigned to a group. During a rollout there are two versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The version for members that `next` has not reached; `None` until a version has settled.
    pub settled: Option<VersionRef>,
    /// The version that is being rolled out.
    pub next: Option<VersionRef>,
    /// Agents whose placement (a hash of the agent and the version) is below this value are offered `next`.
    pub threshold: u64,
}

/// How a new version is rolled out to the members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pace {
    /// To ten agents first, then to twice as many each time they confirm.
    SlowStart,
    /// To all agents at once.
    #[default]
    AllAtOnce,
}
