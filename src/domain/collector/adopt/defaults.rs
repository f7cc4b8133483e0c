//! Undoes the changes that a collector makes when it reports its configuration. This is a part of *adoption*, which
//! turns an agent's effective configuration into a stored one.
//!
//! A collector reports its configuration by serializing the parsed form. Defaults are therefore filled in, `$$` is
//! unescaped, and some settings are lost. A value is removed only if it is known to be the default, because even `0` or
//! `""` may override a default.

use std::sync::LazyLock;

use super::setting::SettingValue;
use super::{Adoption, RedactedLabels};
use crate::components::{Component, ComponentKind, normalize_type};

/// The known defaults, structured like a collector configuration.
pub(super) static DEFAULTS: LazyLock<SettingValue> =
    LazyLock::new(|| SettingValue::parse(include_str!("defaults.yaml")).expect("the table is valid YAML"));

/// The release of the collector whose reports [`DEFAULTS`] describes.
const KNOWN_RELEASE: &str = "0.164";

/// Turns a reported configuration back into its written form, mainly by removing defaults. Settings that cannot be
/// restored are recorded in `adoption`: as `gaps` if they are known to be lost, and otherwise as `warnings`.
pub(super) fn undo_report_changes(root: &mut SettingValue, labels: &RedactedLabels, adoption: &mut Adoption) {
    adoption.warnings.push(
        "the copy may not be exact, because the collector does not set `reports_raw_config`: each `${env:…}` and \
         `${file:…}` has become its value on this host, and some settings are not reported"
            .to_owned(),
    );
    let release = labels.get("service.version").and_then(|version| version.rsplit_once('.'));
    let is_known_release = release.is_some_and(|(release, _)| release == KNOWN_RELEASE);
    if !is_known_release {
        adoption.warnings.push(format!(
            "the defaults of collector {KNOWN_RELEASE} were removed, which may differ from those of this collector, \
             and settings that are zero, empty or turned off may be missing"
        ));
    }
    for kind in ComponentKind::ALL {
        for (id, settings) in root.map_at_mut(&[kind.section()]).into_iter().flatten() {
            let type_name =
                Component::from_id(kind, id).map_or_else(String::new, |component| normalize_type(&component.name));
            let component = format!("{} {id}", kind.name());
            // Add omitted zero values only for the known release, because another one may reject their keys.
            if is_known_release && let Some(zeros) = DEFAULTS.get(&["omitted", kind.section(), &type_name]) {
                restore_omitted(settings, zeros);
            }
            remove_unused_secret(&type_name, settings);
            // The sizer is the unit in which a queue is measured, such as requests or bytes.
            let is_sizer_unreported = settings.get(&["sending_queue", "sizer"]).is_some_and(SettingValue::is_empty);
            rewrite_for_file(settings);
            let defaults = DEFAULTS.get(&[kind.section(), &type_name]);
            match defaults {
                Some(defaults) => remove_matching(settings, defaults),
                None if settings.is_empty() => {}
                None => adoption.warnings.push(format!(
                    "the defaults of {component} are not known, so it is copied as reported: try it with \
                     `otelcol validate`"
                )),
            }
            let has_queue_field = |field| settings.get(&["sending_queue", field]).is_some();
            if is_sizer_unreported && (has_queue_field("queue_size") || has_queue_field("batch")) {
                adoption
                    .warnings
                    .push(format!("{component} does not report the sizer of its queue: add it if it has one"));
            }
            if let Some(field) = lost_field(&type_name, settings) {
                adoption.gaps.push(format!("{component} does not report its {field} in a form that can be used"));
            }
        }
    }
    if let Some(service) = root.as_map_mut().and_then(|root| root.get_mut("service")) {
        undo_service_changes(service);
    }
}

fn undo_service_changes(service: &mut SettingValue) {
    // In the resource, null removes an attribute that the collector would add.
    let resource = service.map_at_mut(&["telemetry", "resource"]).into_iter().flatten();
    let removed: Vec<_> =
        resource.filter(|(_, value)| **value == SettingValue::Null).map(|(name, _)| name.clone()).collect();
    rewrite_for_file(service);
    if let Some(resource) = service.map_at_mut(&["telemetry", "resource"]) {
        resource.extend(removed.into_iter().map(|name| (name, SettingValue::Null)));
    }
    if let Some(defaults) = DEFAULTS.get(&["service"]) {
        remove_matching(service, defaults);
    }
}

