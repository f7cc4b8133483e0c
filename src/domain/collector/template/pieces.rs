//! The second step of filling: cuts a file into fixed text and slots, and joins them with the values of one agent.

use ampora_proto::config::BODY_BYTES_MAX;

use super::needs::Need;
use super::scalars::Scalar;
use super::source::TemplateFile;
use super::{Place, Problem, ValueError, is_number_or_boolean};
use crate::references::{self, RawReference, ValueKind};
use crate::yaml::scalar::push_escaped;
use crate::{bridge, synopsis};

/// A file that is ready for the values of an agent.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    /// The text without the references.
    text: String,
    slots: Vec<Slot>,
}

/// The place of one reference.
#[derive(Clone, Debug)]
struct Slot {
    /// The offset in the text without references.
    offset: usize,
    kind: ValueKind,
    name: String,
    default: Option<String>,
    line: usize,
    position: Position,
    /// Whether the scalar also holds a reference that the collector expands, such as `${env:NAME}`. Collectors expand a
    /// scalar repeatedly, and escapes are only dependable if there is nothing to expand.
    is_expanded: bool,
}

/// The position of a slot in its scalar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// The slot is the whole scalar, and has no quotes. Its setting may be known to need a type.
    Bare(Option<Need>),
    /// The slot is within double quotes, and only indentation may precede it on its line.
    LineStart,
    /// The slot is within double quotes.
    Quoted,
}

impl Pieces {
    /// Cuts a file at its references. Fails if one of them is invalid, or stands where its value could do harm.
    pub(super) fn cut(source: &TemplateFile<'_>) -> Result<Self, ValueError> {
        let mut pieces = Self::default();
        let is_yaml = source.scalars.is_some() && !embeds_yaml(source);
        for (written, offset) in source.all() {
            let is_label_or_secret = written.kind != ValueKind::Variable;
            let has_nested_reference = written.default.is_some_and(|default| default.contains("${"));
            if !written.is_valid() || (is_label_or_secret && has_nested_reference) {
                return Err(Problem::Malformed.at(source.place(offset)));
            } else if is_label_or_secret && !is_yaml {
                return Err(Problem::Misplaced(written.kind, "in text that is not YAML").at(source.place(offset)));
            } else if source.scalars.is_none() {
                pieces.push_slot(&written, source.place(offset).line, Position::Quoted, false);
            }
        }
        let mut copied_to = 0;
        for scalar in source.scalars.iter().flatten() {
            pieces.text.push_str(&source.text[copied_to..scalar.range.start]);
            pieces.push_scalar(source, scalar)?;
            copied_to = scalar.range.end;
        }
        pieces.text.push_str(&source.text[copied_to..]);
        Ok(pieces)
    }

    fn push_scalar(&mut self, source: &TemplateFile<'_>, scalar: &Scalar) -> Result<(), ValueError> {
        let (references, rest) = references::split(&scalar.value);
        let is_expanded = references
            .iter()
            .map(|(before, _)| *before)
            .chain([rest])
            .any(|literal| nesting(literal, 0).opens_reference);
        let is_bare = scalar.is_bare_reference();
        let mut requoted = (!is_bare).then(|| scalar.requote(&source.text, &mut self.text));
        if self.text.len().saturating_add(requoted.as_ref().map_or(0, |requoted| requoted.padding()))
            > 2 * BODY_BYTES_MAX
        {
            return Err(Problem::TooLarge.at(source.place(scalar.range.start)));
        }
        let mut depth = 0;
        for ((before, written), (_, offset)) in references.iter().zip(source.located(scalar)) {
            depth = nesting(before, depth).depth;
            let obstacles = [
                (scalar.is_key, "in a key"),
                (scalar.is_converted, "in a value with a tag"),
                (depth > 0, "inside another reference"),
            ];
            if let Some(&(_, place)) =
                obstacles.iter().find(|(applies, _)| *applies && written.kind != ValueKind::Variable)
            {
                return Err(Problem::Misplaced(written.kind, place).at(source.place(offset)));
            }
            let position = requoted.as_mut().map_or(Position::Bare(scalar.need), |requoted| {
                requoted.push(&mut self.text, before);
                if requoted.is_at_line_start() { Position::LineStart } else { Position::Quoted }
            });
            self.push_slot(written, source.place(offset).line, position, is_expanded);
        }
        if let Some(mut requoted) = requoted {
            requoted.push(&mut self.text, rest);
            requoted.finish(&mut self.text);
        }
        Ok(())
    }

