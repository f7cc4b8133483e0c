//! Writes scalars so that go-yaml, the collector's parser, reads exactly the given text.

use std::sync::LazyLock;

use regex::Regex;

/// The plain scalars that go-yaml may read as null, a boolean, a number, a time or the merge key.
static TYPED: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^ (?: | ~ | << | (?i: null | true | false | [-+]? \. (?: inf | nan ) )
        | [-+]? _* 0 _* [xXoObB] [-+0-9a-fA-F_]+
        | [-+]? [0-9_]* \.? [0-9_]* [0-9] [._]* (?: [eE] [-+_]* [0-9_]+ )?
        | [0-9]{4} - [0-9]{1,2} - [0-9]{1,2} (?: [Tt\ ] .* )? ) $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// Returns whether a text may be something other than a string if it has no quotes.
pub(crate) fn is_typed(text: &str) -> bool {
    TYPED.is_match(text)
}

/// Returns whether a character can be written literally. The others need an escape within double quotes.
pub(crate) fn is_printable(character: char) -> bool {
    !character.is_control()
        && !matches!(
            character,
            '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fdd0}'..='\u{fdef}' | '\u{fffe}' | '\u{ffff}'
        )
}

/// Returns whether a text can be written without quotes and still be parsed as one scalar. `is_in_flow` is set within
/// brackets.
pub(crate) fn fits_plain(text: &str, is_in_flow: bool) -> bool {
    let start = text.strip_prefix('-').unwrap_or(text);
    start.starts_with(|first| !" -?:,[]{}#&*!|>'\"%@`".contains(first))
        && !text.starts_with("...")
        && !text.ends_with([' ', ':'])
        && ![": ", " #"].iter().any(|mark| text.contains(mark))
        && text.chars().all(|character| is_printable(character) && !(is_in_flow && ",?[]{}".contains(character)))
}

/// Appends a character to a scalar in double quotes. The escapes are valid in JSON too.
pub(crate) fn push_escaped(out: &mut String, character: char) {
    match character {
        '"' | '\\' => out.extend(['\\', character]),
        '\n' => out.push_str("\\n"),
        _ if is_printable(character) => out.push(character),
        _ => out.push_str(&format!("\\u{:04x}", u32::from(character))),
    }
}

/// Returns a text in quotes, on one line. Single quotes are chosen if they make escapes unnecessary.
pub(crate) fn quoted(text: &str) -> String {
    if text.contains(['"', '\\']) && text.chars().all(|character| character != '\'' && is_printable(character)) {
        return format!("'{text}'");
    }
    let mut out = String::from('"');
    text.chars().for_each(|character| push_escaped(&mut out, character));
    out + "\""
}
