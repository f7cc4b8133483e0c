//! Reduces a text to its *skeleton*: the bytes that survive any quoting. A value then looks the same in YAML, JSON,
//! Go's `%q` and a URL, however deeply these are nested.
//!
//! Numeric escapes are decoded. Whitespace, control characters, quotes, backslashes, `$` and `+` are dropped, because
//! writers add, double or exchange them.

use std::collections::BTreeMap;
use std::ops::Range;

/// Returns the skeleton of a text.
pub(super) fn of(text: &[u8]) -> Vec<u8> {
    let mut skeleton = Vec::with_capacity(text.len());
    visit(text, |byte, _| skeleton.push(byte));
    skeleton
}

/// Converts ranges in the skeleton of `text`, which are not empty, to the ranges in `text` from which they come.
pub(super) fn locate<'a>(text: &[u8], ranges: impl Iterator<Item = &'a mut Range<usize>>) {
    let ranges: Vec<_> = ranges.collect();
    if ranges.is_empty() {
        return;
    }
    let mut sources: BTreeMap<_, _> =
        ranges.iter().flat_map(|range| [(range.start, 0..0), (range.end - 1, 0..0)]).collect();
    let mut wanted = sources.iter_mut().peekable();
    let mut index = 0;
    visit(text, |_, source| {
        if let Some((_, place)) = wanted.next_if(|(wanted, _)| **wanted == index) {
            *place = source;
        }
        index += 1;
    });
    for range in ranges {
        *range = sources[&range.start].start..sources[&(range.end - 1)].end;
    }
}

/// Passes each byte of the skeleton to `keep`, with the range of `text` from which it comes.
fn visit(text: &[u8], mut keep: impl FnMut(u8, Range<usize>)) {
    let mut start = 0;
    while let Some(&first) = text.get(start) {
        let (unit, length) = match first {
            b'\\' => backslash_escape(&text[start..]),
            b'%' => hex(&text[start + 1..], 2).map_or((Unit::Byte(first), 1), |number| (Unit::byte(number), 3)),
            _ => (Unit::Byte(first), 1),
        };
        let mut buffer = [0; 4];
        let bytes = match &unit {
            Unit::Byte(byte) => std::slice::from_ref(byte),
            Unit::Character(character) => character.encode_utf8(&mut buffer).as_bytes(),
        };
        for byte in bytes.iter().filter(|byte| !byte.is_ascii_control() && !b" \"'\\$+".contains(byte)) {
            keep(*byte, start..start + length);
        }
        start += length;
    }
}

/// The meaning of one byte or escape.
enum Unit {
    Byte(u8),
    Character(char),
}

impl Unit {
    /// An escape that leaves nothing in the skeleton.
    const DROPPED: Self = Self::Byte(0);

    fn byte(number: u32) -> Self {
        u8::try_from(number).map_or(Self::DROPPED, Self::Byte)
    }
}

/// Reads backslashes and the escape that they begin. Returns its meaning and the number of bytes read.
fn backslash_escape(text: &[u8]) -> (Unit, usize) {
    let run = text.iter().take_while(|byte| **byte == b'\\').count();
    let digits = match text.get(run) {
        Some(b'x') => 2,
        Some(b'u') => 4,
        Some(b'U') => 8,
        Some(b'n' | b'r' | b't') => return (Unit::DROPPED, run + 1),
        Some(_) | None => return (Unit::DROPPED, run),
    };
    let character = hex(&text[run + 1..], digits).and_then(char::from_u32);
    character.map_or((Unit::DROPPED, run), |character| (Unit::Character(character), run + 1 + digits))
}

/// Reads a number of exactly this many hexadecimal digits.
fn hex(text: &[u8], digits: usize) -> Option<u32> {
    text.get(..digits)?.iter().try_fold(0, |number, digit| Some(number << 4 | char::from(*digit).to_digit(16)?))
}
