//! Resolves key names and suggests corrections. Accepts `snake_case` and the legacy spelling of
//! Ampora's predecessor, which is case-insensitive and has no underscores.

use ampora_text::truncate_bytes;
use strsim::osa_distance;

use super::{
    key::ConfigKey,
    sections::{self, key_names},
};

/// Names are truncated to this length before they are compared or printed.
const NAME_BYTES_MAX: usize = 80;

/// Maximum edit distance at which an environment variable is considered a misspelled key.
const VARIABLE_EDITS_MAX: usize = 2;
/// Minimum length of a variable name that is compared by edit distance.
const VARIABLE_CHARS_MIN: usize = 8;

/// Variables that the command line reads directly. They are listed without their `AMPORA_` prefix.
const COMMAND_LINE_VARIABLES: [&str; 6] = ["URL", "TOKEN", "CONTEXT", "CONFIG", "CA_FILE", "CLIENT_CERT"];

/// The result of resolving a key path.
#[derive(Debug, Clone, Copy)]
pub(super) enum ResolvedKey {
    Key(&'static ConfigKey),
    /// A section that contains keys.
    Section,
    /// A legacy connection string.
    Connection(LegacyDatabase),
    /// An obsolete legacy setting, with the reason why it is ignored.
    Obsolete(&'static str),
    Unknown,
}

/// The database that a legacy connection string refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LegacyDatabase {
    Primary,
    ReadReplica,
}

// Reasons why a legacy setting is ignored. The backplane carried messages between the predecessor's servers.
const NO_BACKPLANE: &str = "nodes share state through the Raft log";
const LEGACY_RUNTIME: &str = "it configured the runtime of the predecessor";

/// Legacy paths that are ignored together with their children, and the reason for each. The paths are in lower case,
/// and a trailing `*` matches any suffix.
const OBSOLETE_PATHS: &[(&[&str], &str)] = &[
    (&["dispatch", "backplane*"], NO_BACKPLANE),
    (&["dispatch", "redis*"], NO_BACKPLANE),
    (&["connectionstrings", "redis*"], NO_BACKPLANE),
    (&["connectionstrings", "backplane*"], NO_BACKPLANE),
    (&["backplane*"], NO_BACKPLANE),
    (&["redis*"], NO_BACKPLANE),
    (&["livebus*"], NO_BACKPLANE),
    (&["allowedhosts"], LEGACY_RUNTIME),
    (&["authentication"], "sign-in is set by `oidc.*`, and roles by `ampora admin role-bindings`"),
    (&["detailederrors"], LEGACY_RUNTIME),
    (&["kestrel"], LEGACY_RUNTIME),
    (&["logging"], "logs are set by `log.level` and `log.format`"),
    (&["serilog"], "logs are set by `log.level` and `log.format`"),
    (&["urls"], "listeners are set by `opamp.listen` and `admin.listen`"),
];

/// Resolves a key path. Current keys take precedence over legacy settings.
pub(super) fn resolve(path: &[&str]) -> ResolvedKey {
    if let Some(key) = sections::keys().find(|key| path_matches(path, &key.name)) {
        return ResolvedKey::Key(key);
    }
    if key_names().any(|name| is_prefix_of(path, name)) {
        return ResolvedKey::Section;
    }
    let normalized: Vec<String> = path.iter().map(|segment| segment.to_lowercase()).collect();
    let normalized: Vec<&str> = normalized.iter().map(String::as_str).collect();
    match normalized.as_slice() {
        ["authentication"] | ["authentication", "oidc"] | ["connectionstrings"] => return ResolvedKey::Section,
        ["authentication", "oidc", name] => {
            let name = if *name == "authority" { "issuer" } else { name };
            if let key @ ResolvedKey::Key(_) = resolve(&["oidc", name]) {
                return key;
            }
        }
        ["connectionstrings", "ampora"] => return ResolvedKey::Connection(LegacyDatabase::Primary),
        ["connectionstrings", "amporaread"] => {
            return ResolvedKey::Connection(LegacyDatabase::ReadReplica);
        }
        _ => {}
    }
    let obsolete = OBSOLETE_PATHS.iter().find(|(pattern, _)| matches_pattern(&normalized, pattern));
    obsolete.map_or(ResolvedKey::Unknown, |(_, why)| ResolvedKey::Obsolete(why))
}

/// Returns whether variables of this section are also accepted without the `AMPORA_` prefix.
pub(super) fn is_legacy_section(section: &str) -> bool {
    ["opamp", "dispatch", "authentication", "connectionstrings"].contains(&section.to_lowercase().as_str())
}

/// Builds the error message for an unknown path. It suggests the closest match, or lists the valid names if none is
/// close.
pub(super) fn unknown_key_message(path: &[&str]) -> String {
    let name = truncate_bytes(&path.join("."), NAME_BYTES_MAX).to_owned();
    let sections = section_names();
    if let [section] = path
        && let Some(suggestion) = nearest(section, sections.iter().copied())
    {
        return format!("unknown key `{name}`; the nearest section is `{suggestion}`");
    }
    if path.len() > 1
        && let Some(suggestion) = nearest(&name, key_names())
    {
        return format!("unknown key `{name}`; the nearest known key is `{suggestion}`");
    }
    let section = path.first().copied().unwrap_or_default();
    let Some(section) = sections.iter().find(|known| segment_matches(section, known)) else {
        return format!("unknown key `{name}`; the sections are {}", sections.join(", "));
    };
    let keys = key_names().filter_map(|key| key.strip_prefix(section)?.strip_prefix('.'));
    let keys: Vec<&str> = keys.collect();
    format!("unknown key `{name}`; the keys of `{section}` are {}", keys.join(", "))
}

/// Suggests a correction for a variable that lacks the double underscore, such as
/// `AMPORA_OPAMP_LISTEN`.
///
/// Returns `None` if the name resembles no key. Such a variable is not a mistake: Kubernetes, for example, sets
/// `AMPORA_SERVICE_HOST` if a service is named `ampora`.
pub(super) fn suggest_variable(name: &str) -> Option<String> {
    let suffix = name.strip_prefix("AMPORA_")?;
    if COMMAND_LINE_VARIABLES.contains(&suffix) {
        return None;
    }
    let normalized = normalize(suffix);
    let matches_without_section =
        |key: &str| normalize(key.split_once('.').map_or(key, |(_, rest)| rest)) == normalized;
    let unique_match_without_section = || {
        let mut keys = key_names().filter(|key| matches_without_section(key));
        let first = keys.next()?;
        if keys.next().is_none() { Some(first) } else { None }
    };
    let nearest_match = || {
        let candidates = (normalized.chars().count() >= VARIABLE_CHARS_MIN).then(key_names)?;
        let distances = candidates.map(|key| (osa_distance(&normalized, &normalize(key)), key));
        distances.min().filter(|(edits, _)| *edits <= VARIABLE_EDITS_MAX).map(|(_, key)| key)
    };
    let exact_match = key_names().find(|key| normalize(key) == normalized);
    let key = exact_match.or_else(unique_match_without_section).or_else(nearest_match)?;
    Some(format!("AMPORA_{}", key.to_uppercase().replace('.', "__")))
}

/// Converts a name to lower case and removes its separators.
fn normalize(name: &str) -> String {
    truncate_bytes(name, NAME_BYTES_MAX).to_lowercase().replace(['.', '_'], "")
}

fn section_names() -> Vec<&'static str> {
    let mut names: Vec<&str> = key_names().filter_map(|key| key.split('.').next()).collect();
    names.dedup();
    names
}

