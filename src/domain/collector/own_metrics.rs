//! The readers of a collector's own metrics: those of its files, those of its host, and Ampora's.
//!
//! A later `readers` list replaces an earlier one. The collector's default comes first, then the reader that a
//! supervisor makes from Ampora's offer, then the host's files, and then the offered files.
//!
//! Ampora's reader in the files contains the placeholders `URL` and [`CREDENTIAL`]. The node that serves the agent
//! replaces them in each offer, so that no stored file contains a credential.

use ampora_fleet::records::{HostReaders, ReaderRules};
use ampora_proto::config::Files;

use crate::check::{self, SourceFile};
use crate::destinations;
use crate::tree::{SourceRange, YamlNode};

/// Stands for the URL to which the agent sends its metrics.
pub(crate) const URL: &str = "${env:AMPORA_METRICS_URL}";
/// Stands for the base URL to which the components that Ampora generates send their data.
pub(crate) const BASE_URL: &str = "${env:AMPORA_TELEMETRY_URL}";
/// Stands for the agent's credential.
pub const CREDENTIAL: &str = "${env:AMPORA_METRICS_CREDENTIAL}";

/// The path of the URL to which the agent sends its metrics.
const METRICS_PATH: &str = "/v1/metrics";

/// The keys above the settings of a collector's own metrics.
pub(crate) const PATH: [&str; 3] = ["service", "telemetry", "metrics"];
/// The keys above the list of readers.
pub(crate) const READERS_PATH: [&str; 4] = ["service", "telemetry", "metrics", "readers"];
/// The keys above the settings of a reader that pushes.
pub(crate) const OTLP_PATH: [&str; 3] = ["periodic", "exporter", "otlp"];

/// The time after which Ampora's reader gives up an export. A collector that stops waits for its last export.
pub(crate) const TIMEOUT_MS: u64 = 1000;

/// The address of a collector's default reader.
pub(crate) const DEFAULT_HOST: &str = "localhost";
pub(crate) const DEFAULT_PORT: u16 = 8888;
/// The switches that are on in the default reader. Without them, collector 0.149 gives its series other names.
pub(crate) const DEFAULT_SWITCHES: [&str; 3] = ["without_scope_info", "without_type_suffix", "without_units"];

/// Replaces `URL`, `BASE_URL` and [`CREDENTIAL`] in a file.
#[must_use]
pub fn fill_placeholders(text: &str, base_url: &str, credential: &str) -> String {
    text.replace(URL, &format!("{base_url}{METRICS_PATH}")).replace(BASE_URL, base_url).replace(CREDENTIAL, credential)
}

/// If these files keep the collector's own metrics from reaching Ampora, returns a sentence with the cause and the fix.
#[must_use]
pub fn obstacle_message(files: &[SourceFile<'_>]) -> Option<String> {
    locate_obstacle_message(&check::merged(files)?).map(|(_, text)| text)
}

/// Like [`obstacle_message`], for merged files. Also returns the place of the setting.
pub(crate) fn locate_obstacle_message(root: &YamlNode) -> Option<(SourceRange, String)> {
    let (location, obstacle) = obstacle(root)?;
    Some((location, obstacle.message().to_owned()))
}

/// A setting that keeps the collector's own metrics from reaching Ampora.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The level of the metrics is `none`.
    LevelNone,
    /// The key `metrics` has no value.
    EmptyKey,
    /// There are `readers` to which Ampora does not add its own.
    CustomReadersOnly,
}

impl Obstacle {
    /// Returns a sentence with the cause and the fix, for an obstacle in a configuration.
    #[must_use]
    pub fn message(self) -> &'static str {
        match self {
            Self::LevelNone => "with `level: none`, Ampora gets no metrics of the collector: remove it",
            Self::EmptyKey => "an empty `metrics:` removes the reader that Ampora offers: remove the key",
            Self::CustomReadersOnly => "a reference hides the `readers`, so Ampora cannot add its own: write them out",
        }
    }
}

