//! Summarizes the files of a version, and the effective configuration of an agent, so that the two can be compared
//! without reading them again.

use std::cell::RefCell;
use std::num::NonZeroUsize;

use ampora_fleet::records::{ConfigKind, HostReaders, PipelineSet, Synopsis};
use ampora_proto::config::{Files, UNNAMED_FILE};
use ampora_proto::wire;
use lru::LruCache;
use memchr::memmem;

use crate::check::{self, SourceFile};
use crate::tree::{self, YamlNode, YamlValue};
use crate::{bridge, own_metrics, yaml};

/// The keys under which a collector's configuration has its pipelines.
const PIPELINES_PATH: [&str; 2] = ["service", "pipelines"];
/// The maximum number of files in an effective configuration that is summarized. A collector reports one or two.
const REPORTED_FILES_MAX: usize = 4;
/// The maximum size of the part of a reported file that is parsed. Parsing delays the reply to the agent.
const PARSED_BYTES_MAX: usize = 16 * 1024;
/// The number of reports whose pipelines each thread remembers.
const RECENT_REPORTS: NonZeroUsize = NonZeroUsize::new(64).expect("the limit should not be zero");

/// A part of a reported file, and the keys under which it has the settings that are sought.
type Excerpt = (String, &'static [&'static str]);

/// The settings of own metrics in a report, and the URL that its agent was offered.
type ReadersKey = (Excerpt, Option<String>);

thread_local! {
    /// The pipelines of recent reports. The agents of a group have the same ones, even if their files differ.
    static RECENT_PIPELINES: RefCell<LruCache<Vec<Excerpt>, Option<PipelineSet>>> =
        RefCell::new(LruCache::new(RECENT_REPORTS));
    /// The readers of recent reports.
    static RECENT_READERS: RefCell<LruCache<ReadersKey, Option<HostReaders>>> =
        RefCell::new(LruCache::new(RECENT_REPORTS));
}

/// Returns the synopsis of a version: the kind of agent that its files are for, and their pipelines. Takes time in
/// proportion to the size of the files.
#[must_use]
pub fn of_version(files: &Files) -> Synopsis {
    let roots: Vec<_> = files.iter().map(|file| (file, parse_yaml(&file.body))).collect();
    if roots.iter().any(|(_, root)| root.as_ref().is_some_and(bridge::is_resource)) {
        let is_usable = roots
            .iter()
            .all(|(file, root)| bridge::is_resource_name(&file.name) && root.as_ref().is_some_and(bridge::is_resource));
        return Synopsis {
            kind: if is_usable { ConfigKind::Bridge } else { ConfigKind::Unusable },
            ..Synopsis::default()
        };
    }
    let readable = roots.iter().filter(|(_, root)| root.is_some());
    let sources: Vec<_> = readable.map(|(file, _)| SourceFile { name: &file.name, body: &file.body }).collect();
    let Some(root) = check::merged(&sources) else {
        return Synopsis::default();
    };
    let mut pipelines = PipelineSet::default();
    // Once it is resolved, a name with a reference may override a pipeline of another file.
    let has_plain_names = |written: &&YamlNode| {
        written.entries().iter().all(|(name, _)| name.text().is_some_and(|name| !name.contains('$')))
    };
    if let Some(written) = root.at(&PIPELINES_PATH).filter(|written| sources.len() == 1 || has_plain_names(written)) {
        add_literals(written, &mut pipelines);
    }
    Synopsis { kind: ConfigKind::Collector, pipelines }
}

/// Returns the pipelines of an effective configuration. Returns `None` if they are not known for certain: the files are
/// not those of a collector, are too large, or have references among their pipelines.
#[must_use]
pub fn reported_pipelines(effective: &wire::EffectiveConfig) -> Option<PipelineSet> {
    let files = &effective.config_map.as_ref()?.config_map;
    if files.len() > REPORTED_FILES_MAX {
        return None;
    }
    let mut excerpts = Vec::new();
    let texts = files.values().filter_map(|file| std::str::from_utf8(&file.body).ok());
    for text in texts.filter(|text| memmem::find(text.as_bytes(), b"service").is_some()) {
        let mut separators = memmem::find_iter(text.as_bytes(), b"::");
        if separators.any(|at| PIPELINES_PATH.iter().any(|key| text[..at].ends_with(key))) {
            // Such a key may set pipelines outside their block.
            return None;
        }
        let (text, path) = narrow(text, &PIPELINES_PATH);
        excerpts.push((Some(text).filter(|text| text.len() <= PARSED_BYTES_MAX)?.to_owned(), path));
    }
    if excerpts.is_empty() {
        return None;
    }
    RECENT_PIPELINES.with_borrow_mut(|recent| *recent.get_or_insert_ref(&excerpts, || pipelines_in(&excerpts)))
}

