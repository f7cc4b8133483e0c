//! Secrets of a YAML text by its structure: a walk over parser events that keeps one frame per open collection.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use super::edit::{Edit, Form};
use super::words::Telling;
use super::{REPLACEMENT, Span, patterns, words};

/// What a document has.
pub(super) struct Found {
    pub(super) edits: Vec<Edit>,
    /// Where the replacement stands in place of a secret.
    pub(super) placeholder: Option<usize>,
}

/// Why the scalars of a collection are hidden, or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Shade {
    /// Below a key that tells of a secret in everything below it.
    deep: bool,
    /// The value of a key that tells of a secret in a text or a list of texts.
    shallow: bool,
    /// Below a key of headers.
    headers: bool,
}

/// One scalar that is a value.
#[derive(Clone, Debug)]
struct Leaf {
    span: Span,
    style: ScalarStyle,
    in_flow: bool,
}

impl Leaf {
    /// What is within the quotes.
    fn inside(&self) -> Span {
        match self.style {
            ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted if self.span.len() >= 2 => {
                self.span.start + 1..self.span.end - 1
            }
            ScalarStyle::Plain
            | ScalarStyle::SingleQuoted
            | ScalarStyle::DoubleQuoted
            | ScalarStyle::Literal
            | ScalarStyle::Folded => self.span.clone(),
        }
    }

    /// Whether a part of it can be replaced so that it stays the scalar that it is.
    fn takes_part(&self, text: &str, part: &Span) -> bool {
        let inside = &text[self.inside()];
        match self.style {
            ScalarStyle::Plain => !self.in_flow && part.start > self.span.start,
            ScalarStyle::SingleQuoted => !inside.contains('\''),
            ScalarStyle::DoubleQuoted => !inside.contains('\\'),
            ScalarStyle::Literal | ScalarStyle::Folded => true,
        }
    }
}

/// One open collection.
#[derive(Debug)]
struct Frame {
    shade: Shade,
    is_map: bool,
    in_flow: bool,
    /// The key whose value comes next; in a map alone.
    key: Option<String>,
    /// A key that is a collection is under way; its parts are judged like values.
    expects_value: bool,
    /// A sibling such as `name: API_TOKEN` tells that `value` is a secret.
    names_secret: bool,
    /// Where `value` of such a pair is.
    values: Vec<Leaf>,
    /// A sibling such as `action: insert` tells that `key` is the name of an attribute.
    names_attribute: bool,
    /// Where `key` is.
    keys: Vec<Leaf>,
    /// The argument before, `--password`, tells that the next one is a secret; in a list alone.
    after_flag: bool,
    anchor: usize,
    /// How many leaves there were when it was opened.
    leaves_before: usize,
    in_sequence: bool,
}

#[derive(Default)]
struct Walk {
    frames: Vec<Frame>,
    /// All scalars that are values, in order.
    leaves: Vec<Leaf>,
    /// The leaves of each anchor.
    anchors: BTreeMap<usize, std::ops::Range<usize>>,
    found: Vec<Edit>,
    placeholder: Option<usize>,
    /// Where the scalar before ended: comments are in the gaps.
    gap_from: usize,
}

/// Secrets of a document; `None` when the text is not YAML.
pub(super) fn read(text: &str) -> Option<Found> {
    let mut walk = Walk::default();
    let mut is_structured = false;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.ok()?;
        let span = span.start.byte_offset()?..span.end.byte_offset()?;
        match event {
            Event::Scalar(value, style, anchor, _) => {
                walk.gap(text, span.start);
                walk.gap_from = span.end.max(walk.gap_from);
                let leaf = Leaf {
                    span: trimmed(text, span),
                    style,
                    in_flow: walk.frames.last().is_some_and(|frame| frame.in_flow),
                };
                walk.scalar(text, &value, leaf, anchor);
            }
            Event::MappingStart(style, anchor, _) => {
                is_structured = true;
                walk.open(true, style == StructureStyle::Flow, anchor);
            }
            Event::SequenceStart(style, anchor, _) => {
                is_structured = true;
                walk.open(false, style == StructureStyle::Flow, anchor);
            }
            Event::MappingEnd | Event::SequenceEnd => walk.close(text),
            Event::Alias(anchor) => walk.alias(text, anchor),
            Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(..)
            | Event::DocumentEnd => {}
            Event::Anchor(..) | Event::UnresolvedAlias(_) | _ => return None,
        }
    }
    walk.gap(text, text.len());
    // One scalar is what any text at all looks like: lines judge it better.
    is_structured.then_some(Found {
        edits: walk.found,
        placeholder: walk.placeholder,
    })
}

