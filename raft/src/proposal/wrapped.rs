//! Wrapped proposals: those made by operators, and those made under a lease.

use std::cell::Cell;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use super::Proposal;
use crate::ids::Fence;

impl Proposal {
    /// The proposal without its wrapper.
    pub fn inner(&self) -> &Self {
        if let Self::ByOperator { proposal, .. } | Self::UnderLease { proposal, .. } = self {
            proposal
        } else {
            self
        }
    }

    /// Wraps the proposal as an operator's, made from this address.
    #[must_use]
    pub fn by_operator(self, from: Arc<str>) -> Self {
        Self::ByOperator {
            from,
            proposal: Box::new(self),
        }
    }
    /// Wraps the proposal so that it is rejected if the lease is no longer held.
    #[must_use]
    pub fn under_lease(self, name: Arc<str>, fence: Fence) -> Self {
        Self::UnderLease {
            name,
            fence,
            proposal: Box::new(self),
        }
    }
}

/// Deserializes the inner proposal. Rejects another wrapped one, so that malicious input cannot nest without limit.
pub(super) fn plain<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Proposal>, D::Error> {
    thread_local! {
        static INSIDE: Cell<bool> = const { Cell::new(false) };
    }
    if INSIDE.replace(true) {
        return Err(D::Error::custom(
            "a wrapped proposal must not contain another",
        ));
    }
    let read = Box::<Proposal>::deserialize(deserializer);
    INSIDE.set(false);
    read
}
