//! Removes the values of secrets from what agents report, before anything else reads it.
//!
//! A node that cannot read a value cannot find it. It withholds the free text of the agents that may have that value.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_flow::Sample;
use ampora_proto::wire::{self, any_value::Value};
use ampora_raft::fleet::Fleet;
use ampora_raft::ids::{InstanceUid, ValueId};
use ampora_raft::records::{Group, ReleaseRef};
use ampora_secrets::Contents;
use bytes::Bytes;

use super::server::AgentServer;

/// The size of the shortest value that is removed from labels. A shorter one may equal a label by chance, and its removal
/// would move agents between groups. No configuration can turn a secret into a label.
const LABEL_VALUE_BYTES_MIN: usize = 16;

/// The text in the place of one that is withheld.
const WITHHELD: &str = "withheld, because it may hold a secret that the node cannot read";

/// Cleans the reports of one agent.
pub(crate) struct Scrub {
    contents: Arc<Contents>,
    withholds: bool,
}

impl Scrub {
    /// Returns `None` if the fleet has no secrets.
    pub(crate) fn of(server: &AgentServer, uid: InstanceUid) -> Option<Self> {
        let fleet = &server.consensus.view().fleet;
        fleet.secret_values().next()?;
        let contents = server.vault.contents(fleet);
        Some(Self { withholds: !contents.is_complete() && may_have_unreadable(fleet, &contents, uid), contents })
    }

    /// Cleans free text, such as an error or a line of a log.
    pub(crate) fn text(&self, text: &mut String) {
        if self.withholds && !text.is_empty() {
            WITHHELD.clone_into(text);
        }
        self.replace(text, 0);
    }

    /// Drops the destinations that may have a value. The owner of the agent then takes them from the configuration.
    pub(crate) fn sample(&self, sample: &mut Sample) {
        for reading in &mut sample.readings {
            reading.destination.take_if(|it| self.withholds || self.without_values(it.as_bytes(), 0).is_some());
        }
    }

    /// Cleans every text in a message. The message is taken apart, so that a new field cannot be overlooked.
    pub(crate) fn message(&self, message: &mut wire::AgentToServer) {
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
            self.attributes(&mut description.identifying_attributes, LABEL_VALUE_BYTES_MIN);
            self.attributes(&mut description.non_identifying_attributes, LABEL_VALUE_BYTES_MIN);
        }
        health.iter_mut().for_each(|health| self.health(health));
        for files in effective_config.iter_mut().filter_map(|effective| effective.config_map.as_mut()) {
            self.entries(&mut files.config_map, |file| self.body(&mut file.body));
        }
        remote_config_status.iter_mut().for_each(|status| self.text(&mut status.error_message));
        connection_settings_status.iter_mut().for_each(|status| self.text(&mut status.error_message));
        if let Some(statuses) = package_statuses {
            self.text(&mut statuses.error_message);
            self.entries(&mut statuses.packages, |package| self.text(&mut package.error_message));
        }
        custom_capabilities.iter_mut().flat_map(|it| &mut it.capabilities).for_each(|name| self.name(name));
        custom_message.iter_mut().for_each(|custom| self.body(&mut custom.data));
    }

    /// The decoder limits the depth of the recursion, also that in [`Self::value`].
    fn health(&self, health: &mut wire::ComponentHealth) {
        self.text(&mut health.last_error);
        self.replace(&mut health.status, 0);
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

    fn attributes(&self, attributes: &mut [wire::KeyValue], value_bytes_min: usize) {
        for wire::KeyValue { key, value } in attributes {
            self.name(key);
            value.iter_mut().for_each(|value| self.value(value, value_bytes_min));
        }
    }

    fn value(&self, value: &mut wire::AnyValue, value_bytes_min: usize) {
        match &mut value.value {
            Some(Value::StringValue(text)) => self.replace(text, value_bytes_min),
            Some(Value::BytesValue(bytes)) => self.replace_bytes(bytes, value_bytes_min),
            Some(Value::ArrayValue(array)) => array.values.iter_mut().for_each(|it| self.value(it, value_bytes_min)),
            Some(Value::KvlistValue(map)) => self.attributes(&mut map.values, value_bytes_min),
            Some(Value::BoolValue(_) | Value::IntValue(_) | Value::DoubleValue(_)) | None => {}
        }
    }

    /// Cleans a name like a label, because Ampora goes by names too. A secret cannot stand in a key of a configuration.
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
        self.contents.scrubber().scrub(text, value_bytes_min)
    }
}

/// Returns `true` if a message has anything to clean. A heartbeat has not.
pub(crate) fn has_text(message: &wire::AgentToServer) -> bool {
    message.agent_description.is_some()
        || message.health.is_some()
        || message.effective_config.is_some()
        || message.remote_config_status.is_some()
        || message.package_statuses.is_some()
        || message.custom_capabilities.is_some()
        || message.custom_message.is_some()
        || message.connection_settings_status.is_some()
}

/// Returns `true` if an agent may have been given a value that this node cannot read.
fn may_have_unreadable(fleet: &Fleet, contents: &Contents, uid: InstanceUid) -> bool {
    let is_unreadable = |id: ValueId| contents.value(id).is_none();
    let may_offer = |group: &Arc<Group>| {
        group.assigned.iter().chain(&group.settled).flat_map(ReleaseRef::secret_values).any(is_unreadable)
    };
    match fleet.agent(uid) {
        // A new agent may be a known one under another uid.
        None => fleet.groups(None).any(may_offer),
        // The fleet may not know yet that the agent has a release of its group.
        Some(agent) => fleet.values_given_to(agent).any(is_unreadable) || fleet.group_of(agent).is_some_and(may_offer),
    }
}