/// Returns the readers of the host, if an effective configuration shows them. `offered_url` is the base URL that the
/// agent was offered for its telemetry.
#[must_use]
pub fn reported_readers(effective: &wire::EffectiveConfig, offered_url: Option<&str>) -> Option<HostReaders> {
    let file = effective.config_map.as_ref()?.config_map.get(UNNAMED_FILE)?;
    let text = std::str::from_utf8(&file.body).ok().filter(|text| text.contains("service"))?;
    let (text, path) = narrow(text, &own_metrics::PATH);
    if !text.contains("readers") {
        return Some(HostReaders::DefaultPort);
    } else if text.len() > PARSED_BYTES_MAX {
        return None;
    }
    let key = ((text.to_owned(), path), offered_url.map(str::to_owned));
    let read = || own_metrics::host_readers(parse_yaml(text.as_bytes())?.at(path)?, offered_url);
    RECENT_READERS.with_borrow_mut(|recent| *recent.get_or_insert(key, read))
}

/// Cuts out the lines below as many keys of `path` as possible, so that only a small part of a report is parsed.
/// Returns these lines and the remaining keys.
fn narrow<'a>(mut text: &'a str, mut path: &'static [&'static str]) -> (&'a str, &'static [&'static str]) {
    while let [key, rest @ ..] = path
        && let Some(block) = block_below(text, key)
    {
        text = block;
        path = rest;
    }
    (text, path)
}

fn pipelines_in(excerpts: &[Excerpt]) -> Option<PipelineSet> {
    let mut set = None;
    for (text, path) in excerpts {
        let root = parse_yaml(text.as_bytes())?;
        if *path == PIPELINES_PATH && root.get("service").is_none() {
            continue;
        }
        let set = set.get_or_insert_default();
        if root.at(path).is_some_and(|pipelines| !add_literals(pipelines, set)) {
            return None;
        }
    }
    set
}

/// Parses a file that a collector can read.
pub(crate) fn parse_yaml(body: &[u8]) -> Option<YamlNode> {
    yaml::read(body).ok()?;
    tree::read(&yaml::decode_text(body).ok()?, 0)
}

/// Returns the lines below a key of the outermost map of `text`, if the key stands alone on its line.
fn block_below<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let outer_indent = lines_from(text, 0).next()?.indent;
    let start = memmem::find_iter(text.as_bytes(), &format!("{key}:")).find_map(|at| {
        let before = text[..at].trim_end_matches(' ');
        let starts_line = at - before.len() == outer_indent && (before.is_empty() || before.ends_with('\n'));
        let TextLine { content, end, .. } = starts_line.then(|| lines_from(text, before.len()).next())??;
        (content.strip_suffix(':') == Some(key)).then_some(end)
    })?;
    let end = lines_from(text, start).take_while(|line| line.indent > outer_indent).last()?.end;
    text.get(start..end)
}

struct TextLine<'a> {
    indent: usize,
    /// The line without its indentation and trailing whitespace.
    content: &'a str,
    /// The offset at which the next line starts.
    end: usize,
}

/// Returns the lines from an offset on, except for blanks and comments.
fn lines_from(text: &str, mut end: usize) -> impl Iterator<Item = TextLine<'_>> {
    let first = end;
    let ends = memchr::memchr_iter(b'\n', &text.as_bytes()[first..]).map(move |at| first + at + 1);
    ends.chain([text.len()]).filter_map(move |next| {
        let line = &text[std::mem::replace(&mut end, next)..next];
        let indent = line.bytes().take_while(|byte| *byte == b' ').count();
        let content = line[indent..].trim_end();
        (!content.is_empty() && !content.starts_with('#')).then_some(TextLine { indent, content, end })
    })
}

/// Adds the pipelines and exporters that are written out. Returns `false` if a reference may stand for more.
fn add_literals(pipelines: &YamlNode, set: &mut PipelineSet) -> bool {
    // Collectors ignore whitespace around the parts of an ID.
    let literal = |node: &YamlNode| {
        node.text().filter(|id| !id.contains('$')).map(|id| id.split_whitespace().collect::<String>())
    };
    let mut is_complete = pipelines.is_null() || matches!(pipelines.value, YamlValue::Map(_));
    for (name, pipeline) in pipelines.entries() {
        let Some(name) = literal(name) else {
            is_complete = false;
            continue;
        };
        set.insert(&name, None);
        let Some(YamlValue::List(exporters)) = pipeline.get("exporters").map(|list| &list.value) else {
            is_complete = false;
            continue;
        };
        for exporter in exporters {
            match literal(exporter) {
                Some(exporter) => set.insert(&name, Some(&exporter)),
                None => is_complete = false,
            }
        }
    }
    is_complete
}

