//! Removes the values of secrets from what agents report, before anything else reads it.
//!
//! In this module, a *value* is the value of a secret. A node cannot find a value that it cannot decrypt, or that its
//! copy of the fleet does not have yet. For agents that may have such a value, it *withholds* all free text, by
//! replacing it with a notice. Once it can search their reports, it asks them for their full state.
//!
//! In the reports of a team's agent, only the values that the agent may have been given are replaced. Otherwise, the
//! team could report guesses of other teams' values, and see which are replaced.
//!
//! Texts that the server acts on are left unchanged, so that storing a secret never moves an agent to another group or
//! state: the labels that a group reads, and the fixed texts of health reports.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::tasks::Tasks;
use ampora_fleet::records::{AgentRecord, ConfigReport, Group, HealthClass, Principal, RevisionSpecRef};
use ampora_fleet::state::Fleet;
use ampora_flow::Export;
use ampora_ids::{InstanceUid, ValueId};
use ampora_proto::wire::{self, any_value::Value};
use ampora_raft::View;
use ampora_secrets::{DecryptedSecrets, REFERENCE_START, Search};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message as _;

use super::convert::config_report;
use crate::node::LocalNode;
use crate::sessions::Sessions;
use crate::sessions::agent::ConnectionState;

/// The size of the shortest value that is removed from labels. A shorter one may equal a label by chance. No
/// configuration can turn a secret into a label.
const LABEL_VALUE_BYTES_MIN: usize = 16;

/// The size of the largest message that is searched on a thread which serves agents.
const INLINE_BYTES_MAX: usize = 64 * 1024;

/// The notice that replaces withheld text.
const WITHHELD: &str = "withheld, because it may hold a secret that the node cannot read";

/// Cleans the reports of one agent.
pub(crate) struct Scrub {
    contents: Arc<DecryptedSecrets>,
    withholds: bool,
    view: Arc<View>,
    uid: InstanceUid,
    /// The agent's team or, for a new agent, the team that it joins by enrolling.
    team: Option<Arc<str>>,
    search: RefCell<Search>,
}

/// A message from which the values of secrets have been removed.
pub(crate) struct CleanMessage {
    pub(crate) message: wire::AgentToServer,
    /// Whether its free text was withheld.
    pub(crate) is_withheld: bool,
}

/// The result of [`clean`].
pub(crate) enum Cleaned {
    /// The message is clean.
    Now {
        /// Whether its free text was withheld.
        is_withheld: bool,
    },
    /// The message is large, and has been moved into the future. The future returns `None` if the search has failed.
    Later(BoxFuture<'static, Option<CleanMessage>>),
}

/// What this node knows about an agent from its connection state.
#[derive(Clone, Copy, Default)]
struct Contact {
    /// Whether this node owns the agent. If so, it has applied every Raft log entry on which another node could have
    /// based an offer.
    is_owner: bool,
    /// See [`ConnectionState::was_withheld`].
    was_withheld: bool,
}

impl Contact {
    fn of(state: &ConnectionState) -> Self {
        Self { is_owner: state.ownership.is_owned(), was_withheld: state.was_withheld }
    }
}

/// Removes the values of secrets from a message. A large message is searched on a blocking thread, one at a time per
/// team.
pub(crate) fn clean(
    sessions: &Arc<Sessions>,
    uid: InstanceUid,
    principal: Option<&Principal>,
    message: &mut wire::AgentToServer,
) -> Cleaned {
    let report = || message.remote_config_status.as_ref().map(config_report);
    let Some(scrub) = has_text(message).then(|| Scrub::new(sessions, uid, principal, report().as_ref())).flatten()
    else {
        return Cleaned::Now { is_withheld: false };
    };
    if message.encoded_len() <= INLINE_BYTES_MAX {
        scrub.message(sessions, message);
        return Cleaned::Now { is_withheld: scrub.withholds };
    }
    let sessions = Arc::clone(sessions);
    let mut message = std::mem::take(message);
    Cleaned::Later(Box::pin(async move {
        let turn = sessions.scrubbing.turn(scrub.team.as_ref()).lock_owned().await;
        // The job holds the team's lock until it ends, even if this future is dropped.
        let job = Tasks::new().spawn_blocking(move || {
            let _turn = turn;
            scrub.message(&sessions, &mut message);
            CleanMessage { message, is_withheld: scrub.withholds }
        });
        job.await.ok()
    }))
}

/// Asks an agent for its description if a secret was removed from one of its labels, and a group has since begun to
/// read that label. Returns `true` if it asks.
pub(crate) fn request_hidden_labels(
    sessions: &Sessions,
    fleet: &Fleet,
    record: &AgentRecord,
    state: &mut ConnectionState,
) -> bool {
    let mut hidden = record.description.labels().filter(|label| label.value.contains(REFERENCE_START));
    let is_needed = fleet.keyring().key.is_some()
        && hidden.any(|label| sessions.scrubbing.deciding_labels(fleet, record.team()).contains(label.key));
    let is_due = !std::mem::replace(&mut state.was_asked_for_labels, is_needed) && is_needed;
    if is_due {
        sessions.request_full_state(record.uid, state);
    }
    is_due
}

/// Asks an agent for its full state if a report was withheld, and the next one would not be.
pub(crate) fn request_withheld(sessions: &Sessions, uid: InstanceUid, state: &mut ConnectionState) {
    if state.was_withheld
        && !must_withhold(&sessions.node, &sessions.node.consensus.view().fleet, uid, None, || Contact::of(state))
    {
        state.was_withheld = false;
        sessions.request_full_state(uid, state);
    }
}

impl Scrub {
    /// Returns `None` if there is nothing to remove or to withhold. Locks the agent's state.
    pub(crate) fn of(sessions: &Sessions, uid: InstanceUid) -> Option<Self> {
        Self::new(sessions, uid, None, None)
    }

