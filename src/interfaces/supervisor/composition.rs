//! Puts a collector's configuration files in merge order, and adds the files that the supervisor generates.
//!
//! The collector gets every file as it was written and merges them itself, so that the supervisor's YAML parser cannot
//! change a value. In that merge, a later list replaces an earlier one, so the supervisor adds a last file with the
//! complete lists to which several files contribute.

use std::io::ErrorKind;
use std::path::Path;

use ampora_packaging::CollectorChoice;
use ampora_proto::capabilities::agent::REPORTS_AVAILABLE_COMPONENTS;
use ampora_proto::wire::{ConnectionSettingsOffers, TelemetryConnectionSettings};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use crate::description::{self, INSTANCE_ID};
use crate::machine::RemoteConfig;
use crate::settings::{Settings, read_text};

const OWN_TELEMETRY: &str = "$OWN_TELEMETRY_CONFIG";
const EXTENSION: &str = "$OPAMP_EXTENSION_CONFIG";
const REMOTE: &str = "$REMOTE_CONFIG";

/// The inputs of the supervisor's own files, besides the settings.
#[derive(Clone)]
pub(crate) struct RuntimeParameters {
    pub(crate) uid: Uuid,
    pub(crate) telemetry: ConnectionSettingsOffers,
    /// The port and the secret of the endpoint for the collector's extension.
    pub(crate) port: u16,
    pub(crate) token: String,
}

enum Layer {
    OwnTelemetry,
    Extension,
    File(Bytes),
}

/// The files of a configuration and of the host, in the order in which they are merged.
#[derive(Default)]
pub(crate) struct Composition {
    layers: Vec<Layer>,
    extensions: Vec<Value>,
    /// The list `service::telemetry::resource::attributes`, if a file has one. A collector refuses a `resource` that
    /// has both this list and plain key-value entries.
    attributes: Option<Vec<Value>>,
    pub(crate) has_pipelines: bool,
}

impl Composition {
    /// Reads the host's files. This blocks.
    pub(crate) fn read(settings: &Settings, remote_config: &RemoteConfig) -> Result<Self> {
        let mut entries: Vec<_> = settings.config_files.iter().map(String::as_str).collect();
        // An offer without any file ends all pipelines.
        if remote_config.config.as_ref().is_some_and(|files| files.config_map.is_empty()) {
            entries.clear();
        }
        for special in [OWN_TELEMETRY, EXTENSION, REMOTE] {
            if !entries.contains(&special) {
                entries.insert(if special == OWN_TELEMETRY { 0 } else { entries.len() }, special);
            }
        }
        let mut composition = Self::default();
        for entry in entries {
            match entry {
                OWN_TELEMETRY => composition.layers.push(Layer::OwnTelemetry),
                EXTENSION => {
                    composition.layers.push(Layer::Extension);
                    composition.enable_extension(&"opamp".into());
                }
                REMOTE => {
                    let mut files: Vec<_> = remote_config.config.iter().flat_map(|files| &files.config_map).collect();
                    files.sort_by_key(|(name, _)| name.is_empty());
                    for (name, file) in files.into_iter().filter(|(name, _)| *name != CollectorChoice::FILE_NAME) {
                        composition.add(file.body.clone()).with_context(|| format!("invalid yaml in `{name}`"))?;
                    }
                }
                _ => composition.add_local(settings, entry).with_context(|| format!("cannot use {entry}"))?,
            }
        }
        Ok(composition)
    }

