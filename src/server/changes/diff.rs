//! Compares two sets of files, file by file.
//!
//! Secrets are redacted, and changed secrets are marked. To withstand hostile input, all files of a
//! comparison share one size limit and one deadline. After the deadline, diffs are still correct but
//! no longer minimal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ampora_api_types::configurations::{DiffOmission, FileChange, FileDiff};
use ampora_base::clock::SystemClock;
use ampora_proto::config::{File, Files};
use similar::TextDiff;

/// The text appended to `[REDACTED]` if the secret does not occur in the old version.
const NEW_SECRET_SUFFIX: &str = " (new)";

/// The number of unchanged lines that are shown around a change.
const CONTEXT_LINES: usize = 3;

/// The limits of one comparison.
#[derive(Clone, Copy, Debug)]
pub struct DiffLimits {
    /// The time to search for minimal diffs.
    pub time: Duration,
    /// The total size of the diffs. Files beyond it are listed without a diff.
    pub bytes: usize,
}

/// One of the two versions that are compared.
#[derive(Debug)]
pub struct DiffSide {
    /// The name of the version in the diff headers.
    pub label: String,
    pub files: Files,
}

/// A value for the old version, and one for the new version.
#[derive(Clone, Copy, Default)]
struct OldAndNew<T> {
    old: T,
    new: T,
}

impl<T> OldAndNew<T> {
    /// Converts the old value, then the new one.
    fn map<U>(self, mut convert: impl FnMut(T) -> U) -> OldAndNew<U> {
        OldAndNew { old: convert(self.old), new: convert(self.new) }
    }
}

/// Compares all files of the old and the new version, in name order. Secrets are shown only if `is_raw` is set.
pub fn compare(old: &DiffSide, new: &DiffSide, is_raw: bool, limits: DiffLimits) -> Vec<FileDiff> {
    let mut sides_by_name: BTreeMap<&str, OldAndNew<Option<&File>>> = BTreeMap::new();
    for file in old.files.iter() {
        sides_by_name.entry(&file.name).or_default().old = Some(file);
    }
    for file in new.files.iter() {
        sides_by_name.entry(&file.name).or_default().new = Some(file);
    }
    let labels = OldAndNew { old: &old.label, new: &new.label };
    let started = SystemClock.micros();
    let mut bytes_left = limits.bytes;
    let files = sides_by_name.into_iter().map(|(name, sides)| {
        let timeout = limits.time.saturating_sub(SystemClock.elapsed(started));
        let paths = labels.map(|label| match name {
            "" => label.clone(),
            name => format!("{label}/{name}"),
        });
        compare_file(name, sides, &paths, timeout, is_raw, &mut bytes_left)
    });
    files.collect()
}

/// Compares the old and new side of one file, and subtracts the size of the diff from `bytes_left`.
fn compare_file(
    name: &str,
    sides: OldAndNew<Option<&File>>,
    paths: &OldAndNew<String>,
    timeout: Duration,
    is_raw: bool,
    bytes_left: &mut usize,
) -> FileDiff {
    let change = match (sides.old, sides.new) {
        (None, _) => FileChange::Added,
        (_, None) => FileChange::Removed,
        (Some(old), Some(new)) if old == new => FileChange::Same,
        (Some(_), Some(_)) => FileChange::Changed,
    };
    let texts = sides.map(|side| side.map_or(Ok(""), |file| std::str::from_utf8(&file.body)));
    let mut only_secrets = false;
    let (diff, omitted) = match (texts.old, texts.new) {
        _ if change == FileChange::Same => (Some(String::new()), None),
        (Ok(old), Ok(new)) => {
            let text = if is_raw {
                unified_diff(old, new, paths, timeout)
            } else {
                let output = redacted_diff(old, new, paths, timeout);
                only_secrets = change == FileChange::Changed && output.only_secrets;
                output.text
            };
            if text.len() <= *bytes_left {
                *bytes_left -= text.len();
                (Some(text), None)
            } else {
                (None, Some(DiffOmission::TooLarge))
            }
        }
        (Err(_), _) | (_, Err(_)) => (None, Some(DiffOmission::NotText)),
    };
    let OldAndNew { old: from_content_type, new: to_content_type } =
        sides.map(|side| side.map(|file| file.content_type.clone()));
    FileDiff { change, diff, from_content_type, name: name.to_owned(), omitted, only_secrets, to_content_type }
}

/// A diff without secrets.
struct RedactedDiff {
    text: String,
    /// Whether the texts differ, but only in their secrets.
    only_secrets: bool,
}

/// Compares two texts without revealing their secrets.
///
/// Each secret is first replaced with a numbered marker, so that a changed secret still appears as a changed line. In
/// the resulting diff, the markers are replaced with `[REDACTED]`.
fn redacted_diff(old: &str, new: &str, paths: &OldAndNew<String>, timeout: Duration) -> RedactedDiff {
    let mut markers = ampora_redact::SecretMarkers::default();
    let old_marked = ampora_redact::with_markers(old, &mut markers);
    let new_marked = ampora_redact::with_markers(new, &mut markers);
    let old_redacted = ampora_redact::replace_markers(&old_marked, |_| "");
    let new_redacted = ampora_redact::replace_markers(&new_marked, |_| "");
    let old_secret_numbers: BTreeSet<&str> = ampora_redact::marker_numbers(&old_marked).collect();
    let diff = unified_diff(&old_marked, &new_marked, paths, timeout);
    let lines = diff.split_inclusive('\n').map(|line| {
        let is_added = line.starts_with('+');
        ampora_redact::replace_markers(line, |number| {
            if is_added && !old_secret_numbers.contains(number) { NEW_SECRET_SUFFIX } else { "" }
        })
    });
    RedactedDiff { text: lines.collect(), only_secrets: old_redacted == new_redacted && old_marked != new_marked }
}

