//! The keys by which agents are filtered, sorted and counted.

use std::borrow::Cow;

use ampora_fleet::records::Role;
use ampora_fleet::selector::{Field, Key, ReservedKey};

use crate::index::IndexedAgent;

/// A key of the filter language. It is called a column because it selects one value of each agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Column {
    /// A key that exists in filters but not in selectors, such as `state`.
    Reserved(ReservedKey),
    /// A key of the selector language.
    Attribute(Key),
}

impl Column {
    /// Parses an unquoted key.
    pub fn named(name: &str) -> Self {
        Self::of(&Key::named(name))
    }

    pub(super) fn of(key: &Key) -> Self {
        key.reserved().map_or_else(|| Self::Attribute(key.clone()), Self::Reserved)
    }

    /// Checks that a query may use this key.
    ///
    /// # Errors
    /// Returns the end of a sentence for the user, whose subject is the parameter with the key.
    pub fn check(&self) -> Result<(), &'static str> {
        if *self == Self::Reserved(ReservedKey::Config) {
            return Err(
                "cannot use `config`: write `config_reason`, or `reported.config` or `server.config` for a label",
            );
        }
        Ok(())
    }

    /// Returns the agent's value in this column, as `role` may see it.
    pub(super) fn value<'a>(&self, agent: &'a IndexedAgent, role: Role) -> Option<Cow<'a, str>> {
        Some(match self {
            Self::Reserved(ReservedKey::State) => agent.condition.as_str().into(),
            Self::Reserved(ReservedKey::ConfigReason) => agent.config.as_str().into(),
            Self::Reserved(ReservedKey::ConfigState) => agent.config_state().as_str().into(),
            Self::Reserved(ReservedKey::CollectorState) => agent.collector_state().as_str().into(),
            Self::Reserved(ReservedKey::Flow) => agent.flow.state().as_str().into(),
            Self::Reserved(ReservedKey::Group) => agent.assignment.group.as_deref()?.into(),
            Self::Reserved(ReservedKey::Configuration) => {
                let desired = agent.assignment.desired.as_ref()?;
                format!("{}@{}", desired.configuration, desired.version).into()
            }
            Self::Reserved(ReservedKey::Rollout) => agent.assignment.rollout?.to_string().into(),
            Self::Reserved(ReservedKey::OfferedIn) => agent.assignment.offered_in?.to_string().into(),
            Self::Reserved(ReservedKey::FailedIn) => {
                agent.record.attempt().filter(|attempt| attempt.failure.is_some())?.rollout?.to_string().into()
            }
            Self::Reserved(ReservedKey::Error) => Cow::Borrowed(agent.error()?),
            Self::Reserved(ReservedKey::Config | ReservedKey::Text) => return None,
            Self::Attribute(Key::Field(Field::Name)) => agent.name(role).into(),
            Self::Attribute(key) => key.value(agent.visible_to(role))??.into(),
        })
    }
}
