//! The reader that Ampora adds for a collector's own metrics. See `docs/adr/2026-12-31-readers.md`.

use ampora_fleet::records::HostReaders;
use ampora_flow::FREQUENT_INTERVAL_MS;
use ampora_proto::config::{File, Files};
use serde_json::{Value, json};

use crate::components::ComponentKind;
use crate::destinations;
use crate::own_metrics::{
    CREDENTIAL, DEFAULT_HOST, DEFAULT_PORT, DEFAULT_SWITCHES, FileReaders, OTLP_PATH, PATH, READERS_PATH, TIMEOUT_MS,
    URL,
};
use crate::tree::{YamlNode, YamlValue};

/// The name of the file with the readers in an offer.
const FILE_NAME: &str = "ampora.readers";

/// The properties of an agent on which its readers depend. None of them is in the hash of an offer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reader {
    /// Whether a rollout asks the agent for frequent metrics.
    pub is_frequent: bool,
    /// The readers that the agent has unless its files list others.
    pub host: HostReaders,
}

/// The readers to add to some files.
pub(crate) struct AddedReaders {
    /// A file that has only these readers.
    pub(crate) file: File,
    /// Whether the files have a list or an empty key, which could replace the list of a further file. Otherwise they can
    /// be offered as they were written.
    pub(crate) needs_merge: bool,
}

impl AddedReaders {
    /// Returns `None` if the files are not for a collector, need no reader, or cannot take one.
    pub(crate) fn of(files: &Files, reader: Reader) -> Option<Self> {
        let root = destinations::merge_readable_files(files)?;
        let mut sections = ComponentKind::ALL.into_iter().map(ComponentKind::section).chain(["service"]);
        if !sections.any(|section| root.get(section).is_some()) {
            return None;
        }
        let parents: Vec<_> = (1..=PATH.len()).filter_map(|length| root.at(&PATH[..length])).collect();
        let listed = root.at(&READERS_PATH);
        let is_valid = parents.iter().all(|node| node.is_null() || matches!(node.value, YamlValue::Map(_)))
            && listed.is_none_or(|node| node.is_null() || matches!(node.value, YamlValue::List(_)));
        if !is_valid {
            return None;
        }
        let mut readers = Vec::new();
        match (FileReaders::of(&root), reader.host) {
            (FileReaders::WithAmpora | FileReaders::Obstructed(_), _)
            | (FileReaders::Unlisted, HostReaders::Custom) => return None,
            (FileReaders::Custom, _) | (FileReaders::Unlisted, HostReaders::NoPort) => {}
            (FileReaders::Unlisted, HostReaders::DefaultPort) => {
                // Older collectors make a reader from `address`, which takes the place of the default one.
                if !root.has(&["service", "telemetry", "metrics", "address"]) {
                    readers.push(default_reader());
                }
            }
        }
        readers.push(ampora_reader(reader, listed.map_or(&[][..], YamlNode::items)));
        let body = json!({"service": {"telemetry": {"metrics": {"readers": readers}}}}).to_string().into();
        let file = File { name: FILE_NAME.to_owned(), content_type: "text/yaml".to_owned(), body };
        Some(Self { file, needs_merge: listed.is_some() || parents.iter().any(|node| node.is_null()) })
    }
}

fn default_reader() -> Value {
    let mut prometheus = json!({"host": DEFAULT_HOST, "port": DEFAULT_PORT});
    for switch in DEFAULT_SWITCHES {
        prometheus[switch] = json!(true);
    }
    json!({"pull": {"exporter": {"prometheus": prometheus}}})
}

