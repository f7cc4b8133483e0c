//! Policies: rules that warn about a change of a group, or refuse it. The fleet only stores them; see
//! `docs/adr/2026-12-29-policies.md`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Group;

/// A condition in CEL that changes of groups are checked against.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub name: Arc<str>,
    /// The team to whose groups it applies; `None` for all groups.
    pub team: Option<Arc<str>>,
    /// The condition that must be true, in CEL.
    pub expression: Arc<str>,
    /// The text for whoever breaks it.
    pub message: Arc<str>,
    /// The consequence of breaking it.
    pub mode: PolicyMode,
    /// The condition that selects the groups, in CEL; `None` for all.
    pub groups: Option<Arc<str>>,
}

/// The consequence of breaking a policy. New variants must be added at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyMode {
    /// The change is refused.
    #[default]
    Deny,
    /// The change has a warning.
    Warn,
    /// The change is only recorded.
    Audit,
}

impl PolicyMode {
    /// Returns the name in the API and in audit records.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deny => "deny",
            Self::Warn => "warn",
            Self::Audit => "audit",
        }
    }
}

impl Policy {
    /// Returns `true` if the policy belongs to the team of a group, or to none.
    pub fn reaches(&self, group: &Group) -> bool {
        self.team.is_none() || self.team == group.team
    }
}
