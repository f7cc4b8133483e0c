//! `PutRenderedGroup`: creates or changes a group together with its variables.

use serde::{Deserialize, Serialize};

use crate::fleet::context::Context;
use crate::fleet::sizes::rendered_bytes;
use crate::fleet::{Fleet, SAFETY_LEVEL};
use crate::ids::ConfigHash;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, ProposerKind, PutGroup};
use crate::records::Variables;

/// Creates or changes a group together with its variables, and assigns the version as rendered with them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutRenderedGroup {
    /// The change of the group.
    pub group: PutGroup,
    /// The variables, and the version as rendered with them.
    pub rendered: Box<Rendered>,
}

/// The result of replacing the variables in a version's files (*rendering*).
///
/// `apply` cannot read files, so it checks only that the proposer rendered the right version with the right values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rendered {
    /// All variables of the group.
    pub values: Variables,
    /// Whether the values replace those of the group. If `false`, they must equal the group's current values.
    pub sets_values: bool,
    /// The hash of the assigned version before and after rendering; `None` if nothing is assigned.
    pub hashes: Option<(ConfigHash, ConfigHash)>,
}

impl Command for PutRenderedGroup {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::Operator
    }

    fn level(&self) -> u16 {
        SAFETY_LEVEL
    }

    fn size(&self) -> usize {
        self.group.size() + rendered_bytes(&self.rendered)
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        fleet.put_group(cx, &self.group, Some(&self.rendered))
    }
}
