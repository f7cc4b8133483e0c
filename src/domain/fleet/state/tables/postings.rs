//! An inverted index: for each search term, the slots of the agents that match it (its *postings*).
//!
//! The postings of a term are a sparse bitmap. A term that most agents have thus takes a few bits for each of them.

use crate::records::{AgentRecord, TEAM_LABEL};
use crate::selector::Field;
use crate::state::{Lookup, Slot, pairs_in};

/// The hash of a search term. Different terms may have the same hash.
pub(in crate::state) type TermHash = u32;

/// A part of a bitmap: its position, and one bit for each of its slots.
pub(in crate::state) type Word = (u32, u32);

/// The words of all terms that are not zero, by term and position. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub(in crate::state) struct Postings(Lookup<(TermHash, u32), u32>);

/// Returns the word that has only this slot.
pub(in crate::state) fn word_of(slot: Slot) -> Word {
    (slot.0 / u32::BITS, 1 << (slot.0 % u32::BITS))
}

/// Iterates over the slots in a word.
pub(in crate::state) fn slots_in((position, bits): Word) -> impl Iterator<Item = Slot> {
    (0..u32::BITS).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| Slot(position * u32::BITS + bit))
}

impl Postings {
    /// Builds the index of many agents. This is several times faster than adding them one by one.
    pub(super) fn of<'a>(agents: impl Iterator<Item = (Slot, &'a AgentRecord)>) -> Self {
        let mut words = Vec::<((TermHash, u32), u32)>::new();
        // The words from this index on belong to the current bitmap position. Agents with the same term share one of
        // them.
        let mut current_start = 0;
        for (slot, agent) in agents {
            let (position, bit) = word_of(slot);
            if words.last().is_some_and(|((_, last), _)| *last != position) {
                current_start = words.len();
            }
            for term in terms_of(agent) {
                match words[current_start..].iter_mut().find(|(key, _)| key.0 == term) {
                    Some((_, bits)) => *bits |= bit,
                    None => words.push(((term, position), bit)),
                }
            }
        }
        words.sort_unstable_by_key(|((term, position), _)| u64::from(*term) << u32::BITS | u64::from(*position));
        // Collecting sorted pairs into this map takes quadratic time.
        let mut postings = Self::default();
        words.into_iter().for_each(|(key, bits)| _ = postings.0.insert_cow(key, bits));
        postings
    }

    /// Updates the postings of a slot whose record has changed.
    pub(super) fn update(&mut self, slot: Slot, old: Option<&AgentRecord>, new: Option<&AgentRecord>) {
        if old.zip(new).is_some_and(|(old, new)| old.has_labels_of(new)) {
            return;
        }
        let [before, after] = [old, new].map(|record| record.map(terms_of).unwrap_or_default());
        let (position, bit) = word_of(slot);
        let removed = before.iter().filter(|term| after.binary_search(term).is_err());
        for term in removed.chain(after.iter().filter(|term| before.binary_search(term).is_err())) {
            self.0.update_cow((*term, position), bit, |key, bit, stored| {
                Some((key, stored.map_or(0, |(_, bits)| *bits) ^ bit)).filter(|(_, bits)| *bits != 0)
            });
        }
    }

    /// Iterates over the words of a term, in order.
    pub(in crate::state) fn words(&self, term: TermHash) -> impl Iterator<Item = Word> {
        pairs_in(&self.0, (term, 0)..=(term, u32::MAX)).map(|((_, position), bits)| (*position, *bits))
    }

    /// Returns the bits of a term at one position.
    pub(in crate::state) fn bits(&self, term: TermHash, position: u32) -> u32 {
        self.0.get(&(term, position)).copied().unwrap_or(0)
    }

    /// Iterates over all postings.
    pub(super) fn iter(&self) -> impl Iterator<Item = (TermHash, Slot)> {
        let words = (&self.0).into_iter();
        words.flat_map(|(&(term, position), &bits)| slots_in((position, bits)).map(move |slot| (term, slot)))
    }
}

/// Returns the hashes of all terms under which an agent is indexed, sorted and without duplicates.
fn terms_of(record: &AgentRecord) -> Vec<TermHash> {
    let description = &record.description;
    let server = &record.profile.server_labels;
    let fields = [
        (Field::Name, description.name()),
        (Field::AgentType, description.agent_type()),
        (Field::AgentVersion, description.agent_version()),
    ];
    let reported = description.labels().filter(|label| {
        let is_overridden = server.iter().any(|(key, _)| **key == *label.key);
        label.scalar && !is_overridden && label.key != TEAM_LABEL
    });
    let mut terms = Vec::with_capacity(16);
    terms.extend(fields.map(|(field, value)| field_hash(field, value)));
    terms.extend(server.iter().map(|(key, value)| label_hash(key, value)));
    terms.extend(reported.map(|label| label_hash(label.key, label.value)));
    terms.sort_unstable();
    terms.dedup();
    terms
}

/// A field usually repeats a label, and then shares the posting of that label.
pub(in crate::state) fn field_hash(field: Field, value: &str) -> TermHash {
    let key = match field {
        Field::Name => "host.name",
        Field::AgentType => "service.name",
        Field::AgentVersion => "service.version",
    };
    label_hash(key, value)
}

/// Hashes a search term with FNV-1a, and folds the 64-bit result to 32 bits with XOR.
///
/// The byte `0xff` separates the key from the value, because it cannot occur in UTF-8.
pub(in crate::state) fn label_hash(key: &str, value: &str) -> TermHash {
    let sum = (key.bytes().chain([0xff]).chain(value.bytes()))
        .fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
    let [a, b, c, d, e, f, g, h] = sum.to_le_bytes();
    u32::from_le_bytes([a, b, c, d]) ^ u32::from_le_bytes([e, f, g, h])
}