/// Without the white space that ends a block scalar.
fn trimmed(text: &str, span: Span) -> Span {
    let end = span.start + text[span.clone()].trim_end().len();
    span.start..end
}

impl Walk {
    /// What the next node is shaded by, and the key that it belongs to.
    fn shade(&self) -> Shade {
        let Some(frame) = self.frames.last() else {
            return Shade::default();
        };
        let mut shade = frame.shade;
        if let Some(key) = frame.key.as_deref().filter(|_| frame.expects_value) {
            match words::telling(key) {
                Telling::Deep => shade.deep = true,
                Telling::Shallow => shade.shallow = true,
                Telling::Nothing => {}
            }
            shade.headers |= words::is_headers(key);
        }
        shade
    }

    fn scalar(&mut self, text: &str, value: &str, leaf: Leaf, anchor: usize) {
        if let Some(frame) = self.frames.last_mut()
            && frame.is_map
            && !frame.expects_value
        {
            frame.names_attribute |= words::names_attribute(value);
            frame.key = Some(value.to_owned());
            frame.expects_value = true;
            self.embedded(text, &leaf);
            return;
        }
        let shade = self.shade();
        let at = self.leaves.len();
        self.leaves.push(leaf.clone());
        if anchor != 0 {
            self.anchors.insert(anchor, at..at + 1);
        }
        let is_sure =
            shade.deep || shade.headers && !self.is_header_name() || self.follows_flag(value);
        let is_hidden = is_sure || shade.shallow;
        if is_hidden && value.trim() == REPLACEMENT || is_shown_part(value) {
            self.placeholder.get_or_insert(leaf.span.start);
        }
        if !is_hidden || words::is_harmless(value) {
            self.named(value, &leaf);
            self.embedded(text, &leaf);
        } else if let Some(frame) = self.frames.last_mut()
            && !is_sure
            && frame.key.as_deref() == Some("key")
        {
            frame.keys.push(leaf.clone());
            self.named(value, &leaf);
            self.embedded(text, &leaf);
        } else {
            self.hide(text, &leaf);
        }
        self.value_done();
    }

    /// Whether a list has an argument before this one that says so: `["--password", "x"]`.
    fn follows_flag(&mut self, value: &str) -> bool {
        let Some(frame) = self.frames.last_mut().filter(|frame| !frame.is_map) else {
            return false;
        };
        std::mem::replace(&mut frame.after_flag, words::is_flag(value))
    }

    /// In lists such as `headers: [{key: X, value: Y}]` the name of a header is no secret.
    fn is_header_name(&self) -> bool {
        self.frames.last().is_some_and(|frame| {
            frame.in_sequence && matches!(frame.key.as_deref(), Some("key" | "name" | "action"))
        })
    }

    /// Pairs such as `{name: API_TOKEN, value: …}`.
    fn named(&mut self, value: &str, leaf: &Leaf) {
        let Some(frame) = self.frames.last_mut().filter(|frame| frame.is_map) else {
            return;
        };
        match frame.key.as_deref() {
            Some("name" | "key") => {
                frame.names_secret |= words::telling(value) != Telling::Nothing;
            }
            Some("value") if !words::is_harmless(value) => frame.values.push(leaf.clone()),
            Some(_) | None => {}
        }
    }

    fn hide(&mut self, text: &str, leaf: &Leaf) {
        let is_block = matches!(leaf.style, ScalarStyle::Literal | ScalarStyle::Folded);
        self.found.push(Edit {
            span: leaf.span.clone(),
            form: if is_block { Form::Part } else { Form::Scalar },
        });
        // a tag such as `!!int` would say that the replacement is a number
        if let Some(span) = tag_before(text, leaf.span.start) {
            let form = Form::Gone;
            self.found.push(Edit { span, form });
        }
    }

    /// Secrets within a text; it may be a document of its own.
    fn embedded(&mut self, text: &str, leaf: &Leaf) {
        let inside = leaf.inside();
        let mut parts = Vec::new();
        if text[inside.clone()].contains('\n') {
            patterns::lines(&text[inside.clone()], &mut parts);
            for part in &mut parts {
                *part = part.start + inside.start..part.end + inside.start;
            }
        } else {
            patterns::pairs(text, inside.clone(), &mut parts);
        }
        patterns::anywhere(text, inside, &mut parts);
        parts.retain(|part| !part.is_empty());
        if parts.iter().all(|part| leaf.takes_part(text, part)) {
            let form = Form::Part;
            self.found
                .extend(parts.into_iter().map(|span| Edit { span, form }));
        } else {
            self.hide(text, leaf);
        }
    }