    /// Like [`Self::of`], for a message: `principal` is its sender, and `report` its remote configuration status.
    fn new(
        sessions: &Sessions,
        uid: InstanceUid,
        principal: Option<&Principal>,
        report: Option<&ConfigReport>,
    ) -> Option<Self> {
        let view = sessions.node.consensus.view();
        let fleet = &view.fleet;
        let contact = || sessions.registry.get(uid).map(|agent| Contact::of(&agent.lock())).unwrap_or_default();
        let withholds = must_withhold(&sessions.node, fleet, uid, report, contact);
        if !withholds && !has_secrets(fleet) {
            return None;
        }
        let granted = || fleet.team_of(principal?);
        let team = fleet.agent_record(uid).and_then(|agent| agent.team()).or_else(granted).cloned();
        Some(Self {
            contents: sessions.node.vault.contents(fleet),
            withholds,
            view,
            uid,
            team,
            search: RefCell::default(),
        })
    }

    /// Cleans free text, such as an error or a line of a log.
    pub(crate) fn text(&self, text: &mut String) {
        if self.withholds && !text.is_empty() {
            WITHHELD.clone_into(text);
        }
        self.replace(text, 0);
    }

    /// Returns `true` if the agent may have a value that this node would not find.
    pub(crate) fn withholds(&self) -> bool {
        self.withholds
    }

    /// Drops the destinations that may contain a secret's value. The agent's owner then takes them from the
    /// configuration.
    pub(crate) fn sample(&self, sample: &mut Export) {
        for reading in &mut sample.readings {
            reading.destination.take_if(|destination| self.must_hide(destination.as_bytes()));
        }
    }

    /// Returns `true` if `name` may contain a secret's value.
    pub(crate) fn must_hide(&self, name: &[u8]) -> bool {
        self.withholds || self.without_values(name, 0).is_some()
    }

