//! `node.*` and `log.*`: identity, data directory and logging of a node.

use std::{path::PathBuf, time::Duration};

use tracing_subscriber::EnvFilter;

use crate::config::{
    key::section,
    syntax::{Syntax, choice, integer, parsed, path, seconds, text},
};

/// Maximum duration of an orderly shutdown. Orchestrators kill a process much earlier.
const DRAIN_SECONDS_MAX: u64 = 3600;

/// Smallest sensible memory limit: an idle node with its caches stays under 64 MiB.
const MEMORY_LIMIT_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// Maximum length of a node name, which is replicated and shown in tables.
const NAME_BYTES_MAX: usize = 63;

/// The levels that a log filter accepts.
const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

section! {
    /// Identity, data directory and limits of a node.
    NodeSection {
        /// Raft node id.
        id: Option<u64> => integer("number", 1..=u64::MAX).or("chosen at the first start, then kept");
        /// Display name of this node.
        name: Option<String> => node_name().or("host name");
        /// Directory for all persistent data of this node. Only one process can use it at a time.
        data_dir: PathBuf = "./ampora-data".into() => path();
        /// Agents cannot open new connections while the process uses more than 90 % of this memory.
        memory_limit_bytes: Option<u64> => integer("bytes", MEMORY_LIMIT_BYTES_MIN..=u64::MAX).optional();
        /// After SIGTERM the process ends within this time.
        drain as drain_seconds: Duration = Duration::from_secs(30) => seconds(0..=DRAIN_SECONDS_MAX);
    }
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

section! {
    /// Logging settings.
    LogSection {
        /// Format of log lines. Logs go to standard error.
        format: Option<LogFormat> => choice().or("`text` on a terminal, else `json`");
        /// `off`, `error`, `warn`, `info`, `debug`, `trace`, or directives such as `info,ampora::api=debug`.
        level: String = "info".into()
            => parsed("level or directives", |raw| normalize_log_filter(&raw.list().join(",")));
    }
}

fn node_name() -> Syntax<String> {
    text().documented_as(format!("text, ≤ {NAME_BYTES_MAX} bytes")).checked(|name| {
        if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
            return Err(format!("expected at most {NAME_BYTES_MAX} printable bytes"));
        }
        Ok(())
    })
}

/// Validates and normalizes a log filter. Rejects a bare word that is not a level, because it would
/// be read as a module name and silence all other modules.
fn normalize_log_filter(text: &str) -> Result<String, String> {
    let invalid = || {
        format!(
            "expected error, warn, info, debug or trace, or directives such as info,ampora::api=debug; found `{text}`"
        )
    };
    // A span directive, such as `[request{a,b}]=debug`, may contain commas, so the filter cannot be split at them.
    if text.contains('[') {
        let is_valid = EnvFilter::builder().parse(text).is_ok();
        return is_valid.then(|| text.to_owned()).ok_or_else(invalid);
    }
    let normalize_directive = |part: &str| {
        let (target, level) = match part.rsplit_once('=') {
            Some((target, level)) => (Some(target.trim()), level),
            None => (None, part),
        };
        let level = match level.trim().to_lowercase().as_str() {
            "warning" => "warn".to_owned(),
            level if LOG_LEVELS.contains(&level) => level.to_owned(),
            _ => return None,
        };
        match target {
            None => Some(level),
            Some(target) if !target.is_empty() => Some(format!("{target}={level}")),
            Some(_) => None,
        }
    };
    let parts: Option<Vec<String>> = text.split(',').map(normalize_directive).collect();
    parts.map(|parts| parts.join(",")).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_filter_accepts_only_levels_and_directives() {
        for (text, expected) in [
            ("warning", "warn"),
            ("WARN", "warn"),
            ("Info", "info"),
            ("info,ampora::api=debug", "info,ampora::api=debug"),
            ("ampora::api=Warning, error", "ampora::api=warn,error"),
            ("off", "off"),
            ("[request{path=a}]=debug", "[request{path=a}]=debug"),
        ] {
            assert_eq!(normalize_log_filter(text).as_deref(), Ok(expected), "{text}");
        }
        for bad in ["wran", "verbose", "ampora::api", "info,ampora=loud", "=info", "info,", "info debug", "["] {
            let error = normalize_log_filter(bad).unwrap_err();
            assert!(error.ends_with(&format!("found `{bad}`")), "{error}");
        }
    }
}