/// Returns the reader that sends the metrics to Ampora. `others` are the readers that the files list.
fn ampora_reader(reader: Reader, others: &[YamlNode]) -> Value {
    let authorization = format!("Bearer {CREDENTIAL}");
    // A collector refuses readers that mix the two forms of headers.
    let mut other_headers = others.iter().filter_map(|other| other.at(&OTLP_PATH)?.get("headers"));
    let headers = if other_headers.any(|headers| matches!(headers.value, YamlValue::Map(_))) {
        json!({"Authorization": authorization})
    } else {
        json!([{"name": "Authorization", "value": authorization}])
    };
    let otlp = json!({"protocol": "http/protobuf", "endpoint": URL, "headers": headers});
    let mut periodic = json!({"timeout": TIMEOUT_MS, "exporter": {"otlp": otlp}});
    if reader.is_frequent {
        // The host's variable wins, as it does over the default of a reader without an interval.
        periodic["interval"] = json!(format!("${{env:OTEL_METRIC_EXPORT_INTERVAL:-{FREQUENT_INTERVAL_MS}}}"));
    }
    json!({"periodic": periodic})
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ampora_fleet::records::{LayerSource, Variables};
    use ampora_ids::ConfigHash;
    use ampora_proto::wire;
    use ampora_redact::Certainty;

    use super::*;
    use crate::check::SourceFile;
    use crate::composition::{Composition, Layer};
    use crate::own_metrics::fill_placeholders;
    use crate::synopsis::reported_readers;

    const PLAIN: &str = "receivers: {nop: } # a comment\nservice:\n  pipelines: {logs: {receivers: [nop]}}\n";
    const PULL: &str = "{pull: {exporter: {prometheus: {host: 0.0.0.0, port: 9999}}}}";
    const PUSH: &str =
        "{periodic: {exporter: {otlp: {endpoint: 'https://a.example/v1/metrics', headers: {key: KEY}}}}}";

    fn with_metrics(metrics: &str) -> String {
        format!("{PLAIN}  telemetry:\n    metrics: {metrics}\n")
    }

    fn on_host(host: HostReaders) -> Reader {
        Reader { is_frequent: false, host }
    }

    fn composition(yaml: &str, reader: Reader) -> Composition {
        let source = LayerSource::fixed(ConfigHash([0; 32]), ConfigHash([0; 32]));
        let layer = Layer { name: "edge@1".to_owned(), source, variables: Variables::default(), overrides: false };
        let file = File { name: String::new(), content_type: "text/yaml".to_owned(), body: yaml.to_owned().into() };
        Composition::offered(&[(layer, Files::new(vec![file]).unwrap())], None, Some(reader)).unwrap()
    }

    fn offered(yaml: &str, reader: Reader) -> Vec<String> {
        let files = composition(yaml, reader).into_merged().files;
        files.iter().map(|file| String::from_utf8(file.body.to_vec()).unwrap()).collect()
    }

    /// Returns the readers in the last offered file.
    fn readers(yaml: &str, reader: Reader) -> Vec<Value> {
        let root = parse(offered(yaml, reader).last().unwrap());
        root["service"]["telemetry"]["metrics"]["readers"].as_array().unwrap().clone()
    }

    fn parse(yaml: &str) -> Value {
        yaml_serde::from_str(yaml).unwrap()
    }

    fn host_of(effective: &str, offered_url: Option<&str>) -> Option<HostReaders> {
        let file = wire::AgentConfigFile { body: effective.to_owned().into(), ..Default::default() };
        let config_map = Some(wire::AgentConfigMap { config_map: [(String::new(), file)].into() });
        reported_readers(&wire::EffectiveConfig { config_map }, offered_url)
    }

    #[test]
    fn files_without_readers_stay_as_written_and_keep_the_port_that_the_host_had() {
        assert_eq!(offered(PLAIN, Reader::default())[0], PLAIN);
        let ampora = ampora_reader(Reader::default(), &[]);
        assert_eq!((&ampora["periodic"]["timeout"], &ampora["periodic"]["interval"]), (&json!(1000), &Value::Null));
        let default = "{pull: {exporter: {prometheus: {host: localhost, port: 8888, without_scope_info: true, \
                       without_type_suffix: true, without_units: true}}}}";
        assert_eq!(readers(PLAIN, Reader::default()), [parse(default), ampora.clone()]);
        assert_eq!(readers(&format!("{PLAIN}  telemetry:\n"), Reader::default()), [parse(default), ampora.clone()]);
        let alone = [ampora];
        assert_eq!(readers(PLAIN, on_host(HostReaders::NoPort)), alone);
        assert_eq!(readers(&with_metrics("{address: ':9999'}"), Reader::default()), alone);
        assert_eq!(offered(PLAIN, on_host(HostReaders::Custom)), [PLAIN]);
    }

    #[test]
    fn the_readers_of_the_files_come_first_and_decide_the_form_of_the_headers() {
        let frequent = Reader { is_frequent: true, host: HostReaders::Custom };
        let all = readers(&with_metrics(&format!("{{readers: [{PULL}, {PUSH}]}}")), frequent);
        assert_eq!((all.len(), &all[0], &all[1]), (3, &parse(PULL), &parse(PUSH)));
        assert_eq!(all[2]["periodic"]["interval"], "${env:OTEL_METRIC_EXPORT_INTERVAL:-10000}");
        assert!(all[2]["periodic"]["exporter"]["otlp"]["headers"].is_object());
        let all = readers(&with_metrics(&format!("{{readers: [{PULL}]}}")), Reader::default());
        assert_eq!(all, [parse(PULL), ampora_reader(Reader::default(), &[])]);
    }

    #[test]
    fn nothing_is_added_where_it_is_not_needed_or_would_not_work() {
        let written = format!("{{readers: [{}]}}", ampora_reader(Reader::default(), &[]));
        let metrics = [&*written, "{level: none}", "", "{readers: '${file:readers.yaml}'}", "{readers: all}"];
        for yaml in metrics.map(with_metrics).into_iter().chain(["level: debug\n".to_owned()]) {
            assert_eq!(offered(&yaml, Reader::default()), [&*yaml]);
        }
    }

    #[test]
    fn the_added_reader_does_not_count_as_a_destination_of_a_secret() {
        let push = PUSH.replace("KEY", "'${ampora:secret.key}'");
        let in_reader = with_metrics(&format!("{{readers: [{push}]}}"));
        let in_logs =
            format!("{PLAIN}  telemetry: {{logs: {{processors: [{}]}}}}\n", push.replace("periodic", "batch"));
        let allowed: [Arc<str>; 1] = ["a.example".into()];
        let other: [Arc<str>; 1] = ["b.example".into()];
        for yaml in [in_reader, in_logs] {
            let composition = composition(&yaml, Reader::default());
            assert_eq!(composition.check_hosts(|_| &allowed[..]), Ok(()));
            assert!(composition.check_hosts(|_| &other[..]).is_err());
        }
    }

    #[test]
    fn a_report_shows_the_readers_of_the_host_until_ampora_has_added_its_own() {
        let host = |readers: &str, url| host_of(&with_metrics(&format!("{{readers: [{readers}]}}")), url);
        assert_eq!(host_of(PLAIN, None), Some(HostReaders::DefaultPort));
        assert_eq!(host(&default_reader().to_string(), None), Some(HostReaders::DefaultPort));
        assert_eq!(host(PULL, None), Some(HostReaders::Custom));
        assert_eq!(host(&PULL.replace("9999", "0"), None), Some(HostReaders::NoPort));
        assert_eq!(host(PUSH, Some("https://a.example")), Some(HostReaders::NoPort));
        assert_eq!(host(PUSH, Some("https://b.example")), Some(HostReaders::Custom));
        let generated = fill_placeholders(&ampora_reader(Reader::default(), &[]).to_string(), "http://a", "key");
        assert_eq!(host(&format!("{PULL}, {generated}"), None), None);
        assert_eq!(host_of("level: debug\n", None), None);
    }

    #[test]
    fn adoption_removes_the_added_reader() {
        let merged = offered(&with_metrics(&format!("{{readers: [{PULL}]}}")), Reader::default()).remove(0);
        let reported = fill_placeholders(&merged, "http://ampora.example", "key");
        let files = [SourceFile { name: "", body: reported.as_bytes() }];
        let adoption = crate::adopt::adopt(&files, &[].into(), Some("http://ampora.example"), Certainty::Possible);
        let text = &adoption.files[0].1;
        assert!(text.contains("9999") && !text.contains("periodic"), "{text}");
    }
}
