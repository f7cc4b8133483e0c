//! Checks that the extensions which settings name, such as authenticators and storage, are defined and enabled.
//!
//! `otelcol validate` accepts such a mistake. The collector fails when it starts the component.

use super::findings::Findings;
use super::outline::{Id, Outline};
use super::references::has_reference;
use super::walk::walk;
use crate::components::ComponentKind;

/// Checks the settings of all components that are started.
pub(super) fn check(outline: &Outline<'_>, findings: &mut Findings) {
    for kind in ComponentKind::ALL {
        for (component, settings) in outline.started(kind) {
            // A queue that is switched off does not open its storage.
            let queue_switch = settings.at(&["sending_queue", "enabled"]);
            let may_lack_queue = queue_switch.is_some_and(|switch| switch.text() != Some("true"));
            walk(settings, &mut vec![kind.section(), component], &mut |path, value| {
                let is_literal =
                    value.text().is_some_and(|text| !text.is_empty()) && !value.is_null() && !has_reference(value);
                if !is_literal || !names_extension(path) || (may_lack_queue && path.contains(&"sending_queue")) {
                    return;
                }
                let id = Id::of(value);
                if outline.is_used(ComponentKind::Extension, &id.text) {
                    return;
                }
                let absence = if outline.defined(ComponentKind::Extension).lacks(&id.text) {
                    "is not defined"
                } else if outline.enabled_extensions.is_complete {
                    "is not in service::extensions"
                } else {
                    return;
                };
                let message = format!("this setting needs the extension {:?}, which {absence}", id.truncated());
                findings.error("missing_extension", id.location, path, message);
            });
        }
    }
}

/// Returns whether the setting at a path holds the ID of an extension, or a list of them.
fn names_extension(path: &[&str]) -> bool {
    let is_file_encoding = matches!(path, ["exporters", id, "encoding"] if *id == "file" || id.starts_with("file/"));
    is_file_encoding
        || matches!(
            path,
            [.., "auth", "authenticator"]
                | [.., "sending_queue", "storage"]
                | [.., "middlewares", "id"]
                | ["receivers", _, "storage" | "watch_observers" | "k8s_leader_elector"]
                | ["receivers" | "exporters", _, "encoding_extension"]
        )
}
