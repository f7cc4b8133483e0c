//! Finds secrets in a YAML document by its structure.
//!
//! The scanner reads parser events and tracks the enclosing maps and lists on a stack. A *leaf* is a scalar value.
//!
//! [`crate::template`] relies on the ways in which the text of one leaf can affect others. A new way needs a rule
//! there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

use crate::certainty::{Candidate, Certainty, Evidence};
use crate::edit::{Edit, EditKind};
use crate::scope::SecretScope;
use crate::{REPLACEMENT, Span, classify, formats, patterns};

/// The result of scanning a document.
pub(super) struct YamlSecrets {
    pub(super) edits: Vec<Edit>,
    /// The byte offset of the first placeholder that stands in for a secret.
    pub(super) placeholder_offset: Option<usize>,
    /// The plain and quoted leaves outside of flow style that have no tag, in order and with their quotes.
    pub(super) simple_leaves: Vec<Span>,
    /// The start offsets of the leaves that are redacted because of their position, such as under the key `password`.
    /// Any text there is redacted unless it is harmless.
    pub(super) secret_places: BTreeSet<usize>,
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
    fn is_block(&self) -> bool {
        matches!(self.style, ScalarStyle::Literal | ScalarStyle::Folded)
    }

    fn is_simple(&self) -> bool {
        !self.is_block() && !self.in_flow && self.tag.is_none()
    }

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

    /// Returns the offset from which parts can be replaced without breaking the scalar's syntax, if there is one.
    fn replaceable_from(&self, text: &str) -> Option<usize> {
        let inside = &text[self.unquoted()];
        match self.style {
            ScalarStyle::Plain => (!self.in_flow).then_some(self.span.start + 1),
            ScalarStyle::SingleQuoted => (!inside.contains('\'')).then_some(0),
            ScalarStyle::DoubleQuoted => (!inside.contains('\\')).then_some(0),
            ScalarStyle::Literal | ScalarStyle::Folded => Some(0),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CollectionKind {
    Map,
    List,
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
    /// The evidence of a sibling such as `name: API_TOKEN`, which marks `value` as secret.
    secret_name: Option<Evidence>,
    /// The indexes of the leaves that are stored under the key `value`.
    values: Vec<Range<usize>>,
    /// Whether `key` is an attribute name, as a sibling such as `action: insert` or a list in a processor shows.
    key_is_attribute_name: bool,
    /// The scalars under the key `key`. They are redacted unless they turn out to be attribute names.
    keys: Vec<(ScalarSpan, Certainty)>,
    /// In a list, the evidence of the previous item if that was a flag such as `--password`.
    after_flag: Option<Evidence>,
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
    deferred: Vec<(Evidence, Range<usize>)>,
    edits: Vec<Edit>,
    placeholder_offset: Option<usize>,
    secret_places: BTreeSet<usize>,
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
                scanner.open(CollectionKind::Map, style == StructureStyle::Flow, anchor);
            }
            Event::SequenceStart(style, anchor, _) => {
                is_structured = true;
                scanner.open(CollectionKind::List, style == StructureStyle::Flow, anchor);
            }
            Event::MappingEnd | Event::SequenceEnd => scanner.close(),
            Event::Alias(anchor) => scanner.visit_alias(anchor),
            Event::StreamStart | Event::StreamEnd | Event::DocumentStart(..) | Event::DocumentEnd => {}
            Event::Anchor(..) | Event::UnresolvedAlias(_) | _ => return None,
        }
    }
    scanner.scan_comments(text, text.len());
    let simple_leaves = scanner.leaves.iter().filter(|leaf| leaf.is_simple()).map(|leaf| leaf.span.clone()).collect();
    scanner.redact_deferred(text);
    let SecretScanner { edits, placeholder_offset, secret_places, .. } = scanner;
    // Almost any text is valid YAML as a single scalar. Such text is redacted line by line instead.
    is_structured.then_some(YamlSecrets { edits, placeholder_offset, simple_leaves, secret_places })
}

/// Removes the trailing whitespace of a block scalar from a span.
fn trimmed(text: &str, span: Span) -> Span {
    let end = span.start + text[span.clone()].trim_end().len();
    span.start..end
}

impl SecretScanner {
    /// Returns the redaction scope of the next node, from its parents and its key.
    fn scope(&self, is_scalar: bool) -> SecretScope {
        let Some(parent) = self.collections.last() else {
            return SecretScope::default();
        };
        match &parent.key {
            Some(key) => parent.scope.of_value(key, is_scalar),
            None => parent.scope.of_items(),
        }
    }

