//! Finds secrets that are written in plain text.

use super::check::{FINDINGS_MAX, Finding, Severity};
use super::components::ComponentKind;
use super::tree::{YamlNode, YamlValue};

/// Checks the settings of all components.
pub(super) fn check(root: &YamlNode, is_secret: fn(&str, &str) -> bool, findings: &mut Vec<Finding>) {
    for kind in ComponentKind::ALL {
        let section = root.get(kind.section()).map(YamlNode::entries);
        for (name, settings) in section.unwrap_or_default() {
            let id = name.text().unwrap_or_default();
            let mut visitor =
                SettingsVisitor { is_secret, path: vec![kind.section().to_owned(), id.to_owned()], findings };
            visitor.visit_map(settings);
        }
    }
}

/// Visits the settings of one component. The recursion is bounded, because `yaml::read` has checked the depth.
struct SettingsVisitor<'a> {
    is_secret: fn(&str, &str) -> bool,
    path: Vec<String>,
    findings: &'a mut Vec<Finding>,
}

impl SettingsVisitor<'_> {
    fn visit_map(&mut self, settings: &YamlNode) {
        for (name, value) in settings.entries() {
            let name = name.text().unwrap_or_default();
            self.path.push(name.to_owned());
            self.check_setting(name, value);
            self.visit_nested(value);
            self.path.pop();
        }
    }

    fn visit_nested(&mut self, value: &YamlNode) {
        match &value.value {
            YamlValue::Map(_) => self.visit_map(value),
            YamlValue::List(items) => items.iter().for_each(|item| self.visit_nested(item)),
            YamlValue::Text(_) => {}
        }
    }

    fn check_setting(&mut self, name: &str, value: &YamlNode) {
        let Some(text) = value.text() else { return };
        if (self.is_secret)(name, text) {
            let message = format!("{name} holds a secret in plain text: use ${{env:NAME}}");
            self.warn("plain_secret", message, value);
        }
    }

    fn warn(&mut self, rule: &'static str, message: String, at: &YamlNode) {
        if self.findings.len() >= FINDINGS_MAX {
            return;
        }
        self.findings.push(Finding {
            severity: Severity::Warning,
            rule,
            message,
            location: at.location,
            path: self.path.join("::"),
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::check::{SourceFile, check};

    fn findings_in(text: &str) -> Vec<(&'static str, String, usize)> {
        let body = text.as_bytes();
        let is_secret = |name: &str, value: &str| name == "password" && !value.starts_with('$');
        let report = check(&[SourceFile { name: "", body }], is_secret);
        let findings = report.findings.into_iter();
        let settings = findings.filter(|finding| finding.rule != "no_pipelines");
        settings.map(|finding| (finding.rule, finding.path, finding.location.line)).collect()
    }

    #[test]
    fn secrets_are_reported_with_their_position() {
        let text = "exporters:\n  otlp:\n    auth: [{password: hunter22}, {password: '${env:P}'}]\n";
        assert_eq!(findings_in(text), [("plain_secret", "exporters::otlp::auth::password".to_owned(), 3)]);
    }
}
