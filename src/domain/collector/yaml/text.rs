//! Prepares a file for parsing: decodes it, checks its YAML version and nesting depth, and
//! translates characters that this crate's parser and go-yaml (the collector's parser) treat differently.

use std::borrow::Cow;

use serde_saphyr::granit_parser::{Event, Parser};

use super::SyntaxError;
use crate::references;

/// Maximum nesting depth. The YAML deserializer has the same limit.
const DEPTH_MAX: usize = 128;
/// Maximum number of opening brackets after a syntax error. [`check_depth`] cannot measure the depth past an error,
/// so it counts the remaining brackets instead.
const BRACKETS_MAX: usize = 1024;
/// Characters that [`substitute_for_parser`] may hide from a parser, each with its substitute. The substitutes are
/// Unicode noncharacters, which are reserved for such internal use.
const SUBSTITUTES: [(char, char); 6] = [
    ('{', '\u{fdd4}'),
    ('}', '\u{fdd5}'),
    (':', '\u{fdd0}'),
    ('\\', '\u{fdd1}'),
    ('/', '\u{fdd2}'),
    ('\u{feff}', '\u{fdd3}'),
];

/// Decodes UTF-8, or UTF-16 with a byte order mark, which some editors write.
pub fn decode(file: &[u8]) -> Result<Cow<'_, str>, SyntaxError> {
    let decode_utf16 = |bytes: &[u8], to_unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks::<2>();
        if !rest.is_empty() {
            return None;
        }
        let units: Vec<u16> = pairs.iter().copied().map(to_unit).collect();
        String::from_utf16(&units).ok().map(Cow::Owned)
    };
    let text = match file {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => std::str::from_utf8(rest).ok().map(Cow::Borrowed),
        _ => std::str::from_utf8(file).ok().map(Cow::Borrowed),
    };
    text.ok_or_else(|| {
        let valid = file.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let last_line = valid.rsplit('\n').next().unwrap_or_default();
        SyntaxError {
            line: valid.matches('\n').count() + 1,
            column: last_line.chars().count() + 1,
            message: "the bytes are not UTF-8".to_owned(),
        }
    })
}

/// Rejects a `%YAML` directive for any version but 1.1, as go-yaml does.
pub(super) fn check_version(text: &str) -> Result<(), SyntaxError> {
    for (index, line) in text.lines().enumerate() {
        if let Some(version) = line.strip_prefix("%YAML") {
            let version = version.split('#').next().unwrap_or_default().trim();
            if version != "1.1" {
                return Err(SyntaxError {
                    line: index + 1,
                    column: 1,
                    message: "collectors read YAML 1.1 only: remove this line".to_owned(),
                });
            }
        } else if !line.trim().is_empty() && !line.starts_with(['%', '#']) {
            break;
        }
    }
    Ok(())
}

/// Rejects deep nesting up front, because the parse time is proportional to both the length and the depth.
pub(super) fn check_depth(text: &str) -> Result<(), SyntaxError> {
    if depth_bound(text) <= DEPTH_MAX {
        return Ok(());
    }
    let mut depth = 0_usize;
    for event in Parser::new_from_str(text) {
        let (line, column, message) = match event {
            Ok((Event::MappingStart(..) | Event::SequenceStart(..), span)) => {
                depth += 1;
                if depth <= DEPTH_MAX {
                    continue;
                }
                let message = format!("more than {DEPTH_MAX} lists and maps are nested");
                (span.start.line(), span.start.col(), message)
            }
            Ok((Event::MappingEnd | Event::SequenceEnd, _)) => {
                depth = depth.saturating_sub(1);
                continue;
            }
            Ok(_) => continue,
            // This parser implements a different YAML version than go-yaml, so collectors may still accept the file.
            // Report the error only if the rest of the file could be deeply nested.
            Err(error) => {
                let rest = text.get(error.marker().byte_offset().unwrap_or(0)..);
                let rest = rest.unwrap_or(text).bytes();
                let brackets = rest.filter(|byte| matches!(byte, b'[' | b'{'));
                if brackets.take(BRACKETS_MAX + 1).count() <= BRACKETS_MAX {
                    return Ok(());
                }
                (error.marker().line(), error.marker().col(), error.info())
            }
        };
        return Err(SyntaxError { line, column: column + 1, message });
    }
    Ok(())
}

