//! Undoes the changes that a collector makes when it reports its configuration.
//!
//! A collector reports its configuration by serializing the parsed form. Defaults are therefore filled in, `$$` is
//! unescaped, and some settings are lost. A value is removed only if it is known to be the default, because even `0` or
//! `""` may override a default.

use std::sync::LazyLock;

use super::Adoption;
use super::setting::SettingValue;
use crate::components::{Component, ComponentKind, normalize_type};

/// The known defaults, structured like a collector configuration.
pub(super) static DEFAULTS: LazyLock<SettingValue> =
    LazyLock::new(|| SettingValue::parse(include_str!("defaults.yaml")).expect("the table is valid YAML"));

/// Turns a reported configuration back into its written form, mainly by removing defaults. Settings that cannot be
/// restored are recorded in `adoption`.
pub(super) fn undo_report_changes(root: &mut SettingValue, adoption: &mut Adoption) {
    for kind in ComponentKind::ALL {
        for (id, settings) in root.map_mut(&[kind.section()]).into_iter().flatten() {
            let type_name = Component::from_id(kind, id).map_or_else(String::new, |it| normalize_type(&it.name));
            let component = format!("{} {id}", kind.name());
            // The sizer is the unit in which a queue is measured, such as requests or bytes.
            let is_sizer_unreported = settings.get(&["sending_queue", "sizer"]).is_some_and(SettingValue::is_empty);
            rewrite_for_file(settings);
            let defaults = DEFAULTS.get(&[kind.section(), &type_name]);
            match defaults {
                Some(defaults) => remove_matching(settings, defaults),
                None if settings.is_empty() => {}
                None => adoption
                    .warnings
                    .push(format!("the defaults of {component} are not known, so it is copied as reported")),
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
    for (_, pipeline) in root.map_mut(&["service", "pipelines"]).into_iter().flatten() {
        if let Some(lists) = pipeline.map_mut(&[]) {
            lists.retain(|_, list| !list.is_empty());
        }
    }
    if let Some(service) = root.map_mut(&[]).and_then(|root| root.get_mut("service"))
        && let Some(defaults) = DEFAULTS.get(&["service"])
    {
        rewrite_for_file(service);
        remove_matching(service, defaults);
    }
}

/// Returns the field of this component that the collector does not report in a usable form, if any.
fn lost_field(type_name: &str, settings: &SettingValue) -> Option<&'static str> {
    // An operator with a `builder` key is reported in the collector's internal form, which a file cannot use.
    if let Some(SettingValue::List(operators)) = settings.get(&["operators"])
        && operators.iter().any(|operator| operator.get(&["builder"]).is_some())
    {
        return Some("operators");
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
            *value != SettingValue::Null && !(key == "sizer" && value.is_empty())
        }),
    }
}

/// Removes the entries that equal those of `defaults`, and maps that become empty as a result.
///
/// In `defaults`, the key `*` stands for each item of a list.
pub(super) fn remove_matching(setting: &mut SettingValue, defaults: &SettingValue) {
    if let (SettingValue::List(items), Some(defaults)) = (&mut *setting, defaults.get(&["*"])) {
        items.iter_mut().for_each(|item| remove_matching(item, defaults));
    }
    let Some(entries) = setting.map_mut(&[]) else {
        return;
    };
    entries.retain(|key, value| match defaults.get(&[key]) {
        None => true,
        Some(default) if default == value => false,
        Some(_) if value.is_empty() => true,
        Some(default) => {
            remove_matching(value, default);
            !value.is_empty()
        }
    });
}