/// Returns the obstacle in merged files, with its place.
fn obstacle(root: &YamlNode) -> Option<(SourceRange, Obstacle)> {
    if let Some(metrics) = root.at(&PATH) {
        if let Some(level) = level_none(metrics) {
            return Some((level.location, Obstacle::LevelNone));
        } else if metrics.is_null() {
            return Some((metrics.location, Obstacle::EmptyKey));
        }
    }
    let mut nodes = (2..=READERS_PATH.len()).filter_map(|length| root.at(&READERS_PATH[..length]));
    let reference = nodes.find(|node| node.text().is_some_and(|text| text.contains("${")))?;
    Some((reference.location, Obstacle::CustomReadersOnly))
}

fn level_none(metrics: &YamlNode) -> Option<&YamlNode> {
    metrics.get("level").filter(|level| level.text().is_some_and(|text| text.eq_ignore_ascii_case("none")))
}

/// What the files of a revision say about readers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileReaders {
    /// They have no list, so the host's readers apply.
    #[default]
    Unlisted,
    /// They have a list without a reader for Ampora.
    Custom,
    /// They have a list with a reader for Ampora.
    WithAmpora,
    /// No reader for Ampora can be added, or none would work.
    Obstructed(Obstacle),
}

impl FileReaders {
    /// Parses the files.
    #[must_use]
    pub fn of_files(files: &Files) -> Self {
        destinations::merge_readable_files(files).map_or(Self::Unlisted, |root| Self::of(&root))
    }

    pub(crate) fn of(root: &YamlNode) -> Self {
        if let Some((_, obstacle)) = obstacle(root) {
            return Self::Obstructed(obstacle);
        }
        match root.at(&READERS_PATH).filter(|readers| !readers.is_null()) {
            None => Self::Unlisted,
            Some(readers) if readers.items().iter().any(is_for_ampora) => Self::WithAmpora,
            Some(_) => Self::Custom,
        }
    }

    /// Returns the obstacle for an agent that has these files, from a revision with these `rules`.
    #[must_use]
    pub fn obstacle(self, rules: ReaderRules, host: HostReaders) -> Option<Obstacle> {
        match self {
            Self::Unlisted => (host == HostReaders::Custom).then_some(Obstacle::CustomReadersOnly),
            Self::Custom => (rules == ReaderRules::First).then_some(Obstacle::CustomReadersOnly),
            Self::WithAmpora => None,
            Self::Obstructed(obstacle) => Some(obstacle),
        }
    }
}

/// Returns `true` if a reader is one of the two that Ampora adds to files.
pub(crate) fn may_be_added(reader: &YamlNode) -> bool {
    is_for_ampora(reader) || is_default(reader)
}

fn is_for_ampora(reader: &YamlNode) -> bool {
    endpoint(reader) == Some(URL)
}

fn endpoint(reader: &YamlNode) -> Option<&str> {
    reader.at(&OTLP_PATH)?.get("endpoint")?.text()
}

/// Returns the readers of the host, given the settings of own metrics in an effective configuration. Returns `None` if
/// these hide them. `offered_url` is the base URL that the agent was offered for its telemetry.
pub(crate) fn host_readers(metrics: &YamlNode, offered_url: Option<&str>) -> Option<HostReaders> {
    let readers = metrics.get("readers").map_or(&[][..], YamlNode::items);
    if level_none(metrics).is_some() || readers.iter().any(is_generated) {
        return None;
    } else if readers.is_empty() {
        return Some(HostReaders::DefaultPort);
    }
    let is_offered = |reader: &YamlNode| {
        offered_url.is_some() && endpoint(reader).and_then(|url| url.strip_suffix(METRICS_PATH)) == offered_url
    };
    let own: Vec<_> = readers.iter().filter(|reader| !is_offered(reader) && port(reader) != Some(0)).collect();
    Some(match own[..] {
        [] => HostReaders::NoPort,
        [only] if is_default(only) => HostReaders::DefaultPort,
        _ => HostReaders::Custom,
    })
}