/// Adds the settings that a collector omits from its report if they are zero. Without them, the defaults would apply.
///
/// The keys of `zeros` are paths. A setting is added only if its parent is reported.
fn restore_omitted(settings: &mut SettingValue, zeros: &SettingValue) {
    let SettingValue::Map(zeros) = zeros else { return };
    for (path, zero) in zeros {
        let mut parents: Vec<_> = path.split("::").collect();
        if let Some(key) = parents.pop()
            && let Some(parent) = settings.map_at_mut(&parents)
        {
            parent.entry(key.to_owned()).or_insert_with(|| zero.clone());
        }
    }
}

/// Removes a secret that the component does not use. A collector reports such a secret as redacted even if it is not
/// set.
fn remove_unused_secret(type_name: &str, settings: &mut SettingValue) {
    let text = |path| settings.get(path).and_then(SettingValue::text).unwrap_or_default();
    let (parents, key): (&[&str], _) = match type_name {
        "redaction" if !text(&["hash_function"]).starts_with("hmac") => (&[], "hmac_key"),
        "basicauth" if !text(&["client_auth", "password_file"]).is_empty() => (&["client_auth"], "password"),
        _ => return,
    };
    if let Some(parent) = settings.map_at_mut(parents) {
        parent.remove(key);
    }
}

/// Returns the field of this component that the collector does not report in a usable form, if any.
fn lost_field(type_name: &str, settings: &SettingValue) -> Option<&'static str> {
    // An operator with a `builder` key is reported in the collector's internal form, which a file cannot use.
    for path in [&["operators"][..], &["header", "metadata_operators"]] {
        if let Some(SettingValue::List(operators)) = settings.get(path)
            && operators.iter().any(|operator| operator.get(&["builder"]).is_some())
        {
            return Some("operators");
        }
    }
    (type_name == "hostmetrics" && settings.get(&["scrapers"]).is_none()).then_some("scrapers")
}

/// Rewrites reported values that would have a different meaning in a configuration file. For example, a disabled
/// protocol is reported as `grpc: null`, but in a file that line enables the protocol.
fn rewrite_for_file(setting: &mut SettingValue) {
    match setting {
        SettingValue::Null => {}
        SettingValue::Plain(text) | SettingValue::Quoted(text) => *text = text.replace('$', "$$"),
        SettingValue::List(items) => items.iter_mut().for_each(rewrite_for_file),
        SettingValue::Map(entries) => entries.retain(|key, value| {
            // A null queue is a disabled queue. It must be disabled explicitly, because the default is usually on.
            if *value == SettingValue::Null && key == "sending_queue" {
                *value = SettingValue::map_with_flag("enabled", false);
            }
            rewrite_for_file(value);
            // A collector reports these choices as empty if they are not set, and refuses empty ones in a file.
            let is_unset_choice =
                matches!(&**key, "context" | "error_mode" | "sizer") && (value.is_empty() || value.text() == Some(""));
            *value != SettingValue::Null && !is_unset_choice
        }),
    }
}

/// Removes the entries that equal those of `defaults`, and maps that become empty as a result.
///
/// In `defaults`, the key `*` stands for each item of a list and for each other key of a map. The key `=` holds a value
/// that is removed only as a whole.
pub(super) fn remove_matching(setting: &mut SettingValue, defaults: &SettingValue) {
    if let (SettingValue::List(items), Some(defaults)) = (&mut *setting, defaults.get(&["*"])) {
        items.iter_mut().for_each(|item| remove_matching(item, defaults));
    }
    let Some(entries) = setting.as_map_mut() else {
        return;
    };
    entries.retain(|key, value| match defaults.get(&[key]).or_else(|| defaults.get(&["*"])) {
        None => true,
        Some(default) if default == value || default.get(&["="]) == Some(value) => false,
        Some(_) if value.is_empty() => true,
        Some(default) => {
            remove_matching(value, default);
            !value.is_empty()
        }
    });
}
