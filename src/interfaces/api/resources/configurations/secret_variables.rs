//! Masks secret variables before files are rendered for display.
//!
//! Redacting the rendered files is not enough. A value such as `#abc` or `&abc` looks like a YAML comment or anchor, so
//! redaction would not recognize it as a secret.

use ampora_collector::secrets::secret_variables;
use ampora_fleet::records::Variables;
use ampora_proto::config::Files;
use ampora_redact::Certainty;

/// Masks each value that contains special characters and is used where the files expect a secret. Other secret values
/// are left to the redaction of the rendered files.
pub(crate) fn mask(files: &Files, values: &mut Variables) {
    let secret_names = secret_variables(files, values, Certainty::Possible);
    for (name, value) in values {
        let is_plain = value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        if secret_names.contains(name) && !is_plain {
            *value = "hidden".into();
        }
    }
}
