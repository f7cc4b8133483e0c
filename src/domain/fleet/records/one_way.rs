//! *One-way* rollouts, in which going back without an operator could be the greater harm. Their gates only pause.
//!
//! An operator can declare that. The rollout task finds the other causes, because they depend on files.

use std::fmt;
use std::sync::Arc;

use ampora_ids::RevisionSpecId;
use serde::{Deserialize, Serialize};

use super::Rollout;
use crate::state::limits::ROLLBACK_TARGETS_MAX;

/// A revision to which the gates of a rollout must not return agents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedTarget {
    pub spec: RevisionSpecId,
    pub cause: RefusalCause,
}

/// The reason why agents must not return to a revision. New variants must be added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusalCause {
    /// The policy with this name would deny the change to that revision.
    Policy(Arc<str>),
    /// The revision lacks a mask, on which people rely once the rollout has succeeded.
    NewMask,
    /// The files could not be checked for the other causes.
    Unchecked,
}

/// Writes a clause that can follow "because".
impl fmt::Display for RefusalCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Policy(name) => write!(f, "the policy {name} refuses the earlier files"),
            Self::NewMask => f.write_str("the revision adds or changes a mask"),
            Self::Unchecked => f.write_str("the earlier files could not be checked"),
        }
    }
}

impl Rollout {
    /// Returns `true` if no gate may return any agent. If only a revision that single agents have brought from another
    /// group is refused, the other agents are still reverted.
    pub fn is_one_way(&self) -> bool {
        self.is_declared_one_way
            || self.from.as_ref().is_some_and(|from| self.refuses(from.id))
            || self.refused_targets.len() >= ROLLBACK_TARGETS_MAX
    }

    /// Returns `true` if a newer change has replaced this one-way rollout before its revision settled. Its agents keep
    /// that revision until the newer one reaches them.
    pub fn leaves_agents_in_place(&self) -> bool {
        self.is_replaced_early() && self.is_one_way()
    }

    /// Returns `true` if a revision is among the [refused targets](Self::refused_targets).
    pub fn refuses(&self, target: RevisionSpecId) -> bool {
        self.refused_targets.iter().any(|refused| refused.spec == target)
    }

    /// Says why lost data does not roll the group back, in a clause that can follow "because". Returns `None` if only
    /// the plan decides that.
    pub fn why_no_rollback(&self) -> Option<String> {
        if self.is_declared_one_way {
            return Some("the change is declared one-way".to_owned());
        }
        self.refused_targets.last().map(|refused| refused.cause.to_string())
    }
}
