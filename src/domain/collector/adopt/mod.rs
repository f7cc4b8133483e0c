//! Adoption: turns an agent's effective configuration into one that can be assigned to other agents.
//!
//! The secrets of the input are replaced first, so no later step can reveal one. The result either has the meaning of
//! the original, or says where it may differ: in a warning, or in a *gap*, which names a setting that is known to be
//! lost.

mod defaults;
mod generated;
mod host;
mod secrets;
mod setting;
mod supervisor;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use ampora_proto::config::UNNAMED_FILE;
use ampora_redact::Certainty;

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
    /// Whether the files may contain values that redaction hides.
    pub shows_hidden_values: bool,
}

/// The form in which an agent reports a collector's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReportForm {
    /// With the settings and references that the user wrote.
    AsWritten,
    /// As the collector has decoded it: with its references resolved and its defaults filled in.
    Decoded,
}

/// Converts the files that an agent reports into files that can be assigned to agents.
///
/// Secrets of at least the certainty `threshold` become environment variables. With [`Certainty::Possible`], the result
/// reveals nothing that redaction hides. `telemetry_url` is the URL that the agent was offered for its own telemetry.
#[must_use]
pub fn adopt(
    files: &[SourceFile<'_>],
    labels: &RedactedLabels,
    telemetry_url: Option<&str>,
    threshold: Certainty,
) -> Adoption {
    let mut adoption = Adoption::default();
    let find_file = |name| files.iter().find(|file| file.name == name);
    // A collector reports its parsed configuration in the unnamed file. If it also reports the raw file, use that.
    let raw = find_file(UNNAMED_FILE).and(find_file(RAW_FILE_NAME));
    for (index, file) in files.iter().enumerate() {
        let source = match (file.name, raw) {
            (RAW_FILE_NAME, Some(_)) => continue,
            (UNNAMED_FILE, Some(raw)) => raw,
            _ => file,
        };
        let name = ampora_redact::text(file.name);
        let original = String::from_utf8_lossy(source.body);
        adoption.shows_hidden_values |=
            ampora_redact::secrets(&original, threshold) != ampora_redact::secrets(&original, Certainty::Possible);
        let text = secrets::mark(&original, threshold);
        if std::str::from_utf8(source.body).is_err() {
            adoption.gaps.push(format!("the file {name:?} is not text"));
        }
        let root = yaml::read(text.as_bytes()).ok().and_then(|_| SettingValue::parse(&text));
        let text = match root.filter(|root| root.get(&["service"]).is_some()) {
            Some(mut root) => {
                generated::remove(&mut root);
                if let Some(url) = telemetry_url {
                    supervisor::remove_offered_telemetry(&mut root, url);
                }
                adoption.convert_collector_config(root, source.name == RAW_FILE_NAME, labels)
            }
            None => {
                adoption
                    .warnings
                    .push(format!("the file {name:?} is not in the form that collectors report, so it is copied"));
                adoption.replace_marks(&text, &[&format!("file {}", index + 1)])
            }
        };
        // Marks (the temporary stand-ins for secrets) remain in keys, and wherever the list of secrets was already
        // full.
        let unmarked = secrets::unmark(&text);
        if unmarked != text || ampora_redact::placeholder_line(&unmarked).is_some() {
            adoption.gaps.push(format!("the file {name:?} has secrets that no variable replaces"));
        }
        adoption.files.push((index, unmarked));
    }
    for list in [&mut adoption.warnings, &mut adoption.gaps] {
        if list.len() > LIST_LEN_MAX {
            list.truncate(LIST_LEN_MAX - 1);
            list.push("the list is too long to be shown in full".to_owned());
        }
    }
    // Paths may contain marks.
    for text in adoption.warnings.iter_mut().chain(&mut adoption.gaps).chain(adoption.secrets.values_mut()) {
        *text = secrets::unmark(text);
    }
    adoption
}

impl Adoption {
    fn convert_collector_config(&mut self, mut root: SettingValue, is_raw: bool, labels: &RedactedLabels) -> String {
        let sections = ComponentKind::ALL.map(ComponentKind::section);
        let extension = supervisor::take_extension(&mut root);
        let extension_has = |path| extension.as_ref().is_some_and(|extension| extension.get(path).is_some());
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
        let form = if are_defaults_filled_in { ReportForm::Decoded } else { ReportForm::AsWritten };
        if let Some(extension) = &extension {
            supervisor::remove_telemetry(&mut root, extension, labels);
        }
        if form == ReportForm::Decoded {
            defaults::undo_report_changes(&mut root, labels, self);
        }
        for path in [&["service", "telemetry"][..], &["service"], &[]] {
            if let Some(entries) = root.map_at_mut(path) {
                entries.retain(|_, value| !value.is_empty());
            }
        }
        if root.get(&["service", "pipelines"]).is_none() {
            self.gaps.push("the collector reports no pipelines".to_owned());
        }
        if extension_has(&["ppid"]) {
            self.warnings.extend(supervisor::own_telemetry_warnings(&root));
        }
        self.warnings.extend(host::warnings(&mut root, form, labels));
        self.replace_nested_secrets(&mut root);
        let mut entries: Vec<_> = root.as_map_mut().into_iter().flatten().collect();
        entries.sort_by_key(|(key, _)| sections.iter().position(|section| section == key).unwrap_or(sections.len()));
        let mut text = String::new();
        for (key, value) in entries {
            value.write_entry(key, 0, &mut text);
        }
        text
    }
}
