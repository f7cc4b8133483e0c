//! Finds the values of secrets in text that agents report, and puts their references in their place.
//!
//! Each form of a value is sought twice: as it is, and in the [`skeleton`] of the text, from which quoting, escaping and
//! indentation have been removed. The cost is linear in the text, however many secrets there are.

mod skeleton;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use aho_corasick::AhoCorasick;
use ampora_ids::ValueId;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The length of the piece of a form that the automaton finds. The rest is compared afterwards.
const ANCHOR_BYTES: usize = 16;
/// The length of the shortest skeleton that is sought. A shorter one would match ordinary words.
const SKELETON_BYTES_MIN: usize = 6;
/// The length of the shortest item of a list that is sought on its own. It equals that of the shortest value.
const ITEM_BYTES_MIN: usize = 8;
/// The maximum number of items of one value that are sought on their own.
const ITEMS_MAX: usize = 16;

/// Removes the values of secrets from texts.
pub struct Scrubber {
    exact: Patterns,
    skeletons: Patterns,
}

/// Byte strings that are sought together.
struct Patterns {
    /// Finds the middle of each pattern, because many values begin and end alike.
    anchors: AhoCorasick,
    patterns: Vec<Pattern>,
}

/// One form of a value.
struct Pattern {
    bytes: Vec<u8>,
    value: ValueId,
    /// The length of the value itself; 0 for an item, which may well equal a label.
    value_bytes: usize,
    /// The text that replaces it.
    reference: Arc<str>,
}

impl Scrubber {
    /// Prepares the search for values, each given after its id and the name of its secret.
    pub(crate) fn new<'a>(values: impl Iterator<Item = (ValueId, &'a str, &'a str)>) -> Self {
        let (mut exact, mut skeletons) = (Vec::new(), Vec::new());
        for (id, name, value) in values {
            let reference: Arc<str> = format!("${{ampora:secret.{name}}}").into();
            let pattern =
                |bytes| Pattern { bytes, value: id, value_bytes: value.len(), reference: Arc::clone(&reference) };
            let written = BTreeSet::from([value.to_owned(), value.replace('$', "$$")]);
            exact.extend(written.into_iter().filter(|it| !it.is_empty()).map(|it| pattern(it.into_bytes())));
            let reduced: BTreeSet<_> = encodings(value).iter().map(|it| skeleton::of(it.as_bytes())).collect();
            skeletons.extend(reduced.into_iter().filter(|it| it.len() >= SKELETON_BYTES_MIN).map(pattern));
            let items = items(value).map(|it| skeleton::of(it.as_bytes())).filter(|it| it.len() >= SKELETON_BYTES_MIN);
            skeletons.extend(items.map(|bytes| Pattern { value_bytes: 0, ..pattern(bytes) }));
        }
        Self { exact: Patterns::new(exact), skeletons: Patterns::new(skeletons) }
    }

    /// Returns `text` without the values that have at least `value_bytes_min` bytes and are sought, or `None` if it
    /// has none of them. `is_sought` is called once for each value that the text has.
    pub fn scrub(&self, text: &[u8], value_bytes_min: usize, is_sought: impl Fn(ValueId) -> bool) -> Option<Vec<u8>> {
        if self.exact.patterns.is_empty() {
            return None;
        }
        let mut found = self.skeletons.find(&skeleton::of(text), value_bytes_min);
        skeleton::locate(text, found.iter_mut().map(|(range, _)| range));
        found.extend(self.exact.find(text, value_bytes_min));
        let mut verdicts = BTreeMap::new();
        found.retain(|(_, pattern)| *verdicts.entry(pattern.value).or_insert_with(|| is_sought(pattern.value)));
        if found.is_empty() {
            return None;
        }
        found.sort_by_key(|(range, _)| (range.start, usize::MAX - range.end));
        let (mut scrubbed, mut copied_to) = (Vec::with_capacity(text.len()), 0);
        for (range, Pattern { reference, .. }) in found {
            if range.start >= copied_to {
                scrubbed.extend([&text[copied_to..range.start], reference.as_bytes()].concat());
            }
            copied_to = copied_to.max(range.end);
        }
        scrubbed.extend(&text[copied_to..]);
        Some(scrubbed)
    }
}

/// Returns the longer items of a value with commas. The collector splits such a value where it expects a list.
fn items(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').filter(|item| (ITEM_BYTES_MIN..value.len()).contains(&item.len())).take(ITEMS_MAX)
}

/// Returns a value as it is, as part of a host name or a URL, as a list of its [`items`] in YAML and Go, and as it appears
/// within longer texts in Base64.
fn encodings(value: &str) -> Vec<String> {
    let in_url = utf8_percent_encode(value, NON_ALPHANUMERIC).to_string();
    let mut forms = vec![value.to_owned(), value.to_ascii_lowercase(), in_url];
    forms.extend(["\n- ", " "].map(|separator| value.replace(',', separator)));
    for shift in 0..3_usize {
        let shifted = [&[0; 2][..shift], value.as_bytes()].concat();
        // The other characters also depend on the bytes before and after the value.
        let own = (shift * 8).div_ceil(6)..shifted.len() * 8 / 6;
        let encoded = [STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|engine| engine.encode(&shifted));
        forms.extend(encoded.iter().filter_map(|text| text.get(own.clone())).map(str::to_owned));
    }
    forms
}

impl Pattern {
    fn anchor(&self) -> Range<usize> {
        let start = self.bytes.len().saturating_sub(ANCHOR_BYTES) / 2;
        start..self.bytes.len().min(start + ANCHOR_BYTES)
    }
}

impl Patterns {
    fn new(patterns: Vec<Pattern>) -> Self {
        let anchors = AhoCorasick::new(patterns.iter().map(|pattern| &pattern.bytes[pattern.anchor()]));
        Self { anchors: anchors.expect("the fleet's limits keep the automaton small"), patterns }
    }

    /// Returns the places of the patterns in a text. They may overlap.
    fn find(&self, text: &[u8], value_bytes_min: usize) -> Vec<(Range<usize>, &Pattern)> {
        let found = self.anchors.find_overlapping_iter(text).filter_map(|anchor| {
            let pattern = &self.patterns[anchor.pattern().as_usize()];
            let start = anchor.start().checked_sub(pattern.anchor().start)?;
            let is_match = pattern.value_bytes >= value_bytes_min && text[start..].starts_with(&pattern.bytes);
            is_match.then(|| (start..start + pattern.bytes.len(), pattern))
        });
        found.collect()
    }
}
