//! Converts effective configurations to and from *documents*: redacted JSON that is stored once, and that events refer
//! to by its hash.
//!
//! A configuration that has a [base](ampora_storage::bodies::Base), which is a similar configuration, gets no document
//! of its own. Its event refers to the document of the base, and holds the redacted lines that differ from it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ampora_ids::BodyHash;
use ampora_proto::wire;
use ampora_redact::ParsedConfig;
use ampora_storage::bodies::{ChangedLine, CompactBody, changed_lines};
use ampora_storage_history::event::{DOCUMENT_BYTES_MAX, Document, EVENT_BYTES_MAX};
use lru::LruCache;
use serde::{Deserialize, Serialize};

use crate::reported;

/// The maximum size of all parsed bases in memory.
const PARSED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A file of an effective configuration, with its name.
type NamedFile = (String, wire::AgentConfigFile);

/// The lines of a file that differ from its base, by their numbers, which start at 1.
type Lines = BTreeMap<usize, String>;

/// An effective configuration that an agent has reported.
#[derive(Clone, Debug)]
pub struct ReportedConfig {
    /// The keyed hash of the body, as responses show it.
    pub hash: BodyHash,
    /// The keyed hash of the body's base, if it has one.
    pub base_hash: Option<BodyHash>,
    /// The encoded `EffectiveConfig` message.
    pub body: CompactBody,
}

/// The body of an `effective_config` event.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ConfigJson {
    /// The hash of the document to which `lines` apply, unless that is `hash`.
    #[serde(skip_serializing_if = "Option::is_none")]
    base: Option<String>,
    /// The reason why the event has no document.
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<String>,
    files: Vec<FileJson>,
    hash: String,
    /// The changed lines of each file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lines: Vec<Lines>,
}

/// A document. It has the form of `GET /agents/{uid}/effective-config`.
#[derive(Serialize, Deserialize)]
struct DocumentJson {
    files: Vec<FileJson>,
    hash: String,
    redacted: bool,
}

/// A redacted file. In an event, it has no body.
#[derive(Debug, Serialize, Deserialize)]
struct FileJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    content_type: String,
    name: String,
}

impl FileJson {
    fn new((name, file): &NamedFile, body: Option<String>) -> Self {
        Self {
            body,
            content_type: ampora_redact::text(&file.content_type).into(),
            name: ampora_redact::text(name).into(),
        }
    }
}

/// The stored form of a [`ReportedConfig`].
pub(super) struct StoredConfig {
    pub(super) json: ConfigJson,
    /// The hash of the document that the event refers to.
    pub(super) document_hash: Option<BodyHash>,
    /// That document, or `None` if it is already stored.
    pub(super) document: Option<Document>,
}

/// Builds documents, and remembers the bases that it has parsed.
#[derive(Debug)]
pub struct Documents {
    bases: LruCache<BodyHash, ParsedBase>,
    bytes: usize,
}

#[derive(Debug)]
struct ParsedBase {
    document: Document,
    files: Vec<ParsedFile>,
    bytes: usize,
}

#[derive(Debug)]
struct ParsedFile {
    redacted: String,
    /// The last text that had to be parsed. The next text is more likely to resemble this one than the base.
    template: ParsedConfig,
}

impl Default for Documents {
    fn default() -> Self {
        Self { bases: LruCache::unbounded(), bytes: 0 }
    }
}

impl Documents {
    /// Converts a configuration. Its document is left out if the document's hash is in `known`.
    pub(super) fn store(&mut self, config: &ReportedConfig, known: &BTreeSet<BodyHash>) -> StoredConfig {
        let files = reported::files(config.body.to_bytes()).ok();
        let mut json = ConfigJson {
            files: files.iter().flatten().map(|file| FileJson::new(file, None)).collect(),
            hash: config.hash.to_string(),
            ..ConfigJson::default()
        };
        // An oversized body is slow to redact and would almost certainly still be too large afterwards.
        let files = if config.body.whole_bytes() <= DOCUMENT_BYTES_MAX { files } else { None };
        let base = files.as_ref().and_then(|files| self.refer_to_base(config, files, &mut json));
        let document = match (base, files) {
            (Some(base), _) => Some(base),
            (None, _) if known.contains(&config.hash) => {
                return StoredConfig { json, document_hash: Some(config.hash), document: None };
            }
            (None, files) => files.and_then(|files| {
                build_document(config.hash, &files, files.iter().map(|(_, file)| ampora_redact::body(&file.body)))
            }),
        };
        json.document = document.is_none().then(|| "too_large".to_owned());
        let document_hash = document.as_ref().map(|document| document.hash);
        StoredConfig { json, document_hash, document: document.filter(|document| !known.contains(&document.hash)) }
    }