fn path_matches(path: &[&str], name: &str) -> bool {
    path.len() == name.split('.').count() && is_prefix_of(path, name)
}

/// Returns whether `path` is a prefix of the segments of the key `name`.
fn is_prefix_of(path: &[&str], name: &str) -> bool {
    let mut segments = name.split('.');
    path.iter().all(|input| segments.next().is_some_and(|segment| segment_matches(input, segment)))
}

/// Returns whether `input` is the segment `canonical`, in the current or the legacy spelling.
fn segment_matches(input: &str, canonical: &str) -> bool {
    // Avoid allocating: every segment is compared with all keys.
    input == canonical
        || (!input.contains('_')
            && input.bytes().map(|byte| byte.to_ascii_lowercase()).eq(canonical.bytes().filter(|byte| *byte != b'_')))
}

fn matches_pattern(normalized: &[&str], pattern: &[&str]) -> bool {
    normalized.len() >= pattern.len()
        && normalized.iter().zip(pattern).all(|(input, wanted)| match wanted.strip_suffix('*') {
            Some(start) => input.starts_with(start),
            None => input == wanted,
        })
}

/// Returns the name with the smallest edit distance from `input`. If no name is close enough, returns one that starts
/// with `input`.
fn nearest<'a>(input: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let letters_of = |text: &str| truncate_bytes(text, NAME_BYTES_MAX).to_lowercase().replace('_', "");
    let input = letters_of(input);
    let length = input.chars().count();
    let names: Vec<(String, &str)> = names.map(|name| (letters_of(name), name)).collect();
    // A name is close enough if at most a third of the letters differ. Two edits are always allowed.
    let edits_max = (length / 3).max(2);
    // Most names can be ruled out by their length, which is much cheaper than the distance.
    let candidates = names.iter().filter(|(letters, _)| letters.len().abs_diff(length) <= edits_max);
    let distances = candidates.map(|(letters, name)| (osa_distance(&input, letters), *name));
    let closest = distances.filter(|(edits, _)| *edits <= edits_max).min_by_key(|(edits, _)| *edits);
    let prefix_match = || names.iter().find(|(letters, _)| length >= 3 && letters.starts_with(&input));
    closest.map(|(_, name)| name).or_else(|| prefix_match().map(|(_, name)| *name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_of(path: &[&str]) -> Option<&'static str> {
        match resolve(path) {
            ResolvedKey::Key(key) => Some(&key.name),
            ResolvedKey::Section | ResolvedKey::Connection(_) | ResolvedKey::Obsolete(_) | ResolvedKey::Unknown => None,
        }
    }

    #[test]
    fn every_key_is_found_in_both_spellings() {
        for key in key_names() {
            let canonical: Vec<&str> = key.split('.').collect();
            assert_eq!(key_of(&canonical), Some(key));
            let legacy: Vec<String> = canonical.iter().map(|segment| segment.replace('_', "").to_uppercase()).collect();
            let legacy: Vec<&str> = legacy.iter().map(String::as_str).collect();
            assert_eq!(key_of(&legacy), Some(key));
        }
    }

    #[test]
    fn mixed_spellings_and_partial_paths_are_not_keys() {
        assert_eq!(key_of(&["opamp", "max_messagebytes"]), None);
        assert_eq!(key_of(&["opamp", "Max_Message_Bytes"]), None);
        assert_eq!(key_of(&["opamp"]), None);
        assert_eq!(key_of(&["opamp", "listen", "deeper"]), None);
    }

    #[test]
    fn obsolete_legacy_settings_are_recognized() {
        for path in [
            &["Dispatch", "Backplane"][..],
            &["Dispatch", "BackplaneConnectionString"],
            &["Redis", "Configuration"],
            &["ConnectionStrings", "Redis"],
            &["Logging", "LogLevel", "Default"],
        ] {
            assert!(matches!(resolve(path), ResolvedKey::Obsolete(_)), "{path:?}");
        }
        assert!(matches!(resolve(&["log", "backplane"]), ResolvedKey::Unknown));
    }

    #[test]
    fn a_misspelled_key_suggests_the_intended_one() {
        for (typed, expected) in [
            ("opamp.lisen", "opamp.listen"),
            ("opamp.max_mesage_bytes", "opamp.max_message_bytes"),
            ("OpAmp.MaxMesageBytes", "opamp.max_message_bytes"),
            ("node.datadri", "node.data_dir"),
            ("dispatch.ownership_ttl", "dispatch.ownership_ttl_seconds"),
        ] {
            let path: Vec<&str> = typed.split('.').collect();
            let message = unknown_key_message(&path);
            assert!(message.ends_with(&format!("`{expected}`")), "{message}");
        }
        assert_eq!(unknown_key_message(&["opmap"]), "unknown key `opmap`; the nearest section is `opamp`");
    }

    #[test]
    fn unknown_key_without_a_match_lists_valid_names() {
        let message = unknown_key_message(&["foo", "bar"]);
        assert!(message.starts_with("unknown key `foo.bar`; the sections are node, opamp, "), "{message}");
        assert_eq!(
            unknown_key_message(&["log", "destination"]),
            "unknown key `log.destination`; the keys of `log` are format, level"
        );
        assert!(unknown_key_message(&["zzz"]).contains("the sections are"));
    }

    #[test]
    fn variable_with_one_underscore_gets_a_suggestion() {
        for (input, expected) in [
            ("AMPORA_OPAMP_LISTEN", "AMPORA_OPAMP__LISTEN"),
            ("AMPORA_OPAMP_TLS_CERT_FILE", "AMPORA_OPAMP__TLS__CERT_FILE"),
            ("AMPORA_LOG_LEVEL", "AMPORA_LOG__LEVEL"),
            ("AMPORA_NODE_DATADIR", "AMPORA_NODE__DATA_DIR"),
            ("AMPORA_DATA_DIR", "AMPORA_NODE__DATA_DIR"),
            ("AMPORA_ADMIN_LISTN", "AMPORA_ADMIN__LISTEN"),
        ] {
            assert_eq!(suggest_variable(input).as_deref(), Some(expected), "{input}");
        }
        // Kubernetes sets such variables in every pod if the namespace has a service named `ampora`.
        for other in [
            "AMPORA_SERVICE_HOST",
            "AMPORA_SERVICE_PORT",
            "AMPORA_SERVICE_PORT_ADMIN",
            "AMPORA_PORT",
            "AMPORA_PORT_4320_TCP_ADDR",
            "AMPORA_ADMIN_SERVICE_HOST",
            "AMPORA_ADMIN_PORT_4321_TCP",
            "AMPORA_URL",
            "AMPORA_TOKEN",
            "AMPORA_VERSION",
            "AMPORA_LISTEN",
            "AMPORA_",
        ] {
            assert_eq!(suggest_variable(other), None, "{other}");
        }
    }

    #[test]
    fn long_names_are_truncated_before_comparison() {
        let long = "é".repeat(100_000);
        assert!(unknown_key_message(&["opamp", &long]).len() < 1_000);
    }
}
