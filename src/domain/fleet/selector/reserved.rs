//! The keys that filters reserve. In a filter they test the state of an agent, so a group may not select by them.

use super::{Expr, Key, Selector, Term};

/// A key that a filter does not read as the name of a label. See `docs/reference/selectors.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString)]
#[strum(serialize_all = "snake_case")]
pub enum ReservedKey {
    /// The combined state and health.
    State,
    /// Always refused, because it could mean `ConfigReason`, `ConfigState` or `Configuration`. As a label, it would
    /// silently match nothing.
    Config,
    /// Whether the agent runs its desired version, or why it does not.
    ConfigReason,
    /// The coarse state of the agent's configuration. `ConfigReason` gives the reason for it.
    ConfigState,
    /// The agent's progress in getting the collector that its group assigns.
    CollectorState,
    /// Whether the agent's data arrives.
    Flow,
    /// The name of the agent's group.
    Group,
    /// The desired version, as `NAME@VERSION`.
    Configuration,
    /// The number of the latest rollout of the agent's group.
    Rollout,
    /// The number of the rollout that offered the agent its latest revision, even if the agent has returned from it.
    OfferedIn,
    /// The number of the rollout in which the agent has failed or become unhealthy.
    FailedIn,
    /// The redacted error of the configuration, or else of the health report.
    Error,
    /// Searches name, uid and type. It has no value of its own.
    Text,
}

impl Key {
    /// Returns what the key means in a filter, or `None` if it means the same as in a selector.
    pub fn reserved(&self) -> Option<ReservedKey> {
        let Self::Label(name) = self else { return None };
        name.parse().ok()
    }
}

impl Expr {
    /// Returns all comparisons, from left to right.
    pub fn terms(&self) -> Vec<&Term> {
        match self {
            Self::Everyone => Vec::new(),
            Self::Term(term) => vec![term],
            Self::Not(child) => child.terms(),
            Self::And(children) | Self::Or(children) => children.iter().flat_map(Self::terms).collect(),
        }
    }
}

impl Selector {
    /// Returns the first key that is reserved for filters.
    pub fn reserved_key(&self) -> Option<&Key> {
        self.expr.terms().into_iter().map(|term| &term.key).find(|key| key.reserved().is_some())
    }
}
