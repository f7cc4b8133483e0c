//! The keys by which agents are filtered, sorted and counted.

use std::borrow::Cow;

use ampora_raft::records::Role;
use ampora_raft::selector::{Field, Key};

use crate::index::IndexedAgent;

/// A key of the filter language. It is called a column because it selects one value of each agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Column {
    /// The combined state and health.
    State,
    /// Whether the agent runs its desired version, or why it does not.
    Config,
    /// The name of the agent's group.
    Group,
    /// The desired version, as `NAME@VERSION`.
    Configuration,
    /// The number of the latest rollout of the agent's group.
    Rollout,
    /// The redacted error of the configuration, or else of the health report.
    Error,
    /// Searches name, uid and type. It has no value of its own.
    Text,
    /// A key of the selector language.
    Attribute(Key),
}

impl Column {
    /// Parses an unquoted key.
    pub fn named(name: &str) -> Self {
        Self::of(&Key::named(name))
    }

    pub(super) fn of(key: &Key) -> Self {
        Self::reserved(key).unwrap_or_else(|| Self::Attribute(key.clone()))
    }

    /// Returns the column of a key that is reserved for filters, such as `state`, or `None` for any other key.
    pub(super) fn reserved(key: &Key) -> Option<Self> {
        let Key::Label(name) = key else { return None };
        Some(match &**name {
            "state" => Self::State,
            "config" => Self::Config,
            "group" => Self::Group,
            "configuration" => Self::Configuration,
            "rollout" => Self::Rollout,
            "error" => Self::Error,
            "text" => Self::Text,
            _ => return None,
        })
    }

    /// Returns the agent's value in this column, as `role` may see it.
    pub(super) fn value<'a>(&self, agent: &'a IndexedAgent, role: Role) -> Option<Cow<'a, str>> {
        Some(match self {
            Self::State => agent.condition.as_str().into(),
            Self::Config => agent.config.as_str().into(),
            Self::Group => agent.assignment.group.as_deref()?.into(),
            Self::Configuration => {
                let desired = agent.assignment.desired.as_ref()?;
                format!("{}@{}", desired.configuration, desired.version).into()
            }
            Self::Rollout => agent.assignment.rollout?.to_string().into(),
            Self::Error => Cow::Borrowed(agent.error()?),
            Self::Text => return None,
            Self::Attribute(Key::Field(Field::Name)) => agent.name(role).into(),
            Self::Attribute(key) => key.value(agent.visible_to(role))??.into(),
        })
    }
}
