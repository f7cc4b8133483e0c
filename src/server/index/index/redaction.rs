//! Decides what a viewer sees of an agent's record. The index redacts records when they enter it, so that queries do
//! not have to.

use std::collections::HashMap;
use std::sync::Arc;

use ampora_fleet::records::{AgentRecord, Description, Failure, Label};

use super::IndexedAgent;

/// The maximum number of cached results. No eviction is needed, because frequent texts usually enter the cache before
/// it is full.
const CACHE_MAX: usize = 4096;

type LabelPair = (Arc<str>, Arc<str>);

/// Returns a record as viewers see it, for a record that may not be in the index.
pub fn redacted(record: &Arc<AgentRecord>) -> Arc<AgentRecord> {
    Redactor::default().redact_record(record, None)
}

/// Redacts the records of one update, and caches the results for repeated texts.
#[derive(Default)]
pub(super) struct Redactor {
    texts: HashMap<Arc<str>, Arc<str>>,
    labels: HashMap<LabelPair, LabelPair>,
}

impl Redactor {
    /// Returns the record without secrets. `previous` is the agent's earlier entry in the index, if its description and
    /// labels have not changed since.
    pub(super) fn redact_record(
        &mut self,
        record: &Arc<AgentRecord>,
        previous: Option<&IndexedAgent>,
    ) -> Arc<AgentRecord> {
        if let Some(previous) = previous.filter(|previous| Arc::ptr_eq(&previous.record, record)) {
            return Arc::clone(&previous.redacted);
        }
        let mut redacted = AgentRecord::clone(record);
        // The record is taken apart, so that a new field cannot be overlooked.
        let AgentRecord {
            description,
            server_labels,
            health,
            config,
            rollout_history,
            custom_capabilities,
            // These fields hold no text.
            uid: _,
            capabilities: _,
            effective: _,
            components_hash: _,
            components: _,
            packages: _,
            body_node: _,
            session: _,
            released: _,
            first_seen: _,
            last_change: _,
        } = &mut redacted;
        if let Some(previous) = previous {
            *description = Arc::clone(&previous.redacted.description);
            server_labels.clone_from(&previous.redacted.server_labels);
        } else {
            *description = Arc::new(self.redact_description(description));
            for label in server_labels {
                *label = self.redact_label(&label.0, &label.1);
            }
        }
        let of_health = health.iter_mut().flat_map(|health| [&mut health.status, &mut health.last_error]);
        for text in of_health.chain(custom_capabilities).chain([&mut config.error]) {
            *text = self.redact_text(text);
        }
        if let Some(failure) = record.attempt().and_then(|attempt| attempt.failure.as_ref())
            && let Some(attempt) = &mut Arc::make_mut(rollout_history).attempt
        {
            attempt.failure = Some(Box::new(Failure { message: self.redact_text(&failure.message), ..**failure }));
        }
        if redacted == **record { Arc::clone(record) } else { Arc::new(redacted) }
    }

    fn redact_description(&mut self, description: &Description) -> Description {
        let labels = description.labels.iter().map(|label| {
            let (key, value) = self.redact_label(&label.key, &label.value);
            Label { key, value, scalar: label.scalar }
        });
        Description {
            labels: labels.collect(),
            name: ampora_redact::shared(&description.name),
            agent_type: self.redact_text(&description.agent_type),
            agent_version: self.redact_text(&description.agent_version),
            truncated: description.truncated,
        }
    }

    fn redact_text(&mut self, text: &Arc<str>) -> Arc<str> {
        if let Some(hit) = self.texts.get(text) {
            return Arc::clone(hit);
        }
        let redacted = ampora_redact::shared(text);
        if self.texts.len() < CACHE_MAX {
            self.texts.insert(Arc::clone(text), Arc::clone(&redacted));
        }
        redacted
    }

    fn redact_label(&mut self, key: &Arc<str>, value: &Arc<str>) -> LabelPair {
        let label = (Arc::clone(key), Arc::clone(value));
        if let Some(hit) = self.labels.get(&label) {
            return hit.clone();
        }
        let redacted = (self.redact_text(key), ampora_redact::labelled(key, value));
        if self.labels.len() < CACHE_MAX {
            self.labels.insert(label, redacted.clone());
        }
        redacted
    }
}
