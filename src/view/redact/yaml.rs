//! Finds secrets in a YAML document by its structure.
//!
//! The scanner reads parser events and tracks the enclosing maps and lists on a stack. A *leaf* is a scalar value.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use super::classify::Sensitivity;
use super::edit::{Edit, EditKind};
use super::{REPLACEMENT, Span, classify, patterns};

/// The result of scanning a document.
pub(super) struct YamlSecrets {
    pub(super) edits: Vec<Edit>,
    /// The byte offset of the first placeholder that stands in for a secret.
    pub(super) placeholder_offset: Option<usize>,
}

/// The reasons, if any, to redact the scalars of a collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SecretScope {
    /// Inside a key whose nested values are all secret.
    deep: bool,
    /// Inside a key whose string or list of strings is secret.
    shallow: bool,
    /// Inside a key that holds headers.
    headers: bool,
}

/// The position and style of a scalar.
#[derive(Clone, Debug)]
struct ScalarSpan {
    span: Span,
    style: ScalarStyle,
    /// Whether the scalar is inside `[…]` or `{…}`, YAML's flow style.
    in_flow: bool,
    /// The position of a tag such as `!!int`.
    tag: Option<Span>,
}

impl ScalarSpan {
    /// Returns the span without quotes.
    fn unquoted(&self) -> Span {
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

    /// Returns whether `part` can be replaced without breaking the scalar's syntax.
    fn can_replace(&self, text: &str, part: &Span) -> bool {
        let inside = &text[self.unquoted()];
        match self.style {
            ScalarStyle::Plain => !self.in_flow && part.start > self.span.start,
            ScalarStyle::SingleQuoted => !inside.contains('\''),
            ScalarStyle::DoubleQuoted => !inside.contains('\\'),
            ScalarStyle::Literal | ScalarStyle::Folded => true,
        }
    }
}

/// A map or list whose end the parser has not reached yet.
#[derive(Debug)]
struct OpenCollection {
    scope: SecretScope,
    is_map: bool,
    in_flow: bool,
    /// In a map, the key whose value comes next.
    key: Option<String>,
    /// In a map, whether the next node is a value rather than a key.
    expects_value: bool,
    /// Whether a sibling such as `name: API_TOKEN` marks `value` as secret.
    has_secret_name: bool,
    /// The indexes of the leaves that are stored under the key `value`.
    values: Vec<Range<usize>>,
    /// Whether this collection is the value of a sensitive key, as in `key: {inline: …}`.
    wraps_secret: bool,
    /// Whether a sibling such as `action: insert` marks `key` as an attribute name.
    key_is_attribute_name: bool,
    /// The scalars under the key `key`. They are redacted unless they turn out to be attribute names.
    keys: Vec<ScalarSpan>,
    /// In a list, whether the previous item was a flag such as `--password`.
    after_flag: bool,
    /// The id of the collection's YAML anchor, or 0 if it has none.
    anchor: usize,
    /// The number of leaves before this collection.
    leaves_before: usize,
    /// Whether this collection is an item of a list.
    in_sequence: bool,
}

#[derive(Default)]
struct SecretScanner {
    /// The collections that enclose the next node, outermost first.
    collections: Vec<OpenCollection>,
    /// All scalars that are values, in order.
    leaves: Vec<ScalarSpan>,
    /// The indexes of the leaves that each YAML anchor covers.
    anchors: BTreeMap<usize, Range<usize>>,
    /// Leaves that turned out to be secret after they were read. The ranges may overlap.
    deferred: Vec<Range<usize>>,
    edits: Vec<Edit>,
    placeholder_offset: Option<usize>,
    /// The end of the previous scalar. Comments lie in the gaps between scalars.
    gap_start: usize,
}

/// Scans a document for secrets. Returns `None` if the text is not a YAML map or list.
pub(super) fn scan(text: &str) -> Option<YamlSecrets> {
    let mut scanner = SecretScanner::default();
    let mut is_structured = false;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.ok()?;
        let span = span.start.byte_offset()?..span.end.byte_offset()?;
        match event {
            Event::Scalar(value, style, anchor, tag) => {
                let tag = tag.and_then(|_| tag_before(text, scanner.gap_start..span.start));
                scanner.scan_comments(text, span.start);
                scanner.gap_start = span.end.max(scanner.gap_start);
                let leaf = ScalarSpan {
                    span: trimmed(text, span),
                    tag,
                    style,
                    in_flow: scanner.collections.last().is_some_and(|parent| parent.in_flow),
                };
                scanner.visit_scalar(text, &value, leaf, anchor);
            }
            Event::MappingStart(style, anchor, _) => {
                is_structured = true;
                scanner.open(true, style == StructureStyle::Flow, anchor);
            }
            Event::SequenceStart(style, anchor, _) => {
                is_structured = true;
                scanner.open(false, style == StructureStyle::Flow, anchor);
            }
            Event::MappingEnd | Event::SequenceEnd => scanner.close(),
            Event::Alias(anchor) => scanner.visit_alias(anchor),
            Event::StreamStart | Event::StreamEnd | Event::DocumentStart(..) | Event::DocumentEnd => {}
            Event::Anchor(..) | Event::UnresolvedAlias(_) | _ => return None,
        }
    }
    scanner.scan_comments(text, text.len());
    scanner.redact_deferred();
    // Almost any text is valid YAML as a single scalar. Such text is redacted line by line instead.
    is_structured.then_some(YamlSecrets { edits: scanner.edits, placeholder_offset: scanner.placeholder_offset })
}

