//! `ByOperator`: applies an operator's proposal and appends its audit record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::outcome::{Outcome, Rejection};
use crate::proposal::{Command, Proposal, ProposerKind, deserialize_inner};
use crate::state::Fleet;
use crate::state::context::{Context, check_length};
use crate::state::limits::TEXT_BYTES_MAX;

/// A proposal by an operator. Changes leave an audit record in the same entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ByOperator {
    /// The client's address; empty if unknown.
    pub from: Arc<str>,
    /// The operator's proposal; see [`Proposal::proposer`] for the allowed ones.
    #[serde(deserialize_with = "deserialize_inner")]
    pub proposal: Box<Proposal>,
}

impl Command for ByOperator {
    const PROPOSER: ProposerKind = ProposerKind::System;
    type Output = Outcome;

    /// Performs an operator's proposal and appends the audit record of its changes. `from` is the operator's address.
    fn apply<'a>(&'a self, fleet: &mut Fleet, cx: &mut Context<'a>) -> Result<Outcome, Rejection> {
        let Self { from, proposal } = self;
        check_length(from, TEXT_BYTES_MAX, "address")?;
        match proposal.proposer() {
            ProposerKind::Operator | ProposerKind::Preparation => cx.by_operator(from),
            ProposerKind::System => return Err(Rejection::NotForOperators),
        }
        let outcome = proposal.apply(fleet, cx)?;
        fleet.append_audit_record(cx);
        Ok(outcome)
    }
}
