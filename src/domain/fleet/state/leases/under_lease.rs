//! `UnderLease`: applies another proposal only while its proposer holds a named lease.

use std::sync::Arc;

use ampora_ids::Fence;
use serde::{Deserialize, Serialize};

use crate::mutants::{self, Mutant};
use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, Proposal, ProposerKind, deserialize_inner};
use crate::state::Fleet;
use crate::state::context::Context;

/// A proposal that is rejected unless the proposer holds a lease under this fence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnderLease {
    pub name: Arc<str>,
    pub fence: Fence,
    /// The proposal. It must belong to [`ProposerKind::System`] and must not be wrapped itself.
    #[serde(deserialize_with = "deserialize_inner")]
    pub proposal: Box<Proposal>,
}

impl Command for UnderLease {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = Outcome;

    /// Applies `proposal` only if the lease is still held with this fence.
    fn apply<'a>(&'a self, fleet: &mut Fleet, cx: &mut Context<'a>) -> Result<Outcome, Rejection> {
        let Self { ref name, fence, ref proposal } = *self;
        let is_nested = matches!(**proposal, Proposal::ByOperator(_) | Proposal::UnderLease(_));
        match proposal.proposer() {
            ProposerKind::System if !is_nested => {}
            ProposerKind::System | ProposerKind::Operator | ProposerKind::Preparation => {
                return Err(Rejection::NotUnderLease);
            }
        }
        if !fleet.holds(name, fence) && !mutants::is_active(Mutant::FenceIgnored) {
            return Err(Rejection::StaleLease(Arc::clone(name)));
        }
        proposal.apply(fleet, cx)
    }
}