    fn add_local(&mut self, settings: &Settings, entry: &str) -> Result<()> {
        if let Some(name) = entry.strip_prefix("env:") {
            return self.add(settings.environment.get(name).cloned().unwrap_or_default().into());
        }
        match read_text(Path::new(entry.strip_prefix("file:").unwrap_or(entry))) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                tracing::warn!("the collector runs without {entry}, which does not exist");
                Ok(())
            }
            text => self.add(text?.into()),
        }
    }

    fn add(&mut self, text: Bytes) -> Result<()> {
        let root = parse(&ampora_files::read_text(&*text, u64::MAX)?)?;
        ensure!(root.is_mapping() || root.is_null(), "it is not a map");
        let service = serde_json::to_value(&root["service"])?;
        service["extensions"].as_array().into_iter().flatten().for_each(|name| self.enable_extension(name));
        self.has_pipelines |= !service["pipelines"].is_null() && service["pipelines"] != json!({});
        if let Some(attributes) = service["telemetry"]["resource"]["attributes"].as_array() {
            self.attributes = Some(attributes.clone());
        }
        self.layers.push(Layer::File(text));
        // In the collector's merge, a key without a value erases what earlier files have put below it.
        let extensions = root.get("extensions");
        if extensions.is_some_and(|section| section.get("opamp").unwrap_or(section).is_null()) {
            self.layers.push(Layer::Extension);
        }
        Ok(())
    }

    fn enable_extension(&mut self, extension: &Value) {
        if !self.extensions.contains(extension) {
            self.extensions.push(extension.clone());
        }
    }

    /// Returns the text of each file.
    pub(crate) fn files(&self, settings: &Settings, parameters: &RuntimeParameters) -> Vec<Bytes> {
        let resource = match self.attributes.clone() {
            Some(mut attributes) => {
                attributes.retain(|attribute| attribute["name"] != INSTANCE_ID);
                attributes.push(json!({"name": INSTANCE_ID, "value": parameters.uid.to_string()}));
                json!({"attributes": attributes})
            }
            None => json!({INSTANCE_ID: parameters.uid.to_string()}),
        };
        let last = json!({"service": {"extensions": self.extensions, "telemetry": {"resource": resource}}});
        let files = self.layers.iter().map(|layer| match layer {
            Layer::OwnTelemetry => self.own_telemetry(settings, &parameters.telemetry).to_string().into(),
            Layer::Extension => extension(settings, parameters).to_string().into(),
            Layer::File(text) => text.clone(),
        });
        files.chain([last.to_string().into()]).collect()
    }

    fn own_telemetry(&self, settings: &Settings, offers: &ConnectionSettingsOffers) -> Value {
        let logs = json!({"encoding": "json", "error_output_paths": ["stderr"], "output_paths": ["stdout"]});
        let mut telemetry = json!({"logs": logs});
        if self.attributes.is_none() {
            let attributes = description::of_host().into_iter();
            let attributes = attributes.chain(settings.identifying_attributes.clone());
            let attributes = attributes.chain(settings.non_identifying_attributes.clone());
            telemetry["resource"] = attributes.map(|(name, value)| (name, literal(&value))).collect();
        }
        for (signal, list, kind, offer) in [
            ("metrics", "readers", "periodic", &offers.own_metrics),
            ("logs", "processors", "batch", &offers.own_logs),
            ("traces", "processors", "batch", &offers.own_traces),
        ] {
            if let Some(offer) = offer.as_ref().filter(|offer| !offer.destination_endpoint.is_empty()) {
                telemetry[signal][list] = json!([{kind: {"exporter": {"otlp": exporter(offer)}}}]);
            }
        }
        json!({"service": {"telemetry": telemetry}})
    }
}

/// Parses the first YAML document, as a collector does. The collector's parser accepts a few character sequences that
/// this one rejects, so a text that fails is parsed again with those replaced.
fn parse(text: &str) -> Result<yaml_serde::Value> {
    let read = |text: &str| {
        let first = yaml_serde::Deserializer::from_str(text).next();
        first.map_or(Ok(yaml_serde::Value::Null), serde::Deserialize::deserialize)
    };
    let respelled = || {
        [":,", ":]", ":}", ":?", "\\'"]
            .iter()
            .fold(text.to_owned(), |text, sequence| text.replace(sequence, &format!("_{}", &sequence[1..])))
    };
    let mut root = read(text).or_else(|error| read(&respelled()).map_err(|_| error))?;
    root.apply_merge()?;
    Ok(root)
}