fn unified_diff(old: &str, new: &str, paths: &OldAndNew<String>, timeout: Duration) -> String {
    let diff = TextDiff::configure().timeout(timeout).diff_lines(old, new);
    diff.unified_diff().context_radius(CONTEXT_LINES).header(&paths.old, &paths.new).to_string()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::{Value, json};

    use super::*;

    const LIMITS: DiffLimits = DiffLimits { time: Duration::from_millis(500), bytes: 2 * 1024 * 1024 };

    fn side(label: &str, contents: &[(&str, &[u8])]) -> DiffSide {
        let file = |(name, body): &(&str, &[u8])| File {
            name: (*name).to_owned(),
            content_type: "text/yaml".to_owned(),
            body: Bytes::copy_from_slice(body),
        };
        DiffSide { label: label.to_owned(), files: Files::new(contents.iter().map(file).collect()).unwrap() }
    }

    fn diff_files(old: &[(&str, &[u8])], new: &[(&str, &[u8])]) -> Vec<Value> {
        let diffs = compare(&side("edge@1", old), &side("edge@2", new), false, LIMITS);
        diffs.iter().map(|file| json!(file)).collect()
    }

    #[test]
    fn all_files_of_either_version_are_listed() {
        let old: &[(&str, &[u8])] = &[("", b"a: 1\nb: 2\n"), ("gone", b"x\n"), ("same", b"s"), ("z", b"\xff")];
        let new: &[(&str, &[u8])] = &[("", b"a: 1\nb: 3\n"), ("new", b"y"), ("same", b"s"), ("z", b"z")];
        let diffs = diff_files(old, new);
        let file_named = |name: &str| diffs.iter().find(|file| file["name"] == name).unwrap();
        assert_eq!(diffs.len(), 5);
        assert_eq!(file_named("")["change"], "changed");
        assert_eq!(file_named("")["diff"], "--- edge@1\n+++ edge@2\n@@ -1,2 +1,2 @@\n a: 1\n-b: 2\n+b: 3\n");
        assert_eq!(file_named("gone")["change"], "removed");
        assert_eq!(
            file_named("new")["diff"],
            "--- edge@1/new\n+++ edge@2/new\n@@ -0,0 +1 @@\n+y\n\\ No newline at end of file\n"
        );
        assert_eq!((&file_named("same")["change"], &file_named("same")["diff"]), (&json!("same"), &json!("")));
        assert_eq!(file_named("z")["omitted"], "not_text");
        assert_eq!(file_named("z")["diff"], Value::Null);
    }

    #[test]
    fn secrets_are_hidden_and_their_change_is_marked() {
        let diffs = diff_files(
            &[("", b"a: 1\npassword: old\ntoken: same\n")],
            &[("", b"a: 1\npassword: fresh\ntoken: same\n")],
        );
        assert_eq!(
            diffs[0]["diff"],
            "--- edge@1\n+++ edge@2\n@@ -1,3 +1,3 @@\n a: 1\n-password: \"[REDACTED]\"\n\
             +password: \"[REDACTED] (new)\"\n token: \"[REDACTED]\"\n"
        );
        assert_eq!(diffs[0]["only_secrets"], true);
        let diffs = diff_files(&[("", b"a: 1\npassword: x\n")], &[("", b"a: 2\npassword: x\n")]);
        assert_eq!(diffs[0]["only_secrets"], false);
    }

    #[test]
    fn hostile_files_are_compared_in_bounded_time() {
        // Many pseudo-random lines with only four distinct values make a minimal diff very slow to find.
        let lines = |seed: u64| -> Vec<u8> {
            let mut state = seed;
            let next = move || {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695);
                [b'a' + u8::try_from((state >> 33) % 4).unwrap(), b'\n']
            };
            std::iter::repeat_with(next).take(500_000).flatten().collect()
        };
        let started = SystemClock.micros();
        let (old, new) = (lines(1), lines(2));
        let diffs = compare(&side("a", &[("", &old)]), &side("b", &[("", &new)]), true, LIMITS);
        let elapsed = SystemClock.elapsed(started);
        assert_eq!(diffs[0].change, FileChange::Changed);
        assert!(elapsed < Duration::from_secs(30), "{elapsed:?}");
    }

    #[test]
    fn diffs_beyond_the_size_limit_are_omitted() {
        // Each diff has about 1 MB, so only the first two fit into the limit.
        let lines = vec![b'\n'; 500_000];
        let diffs = diff_files(&[("a", &lines), ("b", &lines)], &[("c", &lines), ("d", &lines)]);
        let omitted: Vec<&Value> = diffs.iter().map(|file| &file["omitted"]).collect();
        let too_large = json!("too_large");
        assert_eq!(omitted, [&Value::Null, &Value::Null, &too_large, &too_large]);
    }
}
