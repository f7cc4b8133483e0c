//! Finds the settings that keep a collector from sending its own metrics to Ampora.
//!
//! A supervisor adds the metric reader that Ampora offers before it merges the configuration, so a `readers` list in
//! the configuration replaces that reader. Such a list therefore needs its own reader for Ampora. That reader contains
//! the placeholders `URL` and [`CREDENTIAL`]. The node that serves the agent replaces them in each offer, so that no
//! stored file contains a credential.

use crate::check::{self, SourceFile};
use crate::tree::{SourceRange, YamlNode};

/// Stands for the URL to which the agent sends its metrics.
const URL: &str = "${env:AMPORA_METRICS_URL}";
/// Stands for the base URL to which the components that Ampora generates send their data.
pub(crate) const BASE_URL: &str = "${env:AMPORA_TELEMETRY_URL}";
/// Stands for the agent's credential.
pub const CREDENTIAL: &str = "${env:AMPORA_METRICS_CREDENTIAL}";

/// The keys above the settings of a collector's own metrics.
pub(crate) const PATH: [&str; 3] = ["service", "telemetry", "metrics"];

/// Returns the reader that sends the metrics to Ampora, as one line of YAML.
fn ampora_reader() -> String {
    let header = format!("{{name: Authorization, value: \"Bearer {CREDENTIAL}\"}}");
    format!(
        "{{periodic: {{exporter: {{otlp: {{protocol: http/protobuf, endpoint: \"{URL}\", headers: [{header}]}}}}}}}}"
    )
}

/// Replaces `URL`, `BASE_URL` and [`CREDENTIAL`] in a file.
#[must_use]
pub fn fill_placeholders(text: &str, base_url: &str, credential: &str) -> String {
    text.replace(URL, &format!("{base_url}/v1/metrics")).replace(BASE_URL, base_url).replace(CREDENTIAL, credential)
}

/// If these files keep the collector's own metrics from reaching Ampora, returns a sentence with the cause and the fix.
#[must_use]
pub fn obstacle_message(files: &[SourceFile<'_>]) -> Option<String> {
    locate_obstacle_message(&check::merged(files)?).map(|(_, text)| text)
}

/// Like [`obstacle_message`], for merged files. Also returns the place of the setting.
pub(crate) fn locate_obstacle_message(root: &YamlNode) -> Option<(SourceRange, String)> {
    let (location, obstacle) = obstacle(root)?;
    let text = match obstacle {
        Obstacle::LevelNone => "with `level: none`, Ampora gets no metrics of the collector: remove it".to_owned(),
        Obstacle::EmptyKey => "an empty `metrics:` removes the reader that Ampora offers: remove the key".to_owned(),
        Obstacle::CustomReadersOnly => {
            format!("these `readers` replace the one that Ampora offers: to have both, add `- {}`", ampora_reader())
        }
    };
    Some((location, text))
}

/// A setting that keeps the collector's own metrics from reaching Ampora.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The level of the metrics is `none`.
    LevelNone,
    /// The key `metrics` has no value.
    EmptyKey,
    /// There are `readers`, and none of them is for Ampora.
    CustomReadersOnly,
}

/// Returns the obstacle in merged files, with its place.
pub(crate) fn obstacle(root: &YamlNode) -> Option<(SourceRange, Obstacle)> {
    let metrics = root.at(&PATH)?;
    let is_for_ampora = |reader: &YamlNode| {
        reader.at(&["periodic", "exporter", "otlp", "endpoint"]).and_then(YamlNode::text) == Some(URL)
    };
    let level = metrics.get("level").filter(|level| level.text().is_some_and(|text| text.eq_ignore_ascii_case("none")));
    if let Some(level) = level {
        Some((level.location, Obstacle::LevelNone))
    } else if metrics.is_null() {
        Some((metrics.location, Obstacle::EmptyKey))
    } else {
        let readers = metrics.get("readers").filter(|readers| !readers.items().iter().any(is_for_ampora))?;
        Some((readers.location, Obstacle::CustomReadersOnly))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(conflict_of(&format!("{{readers: [{PROMETHEUS_READER}]}}")).unwrap().contains(&ampora_reader()));
        assert_eq!(conflict_of("{level: detailed}"), None);
    }

    #[test]
    fn the_proposed_reader_solves_the_conflict_and_holds_no_secret() {
        let text = config(&format!("{{readers: [{PROMETHEUS_READER}, {}]}}", ampora_reader()));
        let report = check::check(&[SourceFile { name: "", body: text.as_bytes() }]);
        let rules: Vec<_> = report.findings.iter().map(|finding| finding.rule).collect();
        assert!(!["own_metrics", "plain_secret", "invalid_yaml"].iter().any(|rule| rules.contains(rule)), "{rules:?}");
        let completed = fill_placeholders(&text, "http://a", "key");
        assert!(completed.contains("endpoint: \"http://a/v1/metrics\"") && completed.contains("\"Bearer key\""));
    }
}
