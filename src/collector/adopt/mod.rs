//! Adoption: turns an agent's effective configuration into one that can be assigned to other agents.
//!
//! The input is redacted first, so the result reveals nothing that the viewer role cannot already read.

mod defaults;
mod setting;
mod supervisor;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_view::redact::{self, REPLACEMENT};

use self::setting::SettingValue;
use super::check::SourceFile;
use super::components::ComponentKind;
use super::yaml;

/// The file in which a collector reports its configuration as it was written.
const RAW_FILE_NAME: &str = "raw";
/// Maximum length of each list in an [`Adoption`]: secrets, warnings and gaps.
const LIST_LEN_MAX: usize = 256;

/// The redacted labels that an agent reports.
pub type RedactedLabels = BTreeMap<Arc<str>, Arc<str>>;

/// A configuration for an agent, with the issues that an operator should review before assigning it.
#[derive(Debug, Default)]
pub struct Adoption {
    /// For each file that is kept: its index in the input, and its new text.
    pub files: Vec<(usize, String)>,
    /// The environment variables that replace secrets. Maps each name to the path of the setting that uses it.
    pub secrets: BTreeMap<String, String>,
    /// Descriptions of the parts that should be reviewed.
    pub warnings: Vec<String>,
    /// Settings that are known to be lost. The files do not work like the original until an operator adds these
    /// settings.
    pub gaps: Vec<String>,
}

/// Converts the files that an agent reports into files that can be assigned to agents.
#[must_use]
pub fn adopt(files: &[SourceFile<'_>], labels: &RedactedLabels) -> Adoption {
    let mut adoption = Adoption::default();
    let find_file = |name| files.iter().find(|file| file.name == name);
    // A collector reports its parsed configuration in the unnamed file. If it also reports the raw file, use that.
    let raw = find_file("").and(find_file(RAW_FILE_NAME));
    for (index, file) in files.iter().enumerate() {
        let source = match (file.name, raw) {
            (RAW_FILE_NAME, Some(_)) => continue,
            ("", Some(raw)) => raw,
            _ => file,
        };
        let (name, text) = (redact::text(file.name), redact::body(source.body));
        if std::str::from_utf8(source.body).is_err() {
            adoption.gaps.push(format!("the file {name:?} is not text"));
        }
        let root = yaml::read(text.as_bytes()).ok().and_then(|_| SettingValue::parse(&text));
        let text = match root.filter(|root| root.get(&["service"]).is_some()) {
            Some(root) => adoption.convert_collector_config(root, source.name == RAW_FILE_NAME, labels),
            None => {
                adoption
                    .warnings
                    .push(format!("the file {name:?} is not in the form that collectors report, so it is copied"));
                adoption.replace_secrets(&text, &[&format!("file {}", index + 1)])
            }
        };
        adoption.files.push((index, text));
    }
    if adoption.secrets.len() == LIST_LEN_MAX {
        adoption.gaps.push(format!("only the first {LIST_LEN_MAX} secrets are replaced"));
    }
    adoption.warnings.truncate(LIST_LEN_MAX);
    adoption.gaps.truncate(LIST_LEN_MAX);
    adoption
}

impl Adoption {
    fn convert_collector_config(&mut self, mut root: SettingValue, is_raw: bool, labels: &RedactedLabels) -> String {
        let sections = ComponentKind::ALL.map(ComponentKind::section);
        let extension = supervisor::take_extension(&mut root);
        let extension_has = |path| extension.as_ref().is_some_and(|it| it.get(path).is_some());
        // A supervisor sets `ppid`, the ID of the parent process, in the OpAMP extension.
        if extension.is_some() && !extension_has(&["ppid"]) {
            self.warnings
                .push("the collector runs without a supervisor, which it needs to receive configurations".to_owned());
        }
        // Only a running collector fills in defaults. Other agents, and supervisors whose collector has not started,
        // report files as they were written.
        let are_defaults_filled_in = !is_raw
            && extension_has(&["capabilities", "reports_effective_config"])
            && sections.iter().all(|section| root.get(&[section]).is_some());
        if let Some(extension) = &extension {
            supervisor::remove_telemetry(&mut root, extension, labels);
        }
        if are_defaults_filled_in {
            defaults::undo_report_changes(&mut root, self);
        }
        for path in [&["service", "telemetry"][..], &["service"], &[]] {
            if let Some(entries) = root.map_mut(path) {
                entries.retain(|_, value| !value.is_empty());
            }
        }
        if root.get(&["service", "pipelines"]).is_none() {
            self.gaps.push("the collector reports no pipelines".to_owned());
        }
        self.replace_nested_secrets(&mut root, &[]);
        let mut entries: Vec<_> = root.map_mut(&[]).into_iter().flatten().collect();
        entries.sort_by_key(|(key, _)| sections.iter().position(|section| section == key).unwrap_or(sections.len()));
        let mut text = String::new();
        for (key, value) in entries {
            value.write_entry(key, 0, &mut text);
        }
        text
    }

    fn replace_nested_secrets(&mut self, setting: &mut SettingValue, path: &[&str]) {
        match setting {
            SettingValue::Null => {}
            SettingValue::Plain(text) | SettingValue::Quoted(text) => *text = self.replace_secrets(text, path),
            SettingValue::List(items) => {
                for item in items {
                    // Headers are reported as a list of names and values. Add the name to the path, so that the
                    // variable is named after the header.
                    let name = item.get(&["name"]).and_then(SettingValue::text);
                    let name: Option<String> = name.map(|name| name.chars().take(64).collect());
                    self.replace_nested_secrets(item, &[path, name.as_deref().as_slice()].concat());
                }
            }
            SettingValue::Map(entries) => {
                for (key, value) in entries {
                    if key.contains(REPLACEMENT) {
                        self.gaps.push(format!("the key {key:?} contains a secret"));
                    }
                    self.replace_nested_secrets(value, &[path, &[key]].concat());
                }
            }
        }
    }

    /// Replaces each redaction placeholder with a new environment variable that is named after its setting.
    fn replace_secrets(&mut self, text: &str, path: &[&str]) -> String {
        // Replace only as many placeholders as the list of secrets has room for.
        let mut parts = text.splitn(LIST_LEN_MAX - self.secrets.len() + 1, REPLACEMENT);
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let base_name = variable_name(path);
            let (mut name, mut number) = (base_name.clone(), 1);
            while self.secrets.contains_key(&name) {
                number += 1;
                name = format!("{base_name}_{number}");
            }
            result.extend(["${env:", &name, "}", part]);
            self.secrets.insert(name, path.join("::"));
        }
        result
    }
}

/// Derives the name of an environment variable from the path of a setting, such as `OTLP_HEADERS_API_KEY` from
/// `exporters::otlp::headers::api-key`.
fn variable_name(path: &[&str]) -> String {
    let path = path.strip_suffix(&["value"]).unwrap_or(path).iter().skip(1);
    let words = path.flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric()));
    let mut words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    if !words.first().is_some_and(|word| word.starts_with(char::is_alphabetic)) {
        words.insert(0, "secret");
    }
    words.join("_").to_ascii_uppercase()
}