    /// Comments in the gap between two scalars: what was a document before it was commented out.
    fn gap(&mut self, text: &str, to: usize) {
        if to <= self.gap_from || !text[self.gap_from..to].contains('#') {
            return;
        }
        let comments = comments(&text[self.gap_from..to]);
        let mut parts = Vec::new();
        patterns::lines(&comments, &mut parts);
        patterns::anywhere(&comments, 0..comments.len(), &mut parts);
        let from = self.gap_from;
        self.found.extend(parts.into_iter().map(|part| Edit {
            span: part.start + from..part.end + from,
            form: Form::Part,
        }));
    }

    fn open(&mut self, is_map: bool, in_flow: bool, anchor: usize) {
        let mut shade = self.shade();
        shade.shallow &= !is_map;
        let above = self.frames.last();
        self.frames.push(Frame {
            shade,
            is_map,
            in_flow: in_flow || above.is_some_and(|frame| frame.in_flow),
            in_sequence: above.is_some_and(|frame| !frame.is_map),
            key: None,
            expects_value: false,
            names_secret: false,
            values: Vec::new(),
            names_attribute: false,
            keys: Vec::new(),
            after_flag: false,
            anchor,
            leaves_before: self.leaves.len(),
        });
    }

    fn close(&mut self, text: &str) {
        let Some(frame) = self.frames.pop() else {
            return;
        };
        if frame.anchor != 0 {
            self.anchors
                .insert(frame.anchor, frame.leaves_before..self.leaves.len());
        }
        let values = frame.values.iter().filter(|_| frame.names_secret);
        let keys = frame.keys.iter().filter(|_| !frame.names_attribute);
        for leaf in values.chain(keys) {
            self.hide(text, leaf);
        }
        self.value_done();
    }

    /// An alias where a secret belongs hides what it stands for, wherever that is.
    fn alias(&mut self, text: &str, anchor: usize) {
        let shade = self.shade();
        let frame = self.frames.last();
        let is_value = frame.is_none_or(|frame| !frame.is_map || frame.expects_value);
        if is_value && (shade.deep || shade.shallow || shade.headers) {
            let leaves = self.anchors.get(&anchor).cloned().unwrap_or_default();
            for leaf in self.leaves.get(leaves).unwrap_or_default().to_vec() {
                self.hide(text, &leaf);
            }
        }
        self.value_done();
    }

    /// A node of the innermost collection is complete: in a map the next one is a key, or the value of a key
    /// that was a collection itself.
    fn value_done(&mut self) {
        if let Some(frame) = self.frames.last_mut().filter(|frame| frame.is_map) {
            frame.expects_value = !frame.expects_value;
            if !frame.expects_value {
                frame.key = None;
            }
        }
    }
}

/// Whether a text has the replacement in place of a password within it.
fn is_shown_part(value: &str) -> bool {
    let credentials = ["Bearer ", "Basic "];
    let mut bare = credentials
        .iter()
        .filter_map(|scheme| value.strip_prefix(scheme));
    value.contains("[REDACTED]@") || bare.any(|bare| bare == REPLACEMENT)
}

/// The tag of the scalar that begins at `start`, perhaps before an anchor or the mark of a block.
fn tag_before(text: &str, start: usize) -> Option<Span> {
    let mut end = start;
    for _ in 0..3 {
        let before = text[..end].trim_end();
        let from = before.rfind(char::is_whitespace).map_or(0, |at| at + 1);
        let word = &before[from..];
        if let Some(tag) = word.find('!') {
            return Some(from + tag..before.len());
        }
        if !word.starts_with(['&', '|', '>']) {
            return None;
        }
        end = from;
    }
    None
}

/// What comments say, each byte in its place, and spaces in place of all else.
fn comments(gap: &str) -> String {
    let mut comments = String::with_capacity(gap.len());
    for line in gap.split_inclusive('\n') {
        let bytes = line.as_bytes();
        let is_start =
            |at: &usize| bytes[*at] == b'#' && (*at == 0 || bytes[*at - 1].is_ascii_whitespace());
        let end = line.trim_end_matches(['\n', '\r']).len();
        let hash = (0..end).find(is_start).unwrap_or(end);
        let said = line[hash..end].trim_start_matches('#');
        comments.extend(std::iter::repeat_n(' ', end - said.len()));
        comments.push_str(said);
        comments.push_str(&line[end..]);
    }
    comments
}
