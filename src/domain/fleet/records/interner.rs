//! Shares equal parts between agent records. Most agents have the same keys, types and versions, and those that a
//! rollout reached together have the same rollout history.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_time::FleetTime;

use super::{AgentRecord, AgentUpdate, Description, Enrollment, RolloutHistory};
use crate::rows::Row;

/// The number of cached strings. A fleet has a few dozen common strings, which are rarely evicted.
const SLOTS: usize = 4096;

/// Longer strings are not cached. They are errors and paths, which rarely repeat.
const BYTES_MAX: usize = 128;

/// The number of cached rollout histories. A rollout to a million agents leaves a few thousand different ones.
const ROLLOUT_HISTORIES_MAX: usize = 65_536;

/// The times of the offer and of its confirmation, by which most rollout histories differ.
type AttemptTimes = (FleetTime, Option<FleetTime>);

/// A bounded cache of recently seen strings and rollout histories.
///
/// It does not affect the content of records. If a string was evicted, its next occurrence gets a separate allocation.
#[derive(Clone, Debug)]
pub struct Interner {
    slots: Vec<Option<Arc<str>>>,
    rollout_histories: BTreeMap<Option<AttemptTimes>, Arc<RolloutHistory>>,
}

impl Default for Interner {
    fn default() -> Self {
        Self { slots: vec![None; SLOTS], rollout_histories: BTreeMap::new() }
    }
}

impl Interner {
    /// Interns the parts of a row. Call this right after decoding it, so that the next row can reuse the memory.
    pub fn intern_row(&mut self, row: &mut Row) {
        if let Row::Agent(record) = row {
            self.intern_record(Arc::make_mut(record));
        } else if let Row::Enrollment(enrollment) = row {
            self.intern_enrollment(Arc::make_mut(enrollment));
        }
    }

    fn intern_record(&mut self, record: &mut AgentRecord) {
        self.intern_description(&mut record.description);
        self.intern_rollout_history(&mut record.rollout_history);
        for (key, value) in &mut record.server_labels {
            self.intern(key);
            self.intern(value);
        }
        if let Some(health) = &mut record.health {
            self.intern(&mut health.status);
            self.intern(&mut health.last_error);
        }
        self.intern(&mut record.config.error);
        for name in &mut record.custom_capabilities {
            self.intern(name);
        }
    }

    fn intern_rollout_history(&mut self, rollout_history: &mut Arc<RolloutHistory>) {
        let key = rollout_history.attempt.as_ref().map(|attempt| (attempt.offered_at, attempt.confirmed_at));
        if let Some(cached) = self
            .rollout_histories
            .get(&key)
            .into_iter()
            .chain([RolloutHistory::blank()])
            .find(|it| *it == rollout_history)
        {
            *rollout_history = Arc::clone(cached);
        } else if self.rollout_histories.len() < ROLLOUT_HISTORIES_MAX {
            self.rollout_histories.insert(key, Arc::clone(rollout_history));
        }
    }

    fn intern_enrollment(&mut self, enrollment: &mut Enrollment) {
        self.intern(&mut enrollment.token);
        for (key, value) in &mut enrollment.labels {
            self.intern(key);
            self.intern(value);
        }
    }

    /// Interns the strings of a report before it is applied.
    pub fn intern_update(&mut self, update: &mut AgentUpdate) {
        if let Some(description) = &mut update.description {
            self.intern_description(description);
        }
        if let Some(health) = &mut update.health {
            self.intern(&mut health.status);
            self.intern(&mut health.last_error);
        }
        if let Some(report) = &mut update.config {
            self.intern(&mut report.error);
        }
        for name in update.custom_capabilities.iter_mut().flatten() {
            self.intern(name);
        }
    }

    fn intern_description(&mut self, description: &mut Arc<Description>) {
        let description = Arc::make_mut(description);
        for label in &mut description.labels {
            self.intern(&mut label.key);
            self.intern(&mut label.value);
        }
        description.labels.shrink_to_fit();
        // Intern these fields after the labels, because each usually equals a label's value.
        self.intern(&mut description.name);
        self.intern(&mut description.agent_type);
        self.intern(&mut description.agent_version);
    }

    /// Replaces `text` with an equal cached string, or caches it if there is none.
    fn intern(&mut self, text: &mut Arc<str>) {
        if text.len() > BYTES_MAX {
            return;
        }
        let slot = hash(text) % SLOTS as u64;
        let Some(slot) = usize::try_from(slot).ok().and_then(|slot| self.slots.get_mut(slot)) else {
            return;
        };
        match slot {
            Some(cached) if **cached == **text => *text = Arc::clone(cached),
            Some(_) | None => *slot = Some(Arc::clone(text)),
        }
    }
}

/// FNV-1a, 64 bits.
fn hash(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Label;

    fn description(name: &str) -> Arc<Description> {
        Arc::new(Description {
            name: name.into(),
            agent_type: "io.opentelemetry.collector".into(),
            agent_version: "0.149.0".into(),
            labels: vec![Label { key: "host.name".into(), value: name.into(), scalar: true }],
            truncated: false,
        })
    }

    fn interned_description(interner: &mut Interner, name: &str) -> Arc<Description> {
        let mut update = AgentUpdate { description: Some(description(name)), ..AgentUpdate::default() };
        interner.intern_update(&mut update);
        update.description.unwrap()
    }

    #[test]
    fn repeated_strings_are_shared_and_records_stay_equal() {
        let mut interner = Interner::default();
        let one = interned_description(&mut interner, "a");
        let two = interned_description(&mut interner, "b");
        assert_eq!(*two, *description("b"));
        assert!(Arc::ptr_eq(&one.agent_type, &two.agent_type));
        assert!(Arc::ptr_eq(&one.labels[0].key, &two.labels[0].key));
        assert!(Arc::ptr_eq(&two.name, &two.labels[0].value));
    }

    #[test]
    fn only_equal_rollout_histories_are_shared() {
        let mut interner = Interner::default();
        let [first, second, other] = ["a", "a", "b"].map(|group| {
            let mut rollout_history =
                Arc::new(RolloutHistory { group: Some(group.into()), ..RolloutHistory::default() });
            interner.intern_rollout_history(&mut rollout_history);
            rollout_history
        });
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!(other.group.as_deref(), Some("b"));
    }

    #[test]
    fn memory_is_bounded_by_the_number_of_slots() {
        let mut interner = Interner::default();
        for number in 0..3 * SLOTS {
            interned_description(&mut interner, &format!("host-{number}"));
        }
        assert_eq!(interner.slots.len(), SLOTS);
        let long = "x".repeat(BYTES_MAX + 1);
        interned_description(&mut interner, &long);
        assert!(interner.slots.iter().flatten().all(|text| text.len() <= BYTES_MAX));
    }
}