/// Removes the trailing whitespace of a block scalar from a span.
fn trimmed(text: &str, span: Span) -> Span {
    let end = span.start + text[span.clone()].trim_end().len();
    span.start..end
}

impl SecretScanner {
    /// Returns the redaction scope of the next node, from its parents and its key.
    fn scope(&self) -> SecretScope {
        let Some(parent) = self.collections.last() else {
            return SecretScope::default();
        };
        let mut scope = parent.scope;
        if let Some(key) = parent.key.as_deref().filter(|_| parent.expects_value) {
            match classify::sensitivity(key) {
                Sensitivity::Deep => scope.deep = true,
                Sensitivity::Shallow => scope.shallow = true,
                Sensitivity::None => {
                    scope.shallow |= parent.wraps_secret && classify::is_representation(key);
                }
            }
            scope.headers |= classify::is_headers(key);
        }
        scope
    }

    fn visit_scalar(&mut self, text: &str, value: &str, leaf: ScalarSpan, anchor: usize) {
        if let Some(parent) = self.collections.last_mut()
            && parent.is_map
            && !parent.expects_value
        {
            parent.key_is_attribute_name |= classify::implies_attribute_key(value);
            parent.key = Some(value.to_owned());
            parent.expects_value = true;
            self.redact_embedded(text, value, &leaf);
            return;
        }
        let scope = self.scope();
        let at = self.leaves.len();
        self.leaves.push(leaf.clone());
        if anchor != 0 {
            self.anchors.insert(anchor, at..at + 1);
        }
        let is_always_secret = scope.deep || scope.headers && !self.is_header_name() || self.follows_flag(value);
        let is_secret = is_always_secret || scope.shallow;
        if is_secret && value.trim() == REPLACEMENT || has_placeholder(value) {
            self.placeholder_offset.get_or_insert(leaf.span.start);
        }
        if !is_secret || classify::is_harmless(value) {
            self.track_pair(value, at);
            self.redact_embedded(text, value, &leaf);
        } else if let Some(parent) = self.collections.last_mut()
            && !is_always_secret
            && parent.key.as_deref() == Some("key")
        {
            parent.keys.push(leaf.clone());
            self.track_pair(value, at);
            self.redact_embedded(text, value, &leaf);
        } else {
            self.redact(&leaf);
        }
        self.finish_node();
    }

