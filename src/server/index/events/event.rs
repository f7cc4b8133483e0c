//! The events of the API's event stream, and their encoding. An event is encoded once for all subscribers.

use std::sync::{Arc, OnceLock};

use ampora_api_types::agents::AgentState;
use ampora_api_types::events::LiveKind;
use ampora_fleet::records::Role;
use ampora_ids::{DispatchId, InstanceUid};
use ampora_time::WallTime;
use ampora_time::timestamp::rfc3339;
use serde::Serialize;

use crate::index::{AgentIndex, ChangedEntry, IndexedAgent};
use crate::row::{agent_row, revision_number};

/// The estimated memory usage of an agent event: its text, and the records that it keeps alive.
const AGENT_EVENT_BYTES: usize = 1536;

/// An object that a Raft log entry has changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Agent(InstanceUid),
    /// A configuration, by name.
    Configuration(Arc<str>),
    /// A group, by name.
    Group(Arc<str>),
    Dispatch(DispatchId),
}

/// A change of one object.
#[derive(Debug)]
pub struct LiveEvent {
    pub(super) kind: LiveKind,
    pub(super) payload: Payload,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all events are those of agents")]
pub(super) enum Payload {
    Agent(AgentChange),
    Encoded {
        text: Arc<str>,
        /// The text with secrets redacted, for subscribers with the viewer role.
        redacted: Arc<str>,
        /// Only subscribers that follow this dispatch get the event.
        dispatch: Option<DispatchId>,
    },
}

impl LiveEvent {
    /// Creates an event whose object is visible to every role.
    pub fn new(kind: LiveKind, at: WallTime, object: &impl Serialize) -> Self {
        let text = encode(kind, at, object);
        Self::encoded(kind, Arc::clone(&text), text, None)
    }

    /// Creates an event whose object depends on the role of the subscriber.
    pub fn by_role<T: Serialize>(kind: LiveKind, at: WallTime, object: impl Fn(Role) -> T) -> Self {
        let text = encode(kind, at, &object(Role::Operator));
        let redacted = encode(kind, at, &object(Role::Viewer));
        Self::encoded(kind, text, redacted, None)
    }

    /// Creates the event for a changed delivery.
    pub fn delivery(dispatch: DispatchId, at: WallTime, object: &impl Serialize) -> Self {
        let kind = LiveKind::DeliveryChanged;
        let text = encode(kind, at, object);
        Self::encoded(kind, Arc::clone(&text), text, Some(dispatch))
    }

    fn encoded(kind: LiveKind, text: Arc<str>, redacted: Arc<str>, dispatch: Option<DispatchId>) -> Self {
        Self { kind, payload: Payload::Encoded { text, redacted, dispatch } }
    }

    /// Estimates the memory that the event holds.
    pub(super) fn bytes(&self) -> usize {
        match &self.payload {
            Payload::Agent(_) => AGENT_EVENT_BYTES,
            Payload::Encoded { text, .. } => size_of::<Self>() + text.len(),
        }
    }
}

/// The change of an agent. It is encoded when the first subscriber needs it.
#[derive(Debug)]
pub struct AgentChange {
    kind: LiveKind,
    pub(super) before: Option<IndexedAgent>,
    /// The agent after the change. For a forgotten agent, this is its last state before removal.
    pub agent: IndexedAgent,
    /// The collector component that the agent reports as failing, if known.
    pub component: Option<Arc<str>>,
    revision_number: Option<u32>,
    /// The index of the batch's first log entry that changed the agent. `None` if the agent was only affected by a
    /// timeout or a change of its node.
    pub first_index: Option<u64>,
    /// The cached encodings, indexed by `[is_redacted][matches_filter]`.
    encodings: [[OnceLock<Arc<str>>; 2]; 2],
}

impl AgentChange {
    /// Returns the agents whose record or state differs between the two indexes, sorted by uid. Agents that were only
    /// affected by a change to their group are omitted.
    pub fn between(old: &AgentIndex, new: &AgentIndex) -> Vec<Self> {
        let changes = new.changed_since(old).into_iter().filter_map(|ChangedEntry { before, after }| {
            Some(Self {
                kind: match after {
                    Some(after) => kind_of_change(before, after)?,
                    None => LiveKind::AgentForgotten,
                },
                before: before.cloned(),
                agent: after.or(before)?.clone(),
                component: None,
                revision_number: after.and_then(|agent| revision_number(&new.fleet, agent)),
                first_index: None,
                encodings: Default::default(),
            })
        });
        changes.collect()
    }

    /// Returns the encoded event for a subscriber. `matches_filter` is whether the agent matches its filter.
    pub(super) fn text(&self, at: WallTime, role: Role, matches_filter: bool) -> &Arc<str> {
        let is_redacted = !std::ptr::eq(self.agent.visible_to(role), &*self.agent.record);
        self.encodings[usize::from(is_redacted)][usize::from(matches_filter)].get_or_init(|| {
            let mut row = agent_row(&self.agent, role, self.component.clone(), self.revision_number);
            row.matches = (!matches_filter).then_some(false);
            encode(self.kind, at, &row)
        })
    }
}

impl From<AgentChange> for LiveEvent {
    fn from(change: AgentChange) -> Self {
        Self { kind: change.kind, payload: Payload::Agent(change) }
    }
}

/// Returns the kind of event for an agent that exists after the change, or `None` if nothing has changed.
fn kind_of_change(before: Option<&IndexedAgent>, after: &IndexedAgent) -> Option<LiveKind> {
    let before_if_same_state = before.filter(|before| before.state == after.state);
    if before_if_same_state
        .is_some_and(|before| Arc::ptr_eq(&before.record, &after.record) && before.flow.state() == after.flow.state())
    {
        return None;
    }
    let is_same_session = before_if_same_state.is_some_and(|before| before.record.session == after.record.session);
    Some(match after.state {
        AgentState::Connected if !is_same_session => LiveKind::AgentConnected,
        AgentState::Disconnected if before_if_same_state.is_none() => LiveKind::AgentDisconnected,
        AgentState::Connected | AgentState::Stale | AgentState::Disconnected => LiveKind::AgentChanged,
    })
}

/// Formats the `event` and `data` lines of a server-sent event. JSON has no raw line breaks, so an agent cannot inject
/// a line.
pub fn encode(kind: LiveKind, at: WallTime, object: &impl Serialize) -> Arc<str> {
    // Serialization fails only for maps whose keys are not strings.
    let object = serde_json::to_string(object).unwrap_or_else(|_| "{}".to_owned());
    let kind = kind.as_str();
    let at = rfc3339(at);
    format!("event: {kind}\ndata: {{\"at\":\"{at}\",\"kind\":\"{kind}\",\"object\":{object}}}\n").into()
}
