//! Finds the keys without a value that erase settings of the OpenTelemetry project's supervisor.
//!
//! That supervisor merges each file over its own settings, and a null replaces a map. `otelcol validate` sees the file
//! alone, and accepts it.

use super::findings::Findings;
use crate::tree::YamlNode;

/// The name of the rule.
pub(crate) const EMPTY_SECTION: &str = "empty_section";

const NO_START: &str = "its extension opamp, so that the collector does not start";
const NO_TELEMETRY: &str = "its settings for the collector's own telemetry";

/// The settings that the supervisor writes, each with a description of the loss.
const SUPERVISOR_SETTINGS: [(&[&str], &str); 9] = [
    (&["extensions"], NO_START),
    (&["extensions", "opamp"], NO_START),
    (&["service"], NO_TELEMETRY),
    (&["service", "telemetry"], NO_TELEMETRY),
    (&["service", "telemetry", "logs"], NO_TELEMETRY),
    (&["service", "telemetry", "metrics"], NO_TELEMETRY),
    (&["service", "telemetry", "traces"], NO_TELEMETRY),
    (&["service", "telemetry", "resource"], NO_TELEMETRY),
    (&["service", "telemetry", "resource", "attributes"], NO_TELEMETRY),
];

/// Checks one file. A later file cannot bring the erased settings back.
pub(super) fn check(root: &YamlNode, findings: &mut Findings) {
    for (path, loss) in SUPERVISOR_SETTINGS {
        if let Some(node) = root.at(path).filter(|node| node.is_null()) {
            let key = path.join("::");
            let message = format!("under opampsupervisor, the empty key {key} erases {loss}; remove the key");
            findings.warning(EMPTY_SECTION, node.location, path, message);
        }
    }
}
