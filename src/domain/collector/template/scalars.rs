//! Locates the scalars of a YAML file that hold references, and writes new text in their place.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use super::needs::Need;
use crate::references::{self, RawReference};
use crate::yaml::{self, scalar};

/// A scalar that holds references.
pub(super) struct Scalar {
    /// The bytes in the file, with quotes or the header of a block, but without a tag or an anchor.
    pub(super) range: Range<usize>,
    /// The offset of the first byte after the header of a block; otherwise the start of `range`.
    pub(super) content_start: usize,
    /// The text that a parser reads.
    pub(super) value: String,
    pub(super) style: ScalarStyle,
    /// Whether the scalar is a key, here or through an alias.
    pub(super) is_key: bool,
    /// Whether the scalar stands within brackets.
    pub(super) is_in_flow: bool,
    /// Whether a tag other than `!!str` makes a parser convert the text.
    pub(super) is_converted: bool,
    /// The line and the column of its start.
    pub(super) start: (usize, usize),
    /// The type that its setting needs, if known. It is always `None` under `FileRules::First`.
    pub(super) need: Option<Need>,
    /// The number of spaces before a further line of the scalar.
    indentation: usize,
}

/// A list or map that has not ended yet.
struct Collection {
    is_map: bool,
    is_flow: bool,
    children: usize,
}

/// Returns the scalars that hold references, in order.
///
/// # Errors
/// Returns the line of a syntax error.
pub(super) fn find(text: &str) -> Result<Vec<Scalar>, usize> {
    // `yaml::substitute_for_parser` keeps the number of characters, but not that of bytes.
    let offsets: Vec<_> = text.char_indices().map(|(offset, _)| offset).collect();
    let offset = |index: usize| offsets.get(index).copied().unwrap_or(text.len());
    let substituted = yaml::substitute_for_parser(text);
    let mut found = Vec::<Scalar>::new();
    let mut anchors = BTreeMap::new();
    let mut open = Vec::<Collection>::new();
    let mut previous_end = 0;
    for next in Parser::new_from_str(&substituted) {
        let (event, span) = next.map_err(|error| error.marker().line())?;
        let range = offset(span.start.index())..offset(span.end.index());
        let is_in_flow = open.last().is_some_and(|parent| parent.is_flow);
        let is_key = open.last().is_some_and(|parent| parent.is_map && parent.children % 2 == 0);
        if event.is_node()
            && let Some(parent) = open.last_mut()
        {
            parent.children += 1;
        }
        if let Some((value, style)) = event.scalar() {
            let value = yaml::restore_substituted(value, style == ScalarStyle::DoubleQuoted);
            if references::scan(&value).next().is_some() {
                anchors.extend(event.anchor_id().map(|anchor| (anchor, found.len())));
                let is_converted = event.tag().is_some_and(|tag| !tag.is_yaml_core_schema_tag("str"));
                let content_start = range.start;
                let indentation = span.start.col();
                let range = extent(text, previous_end, range.clone(), style).ok_or(span.start.line())?;
                found.push(Scalar {
                    range,
                    content_start,
                    value,
                    style,
                    is_key,
                    is_in_flow,
                    is_converted,
                    start: (span.start.line(), span.start.col() + 1),
                    need: None,
                    indentation,
                });
            }
            // The span of an empty scalar is that of the next token.
            previous_end = if range.start < previous_end { previous_end } else { range.end };
        } else if let Some(&index) = event.alias_id().and_then(|anchor| anchors.get(&anchor)) {
            found[index].is_key |= is_key;
        } else if let Event::MappingStart(style, ..) | Event::SequenceStart(style, ..) = &event {
            let is_flow = is_in_flow || matches!(style, StructureStyle::Flow);
            open.push(Collection { is_map: matches!(event, Event::MappingStart(..)), is_flow, children: 0 });
        } else if matches!(event, Event::MappingEnd | Event::SequenceEnd) {
            open.pop();
        }
    }
    Ok(found)
}