    /// Adds the changed lines to `json`, and returns the document of the base. Returns `None` and changes nothing if
    /// the configuration needs a document of its own.
    fn refer_to_base(
        &mut self,
        config: &ReportedConfig,
        files: &[NamedFile],
        json: &mut ConfigJson,
    ) -> Option<Document> {
        let base = self.parsed_base(config).filter(|base| base.files.len() == files.len())?;
        if base.document.hash != config.hash {
            let lines = base.files.iter_mut().zip(files).map(|(base, (_, file))| base.differing_lines(&file.body));
            json.lines = lines.collect::<Option<_>>()?;
            json.base = Some(base.document.hash.to_string());
            // A larger event would be shortened.
            if !serde_json::to_string(json).is_ok_and(|text| text.len() <= EVENT_BYTES_MAX) {
                json.base = None;
                json.lines = Vec::new();
                return None;
            }
        }
        Some(base.document.clone())
    }

    fn parsed_base(&mut self, config: &ReportedConfig) -> Option<&mut ParsedBase> {
        let (hash, base) = config.base_hash.zip(config.body.base())?;
        if !self.bases.contains(&hash) {
            let parsed = ParsedBase::new(hash, &reported::files(base.bytes.clone()).ok()?)?;
            self.bytes += parsed.bytes;
            while self.bytes > PARSED_BYTES_MAX
                && let Some((_, evicted)) = self.bases.pop_lru()
            {
                self.bytes -= evicted.bytes;
            }
            self.bases.put(hash, parsed);
        }
        self.bases.get_mut(&hash)
    }
}

impl ParsedBase {
    /// Returns `None` if the document would be too large.
    fn new(hash: BodyHash, named: &[NamedFile]) -> Option<Self> {
        let templates = named.iter().map(|(_, file)| ParsedConfig::new(&file.body));
        let files: Vec<_> = templates.map(|template| ParsedFile { redacted: template.redacted(), template }).collect();
        let document = build_document(hash, named, files.iter().map(|file| file.redacted.clone()))?;
        let sizes = files.iter().map(|file| size_of_val(file) + file.redacted.len() + file.template.memory_bytes());
        Some(Self { bytes: document.body.len() + sizes.sum::<usize>(), document, files })
    }
}

impl ParsedFile {
    /// Redacts a file, and returns the lines in which the result differs from this file of the base, if they are few.
    fn differing_lines(&mut self, body: &[u8]) -> Option<Lines> {
        let redacted = self.redact(body);
        let mut number = 1;
        let mut counted = 0;
        let changed = changed_lines(self.redacted.as_bytes(), redacted.as_bytes())?;
        let numbered = changed.into_iter().map(|ChangedLine { new, .. }| {
            number += memchr::memchr_iter(b'\n', &redacted.as_bytes()[counted..new.start]).count();
            counted = new.start;
            (number, redacted[new].to_owned())
        });
        Some(numbered.collect())
    }

    fn redact(&mut self, body: &[u8]) -> String {
        let changed = changed_lines(self.template.text().as_bytes(), body);
        let lines = changed.map(|changed| changed.into_iter().map(|ChangedLine { old, new }| (old, &body[new])));
        lines.and_then(|lines| self.template.redacted_with(lines)).unwrap_or_else(|| {
            self.template = ParsedConfig::new(body);
            self.template.redacted()
        })
    }
}

