//! A Bloom filter over trigrams, which lets a text search skip most agents without reading their records.

use ampora_fleet::records::AgentRecord;
use ampora_ids::InstanceUid;

/// The set of three-byte sequences in lower-case texts. Each sequence is hashed to one of 256 bits.
///
/// A typical agent sets a third of the bits. If the agent lacks a trigram of the search text, that trigram therefore
/// rules it out with a probability of two thirds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trigrams([u64; 4]);

impl Trigrams {
    /// The full set, which no search can rule out.
    pub(super) const ALL: Self = Self([u64::MAX; 4]);

    /// Returns the trigrams of the texts that searches cover: name, type, version and uid.
    pub(super) fn of_agent(record: &AgentRecord) -> Self {
        let description = &record.description;
        let mut trigrams = Self::default();
        for text in [description.name(), description.agent_type(), description.agent_version()] {
            trigrams.add(&text.to_lowercase());
        }
        trigrams.add(record.uid.hyphenated().encode_lower(&mut InstanceUid::encode_buffer()));
        trigrams
    }

    /// Adds the trigrams of a text, which must be in lower case.
    pub fn add(&mut self, text: &str) {
        for &[a, b, c] in text.as_bytes().array_windows() {
            let bit = u32::from_le_bytes([a, b, c, 0]).wrapping_mul(0x9e37_79b9) >> 24;
            self.0[bit as usize / 64] |= 1 << (bit % 64);
        }
    }

    /// Returns `false` if `search` has a trigram that `self` lacks, in which case the search cannot match.
    pub fn may_contain(&self, search: &Self) -> bool {
        let words = self.0.iter().zip(search.0);
        words.fold(0, |missing, (own, wanted)| missing | wanted & !own) == 0
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn trigrams(text: &str) -> Trigrams {
        let mut trigrams = Trigrams::default();
        trigrams.add(text);
        trigrams
    }

    proptest! {
        #[test]
        fn a_substring_is_never_ruled_out(parts in any::<[String; 3]>()) {
            prop_assert!(trigrams(&parts.concat()).may_contain(&trigrams(&parts[1])));
        }
    }

    #[test]
    fn a_search_rules_out_most_names_even_if_they_are_similar() {
        let names = (0..1_000).map(|n| trigrams(&format!("host-{n}.fleet.example")));
        let candidates = names.filter(|name| name.may_contain(&trigrams("host-471")));
        assert!((1..20).contains(&candidates.count()));
    }
}