    /// Returns whether a list item follows a sensitive flag, as in `["--password", "x"]`. Also records whether the item
    /// is such a flag itself.
    fn follows_flag(&mut self, value: &str) -> bool {
        let Some(parent) = self.collections.last_mut().filter(|parent| !parent.is_map) else {
            return false;
        };
        std::mem::replace(&mut parent.after_flag, classify::is_secret_flag(value))
    }

    /// Returns whether the scalar is a header name in a list like `headers: [{key: X, value: Y}]`.
    fn is_header_name(&self) -> bool {
        self.collections.last().is_some_and(|parent| {
            parent.in_sequence && matches!(parent.key.as_deref(), Some("key" | "name" | "action"))
        })
    }

    /// Tracks name-value pairs such as `{name: API_TOKEN, value: …}`, in which the name makes the value secret.
    fn track_pair(&mut self, value: &str, leaf: usize) {
        let Some(parent) = self.collections.last_mut().filter(|parent| parent.is_map) else {
            return;
        };
        match parent.key.as_deref() {
            Some("name" | "key" | "field") => {
                parent.has_secret_name |= classify::holds_secret(value);
            }
            Some("value") if !classify::is_harmless(value) => parent.values.push(leaf..leaf + 1),
            Some(_) | None => {}
        }
    }

    fn redact(&mut self, leaf: &ScalarSpan) {
        let is_block = matches!(leaf.style, ScalarStyle::Literal | ScalarStyle::Folded);
        self.edits
            .push(Edit { span: leaf.span.clone(), kind: if is_block { EditKind::Part } else { EditKind::Scalar } });
        // A tag such as `!!int` would be invalid for the placeholder.
        if let Some(span) = leaf.tag.clone() {
            let kind = EditKind::Remove;
            self.edits.push(Edit { span, kind });
        }
    }

    /// Redacts secrets inside a scalar, which may be an embedded document.
    fn redact_embedded(&mut self, text: &str, value: &str, leaf: &ScalarSpan) {
        let inside = leaf.unquoted();
        let source = &text[inside.clone()];
        // Escapes hide line breaks and quotes from the patterns.
        let is_escaped = leaf.style == ScalarStyle::DoubleQuoted && source.contains('\\');
        if is_escaped && !find_secrets(value).is_empty() {
            self.redact(leaf);
            return;
        }
        let mut parts = find_secrets(source);
        for part in &mut parts {
            *part = part.start + inside.start..part.end + inside.start;
        }
        let first = parts.iter().min_by_key(|part| part.start);
        if first.is_none_or(|part| leaf.can_replace(text, part)) {
            let kind = EditKind::Part;
            self.edits.extend(parts.into_iter().map(|span| Edit { span, kind }));
        } else {
            self.redact(leaf);
        }
    }

    /// Redacts the comments between two scalars, which may be commented-out settings.
    fn scan_comments(&mut self, text: &str, to: usize) {
        if to <= self.gap_start || !text[self.gap_start..to].contains('#') {
            return;
        }
        let comments = only_comments(&text[self.gap_start..to]);
        let mut parts = Vec::new();
        patterns::find_in_lines(&comments, &mut parts);
        patterns::find_by_shape(&comments, 0..comments.len(), &mut parts);
        let from = self.gap_start;
        self.edits.extend(
            parts.into_iter().map(|part| Edit { span: part.start + from..part.end + from, kind: EditKind::Part }),
        );
    }

    fn open(&mut self, is_map: bool, in_flow: bool, anchor: usize) {
        let mut scope = self.scope();
        let wraps_secret = scope.shallow;
        scope.shallow &= !is_map;
        let parent = self.collections.last();
        self.collections.push(OpenCollection {
            scope,
            is_map,
            in_flow: in_flow || parent.is_some_and(|parent| parent.in_flow),
            in_sequence: parent.is_some_and(|parent| !parent.is_map),
            key: None,
            expects_value: false,
            has_secret_name: false,
            values: Vec::new(),
            wraps_secret,
            key_is_attribute_name: false,
            keys: Vec::new(),
            after_flag: false,
            anchor,
            leaves_before: self.leaves.len(),
        });
    }

