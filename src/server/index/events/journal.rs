//! Records which objects the Raft log has changed since the last batch of events.
//!
//! A batch of events is derived by comparing two states of the fleet, so it omits the states in between. A client that
//! was connected to another node may have seen such an intermediate state. The journal shows whether the batch is
//! enough to bring that client up to date.

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_base::observability::event_stream;
use ampora_fleet::effect::Effect;
use ampora_raft::EffectSink;
use parking_lot::Mutex;

use super::Subject;

/// The maximum number of changes recorded between two batches.
const CHANGES_MAX: usize = 65_536;

/// The objects that recent log entries have changed.
#[derive(Debug, Default)]
pub struct Journal(Mutex<JournalEntries>);

#[derive(Debug, Default)]
struct JournalEntries {
    /// Subjects with their log index, oldest first.
    changed: Vec<(u64, Subject)>,
    /// The log index from which the journal has no gaps. `None` until this process has applied its first entry.
    complete_from: Option<u64>,
}

impl Journal {
    /// Returns a sink that records effects in this journal and then passes them to `next`.
    pub fn chain(self: &Arc<Self>, next: Arc<dyn EffectSink>) -> Arc<dyn EffectSink> {
        Arc::new(JournalingSink(Arc::clone(self), next))
    }

    /// Records the effects of the entry at `index`.
    pub fn record(&self, index: u64, effects: &[Effect]) {
        let mut entries = self.0.lock();
        entries.complete_from.get_or_insert(index);
        if entries.changed.len() + effects.len() > CHANGES_MAX {
            entries.complete_from = Some(index + 1);
            return;
        }
        entries.changed.extend(effects.iter().filter_map(|effect| Some((index, subject(effect)?))));
    }

    /// Removes the changes up to the log index `to`. Returns, for each object, the index of its first change after
    /// `from`, or `None` if some changes were not recorded.
    pub fn take(&self, from: u64, to: u64) -> Option<BTreeMap<Subject, u64>> {
        let (taken, complete_from) = {
            let mut entries = self.0.lock();
            let end = entries.changed.partition_point(|(index, _)| *index <= to);
            let later = entries.changed.split_off(end);
            (std::mem::replace(&mut entries.changed, later), entries.complete_from)
        };
        let mut first_indexes = BTreeMap::new();
        let mut change_count = 0;
        for (index, subject) in taken.into_iter().filter(|(index, _)| *index > from) {
            first_indexes.entry(subject).or_insert(index);
            change_count += 1;
        }
        event_stream::count_coalesced(change_count - first_indexes.len());
        (complete_from? <= from + 1).then_some(first_indexes)
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other objects have no events, or exist longer than a batch")]
fn subject(effect: &Effect) -> Option<Subject> {
    match effect {
        Effect::AgentChanged { uid, .. } => Some(Subject::Agent(*uid)),
        Effect::GroupChanged { name } => Some(Subject::Group(Arc::clone(name))),
        Effect::ConfigurationChanged { name } => Some(Subject::Configuration(Arc::clone(name))),
        Effect::DispatchChanged { dispatch } => Some(Subject::Dispatch(*dispatch)),
        _ => None,
    }
}

struct JournalingSink(Arc<Journal>, Arc<dyn EffectSink>);

impl EffectSink for JournalingSink {
    fn publish(&self, index: u64, effects: Vec<Effect>) {
        self.0.record(index, &effects);
        self.1.publish(index, effects);
    }

    fn fleet_replaced(&self, index: u64) {
        self.0.0.lock().complete_from = Some(index + 1);
        self.1.fleet_replaced(index);
    }
}