/// Builds a document from files and their redacted bodies; `None` if it is too large.
fn build_document(hash: BodyHash, files: &[NamedFile], redacted: impl Iterator<Item = String>) -> Option<Document> {
    let files = files.iter().zip(redacted).map(|(file, body)| FileJson::new(file, Some(body)));
    let document = DocumentJson { files: files.collect(), hash: hash.to_string(), redacted: true };
    let serialized = serde_json::to_string(&document).ok()?;
    (serialized.len() <= DOCUMENT_BYTES_MAX).then(|| Document { hash, body: serialized.into() })
}

impl ConfigJson {
    /// Returns the hash of the document to which the lines apply, if this is the event of the configuration `hash`.
    pub(super) fn base_of(&self, hash: BodyHash) -> Option<BodyHash> {
        let base = self.base.as_ref()?;
        if self.hash != hash.to_string() {
            return None;
        }
        Some(BodyHash(hex::decode(base).ok()?.try_into().ok()?))
    }

    /// Returns the document of this configuration, given that of its base.
    pub(super) fn restore(self, base: &str) -> Option<String> {
        let base: DocumentJson = serde_json::from_str(base).ok()?;
        let files = self.files.into_iter().zip(base.files).zip(self.lines).map(|((file, base), mut lines)| {
            let base = base.body.unwrap_or_default();
            let line = |(number, line)| lines.remove(&number).map_or(Cow::Borrowed(line), Cow::Owned);
            FileJson { body: Some((1..).zip(base.split('\n')).map(line).collect::<Vec<_>>().join("\n")), ..file }
        });
        serde_json::to_string(&DocumentJson { files: files.collect(), hash: self.hash, redacted: true }).ok()
    }
}

#[cfg(test)]
mod tests {
    use ampora_storage::bodies::Bases;
    use bytes::Bytes;
    use prost::Message;

    use super::*;

    /// Returns a configuration that has `line` among many others, with and without a base.
    fn reported(bases: &mut Bases<()>, line: &str) -> [ReportedConfig; 2] {
        let text = format!("key: |\n  a\n  b\n{}{line}\nlast: 1\n", "same: value\n".repeat(2_000));
        let file = wire::AgentConfigFile { body: text.into(), ..Default::default() };
        let config_map = Some(wire::AgentConfigMap { config_map: [("a.yaml".to_owned(), file)].into() });
        let bytes = Bytes::from(wire::EffectiveConfig { config_map }.encode_to_vec());
        let hash = BodyHash::of(&bytes);
        let body = bases.compact((), hash, &bytes);
        let base_hash = body.base().map(|base| base.hash);
        [ReportedConfig { hash, base_hash, body }, ReportedConfig { hash, base_hash: None, body: bytes.into() }]
    }

    #[test]
    fn similar_configurations_share_a_document_from_which_each_is_restored() {
        let (mut bases, mut documents, known) = (Bases::default(), Documents::default(), BTreeSet::new());
        let [first, _] = reported(&mut bases, "host: a");
        let base = documents.store(&first, &known).document.unwrap();
        for line in ["host: bb", "host: 'é'", "password: hunter2", "password: hunter22", "host: pg://a:hunter2@b/"] {
            let [similar, whole] = reported(&mut bases, line);
            let stored = documents.store(&similar, &known);
            assert_eq!(stored.document.as_ref(), Some(&base), "{line}");
            let event = serde_json::to_string(&stored.json).unwrap();
            assert!(event.len() < 300 && !event.contains("hunter2"), "{event}");
            let json: ConfigJson = serde_json::from_str(&event).unwrap();
            assert_eq!((json.base_of(similar.hash), json.base_of(first.hash)), (Some(base.hash), None));
            let expected = documents.store(&whole, &known).document.unwrap();
            assert_eq!(json.restore(&base.body).as_deref(), Some(&*expected.body), "{line}");
        }
    }

    #[test]
    fn a_line_that_changes_the_redaction_of_many_others_needs_a_document() {
        let (mut bases, mut documents, known) = (Bases::default(), Documents::default(), BTreeSet::new());
        let [_, [secret, _]] =
            ["plain", "token"].map(|key| reported(&mut bases, &format!("{key}:\n  a: |\n    b\n    c")));
        let stored = documents.store(&secret, &known);
        assert!(secret.base_hash.is_some_and(|base| base != secret.hash));
        assert_eq!((stored.document_hash, stored.json.base), (Some(secret.hash), None));
    }
}