/// Recognizes the reader that Ampora adds by its settings, because it may be reported before its URL is recorded.
fn is_generated(reader: &YamlNode) -> bool {
    let timeout = reader.at(&["periodic", "timeout"]).and_then(YamlNode::text);
    timeout.and_then(|text| text.parse::<u64>().ok()) == Some(TIMEOUT_MS)
        && endpoint(reader).is_some_and(|url| url.ends_with(METRICS_PATH))
}

fn prometheus_setting<'a>(reader: &'a YamlNode, name: &str) -> Option<&'a str> {
    reader.at(&["pull", "exporter", "prometheus", name])?.text()
}

fn port(reader: &YamlNode) -> Option<u16> {
    prometheus_setting(reader, "port")?.parse().ok()
}

fn is_default(reader: &YamlNode) -> bool {
    let settings = reader.at(&["pull", "exporter", "prometheus"]).map_or(&[][..], YamlNode::entries);
    // The host, the port and the switches.
    settings.iter().filter(|(_, value)| !value.is_null()).count() == 2 + DEFAULT_SWITCHES.len()
        && prometheus_setting(reader, "host") == Some(DEFAULT_HOST)
        && port(reader) == Some(DEFAULT_PORT)
        && DEFAULT_SWITCHES.iter().all(|name| prometheus_setting(reader, name) == Some("true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::synopsis::parse_yaml;

    const PROMETHEUS_READER: &str = "{pull: {exporter: {prometheus: {host: localhost, port: 8888}}}}";

    fn config(metrics: &str) -> String {
        format!("service:\n  telemetry:\n    metrics: {metrics}\n")
    }

    fn conflict_of(metrics: &str) -> Option<String> {
        obstacle_message(&[SourceFile { name: "", body: config(metrics).as_bytes() }])
    }

    #[test]
    fn settings_that_defeat_the_offer_are_named() {
        assert!(conflict_of("{level: None}").unwrap().contains("level: none"));
        assert!(conflict_of("").unwrap().contains("empty"));
        for hidden in ["{readers: '${file:readers.yaml}'}", "${file:metrics.yaml}"] {
            assert!(conflict_of(hidden).unwrap().contains("a reference hides"));
        }
        assert_eq!(conflict_of(&format!("{{readers: [{PROMETHEUS_READER}]}}")), None);
        assert_eq!(conflict_of("{level: detailed}"), None);
    }

    #[test]
    fn a_written_reader_for_ampora_holds_no_secret() {
        let header = format!("{{name: Authorization, value: \"Bearer {CREDENTIAL}\"}}");
        let otlp = format!("{{protocol: http/protobuf, endpoint: \"{URL}\", headers: [{header}]}}");
        let text = config(&format!("{{readers: [{PROMETHEUS_READER}, {{periodic: {{exporter: {{otlp: {otlp}}}}}}}]}}"));
        let report = check::check(&[SourceFile { name: "", body: text.as_bytes() }]);
        let rules: Vec<_> = report.findings.iter().map(|finding| finding.rule).collect();
        assert!(!["own_metrics", "plain_secret", "invalid_yaml"].iter().any(|rule| rules.contains(rule)), "{rules:?}");
        let completed = fill_placeholders(&text, "http://a", "key");
        assert!(completed.contains("endpoint: \"http://a/v1/metrics\"") && completed.contains("\"Bearer key\""));
    }

    #[test]
    fn readers_are_an_obstacle_only_where_ampora_adds_none() {
        let readers = |metrics: &str| FileReaders::of(&parse_yaml(config(metrics).as_bytes()).unwrap());
        let listed = readers(&format!("{{readers: [{PROMETHEUS_READER}]}}"));
        let found = Some(Obstacle::CustomReadersOnly);
        assert_eq!(listed.obstacle(ReaderRules::Second, HostReaders::Custom), None);
        assert_eq!(listed.obstacle(ReaderRules::First, HostReaders::DefaultPort), found);
        assert_eq!(readers("{}").obstacle(ReaderRules::Second, HostReaders::Custom), found);
        assert_eq!(readers("{}").obstacle(ReaderRules::First, HostReaders::DefaultPort), None);
    }
}
