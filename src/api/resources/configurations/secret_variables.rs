//! Masks secret variables before files are rendered for display.
//!
//! Redacting the rendered files is not enough. A value such as `#abc` or `&abc` looks like a YAML comment or anchor, so
//! redaction would not recognize it as a secret.

use ampora_collector::variables;
use ampora_proto::config::Files;
use ampora_raft::records::Variables;
use ampora_view::redact;

/// Masks each value that contains special characters and is used where the files expect a secret. Other secret values
/// are left to the redaction of the rendered files.
pub(super) fn mask(files: &Files, values: &mut Variables) {
    // Render the files with a unique marker for each variable. A variable is secret if redaction removes its marker.
    let names = values.keys().enumerate();
    let markers: Variables = names.map(|(index, name)| (name.clone(), format!("marker{index}z").into())).collect();
    let marked = variables::render(files, &markers);
    let bodies = marked.iter().flat_map(Files::iter).map(|file| &file.body);
    let texts_with_redactions: Vec<_> =
        bodies.map(|body| (String::from_utf8_lossy(body), redact::body(body))).collect();
    for (value, marker) in values.values_mut().zip(markers.values()) {
        let count_markers = |text: &str| text.matches(&**marker).count();
        // If the files cannot be rendered, every variable counts as a secret.
        let is_secret = marked.is_err()
            || texts_with_redactions.iter().any(|(text, redacted)| count_markers(redacted) < count_markers(text));
        let is_plain = value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        if is_secret && !is_plain {
            *value = "hidden".into();
        }
    }
}
