//! Reduces Rust source to code: comments and literals are removed, and line numbers stay the same.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// A line comment, a raw string, a string or a character.
static NOT_CODE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r###"//.*|(?s)r##".*?"##|r#".*?"#|(?-u:\b)b?r"[^"]*"|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)'"###).unwrap()
});

/// Removes comments, string literals and character literals.
pub(crate) fn code_of(source: &str) -> String {
    NOT_CODE.replace_all(source, |found: &Captures<'_>| "\n".repeat(found[0].matches('\n').count())).into_owned()
}

/// Returns the 1-based numbers of the lines in which `word` is not a part of a longer name.
pub(crate) fn lines_with(text: &str, word: &str) -> Vec<usize> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let is_whole = |at: &usize| {
        let continues_before = word.starts_with(is_name) && text[..*at].ends_with(is_name);
        let continues_after = word.ends_with(is_name) && text[at + word.len()..].starts_with(is_name);
        !continues_before && !continues_after
    };
    let starts = text.match_indices(word).map(|(at, _)| at);
    starts.filter(is_whole).map(|at| text[..at].matches('\n').count() + 1).collect()
}

#[test]
fn comments_and_literals_are_removed_and_lines_are_kept() {
    let source = "a // sled::x\nb \"sled::\\\" \n x\" c r#\"sled::\"x\"# d r\"\\\" e '\"' f 'a g\n";
    let code = code_of(source);
    assert_eq!(code.lines().count(), source.lines().count());
    assert_eq!(code.split_whitespace().collect::<String>(), "abcdef'ag");
}

#[test]
fn words_are_found_as_whole_names() {
    assert_eq!(lines_with("use sled::Db;\nlet x = unsled::y;\nsled_like::z();\nb(sled::open())\n", "sled::"), [1, 4]);
    assert_eq!(lines_with("unsafe {}\nunsafe_code\n", "unsafe"), [1]);
}
