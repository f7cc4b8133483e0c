//! Finds the values of secrets in text that agents report, and replaces each with a reference to its secret.
//!
//! Each form of a value is sought twice: as it is, and in the [`skeleton`] of the text, from which quoting, escaping and
//! indentation have been removed. Time and memory are linear in the text, whatever the values are.

mod dictionary;
mod skeleton;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use ampora_ids::ValueId;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use self::dictionary::{Dictionary, Occurrence, PATTERN_BYTES_MIN, Pattern, count_step, waypoints};

/// The beginning of the reference that takes the place of a value.
pub const REFERENCE_START: &str = "${ampora:secret.";

/// The length of the shortest item of a list that is sought on its own. It equals that of the shortest value.
const ITEM_BYTES_MIN: usize = 8;
/// The maximum number of items of one value that are sought on their own.
const ITEMS_MAX: usize = 16;
/// The number of matches that one search replaces individually. Each further match extends to the end of its text. This
/// bounds the output, because a reference can be ten times as long as the value.
const PLACES_MAX: usize = 16_384;

/// Removes the values of secrets from texts.
pub struct Scrubber {
    /// The base of all hashes.
    base: u64,
    exact: Dictionary,
    skeletons: Dictionary,
}

/// Caches the results of one scrubber across all texts of one report, so that many short texts do not repeat work.
#[derive(Default)]
pub struct Search {
    /// The results of `is_sought`, keyed by `value_bytes_min` and the value.
    verdicts: BTreeMap<(usize, ValueId), bool>,
    /// The results of `longest_sought`.
    sought: BTreeMap<SoughtKey, Option<usize>>,
    /// The number of matches so far.
    places: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SoughtKey {
    value_bytes_min: usize,
    form: Form,
    /// The index of the pattern.
    pattern: usize,
}

/// The form of a text that is searched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Form {
    Exact,
    Skeleton,
}

impl Scrubber {
    /// Creates a scrubber without values. Whoever stores secrets or reports texts must not know `random`.
    pub(crate) fn empty(random: u64) -> Self {
        let dictionary = || Dictionary::new(Vec::new(), random);
        Self { base: random, exact: dictionary(), skeletons: dictionary() }
    }

