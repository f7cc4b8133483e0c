//! A YAML tree with source positions, so that a check can report the line and column of a problem.
//!
//! The caller must first check with `yaml::read` that collectors can read the input. If this parser rejects the input
//! anyway, `read` returns `None`.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, Span};

/// A value and its source position.
#[derive(Clone, Debug)]
pub(super) struct YamlNode {
    pub(super) value: YamlValue,
    pub(super) location: SourceRange,
    /// Whether this is a scalar without quotes, whose type depends on its text.
    pub(super) is_plain: bool,
}

/// A range in a source file. Lines and columns start at 1, and the end is exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceRange {
    /// The index of the file.
    pub file: usize,
    /// The start line.
    pub line: usize,
    /// The start column.
    pub column: usize,
    /// The end line.
    pub end_line: usize,
    /// The column after the last character.
    pub end_column: usize,
}

/// A YAML value.
#[derive(Clone, Debug)]
pub(super) enum YamlValue {
    /// A scalar as text.
    Text(String),
    List(Vec<YamlNode>),
    Map(Vec<(YamlNode, YamlNode)>),
    /// An alias such as `*name`. Its target is not looked up.
    Alias,
}

/// Parses the first document of a text. `file` is the index to record in positions.
pub(super) fn read(text: &str, file: usize) -> Option<YamlNode> {
    let mut events = Parser::new_from_str(text).map_while(Result::ok);
    loop {
        match events.next()? {
            (Event::StreamStart | Event::DocumentStart(..), _) => {}
            (event, span) => return parse_node((event, span), file, &mut events),
        }
    }
}

/// Parses a value, or returns `None` if `event` does not start one. The recursion is bounded, because `yaml::read` has
/// checked the nesting depth.
fn parse_node<'a>(
    (event, span): (Event<'a>, Span),
    file: usize,
    events: &mut impl Iterator<Item = (Event<'a>, Span)>,
) -> Option<YamlNode> {
    let mut end = span.end;
    let is_plain = matches!(event, Event::Scalar(_, ScalarStyle::Plain, _, None));
    let value = match event {
        Event::Scalar(text, ..) => YamlValue::Text(text.into_owned()),
        Event::Alias(_) => YamlValue::Alias,
        Event::SequenceStart(..) => {
            let mut items = Vec::new();
            loop {
                match events.next()? {
                    (Event::SequenceEnd, span) => {
                        end = span.end;
                        break YamlValue::List(items);
                    }
                    next => items.push(parse_node(next, file, events)?),
                }
            }
        }
        Event::MappingStart(..) => {
            let mut entries = Vec::new();
            loop {
                let key = match events.next()? {
                    (Event::MappingEnd, span) => {
                        end = span.end;
                        break YamlValue::Map(entries);
                    }
                    next => parse_node(next, file, events)?,
                };
                let next = events.next()?;
                entries.push((key, parse_node(next, file, events)?));
            }
        }
        Event::SequenceEnd
        | Event::MappingEnd
        | Event::StreamStart
        | Event::StreamEnd
        | Event::DocumentStart(..)
        | Event::DocumentEnd
        | Event::Anchor(..)
        | Event::UnresolvedAlias(_)
        | _ => return None,
    };
    let location = SourceRange {
        file,
        line: span.start.line(),
        column: span.start.col() + 1,
        end_line: end.line(),
        end_column: end.col() + 1,
    };
    Some(YamlNode { value, location, is_plain })
}

impl YamlNode {
    /// Returns the text of a scalar.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.value {
            YamlValue::Text(text) => Some(text),
            YamlValue::List(_) | YamlValue::Map(_) | YamlValue::Alias => None,
        }
    }

    /// Returns whether the value is null.
    pub(super) fn is_null(&self) -> bool {
        matches!(self.text(), Some("" | "~" | "null"))
    }

    /// Returns the value of a key in a map.
    pub(super) fn get(&self, key: &str) -> Option<&YamlNode> {
        let mut entries = self.entries().iter();
        entries.find_map(|(name, value)| (name.text() == Some(key)).then_some(value))
    }

    /// Returns the entries of a map, or an empty slice for other values.
    pub(super) fn entries(&self) -> &[(YamlNode, YamlNode)] {
        match &self.value {
            YamlValue::Map(entries) => entries,
            YamlValue::Text(_) | YamlValue::List(_) | YamlValue::Alias => &[],
        }
    }

    /// Merges another file into this one. Maps are merged and other values are replaced.
    ///
    /// The exception is `service::extensions`, whose lists are concatenated, because supervisors do the same.
    pub(super) fn merge(&mut self, other: YamlNode) {
        self.merge_at(other, &mut Vec::new());
    }

    fn merge_at(&mut self, other: YamlNode, path: &mut Vec<String>) {
        let is_extensions = path.iter().eq(["service", "extensions"]);
        match (&mut self.value, other.value) {
            (YamlValue::Map(entries), YamlValue::Map(others)) => {
                let keys =
                    entries.iter().enumerate().filter_map(|(index, (key, _))| Some((key.text()?.to_owned(), index)));
                let positions: BTreeMap<_, _> = keys.collect();
                for (key, value) in others {
                    let text = key.text().map(str::to_owned);
                    let existing = text.as_ref().and_then(|text| entries.get_mut(*positions.get(text)?));
                    match (existing, text) {
                        (Some((_, existing)), Some(text)) => {
                            path.push(text);
                            existing.merge_at(value, path);
                            path.pop();
                        }
                        _ => entries.push((key, value)),
                    }
                }
            }
            (YamlValue::List(items), YamlValue::List(others)) if is_extensions => items.extend(others),
            // The entries behind an alias are unknown, so the merged value is unknown too and stays an alias.
            (YamlValue::Alias, YamlValue::Map(_)) => {}
            (_, value) => {
                self.value = value;
                self.location = other.location;
            }
        }
    }
}
