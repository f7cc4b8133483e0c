//! Warns about the likely secrets that a file holds in plain text, even in a comment or in an overridden setting.

use ampora_redact::Certainty;

use super::FINDINGS_MAX;
use super::findings::{Findings, shorten};
use super::walk::walk;
use crate::tree::{SourceRange, YamlNode};

/// Checks one file, of which `root` is the parsed form.
pub(super) fn check(text: &str, root: &YamlNode, findings: &mut Findings) {
    let mut secrets: Vec<_> = locate(text, root.location.file).take(FINDINGS_MAX).map(|at| (at, Vec::new())).collect();
    walk(root, &mut Vec::new(), &mut |path, node| {
        let SourceRange { line, column, end_line, end_column, .. } = node.location;
        let count_before = |position| secrets.partition_point(|(at, _)| (at.line, at.column) < position);
        let inside = count_before((line, column))..count_before((end_line, end_column));
        if node.text().is_some() {
            // With aliases, a value has several paths. Keep the first one.
            let unplaced =
                secrets.get_mut(inside).into_iter().flatten().filter(|(_, secret_path)| secret_path.is_empty());
            unplaced.for_each(|(_, secret_path)| *secret_path = path.to_vec());
        }
    });
    for (at, path) in secrets {
        let message = match path.last() {
            Some(name) => {
                format!("{} holds a secret in plain text: use ${{ampora:secret.NAME}} or ${{env:NAME}}", shorten(name))
            }
            None => "this line holds a secret in plain text: remove it".to_owned(),
        };
        findings.warning("plain_secret", at, &path, message);
    }
}

/// Returns the positions of the likely secrets, in order.
pub(crate) fn locate(text: &str, file: usize) -> impl Iterator<Item = SourceRange> {
    let mut offset = 0;
    let mut position = (1, 1);
    let mut advance_to = move |end: usize| {
        for letter in text[offset..end].chars() {
            position = if letter == '\n' { (position.0 + 1, 1) } else { (position.0, position.1 + 1) };
        }
        offset = end;
        position
    };
    ampora_redact::secrets(text, Certainty::Likely).into_iter().map(move |span| {
        let (line, column) = advance_to(span.start);
        let (end_line, end_column) = advance_to(span.end);
        SourceRange { file, line, column, end_line, end_column }
    })
}

#[cfg(test)]
mod tests {
    use crate::check::{SourceFile, check};

    #[test]
    fn each_likely_secret_is_reported_once_with_its_place() {
        let text = "\
processors:
  attributes/tokens: {actions: [{key: host.name, action: delete}]}
exporters:
  otlp:
    headers: {Authorization: 'Api-Token ${env:TOKEN}', tenant: blue, api-key: hunter22}
    endpoint: https://ada:hunter22@é.example # token=4f9a1c7e0b3d5a2f8c6e1d9b
service:
  telemetry: {logs: {processors: [{headers: [{name: api-key, value: hunter22}]}]}}
";
        let findings = check(&[SourceFile { name: "", body: text.as_bytes() }]).findings;
        let secrets = findings.iter().filter(|finding| finding.rule == "plain_secret");
        let places: Vec<_> =
            secrets.map(|finding| (&*finding.path, finding.location.line, finding.location.column)).collect();
        let expected = [
            ("exporters::otlp::headers::api-key", 5, 79),
            ("exporters::otlp::endpoint", 6, 27),
            ("", 6, 54),
            ("service::telemetry::logs::processors::headers::value", 8, 69),
        ];
        assert_eq!(places, expected);
    }
}
