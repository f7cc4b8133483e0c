//! Wrapped proposals: those made by operators, and those made under a lease.

use std::cell::Cell;
use std::sync::Arc;

use ampora_ids::Fence;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::{ByOperator, Proposal, UnderLease};

impl Proposal {
    /// The proposal without its wrapper.
    pub fn inner(&self) -> &Self {
        self.wrapped().unwrap_or(self)
    }

    /// The proposal that this one wraps, if any.
    pub(super) fn wrapped(&self) -> Option<&Self> {
        if let Self::ByOperator(ByOperator { proposal, .. }) | Self::UnderLease(UnderLease { proposal, .. }) = self {
            Some(proposal)
        } else {
            None
        }
    }

    /// Wraps the proposal to record that an operator made it from the address `from`.
    #[must_use]
    pub fn by_operator(self, from: Arc<str>) -> Self {
        Self::ByOperator(ByOperator { from, proposal: Box::new(self) })
    }

    /// Wraps the proposal so that it is rejected if the lease is no longer held.
    #[must_use]
    pub fn under_lease(self, name: Arc<str>, fence: Fence) -> Self {
        Self::UnderLease(UnderLease { name, fence, proposal: Box::new(self) })
    }
}

/// Deserializes the inner proposal. Fails if that proposal is a wrapper too, so that malicious input cannot nest
/// without limit.
pub(crate) fn deserialize_inner<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Proposal>, D::Error> {
    thread_local! {
        static IS_IN_WRAPPER: Cell<bool> = const { Cell::new(false) };
    }
    if IS_IN_WRAPPER.replace(true) {
        return Err(D::Error::custom("a wrapped proposal must not contain another"));
    }
    let inner = Box::<Proposal>::deserialize(deserializer);
    IS_IN_WRAPPER.set(false);
    inner
}
