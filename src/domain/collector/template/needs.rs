//! Finds the type (text, or number or boolean) that is required by the setting in which a reference is used.
//!
//! The table of settings changes with the collector's releases, but the rendered files of a revision must never change.
//! `needs.txt` is therefore a frozen extract of that table.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use ampora_proto::config::File;

use super::is_number_or_boolean;
use crate::{bridge, check, files, references};

/// The keys that take a text in every component.
const TEXT_KEYS: [&str; 5] = ["api_key", "endpoint", "password", "token", "username"];

/// The entry of `needs.txt` for each section or map, and each of its keys.
static NEEDS: LazyLock<BTreeMap<(&str, &str), &str>> = LazyLock::new(|| {
    let lines = include_str!("needs.txt").lines().filter(|line| !line.starts_with('#'));
    let entries = lines.filter_map(|line| line.split_once(' ')).flat_map(|(map, entries)| {
        entries.split(' ').filter_map(|entry| entry.split_once('=')).map(move |(key, need)| ((map, key), need))
    });
    entries.collect()
});

/// The type that a setting needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Text,
    NumberOrBoolean,
}

impl Need {
    /// Returns whether a value must be written without quotes in a setting of this type.
    pub(super) fn unquotes(self, value: &str) -> bool {
        let is_decimal = |(whole, fraction): (&str, &str)| {
            is_number_or_boolean(&format!("{whole}.0")) && fraction.bytes().all(|byte| byte.is_ascii_digit())
        };
        self == Self::NumberOrBoolean && (is_number_or_boolean(value) || value.split_once('.').is_some_and(is_decimal))
    }
}

/// Returns the needs of the scalars with references, by line and column. If aliases give one scalar conflicting needs,
/// its entry is `None`.
pub(super) fn of_file(file: &File) -> BTreeMap<(usize, usize), Option<Need>> {
    let mut needs = BTreeMap::new();
    let Ok(root) = files::tree(file, 0) else { return needs };
    let config = if bridge::is_resource(&root) { root.at(&["spec", "config"]).unwrap_or(&root) } else { &root };
    check::walk(config, &mut Vec::new(), &mut |path, node| {
        if node.text().is_some_and(|text| text.contains(references::PREFIX))
            && let Some(need) = of_setting(path)
        {
            needs
                .entry((node.location.line, node.location.column))
                .or_insert(Some(need))
                .take_if(|known| *known != need);
        }
    });
    needs
}

fn of_setting(path: &[&str]) -> Option<Need> {
    let [section, id, keys @ ..] = path else { return None };
    let entry = |map, key| NEEDS.get(&(map, key)).or_else(|| NEEDS.get(&(map, "*"))).copied();
    let settings = entry(*section, id.split('/').next()?.trim());
    match (settings.and_then(|settings| keys.iter().copied().try_fold(settings, entry)), path) {
        (Some("n"), _) => Some(Need::NumberOrBoolean),
        (Some("t"), _)
        | (_, [_, _, .., "headers" | "response_headers", _] | ["service", "telemetry", "resource", _]) => {
            Some(Need::Text)
        }
        _ => keys.last().filter(|key| TEXT_KEYS.contains(key)).map(|_| Need::Text),
    }
}