/// Returns the byte range of a scalar, given the span that the parser reports. For a block scalar, that span lacks the
/// header (the last `|` or `>` after `previous_end`), and includes the whitespace up to the next token.
fn extent(text: &str, previous_end: usize, span: Range<usize>, style: ScalarStyle) -> Option<Range<usize>> {
    if !is_block(style) {
        return Some(span);
    }
    let before = text.get(previous_end..span.start)?.trim_end();
    let header_line = before.rfind(['\n', '\r']).map_or(0, |end| end + 1);
    let header = &before[header_line..];
    let starts_word = |index: &usize| *index == 0 || header[..*index].ends_with([' ', '\t']);
    let start = header.match_indices(['|', '>']).map(|(index, _)| index).find(starts_word)?;
    let end = span.start + text[span].trim_end_matches([' ', '\t', '\r', '\n']).len();
    // Spaces at the end of the last line are content.
    let end = text[end..].find(['\r', '\n']).map_or(text.len(), |length| end + length);
    Some(previous_end + header_line + start..end)
}

fn is_block(style: ScalarStyle) -> bool {
    matches!(style, ScalarStyle::Literal | ScalarStyle::Folded)
}

impl Scalar {
    /// Returns the references as they stand in the file, with their ranges in it. Escapes and folded lines can make
    /// them differ from those in the value.
    pub(super) fn written<'a>(&self, text: &'a str) -> impl Iterator<Item = RawReference<'a>> + use<'a> {
        let start = self.content_start;
        let written = references::scan(&text[start..self.range.end]);
        written.map(move |reference| RawReference {
            range: start + reference.range.start..start + reference.range.end,
            ..reference
        })
    }

    /// Returns whether the scalar is a value on one line of the file `text`, so that its quotes decide its type.
    pub(super) fn can_change_type(&self, text: &str) -> bool {
        !(self.is_key || self.is_converted || is_block(self.style) || text[self.range.clone()].contains('\n'))
    }

    /// Returns whether the scalar is one reference whose value may be a number or a boolean: it has no quotes, or its
    /// setting needs such a value.
    pub(super) fn is_bare_reference(&self) -> bool {
        (self.style == ScalarStyle::Plain || self.need == Some(Need::NumberOrBoolean))
            && references::scan(&self.value).next().is_some_and(|reference| reference.range.len() == self.value.len())
    }

    /// Starts to rewrite this scalar of the file `text` in double quotes.
    pub(super) fn requote(&self, text: &str, out: &mut String) -> Requoted {
        let breaks_left = text[self.range.clone()].matches('\n').count();
        let mut requoted = Requoted { breaks_left, indentation: self.indentation.max(1), is_at_line_start: false };
        out.push('"');
        if is_block(self.style) {
            requoted.break_line(out);
        }
        requoted
    }
}

/// Writes a scalar in double quotes on as many lines as it had, so that all lines keep their numbers.
pub(super) struct Requoted {
    breaks_left: usize,
    indentation: usize,
    is_at_line_start: bool,
}

impl Requoted {
    /// Returns the number of bytes that the remaining line breaks take.
    pub(super) fn padding(&self) -> usize {
        self.breaks_left.saturating_mul(self.indentation + 2)
    }

    /// Appends a piece of the value.
    pub(super) fn push(&mut self, out: &mut String, text: &str) {
        for character in text.chars() {
            if std::mem::take(&mut self.is_at_line_start) && character == ' ' {
                out.push('\\');
            }
            scalar::push_escaped(out, character);
            if character == '\n' {
                self.break_line(out);
            }
        }
    }

    /// Returns whether a space at this position needs an escape, because a parser would take it for indentation.
    pub(super) fn is_at_line_start(&self) -> bool {
        self.is_at_line_start
    }

    /// Appends the remaining lines and the closing quote.
    pub(super) fn finish(mut self, out: &mut String) {
        while self.breaks_left > 0 {
            self.break_line(out);
        }
        out.push('"');
    }

    /// Appends an escaped line break, which adds nothing to the value, unless all lines are used.
    fn break_line(&mut self, out: &mut String) {
        if let Some(left) = self.breaks_left.checked_sub(1) {
            out.push_str("\\\n");
            out.extend(std::iter::repeat_n(' ', self.indentation));
            self.breaks_left = left;
            self.is_at_line_start = true;
        }
    }
}