fn exporter(offer: &TelemetryConnectionSettings) -> Value {
    let headers = offer.headers.iter().flat_map(|headers| &headers.headers);
    let headers: Map<_, _> = headers.map(|header| (header.key.clone(), literal(&header.value))).collect();
    json!({"protocol": "http/protobuf", "endpoint": literal(&offer.destination_endpoint), "headers": headers})
}

fn extension(settings: &Settings, RuntimeParameters { uid, port, token, .. }: &RuntimeParameters) -> Value {
    let endpoint = format!("ws://127.0.0.1:{port}/v1/opamp");
    json!({"extensions": {"opamp": {
        "instance_uid": uid.to_string(),
        "server": {"ws": {"endpoint": endpoint, "headers": {"Authorization": token}, "tls": {"insecure": true}}},
        // This ends the collector if both the supervisor and the guard were killed.
        "ppid": std::process::id(),
        "ppid_poll_interval": format!("{}ms", settings.orphan_detection_interval.as_millis()),
        "capabilities": {"reports_available_components": settings.has(REPORTS_AVAILABLE_COMPONENTS)},
        "agent_description": {"include_resource_attributes": settings.include_resource_attributes},
    }}})
}

/// Escapes `$`, so that the collector does not expand references in `text`.
fn literal(text: &str) -> Value {
    text.replace('$', "$$").into()
}

#[cfg(test)]
mod tests {
    use ampora_proto::wire::{AgentConfigFile, AgentConfigMap};

    use super::*;

    fn files(config_files: &str, remote: &[(&str, &'static str)]) -> Result<Vec<String>> {
        let text = format!("server: {{endpoint: 'ws://a'}}\nagent: {{executable: x, config_files: {config_files}}}");
        let settings = Settings::parse(&text, [("LOCAL".to_owned(), "service: {extensions: [a]}".to_owned())].into())?;
        let file = |body: &'static str| AgentConfigFile { body: body.into(), ..Default::default() };
        let config_map = remote.iter().map(|(name, body)| ((*name).to_owned(), file(body))).collect();
        let remote_config = RemoteConfig { config: Some(AgentConfigMap { config_map }), ..RemoteConfig::default() };
        let parameters =
            RuntimeParameters { uid: Uuid::nil(), telemetry: Default::default(), port: 1, token: String::new() };
        let files = Composition::read(&settings, &remote_config)?.files(&settings, &parameters);
        Ok(files.iter().map(|file| String::from_utf8_lossy(file).into_owned()).collect())
    }

    #[test]
    fn files_keep_their_text_and_the_order_of_the_stock_supervisor() {
        let remote = [("", "mode: 010"), (CollectorChoice::FILE_NAME, "# x"), ("b", "service: {extensions: [b, a]}")];
        let files = files("[$REMOTE_CONFIG, 'env:LOCAL', absent.yaml]", &remote).unwrap();
        assert_eq!(files[1..4], [remote[2].1, remote[0].1, "service: {extensions: [a]}"]);
        assert!(files[0].contains("host.name") && files[4].contains("instance_uid"), "{files:?}");
        assert!(files[5].contains(r#""extensions":["b","a","opamp"]"#), "{files:?}");
    }

    #[test]
    fn a_list_of_resource_attributes_gets_no_plain_entries_beside_it() {
        let files =
            files("[]", &[("", "service: {telemetry: {resource: {attributes: [{name: a, value: b}]}}}")]).unwrap();
        assert!(!files[0].contains("resource"), "{files:?}");
        assert!(files[3].contains(r#"[{"name":"a","value":"b"},{"name":"service.instance.id""#), "{files:?}");
    }

    #[test]
    fn a_file_must_be_a_map() {
        assert!(files("[]", &[("", "text")]).is_err() && files("[]", &[("", "a: [")]).is_err());
        assert!(files("[]", &[("", ""), ("b", "# nothing"), ("c", r#"a: {b:, c: "\'"}"#)]).is_ok());
    }
}
