//! `CreateVersionAfter`: creates a version of a configuration, unless the configuration has changed.

use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::fleet::context::Context;
use crate::fleet::sizes::NUMBER;
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, CreateVersion, ProposerKind};

/// Creates a version, unless another one was created since the proposer read the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateVersionAfter {
    /// The newest version that the proposer read; 0 if the configuration must not exist.
    pub newest: u32,
    /// The version.
    pub version: CreateVersion,
}

impl Command for CreateVersionAfter {
    fn proposer(&self) -> ProposerKind {
        ProposerKind::Operator
    }

    fn level(&self) -> u16 {
        1
    }

    fn size(&self) -> usize {
        NUMBER + self.version.size()
    }

    fn apply(&self, fleet: &mut Fleet, cx: &mut Context<'_>) -> Result<Outcome, Rejection> {
        let Self { newest: expected_newest, version: ref proposal } = *self;
        let stored = fleet.configurations.get(&proposal.configuration);
        let current = stored.map_or(0, |stored| stored.newest);
        if current != expected_newest {
            return Err(Rejection::RevisionMismatch { current: current.into(), expected: expected_newest.into() });
        }
        fleet.create_version(cx, proposal)
    }
}