    /// Cleans every text in a message. The message is destructured, so that a new field cannot be overlooked.
    fn message(&self, sessions: &Sessions, message: &mut wire::AgentToServer) {
        let wire::AgentToServer {
            agent_description,
            health,
            effective_config,
            remote_config_status,
            package_statuses,
            custom_capabilities,
            custom_message,
            connection_settings_status,
            // No configuration reaches these fields.
            available_components: _,
            connection_settings_request: _,
            instance_uid: _,
            sequence_num: _,
            capabilities: _,
            agent_disconnect: _,
            flags: _,
        } = message;
        if let Some(description) = agent_description {
            let deciding = sessions.scrubbing.deciding_labels(&self.view.fleet, self.team.as_ref());
            let labels =
                description.identifying_attributes.iter_mut().chain(&mut description.non_identifying_attributes);
            self.attributes(labels.filter(|label| !deciding.contains(&*label.key)), LABEL_VALUE_BYTES_MIN);
        }
        health.iter_mut().for_each(|health| self.health(health));
        for files in effective_config.iter_mut().filter_map(|effective| effective.config_map.as_mut()) {
            self.entries(&mut files.config_map, |file| {
                self.name(&mut file.content_type);
                self.body(&mut file.body);
            });
        }
        remote_config_status.iter_mut().for_each(|status| self.text(&mut status.error_message));
        connection_settings_status.iter_mut().for_each(|status| self.text(&mut status.error_message));
        if let Some(statuses) = package_statuses {
            self.text(&mut statuses.error_message);
            self.entries(&mut statuses.packages, |package| self.text(&mut package.error_message));
        }
        custom_capabilities.iter_mut().flat_map(|custom| &mut custom.capabilities).for_each(|name| self.name(name));
        custom_message.iter_mut().for_each(|custom| self.body(&mut custom.data));
    }

    /// Cleans a health tree. The protobuf decoder limits the depth of the recursion, both here and in [`Self::value`].
    fn health(&self, health: &mut wire::ComponentHealth) {
        if !HealthClass::is_keyword(&health.last_error) {
            self.text(&mut health.last_error);
        }
        if !HealthClass::is_keyword(&health.status) {
            self.replace(&mut health.status, 0);
        }
        if self.withholds {
            health.attributes.clear();
        }
        self.attributes(&mut health.attributes, 0);
        self.entries(&mut health.component_health_map, |component| self.health(component));
    }

    fn entries<T>(&self, map: &mut BTreeMap<String, T>, clean: impl Fn(&mut T)) {
        for (mut name, mut entry) in std::mem::take(map) {
            self.name(&mut name);
            clean(&mut entry);
            map.insert(name, entry);
        }
    }

    fn attributes<'a>(&self, attributes: impl IntoIterator<Item = &'a mut wire::KeyValue>, value_bytes_min: usize) {
        for wire::KeyValue { key, value } in attributes {
            self.name(key);
            value.iter_mut().for_each(|value| self.value(value, value_bytes_min));
        }
    }

    fn value(&self, value: &mut wire::AnyValue, value_bytes_min: usize) {
        match &mut value.value {
            Some(Value::StringValue(text)) => self.replace(text, value_bytes_min),
            Some(Value::BytesValue(bytes)) => self.replace_bytes(bytes, value_bytes_min),
            Some(Value::ArrayValue(array)) => {
                array.values.iter_mut().for_each(|element| self.value(element, value_bytes_min))
            }
            Some(Value::KvlistValue(map)) => self.attributes(&mut map.values, value_bytes_min),
            Some(Value::BoolValue(_) | Value::IntValue(_) | Value::DoubleValue(_)) | None => {}
        }
    }

    /// Cleans a name or key. As in labels, short values are not removed, because Ampora also acts on names, and a key
    /// of a configuration cannot refer to a secret.
    fn name(&self, text: &mut String) {
        self.replace(text, LABEL_VALUE_BYTES_MIN);
    }

    fn body(&self, body: &mut Bytes) {
        if self.withholds && !body.is_empty() {
            *body = Bytes::from_static(WITHHELD.as_bytes());
        }
        self.replace_bytes(body, 0);
    }

    fn replace(&self, text: &mut String, value_bytes_min: usize) {
        if let Some(scrubbed) = self.without_values(text.as_bytes(), value_bytes_min) {
            *text = String::from_utf8_lossy(&scrubbed).into_owned();
        }
    }

    fn replace_bytes(&self, bytes: &mut Bytes, value_bytes_min: usize) {
        if let Some(scrubbed) = self.without_values(bytes, value_bytes_min) {
            *bytes = scrubbed.into();
        }
    }