/// Returns an upper bound for the nesting depth, without parsing. A bracket opens at most a list and a map in it, and so
/// does each column at which a block can begin.
fn depth_bound(text: &str) -> usize {
    let brackets = memchr::memchr2_iter(b'[', b'{', text.as_bytes()).count();
    let indent_of = |line: &[u8]| line.iter().take_while(|byte| b" \t-?:".contains(byte)).count();
    let indent = text.as_bytes().split(|byte| matches!(byte, b'\n' | b'\r')).map(indent_of).max().unwrap_or(0);
    2 * (brackets + indent + 1)
}

/// Replaces characters so that a parser treats them as go-yaml does. [`restore_substituted`] puts them back.
///
/// - In a plain scalar inside brackets, go-yaml reads `:` before a comma or bracket as text.
/// - Within double quotes, go-yaml knows the escape `\'`, and does not know `\/`.
/// - go-yaml reads a byte order mark after the start as text.
/// - Ampora replaces `${ampora:NAME}` before go-yaml parses the file, so that reference needs no quotes inside
///   brackets.
///
/// In all other contexts, both the originals and their substitutes are ordinary text.
pub(crate) fn substitute_for_parser(text: &str) -> String {
    let may_be_hidden = |at: usize| match text.as_bytes()[at..] {
        [b':', next, ..] => b",?[]{}".contains(&next),
        _ => true,
    };
    if text.is_ascii() && !memchr::memchr3_iter(b':', b'\\', b'$', text.as_bytes()).any(may_be_hidden) {
        return text.to_owned();
    }
    let mut substituted = String::with_capacity(text.len());
    let mut previous = ' ';
    let mut is_escaped = false;
    let mut characters = text.char_indices().peekable();
    let mut references =
        references::scan(text).filter(|reference| reference.is_valid()).map(|reference| reference.range).peekable();
    while let Some((offset, character)) = characters.next() {
        let next = characters.peek().map(|(_, next)| *next);
        references.next_if(|range| range.end <= offset);
        let is_hidden = match character {
            '{' | '}' => references.peek().is_some_and(|range| range.contains(&offset)),
            ':' => is_plain_scalar_character(previous) && next.is_some_and(|next| ",?[]{}".contains(next)),
            '\\' => !is_escaped && next == Some('\''),
            '/' => is_escaped,
            _ => character == '\u{feff}',
        };
        let substitute = SUBSTITUTES.iter().find(|(original, _)| is_hidden && *original == character);
        substituted.push(substitute.map_or(character, |(_, substitute)| *substitute));
        previous = character;
        is_escaped = character == '\\' && !is_escaped;
    }
    substituted
}

/// Undoes [`substitute_for_parser`] in the value of a scalar. `has_escapes` is set for a scalar in double quotes.
pub(crate) fn restore_substituted(scalar: &str, has_escapes: bool) -> String {
    if scalar.is_ascii() {
        return scalar.to_owned();
    }
    let restore = |character| match SUBSTITUTES.iter().find(|(_, substitute)| *substitute == character) {
        Some(('\\', _)) if has_escapes => None,
        Some((original, _)) => Some(*original),
        None => Some(character),
    };
    scalar.chars().filter_map(restore).collect()
}

/// Makes the parser reject `?` in a plain scalar inside brackets, as go-yaml does, by replacing it with `[`. In all
/// other contexts, both characters are ordinary text.
pub(super) fn forbid_question_marks(text: &str) -> Cow<'_, str> {
    if !text.contains('?') {
        return Cow::Borrowed(text);
    }
    let mut previous = ' ';
    // The last non-blank character of the current line, or a line feed if there is none yet.
    let mut last_non_blank = '\n';
    let replace = |character: char| {
        let continues_scalar = is_plain_scalar_character(last_non_blank) && !"-:?".contains(last_non_blank);
        let is_in_scalar = is_plain_scalar_character(previous) || continues_scalar;
        previous = character;
        if character == '\n' || !character.is_whitespace() {
            last_non_blank = character;
        }
        if character == '?' && is_in_scalar { '[' } else { character }
    };
    text.chars().map(replace).collect()
}

fn is_plain_scalar_character(character: char) -> bool {
    !character.is_whitespace() && !",[]{}\"'".contains(character)
}