    fn close(&mut self) {
        let Some(closed) = self.collections.pop() else {
            return;
        };
        if closed.anchor != 0 {
            self.anchors.insert(closed.anchor, closed.leaves_before..self.leaves.len());
        }
        if closed.has_secret_name {
            self.deferred.extend(closed.values);
        }
        for leaf in closed.keys.iter().filter(|_| !closed.key_is_attribute_name) {
            self.redact(leaf);
        }
        self.finish_node();
    }

    /// Handles an alias. If it is used as a secret, the value at its anchor is redacted.
    fn visit_alias(&mut self, anchor: usize) {
        let scope = self.scope();
        let leaves = self.anchors.get(&anchor).cloned().unwrap_or_default();
        // An alias has no text of its own, so it is never a flag.
        if self.follows_flag("") || scope != SecretScope::default() {
            self.deferred.push(leaves);
        } else if let Some(parent) = self.collections.last_mut()
            && parent.key.as_deref() == Some("value")
        {
            parent.values.push(leaves);
        }
        self.finish_node();
    }

    /// Redacts each deferred leaf once, regardless of how many aliases refer to it.
    fn redact_deferred(&mut self) {
        let mut ranges = std::mem::take(&mut self.deferred);
        ranges.sort_unstable_by_key(|range| range.start);
        let leaves = std::mem::take(&mut self.leaves);
        let mut redacted_until = 0;
        for range in ranges {
            for leaf in leaves.get(range.start.max(redacted_until)..range.end).unwrap_or_default() {
                self.redact(leaf);
            }
            redacted_until = redacted_until.max(range.end);
        }
    }

    /// Completes a node. In a map, this alternates between keys and values.
    fn finish_node(&mut self) {
        if let Some(parent) = self.collections.last_mut().filter(|parent| parent.is_map) {
            parent.expects_value = !parent.expects_value;
            if !parent.expects_value {
                parent.key = None;
            }
        }
    }
}

/// Finds secrets in the text of one scalar.
fn find_secrets(text: &str) -> Vec<Span> {
    let mut spans = Vec::new();
    if text.contains('\n') {
        patterns::find_in_lines(text, &mut spans);
    } else {
        patterns::find_in_pairs(text, 0..text.len(), &mut spans);
    }
    patterns::find_by_shape(text, 0..text.len(), &mut spans);
    spans.retain(|span| !span.is_empty());
    spans
}

/// Returns whether a value has the placeholder in a URL, a flag or HTTP credentials.
fn has_placeholder(value: &str) -> bool {
    let schemes = ["Bearer ", "Basic "];
    let mut credentials = schemes.iter().filter_map(|scheme| value.strip_prefix(scheme));
    let is_url_or_flag = ["http://", "https://", "--"].iter().any(|start| value.starts_with(start));
    is_url_or_flag && value.contains(REPLACEMENT)
        || value.contains("[REDACTED]@")
        || credentials.any(|rest| rest == REPLACEMENT)
}

/// Finds a scalar's tag in the gap before it.
fn tag_before(text: &str, gap: Span) -> Option<Span> {
    let before = text.get(gap.clone())?;
    let start = before[..before.rfind('!')?].trim_end_matches('!').len();
    let len = before[start..].find(char::is_whitespace)?;
    Some(gap.start + start..gap.start + start + len)
}

/// Replaces everything but comment text with spaces, preserving byte offsets.
fn only_comments(gap: &str) -> String {
    let mut comments = String::with_capacity(gap.len());
    for line in gap.split_inclusive('\n') {
        let bytes = line.as_bytes();
        let is_start = |at: &usize| bytes[*at] == b'#' && (*at == 0 || bytes[*at - 1].is_ascii_whitespace());
        let end = line.trim_end_matches(['\n', '\r']).len();
        let hash = (0..end).find(is_start).unwrap_or(end);
        let comment = line[hash..end].trim_start_matches('#');
        comments.extend(std::iter::repeat_n(' ', end - comment.len()));
        comments.push_str(comment);
        comments.push_str(&line[end..]);
    }
    comments
}
