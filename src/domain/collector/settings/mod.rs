//! The table of the settings of common components. `make collector-settings` derives it from the collector's modules.

use std::sync::LazyLock;

use ampora_api_types::settings::SettingsTable;

/// The table, which is parsed when it is first used.
pub static TABLE: LazyLock<SettingsTable> =
    LazyLock::new(|| serde_json::from_str(include_str!("table.json")).expect("a test parses the table"));

/// Returns whether the table describes a collector that reports this `service.version`. A patch release changes no
/// settings.
#[must_use]
pub fn describes(version: &str) -> bool {
    let release_and_patch = version.trim_start_matches('v').rsplit_once('.');
    release_and_patch.is_some_and(|(release, patch)| release == TABLE.release && patch.parse::<u32>().is_ok())
}

/// Returns whether a `service.version` is that of a later release than the table's. A vendor's own numbers, which do not
/// begin with 0, say nothing about that.
#[must_use]
pub fn is_newer(version: &str) -> bool {
    let minor =
        |version: &str| version.trim_start_matches('v').strip_prefix("0.")?.split('.').next()?.parse::<u32>().ok();
    minor(version) > minor(&TABLE.release)
}

#[cfg(test)]
mod tests {
    use ampora_api_types::settings::SettingKind;

    use super::*;

    #[test]
    fn the_table_defines_every_type_that_it_names() {
        let of_components = TABLE.components.values().flat_map(|components| components.values());
        let of_types = TABLE.types.values().flat_map(|known| known.settings.values().chain(&known.of));
        for name in of_components.chain(of_types) {
            assert!(SettingKind::ALL.contains(&TABLE.types[name].kind), "{name}");
        }
    }

    #[test]
    fn the_table_describes_the_patches_of_one_release() {
        let is_described = |pattern: &str| describes(&pattern.replace('R', &TABLE.release));
        assert_eq!(["R.0", "vR.12"].map(is_described), [true; 2]);
        assert_eq!(["", "R", "R0.0", "1R.0", "R.0-dev", "0.100.0"].map(is_described), [false; 6]);
    }
}
