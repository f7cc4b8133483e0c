//! Finds the longest of many byte strings at each position of a text, in a bounded number of steps for each byte.
//!
//! Whoever stores secrets chooses the strings, so they may be long, repeat themselves and contain each other. An
//! automaton of the whole strings would be too large, and comparing candidates would cost the product of text and
//! strings. So a small automaton finds the positions at which a string may begin, and a binary search over lengths does
//! the rest. It compares Karp-Rabin hashes, whose base is random.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::iter::successors;
use std::sync::Arc;

use aho_corasick::AhoCorasick;
use ampora_ids::ValueId;

/// The length of the shortest pattern, and of the beginnings that the automaton finds. A shorter pattern would match
/// ordinary words.
pub(super) const PATTERN_BYTES_MIN: usize = 6;

/// The prime modulus of the hashes. Two different strings of 16 KiB have the same hash for one base in 10¹⁴.
const MODULUS: u64 = (1 << 61) - 1;

/// One encoding of a secret's value, or of one item of it.
pub(super) struct Pattern {
    pub(super) bytes: Vec<u8>,
    pub(super) value: ValueId,
    /// The length of the value itself; 0 for one item of a comma-separated value, which may well equal a label.
    pub(super) value_bytes: usize,
    /// The reference to the secret, which replaces a match.
    pub(super) reference: Arc<str>,
    /// The result of [`waypoints`].
    pub(super) waypoints: Vec<(usize, u64)>,
}

/// Patterns that are sought together.
pub(super) struct Dictionary {
    base: u64,
    /// The powers of the base, up to the length of the longest pattern.
    powers: Vec<u64>,
    /// Finds the first `PATTERN_BYTES_MIN` bytes of any pattern.
    beginnings: AhoCorasick,
    /// The patterns in the order of their bytes.
    pub(super) patterns: Vec<Arc<Pattern>>,
    /// For each pattern, the index of the longest earlier pattern that is a prefix of it.
    pub(super) shorter: Vec<Option<usize>>,
    /// For the hash of each waypoint, the index of the longest pattern that is a prefix of that waypoint.
    waypoints: HashMap<u64, Option<usize>, BuildHasherDefault<SpreadingHasher>>,
}

/// Returns the length and the hash of each *waypoint*: a prefix that a binary search passes on its way to the length of
/// `bytes`.
pub(super) fn waypoints(bytes: &[u8], base: u64) -> Vec<(usize, u64)> {
    let hashes = bytes.iter().scan(0, |hash, byte| {
        *hash = extend_hash(*hash, *byte, base);
        Some(*hash)
    });
    (1_usize..).zip(hashes).filter(|(length, _)| (bytes.len() ^ length) >> length.trailing_zeros() == 0).collect()
}

/// A position in a text at which patterns begin.
pub(super) struct Occurrence {
    pub(super) start: usize,
    /// The index of the longest of these patterns.
    pub(super) longest: usize,
}

impl Dictionary {
    /// Prepares the search. The patterns' waypoints must be hashed with `base`. Nearly sorted patterns are fastest.
    pub(super) fn new(mut patterns: Vec<Arc<Pattern>>, base: u64) -> Self {
        patterns.sort_by(|a, b| (&a.bytes, &a.reference).cmp(&(&b.bytes, &b.reference)));
        let mut waypoints = HashMap::default();
        let mut shorter = Vec::new();
        let mut prefixes = Vec::<usize>::new();
        for (index, pattern) in patterns.iter().enumerate() {
            while prefixes.pop_if(|prefix| !pattern.bytes.starts_with(&patterns[*prefix].bytes)).is_some() {}
            shorter.push(prefixes.last().copied());
            prefixes.push(index);
            for (length, hash) in &pattern.waypoints {
                let fitting = prefixes.partition_point(|prefix| patterns[*prefix].bytes.len() <= *length);
                waypoints.insert(*hash, prefixes[..fitting].last().copied());
            }
        }
        let mut beginnings: Vec<_> = patterns.iter().map(|pattern| &pattern.bytes[..PATTERN_BYTES_MIN]).collect();
        beginnings.dedup();
        let beginnings = AhoCorasick::new(beginnings).expect("the fleet's limits keep the automaton small");
        let longest = patterns.iter().map(|pattern| pattern.bytes.len()).max().unwrap_or(0);
        let powers = successors(Some(1), |power| Some(mul_mod(*power, base))).take(longest + 1).collect();
        Self { base, powers, beginnings, patterns, shorter, waypoints }
    }

    /// Iterates over the positions at which patterns begin, in order.
    pub(super) fn find<'a>(&'a self, text: &'a [u8]) -> impl Iterator<Item = Occurrence> {
        // The hashes of the text from some earlier position up to `start`, `start + 1` and so on.
        let mut hashes = VecDeque::new();
        let mut start = 0;
        self.beginnings.find_overlapping_iter(text).filter_map(move |beginning| {
            hashes.drain(..hashes.len().min(beginning.start() - start));
            start = beginning.start();
            Some(Occurrence { start, longest: self.longest_prefix(&text[start..], &mut hashes)? })
        })
    }

    fn longest_prefix(&self, text: &[u8], hashes: &mut VecDeque<u64>) -> Option<usize> {
        let reach = text.len().min(self.powers.len() - 1);
        while hashes.len() <= reach {
            count_step();
            hashes.push_back(hashes.back().map_or(0, |hash| extend_hash(*hash, text[hashes.len() - 1], self.base)));
        }
        let mut length = 0;
        let mut longest = None;
        for step in (0..=reach.ilog2()).rev().map(|bit| 1 << bit) {
            count_step();
            let Some(end) = hashes.get(length + step) else { continue };
            let hash = (end + MODULUS - mul_mod(hashes[0], self.powers[length + step])) % MODULUS;
            if let Some(pattern) = self.waypoints.get(&hash) {
                length += step;
                longest = *pattern;
            }
        }
        longest
    }
}

/// Returns the hash of a string with one more byte. Each byte is increased by 1, so that leading zeros change the hash.
fn extend_hash(hash: u64, byte: u8, base: u64) -> u64 {
    (mul_mod(hash, base) + u64::from(byte) + 1) % MODULUS
}

#[expect(clippy::cast_possible_truncation, reason = "the product is split into its low and its high bits")]
fn mul_mod(a: u64, b: u64) -> u64 {
    let wide = u128::from(a) * u128::from(b % MODULUS);
    ((wide as u64 & MODULUS) + (wide >> 61) as u64) % MODULUS
}

/// Lets tests count the work of a search.
pub(super) fn count_step() {
    #[cfg(test)]
    super::tests::STEPS.set(super::tests::STEPS.get() + 1);
}

/// Spreads keys that are random already over all 64 bits.
#[derive(Default)]
struct SpreadingHasher(u64);

impl Hasher for SpreadingHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, key: u64) {
        self.0 = (self.0 ^ key).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