    fn visit_scalar(&mut self, text: &str, value: &str, leaf: ScalarSpan, anchor: usize) {
        if let Some(parent) = self.collections.last_mut()
            && parent.is_map
            && !parent.expects_value
        {
            parent.key_is_attribute_name |= classify::implies_attribute_key(value);
            parent.key = Some(value.to_owned());
            parent.expects_value = true;
            self.redact_embedded(text, value, &leaf, Evidence::Weak);
            return;
        }
        let scope = self.scope(true);
        let at = self.leaves.len();
        self.leaves.push(leaf.clone());
        if anchor != 0 {
            self.anchors.insert(anchor, at..at + 1);
        }
        let flag = self.follows_flag(value);
        let is_always_secret = scope.deep || scope.headers && !self.is_about_header() || flag.is_some();
        let is_secret = is_always_secret || scope.shallow;
        if is_secret && value.trim() == REPLACEMENT || has_placeholder(value, scope) {
            self.placeholder_offset.get_or_insert(leaf.span.start);
        }
        self.track_pair(value, at);
        // Even a value that is hidden as a whole is searched, because a part of it may be a secret with more certainty.
        self.redact_embedded(text, value, &leaf, Evidence::strong_if(!scope.processing));
        if is_secret && !classify::is_harmless(value) {
            let certainty = flag.unwrap_or(scope.evidence).judge(value);
            match self.collections.last_mut() {
                Some(parent) if !is_always_secret && parent.key.as_deref() == Some("key") => {
                    parent.keys.push((leaf, certainty));
                }
                Some(_) | None => self.redact_place(&leaf, certainty),
            }
        }
        self.finish_node();
    }

    /// Returns the evidence of the sensitive flag that a list item follows, as in `["--password", "x"]`. Also records
    /// whether the item is such a flag itself.
    fn follows_flag(&mut self, value: &str) -> Option<Evidence> {
        let parent = self.collections.last_mut().filter(|parent| !parent.is_map)?;
        std::mem::replace(&mut parent.after_flag, formats::secret_flag_evidence(value))
    }

    /// Returns whether the scalar is the name or the source of a header in a list like `headers: [{key: X, value: Y}]`.
    fn is_about_header(&self) -> bool {
        self.collections.last().is_some_and(|parent| {
            parent.in_sequence
                && matches!(
                    parent.key.as_deref(),
                    Some("key" | "name" | "action" | "from_attribute" | "from_context" | "value_file")
                )
        })
    }

    /// Tracks name-value pairs such as `{name: API_TOKEN, value: …}`, in which the name makes the value secret.
    fn track_pair(&mut self, value: &str, leaf: usize) {
        let Some(parent) = self.collections.last_mut().filter(|parent| parent.is_map) else {
            return;
        };
        match parent.key.as_deref() {
            Some("name" | "key" | "field" | "header") if classify::holds_secret(value) => {
                // A processor that sets such an attribute usually overwrites it with a mask.
                let may_be_mask = parent.scope.processing && !parent.scope.headers;
                let evidence = Evidence::strong_if(classify::names_credential(value) && !may_be_mask);
                parent.secret_name = parent.secret_name.max(Some(evidence));
            }
            Some("value" | "default_value") => parent.values.push(leaf..leaf + 1),
            Some(_) | None => {}
        }
    }

    fn redact_place(&mut self, leaf: &ScalarSpan, certainty: Certainty) {
        self.secret_places.insert(leaf.span.start);
        self.redact(leaf, certainty);
    }

    fn redact(&mut self, leaf: &ScalarSpan, certainty: Certainty) {
        let kind = if leaf.is_block() { EditKind::Part } else { EditKind::Scalar };
        self.edits.push(Edit { span: leaf.span.clone(), kind, certainty });
        // A tag such as `!!int` would be invalid for the placeholder.
        if let Some(span) = leaf.tag.clone() {
            self.edits.push(Edit { span, kind: EditKind::Remove, certainty });
        }
    }

