//! Finds the signals that two configurations receive differently. Only such a change can make senders miss a collector.

use std::collections::BTreeMap;

use ampora_proto::config::Files;

use crate::check::{self, SourceFile};
use crate::synopsis;
use crate::tree::{YamlNode, YamlValue};

/// Returns for each of `signals` whether its pipelines have other receivers, or receivers with other settings.
///
/// If that cannot be told, any difference of the files counts. Takes time in proportion to the size of the files.
#[must_use]
pub fn differs<const N: usize>(earlier: &Files, new: &Files, signals: [&str; N]) -> [bool; N] {
    let roots = [earlier, new].map(merged);
    signals.map(|signal| match roots.each_ref().map(|root| receivers(root.as_ref()?, signal)) {
        [Some(before), Some(after)] => before != after,
        _ => earlier != new,
    })
}

fn merged(files: &Files) -> Option<YamlNode> {
    let readable = files.iter().filter(|file| synopsis::parse(&file.body).is_some());
    check::merged(&readable.map(|file| SourceFile { name: &file.name, body: &file.body }).collect::<Vec<_>>())
}

/// Returns the settings of the receivers that the pipelines of a signal use; `None` if a reference may hide some.
fn receivers<'a>(root: &'a YamlNode, signal: &str) -> Option<BTreeMap<&'a str, Option<Settings<'a>>>> {
    let literal = |node: &'a YamlNode| node.text().map(str::trim).filter(|text| !text.contains('$'));
    let pipelines = root.at(&["service", "pipelines"]).filter(|pipelines| pipelines.text().is_none())?;
    let mut used = BTreeMap::new();
    for (name, pipeline) in pipelines.entries() {
        if literal(name)?.split('/').next() == Some(signal) {
            for id in pipeline.get("receivers").filter(|list| list.text().is_none())?.items() {
                let id = literal(id)?;
                used.insert(id, root.at(&["receivers", id]).or_else(|| root.at(&["connectors", id])).map(Settings::of));
            }
        }
    }
    Some(used)
}

/// A value without its position, its comments and the order of its keys.
#[derive(PartialEq, Eq)]
enum Settings<'a> {
    Text(&'a str),
    List(Vec<Self>),
    Map(BTreeMap<Option<&'a str>, Self>),
}

impl<'a> Settings<'a> {
    /// The recursion is bounded, because `yaml::read` has checked the nesting depth.
    fn of(node: &'a YamlNode) -> Self {
        match &node.value {
            _ if node.is_null() => Self::Map(BTreeMap::new()),
            YamlValue::Text(text) => Self::Text(text),
            YamlValue::List(items) => Self::List(items.iter().map(Self::of).collect()),
            YamlValue::Map(entries) => Self::Map(entries.iter().map(|(key, it)| (key.text(), Self::of(it))).collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ampora_proto::config::File;

    use super::*;

    const EARLIER: &str = "
receivers:
  otlp: {protocols: {http: {endpoint: 'localhost:4318'}, grpc: }}
  file_log: {include: [a.log]}
exporters: {otlp_http: {endpoint: 'https://a.example'}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [otlp_http]}
    logs/all: {receivers: [otlp, file_log], exporters: [otlp_http]}
";

    fn files(text: &str) -> Files {
        let file = File { name: "c.yaml".into(), content_type: "text/yaml".into(), body: text.to_owned().into() };
        Files::new(vec![file]).unwrap()
    }

    #[test]
    fn only_changes_of_receivers_and_of_their_use_count() {
        for (old, new, expected) in [
            ("a.example", "b.example", [false, false, false]),
            (
                "{http: {endpoint: 'localhost:4318'}, grpc: }",
                "{grpc: {}, http: {endpoint: localhost:4318}}",
                [false; 3],
            ),
            ("logs/all", "logs/renamed", [false, false, false]),
            ("4318", "4319", [true, false, true]),
            ("a.log", "b.log", [false, false, true]),
            ("[otlp, file_log]", "[file_log]", [false, false, true]),
            ("traces:", "metrics:", [true, true, false]),
            ("[otlp]", "'${env:RECEIVERS}'", [true, false, false]),
            ("service:", "service: [", [true, true, true]),
        ] {
            let changed = differs(&files(EARLIER), &files(&EARLIER.replace(old, new)), ["traces", "metrics", "logs"]);
            assert_eq!(changed, expected, "{old} -> {new}");
        }
    }
}