#[cfg(test)]
pub(crate) mod tests {
    use ampora_proto::config::File;

    use super::*;

    const COLLECTOR: &str = "\
exporters: {otlp: {endpoint: '${env:HOST}'}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp, '${env:MORE}']}
    logs/${ampora:team}: {receivers: [otlp], exporters: [otlp]}
";
    const RESOURCE: &str = "kind: OpenTelemetryCollector\nspec: {config: {receivers: {}}}\n";

    pub(crate) fn files(files: &[(&str, &str)]) -> Files {
        let file = |(name, body): &(&str, &str)| File {
            name: (*name).to_owned(),
            content_type: "text/yaml".to_owned(),
            body: body.as_bytes().to_vec().into(),
        };
        Files::new(files.iter().map(file).collect()).unwrap()
    }

    #[test]
    fn only_well_named_resources_are_for_the_bridge() {
        for (named, expected) in [
            (&[("prod/a", RESOURCE), ("prod/b.c", "spec: {config: {}}")][..], ConfigKind::Bridge),
            (&[("", RESOURCE)], ConfigKind::Unusable),
            (&[("prod/a.yaml", RESOURCE)], ConfigKind::Unusable),
            (&[("prod/a/b", RESOURCE)], ConfigKind::Unusable),
            (&[("prod/a", RESOURCE), ("prod/b", COLLECTOR)], ConfigKind::Unusable),
            (&[("prod/a", RESOURCE), ("prod/b", "")], ConfigKind::Unusable),
            (&[("prod/a", COLLECTOR)], ConfigKind::Collector),
            (&[("", "processors: {batch: }")], ConfigKind::Collector),
            (&[("elastic", "{\"logging_level\": \"debug\"}")], ConfigKind::Other),
            (&[("prod/a", "")], ConfigKind::Other),
            (&[], ConfigKind::Other),
        ] {
            assert_eq!(of_version(&files(named)).kind, expected, "{named:?}");
        }
    }

    #[test]
    fn a_pipeline_that_another_file_may_override_is_not_required() {
        let version = of_version(&files(&[("a.yaml", COLLECTOR), ("b.yaml", "exporters: {debug: }")]));
        assert_eq!(version.pipelines, PipelineSet::default());
    }

    #[test]
    fn a_report_covers_a_version_unless_it_certainly_lacks_a_pipeline_or_an_exporter() {
        let version = of_version(&files(&[("", COLLECTOR)])).pipelines;
        let block = |exporters: &str| {
            let pipeline = format!("        traces:\n            exporters:\n            - {exporters}\n");
            format!("a:\n    service:\nservice:\n    # c\n    pipelines:\n{pipeline}\n    telemetry: {{}}\nz: 1\n")
        };
        let padding = format!("x: {}\n", "y".repeat(PARSED_BYTES_MAX));
        for (report, expected) in [
            (block("otlp"), Some(true)),
            (block("otlp") + &padding, Some(true)),
            (block("nop"), Some(false)),
            (block("nop").replace('\n', "\r\n"), Some(false)),
            (block("${env:X}"), None),
            (block("nop") + "service::pipelines::traces::exporters: [otlp]\n", None),
            (r#"{"service": {"pipelines": {"traces": {"exporters": ["debug", "otlp"]}}}}"#.to_owned(), Some(true)),
            ("service: {pipelines: {logs: {exporters: [otlp]}}}".to_owned(), Some(false)),
            ("service:\n  extensions: [opamp]\n".to_owned(), Some(false)),
            (format!("service: {{}}\n{padding}"), None),
            ("service.name: a\n".to_owned(), None),
            (String::new(), None),
        ] {
            let file = wire::AgentConfigFile { body: report.clone().into(), ..Default::default() };
            let config_map = Some(wire::AgentConfigMap { config_map: [(String::new(), file)].into() });
            let reported = reported_pipelines(&wire::EffectiveConfig { config_map });
            assert_eq!(reported.map(|set| set.covers(version)), expected, "{report:.200}");
        }
    }
}