    fn push_slot(&mut self, written: &RawReference<'_>, line: usize, position: Position, is_expanded: bool) {
        let name = written.name.to_owned();
        let default = written.default.map(str::to_owned);
        self.slots.push(Slot {
            offset: self.text.len(),
            kind: written.kind,
            name,
            default,
            line,
            position,
            is_expanded,
        });
    }

    /// Returns whether the file has no reference.
    pub(super) fn is_fixed(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the text of the file named `file`, with the values that `lookup` gives.
    pub(super) fn join<V: AsRef<str>>(
        &self,
        file: &str,
        lookup: &mut impl FnMut(ValueKind, &str) -> Option<V>,
    ) -> Result<String, ValueError> {
        /// The room that is reserved for each value.
        const VALUE_BYTES: usize = 64;
        let mut out = String::with_capacity(self.text.len() + VALUE_BYTES * self.slots.len());
        let mut copied_to = 0;
        for slot in &self.slots {
            out.push_str(&self.text[copied_to..slot.offset]);
            copied_to = slot.offset;
            slot.write(&mut out, lookup)
                .map_err(|problem| problem.at(Place { file: file.to_owned(), line: slot.line }))?;
        }
        Ok(out + &self.text[copied_to..])
    }
}

impl Slot {
    fn write<V: AsRef<str>>(
        &self,
        out: &mut String,
        lookup: &mut impl FnMut(ValueKind, &str) -> Option<V>,
    ) -> Result<(), Problem> {
        if self.kind == ValueKind::Variable {
            return Err(Problem::MissingVariables(vec![self.name.clone()]));
        }
        let found = lookup(self.kind, &self.name);
        let value = found.as_ref().map(AsRef::as_ref).or(self.default.as_deref());
        let value = value.ok_or_else(|| Problem::Missing(self.kind, self.name.clone()))?;
        if self.is_expanded && value.contains('{') {
            return Err(Problem::Brace(self.kind, self.name.clone()));
        }
        if value.starts_with(['\t', '\n']) {
            return Err(Problem::LeadingWhitespace(self.kind, self.name.clone()));
        }
        let is_label = self.kind == ValueKind::Label;
        let is_typed = |need: Option<Need>| match need {
            // A secret with a decimal point keeps its quotes. As a number, an agent could report it in another
            // notation, which redaction would miss.
            Some(need) => need.unquotes(value) && (is_label || !value.contains('.')),
            None => is_label && is_number_or_boolean(value),
        };
        let (start, end) = match self.position {
            Position::Bare(need) if !is_typed(need) => ("\"", "\""),
            Position::LineStart if value.starts_with(' ') => ("\\", ""),
            Position::Bare(_) | Position::LineStart | Position::Quoted => ("", ""),
        };
        out.push_str(start);
        for character in value.chars() {
            if character == '$' { out.push_str("$$") } else { push_escaped(out, character) }
        }
        out.push_str(end);
        if out.len() > BODY_BYTES_MAX { Err(Problem::TooLarge) } else { Ok(()) }
    }
}

struct Nesting {
    /// The number of references that are open at the end of the text.
    depth: usize,
    opens_reference: bool,
}

/// Scans a text for the collector's references. `depth` is the number of references that are open at its start.
fn nesting(text: &str, mut depth: usize) -> Nesting {
    let mut follows_dollar = false;
    let mut opens_reference = false;
    for character in text.chars() {
        match character {
            '{' if follows_dollar || depth > 0 => {
                depth += 1;
                opens_reference = true;
            }
            '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        follows_dollar = character == '$' && !follows_dollar;
    }
    Nesting { depth, opens_reference }
}

/// Returns whether a file is a resource that holds a collector's configuration as text, which is parsed a second time.
fn embeds_yaml(source: &TemplateFile<'_>) -> bool {
    let root = source.text.contains("spec").then(|| synopsis::parse_yaml(&source.file.body)).flatten();
    root.filter(bridge::is_resource)
        .is_some_and(|root| root.at(&["spec", "config"]).is_some_and(|config| config.text().is_some()))
}