    fn without_values(&self, text: &[u8], value_bytes_min: usize) -> Option<Vec<u8>> {
        let fleet = &self.view.fleet;
        let is_sought = |id| match (fleet.secret_value(id), &self.team) {
            (Some(value), Some(team)) => fleet.may_have_reached(value, team, fleet.agent(self.uid).map(Arc::as_ref)),
            // The agent may be a team's agent under another uid, so search for all values. In labels and names, skip
            // the values of teams, or a team could rewrite this agent's labels by storing a secret.
            (Some(value), None) => value.team.is_none() || value_bytes_min < LABEL_VALUE_BYTES_MIN,
            // The value is newer than the view.
            (None, _) => true,
        };
        self.contents.scrubber().scrub(&mut self.search.borrow_mut(), text, value_bytes_min, is_sought)
    }
}

/// Returns `true` if a message has anything to clean. A heartbeat does not.
fn has_text(message: &wire::AgentToServer) -> bool {
    message.agent_description.is_some()
        || message.health.is_some()
        || message.effective_config.is_some()
        || message.remote_config_status.is_some()
        || message.package_statuses.is_some()
        || message.custom_capabilities.is_some()
        || message.custom_message.is_some()
        || message.connection_settings_status.is_some()
}

fn has_secrets(fleet: &Fleet) -> bool {
    fleet.secret_values().next().is_some()
}

/// Returns `true` if an agent may have a value that this node would not find.
fn must_withhold(
    node: &LocalNode,
    fleet: &Fleet,
    uid: InstanceUid,
    report: Option<&ConfigReport>,
    contact: impl FnOnce() -> Contact,
) -> bool {
    let lacks_key = || {
        let contents = node.vault.contents(fleet);
        !contents.is_complete() && may_have_unreadable(fleet, &contents, uid)
    };
    has_secrets(fleet) && lacks_key()
        || may_be_ahead_of_backup(fleet, uid, report)
        || !node.liveness.is_alone() && may_be_ahead_of_node(fleet, node.may_act(), uid, report, contact)
}

/// Returns `true` if an agent may run files that were lost in a restore. Those may contain secrets even if the backup
/// has none.
fn may_be_ahead_of_backup(fleet: &Fleet, uid: InstanceUid, report: Option<&ConfigReport>) -> bool {
    let agent = || fleet.agent(uid).map(Arc::as_ref);
    fleet.is_restored()
        && match report {
            Some(report) => fleet.may_have_unknown_files(agent(), report),
            None => agent()
                .is_none_or(|agent| agent.rollout_history.is_unverified || agent.rollout_history.has_unknown_files),
        }
}

/// Returns `true` if another node may have given an agent files from entries that this node has not applied. A node
/// without a lease may even have missed the first secret.
fn may_be_ahead_of_node(
    fleet: &Fleet,
    has_lease: bool,
    uid: InstanceUid,
    report: Option<&ConfigReport>,
    contact: impl FnOnce() -> Contact,
) -> bool {
    if has_lease && !has_secrets(fleet) {
        return false;
    }
    let Contact { is_owner, was_withheld } = contact();
    let is_unknown = |report| fleet.may_have_unknown_files(fleet.agent(uid).map(Arc::as_ref), report);
    !(has_lease && is_owner) && (was_withheld || report.map_or(!has_lease && !is_owner, is_unknown))
}

/// Returns `true` if an agent may have been given a value that this node cannot read.
fn may_have_unreadable(fleet: &Fleet, contents: &DecryptedSecrets, uid: InstanceUid) -> bool {
    let is_unreadable = |id: ValueId| contents.value(id).is_none();
    let may_offer = |group: &Arc<Group>| {
        group.assigned.iter().chain(&group.settled).flat_map(RevisionSpecRef::secret_values).any(is_unreadable)
    };
    match fleet.agent(uid) {
        // A new agent may be a known one under another uid.
        None => fleet.groups(None).any(may_offer),
        // The fleet may not know yet that the agent has a revision of its group.
        Some(agent) => fleet.values_given_to(agent).any(is_unreadable) || fleet.group_of(agent).is_some_and(may_offer),
    }
}
