//! Decides what a viewer sees of an agent's record. The index redacts records when they enter it, so that queries do
//! not have to.

use std::borrow::Cow;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, CapabilityNames, Description, DescriptionFields, LabelFields, Profile};
use ampora_redact::{arc_str, hides_part_of, labelled, text};

/// Returns a record as viewers see it, for a record that may not be in the index.
pub fn redacted(record: &Arc<AgentRecord>) -> Arc<AgentRecord> {
    redact_record(record, None).unwrap_or_else(|| Arc::clone(record))
}

/// Returns the record without secrets, or `None` if it has none. `previous` is the redacted form of the agent's earlier
/// record, if its description and labels have not changed since.
pub(super) fn redact_record(record: &AgentRecord, previous: Option<&AgentRecord>) -> Option<Arc<AgentRecord>> {
    let mut redacted = record.clone();
    // Destructure the record, so that a new field cannot be overlooked.
    let AgentRecord {
        description,
        profile,
        health,
        config,
        rollout_history,
        // These fields hold no text.
        uid: _,
        capabilities: _,
        effective: _,
        body_node: _,
        session: _,
        released: _,
        first_seen: _,
        last_change: _,
        first_seen_fleet: _,
    } = &mut redacted;
    *description =
        previous.map_or_else(|| redact_description(description), |previous| Arc::clone(&previous.description));
    // The previous profile is already redacted, so an equal profile needs no redaction.
    if previous.is_none_or(|previous| previous.profile != *profile) {
        *profile = redact_profile(profile).into();
    }
    for text in health.iter_mut().flat_map(|health| [&mut health.status, &mut health.last_error]) {
        *text = arc_str(text);
    }
    if hides_part_of(&config.error) {
        Arc::make_mut(config).error = arc_str(&record.config.error);
    }
    if record.attempt().is_some_and(|attempt| attempt.failure.is_some())
        && let Some(failure) =
            Arc::make_mut(rollout_history).attempt.as_mut().and_then(|attempt| attempt.failure.as_mut())
    {
        failure.message = arc_str(&failure.message);
    }
    if record.rollout_history.revert.is_some()
        && let Some(revert) = &mut Arc::make_mut(rollout_history).revert
    {
        let loss = &mut Arc::make_mut(revert).loss.loss;
        for name in loss.component.iter_mut().chain(&mut loss.destination) {
            *name = arc_str(name);
        }
    }
    (redacted != *record).then(|| Arc::new(redacted))
}

fn redact_profile(profile: &Profile) -> Profile {
    let Profile { server_labels, custom_capabilities, components_hash, components, packages } = profile;
    Profile {
        server_labels: server_labels.iter().map(|(key, value)| (arc_str(key), labelled(key, value).into())).collect(),
        custom_capabilities: CapabilityNames {
            names: custom_capabilities.names.iter().map(arc_str).collect(),
            has_more: custom_capabilities.has_more,
        },
        components_hash: components_hash.clone(),
        components: *components,
        packages: packages.clone(),
    }
}

fn redact_description(description: &Arc<Description>) -> Arc<Description> {
    let labels = description.labels();
    let labels = labels.map(|label| LabelFields {
        key: text(label.key),
        value: labelled(label.key, label.value),
        scalar: label.scalar,
    });
    let fields = DescriptionFields {
        name: text(description.name()),
        agent_type: text(description.agent_type()),
        agent_version: text(description.agent_version()),
        labels: labels.collect(),
        truncated: description.is_truncated(),
    };
    let label_texts = fields.labels.iter().flat_map(|label| [&label.key, &label.value]);
    let mut texts = label_texts.chain([&fields.name, &fields.agent_type, &fields.agent_version]);
    if texts.any(|text| matches!(text, Cow::Owned(_))) { fields.pack().into() } else { Arc::clone(description) }
}