    /// Returns a scrubber for `values`, which are `(id, name of the secret, value)`. It reuses this scrubber's patterns
    /// for the values that both have.
    pub(crate) fn with_values<'a>(&self, values: impl Iterator<Item = (ValueId, &'a str, &'a str)>) -> Self {
        let mut added: BTreeMap<_, _> = values.map(|(id, name, value)| (id, (name, value))).collect();
        let [mut exact, mut skeletons] = [&self.exact, &self.skeletons].map(|dictionary| {
            Vec::from_iter(dictionary.patterns.iter().filter(|pattern| added.contains_key(&pattern.value)).cloned())
        });
        for pattern in exact.iter().chain(&skeletons) {
            added.remove(&pattern.value);
        }
        for (id, (name, value)) in added {
            let reference: Arc<str> = format!("{REFERENCE_START}{name}}}").into();
            let pattern = |bytes: Vec<u8>, value_bytes| {
                let waypoints = waypoints(&bytes, self.base);
                let reference = Arc::clone(&reference);
                (bytes.len() >= PATTERN_BYTES_MIN)
                    .then(|| Arc::new(Pattern { bytes, value: id, value_bytes, reference, waypoints }))
            };
            let written = BTreeSet::from([value.to_owned(), value.replace('$', "$$")]);
            exact.extend(written.into_iter().filter_map(|text| pattern(text.into_bytes(), value.len())));
            let reduced: BTreeSet<_> =
                encodings(value).iter().map(|encoded| skeleton::of(encoded.as_bytes())).collect();
            skeletons.extend(reduced.into_iter().filter_map(|bytes| pattern(bytes, value.len())));
            skeletons.extend(items(value).filter_map(|item| pattern(skeleton::of(item.as_bytes()), 0)));
        }
        let [exact, skeletons] = [exact, skeletons].map(|patterns| Dictionary::new(patterns, self.base));
        Self { base: self.base, exact, skeletons }
    }

    /// Replaces in `text` the values that have at least `value_bytes_min` bytes and that `is_sought` accepts. Returns
    /// `None` if there are none. Within one `search`, `is_sought` is called once per value found and `value_bytes_min`.
    pub fn scrub(
        &self,
        search: &mut Search,
        text: &[u8],
        value_bytes_min: usize,
        is_sought: impl Fn(ValueId) -> bool,
    ) -> Option<Vec<u8>> {
        if self.exact.patterns.is_empty() {
            return None;
        }
        let mut found = self.places(search, Form::Skeleton, &skeleton::of(text), value_bytes_min, &is_sought);
        skeleton::locate(text, found.iter_mut().map(|(range, _)| range));
        found.extend(self.places(search, Form::Exact, text, value_bytes_min, &is_sought));
        if found.is_empty() {
            return None;
        }
        found.sort_by_key(|(range, _)| (range.start, usize::MAX - range.end));
        let mut scrubbed = Vec::with_capacity(text.len());
        let mut copied_to = 0;
        for (range, Pattern { reference, .. }) in found {
            if range.start >= copied_to {
                scrubbed.extend([&text[copied_to..range.start], reference.as_bytes()].concat());
            }
            copied_to = copied_to.max(range.end);
        }
        scrubbed.extend(&text[copied_to..]);
        Some(scrubbed)
    }

    /// Returns the ranges of the sought patterns in order. Overlapping ranges are merged, and keep the first pattern.
    fn places(
        &self,
        search: &mut Search,
        form: Form,
        text: &[u8],
        value_bytes_min: usize,
        is_sought: &impl Fn(ValueId) -> bool,
    ) -> Vec<(Range<usize>, &Pattern)> {
        let dictionary = if form == Form::Exact { &self.exact } else { &self.skeletons };
        let mut places = Vec::<(Range<usize>, _)>::new();
        for Occurrence { start, longest } in dictionary.find(text) {
            let Some(index) = search.longest_sought(dictionary, form, longest, value_bytes_min, is_sought) else {
                continue;
            };
            let pattern = &*dictionary.patterns[index];
            let end = text.len().min(start + pattern.bytes.len());
            if let Some((last, _)) = places.last_mut().filter(|(last, _)| start < last.end) {
                last.end = last.end.max(end);
            } else {
                search.places += 1;
                places.push((start..if search.places > PLACES_MAX { text.len() } else { end }, pattern));
            }
        }
        places
    }
}

impl Search {
    /// Returns the longest sought pattern that is a prefix of the pattern `longest`, or that pattern itself. The
    /// results are cached, so a search visits each pattern once.
    fn longest_sought(
        &mut self,
        dictionary: &Dictionary,
        form: Form,
        longest: usize,
        value_bytes_min: usize,
        is_sought: impl Fn(ValueId) -> bool,
    ) -> Option<usize> {
        let mut next = Some(longest);
        let mut passed = Vec::new();
        while let Some(index) = next {
            count_step();
            let key = SoughtKey { value_bytes_min, form, pattern: index };
            if let Some(known) = self.sought.get(&key) {
                next = *known;
                break;
            }
            passed.push(key);
            let Pattern { value, value_bytes, .. } = *dictionary.patterns[index];
            if value_bytes >= value_bytes_min
                && *self.verdicts.entry((value_bytes_min, value)).or_insert_with(|| is_sought(value))
            {
                break;
            }
            next = dictionary.shorter[index];
        }
        self.sought.extend(passed.into_iter().map(|key| (key, next)));
        next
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
        // Keep only the characters that do not depend on the bytes before and after the value.
        let stable = (shift * 8).div_ceil(6)..shifted.len() * 8 / 6;
        let encoded = [STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|engine| engine.encode(&shifted));
        forms.extend(encoded.iter().filter_map(|text| text.get(stable.clone())).map(str::to_owned));
    }
    forms
}