    /// Redacts secrets inside a scalar, which may be an embedded document. No secret gets more than `evidence_max`.
    fn redact_embedded(&mut self, text: &str, value: &str, leaf: &ScalarSpan, evidence_max: Evidence) {
        let inside = leaf.unquoted();
        let source = &text[inside.clone()];
        // Escapes hide line breaks and quotes from the patterns.
        if leaf.style == ScalarStyle::DoubleQuoted
            && source.contains('\\')
            && let Some(certainty) = find_edits(value, 0, evidence_max).iter().map(|edit| edit.certainty).max()
        {
            self.redact(leaf, certainty);
            return;
        }
        let replaceable_from = leaf.replaceable_from(text);
        for edit in find_edits(source, inside.start, evidence_max) {
            if replaceable_from.is_some_and(|from| edit.span.start >= from) {
                self.edits.push(edit);
            } else {
                self.redact(leaf, edit.certainty);
            }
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
        // The evidence is weak, because comments often hold examples.
        self.edits.extend(to_edits(&comments, parts, self.gap_start, Evidence::Weak));
    }

    fn open(&mut self, kind: CollectionKind, in_flow: bool, anchor: usize) {
        let is_map = kind == CollectionKind::Map;
        let scope = self.scope(false);
        let parent = self.collections.last();
        let in_sequence = parent.is_some_and(|parent| !parent.is_map);
        self.collections.push(OpenCollection {
            scope,
            is_map,
            in_flow: in_flow || parent.is_some_and(|parent| parent.in_flow),
            in_sequence,
            key: None,
            expects_value: false,
            secret_name: None,
            values: Vec::new(),
            key_is_attribute_name: in_sequence && scope.processing && !scope.is_secret(),
            keys: Vec::new(),
            after_flag: None,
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
        if let Some(evidence) = closed.secret_name {
            self.deferred.extend(closed.values.into_iter().map(|leaves| (evidence, leaves)));
        }
        if !closed.key_is_attribute_name {
            for (leaf, certainty) in &closed.keys {
                self.redact_place(leaf, *certainty);
            }
        }
        self.finish_node();
    }

    /// Handles an alias. If it is used as a secret, the value at its anchor is redacted.
    fn visit_alias(&mut self, anchor: usize) {
        let scope = self.scope(false);
        let leaves = self.anchors.get(&anchor).cloned().unwrap_or_default();
        // An alias has no text of its own, so it is never a flag.
        if let Some(evidence) = self.follows_flag("").or(scope.is_secret().then_some(scope.evidence)) {
            self.deferred.push((evidence, leaves));
        } else if let Some(parent) = self.collections.last_mut()
            && parent.key.as_deref() == Some("value")
        {
            parent.values.push(leaves);
        }
        self.finish_node();
    }

    /// Redacts each deferred leaf once for each kind of evidence, regardless of how many aliases refer to it.
    fn redact_deferred(&mut self, text: &str) {
        let mut deferred = std::mem::take(&mut self.deferred);
        deferred.sort_unstable_by_key(|(evidence, range)| (*evidence, range.start));
        let leaves = std::mem::take(&mut self.leaves);
        for ranges in deferred.chunk_by(|first, second| first.0 == second.0) {
            let mut redacted_until = 0;
            for (evidence, range) in ranges {
                for leaf in leaves.get(range.start.max(redacted_until)..range.end).unwrap_or_default() {
                    let value = &text[leaf.unquoted()];
                    if !classify::is_harmless(value) {
                        self.redact_place(leaf, evidence.judge(value));
                    }
                }
                redacted_until = redacted_until.max(range.end);
            }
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

/// Finds secrets in the text of one scalar, which starts at `offset` in the document.
pub(super) fn find_edits(text: &str, offset: usize, evidence_max: Evidence) -> Vec<Edit> {
    let mut candidates = Vec::new();
    if text.contains('\n') {
        patterns::find_in_lines(text, &mut candidates);
    } else {
        patterns::find_in_pairs(text, 0..text.len(), &mut candidates);
    }
    patterns::find_by_shape(text, 0..text.len(), &mut candidates);
    to_edits(text, candidates, offset, evidence_max)
}

/// Converts the candidates in a text that starts at `offset` in the document.
fn to_edits(text: &str, candidates: Vec<Candidate>, offset: usize, evidence_max: Evidence) -> Vec<Edit> {
    let candidates = candidates.into_iter().filter(|candidate| !candidate.span.is_empty());
    let edits = candidates.map(|Candidate { span, evidence }| Edit {
        span: span.start + offset..span.end + offset,
        ..Edit::part(text, Candidate { span, evidence: evidence.min(evidence_max) })
    });
    edits.collect()
}

/// Returns whether a value has the placeholder in a URL, a flag or HTTP credentials.
fn has_placeholder(value: &str, scope: SecretScope) -> bool {
    let schemes = ["Bearer ", "Basic "];
    let mut credentials = schemes.iter().filter_map(|scheme| value.strip_prefix(scheme));
    let is_url_or_flag = ["http://", "https://", "--"].iter().any(|start| value.starts_with(start));
    is_url_or_flag && value.contains(REPLACEMENT)
        // A processor may mask e-mail addresses like this.
        || value.contains("[REDACTED]@") && !scope.processing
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
