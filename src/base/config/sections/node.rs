//! `node.*` and `log.*`: identity, data directory and logging of a node.

use std::{path::PathBuf, time::Duration};

use tracing_subscriber::EnvFilter;

use crate::config::key::{ConfigKey, DisplayValue, KeyStatus};

/// Maximum duration of an orderly shutdown. Orchestrators kill a process much earlier.
const DRAIN_SECONDS_MAX: u64 = 3600;

/// Smallest sensible memory limit: an idle node with its caches stays under 64 MiB.
const MEMORY_LIMIT_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// Maximum length of a node name, which is replicated and shown in tables.
const NAME_BYTES_MAX: usize = 63;

/// The levels that a log filter accepts.
const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Identity, data directory and limits of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSection {
    /// The Raft node ID. If `None`, one is chosen at the first start and stored in the data
    /// directory.
    pub id: Option<u64>,
    /// The display name; `None` means the host name.
    pub name: Option<String>,
    /// The directory for all persistent data.
    pub data_dir: PathBuf,
    /// New connections are refused before memory usage reaches this limit.
    pub memory_limit_bytes: Option<u64>,
    /// The time limit for the orderly shutdown that follows SIGTERM.
    pub drain: Duration,
}

impl Default for NodeSection {
    fn default() -> Self {
        Self {
            id: None,
            name: None,
            data_dir: PathBuf::from("./ampora-data"),
            memory_limit_bytes: None,
            drain: Duration::from_secs(30),
        }
    }
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Logging settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogSection {
    /// The format. `None` selects text on a terminal and JSON elsewhere.
    pub format: Option<LogFormat>,
    /// A level, or directives such as `info,ampora::api=debug`. The loader has validated it.
    pub level: String,
}

impl Default for LogSection {
    fn default() -> Self {
        Self { format: None, level: "info".to_owned() }
    }
}

pub(super) const NODE_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "node.id",
        accepts: "number ≥ 1",
        default: "chosen at the first start, then kept",
        description: "Raft node id.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.integer(1..=u64::MAX).map(|id| config.node.id = Some(id)),
        get: |config| DisplayValue::optional(config.node.id, DisplayValue::Number),
    },
    ConfigKey {
        name: "node.name",
        accepts: "text, ≤ 63 bytes",
        default: "host name",
        description: "Display name of this node.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let name = raw.text()?;
            if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
                return Err(format!("expected at most {NAME_BYTES_MAX} printable bytes"));
            }
            config.node.name = Some(name.to_owned());
            Ok(())
        },
        get: |config| DisplayValue::optional(config.node.name.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "node.data_dir",
        accepts: "path",
        default: "./ampora-data",
        description: "Directory for all persistent data of this node. Only one process can use it at a \
             time.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.node.data_dir = path),
        get: |config| DisplayValue::path(&config.node.data_dir),
    },
    ConfigKey {
        name: "node.memory_limit_bytes",
        accepts: "bytes, ≥ 67108864",
        default: "none",
        description: "Agents cannot open new connections while the process uses more than 90 % of this memory.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let limit = raw.integer(MEMORY_LIMIT_BYTES_MIN..=u64::MAX)?;
            config.node.memory_limit_bytes = Some(limit);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.node.memory_limit_bytes, DisplayValue::Number),
    },
    ConfigKey {
        name: "node.drain_seconds",
        accepts: "seconds, 0 to 3600",
        default: "30",
        description: "After SIGTERM the process ends within this time.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(0..=DRAIN_SECONDS_MAX).map(|drain| config.node.drain = drain),
        get: |config| DisplayValue::seconds(config.node.drain),
    },
];

pub(super) const LOG_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "log.format",
        accepts: "`text`, `json`",
        default: "`text` on a terminal, else `json`",
        description: "Format of log lines. Logs go to standard error.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let choices = [("text", LogFormat::Text), ("json", LogFormat::Json)];
            raw.one_of(&choices).map(|format| config.log.format = Some(format))
        },
        get: |config| {
            DisplayValue::optional(config.log.format, |format| match format {
                LogFormat::Text => DisplayValue::text("text"),
                LogFormat::Json => DisplayValue::text("json"),
            })
        },
    },
    ConfigKey {
        name: "log.level",
        accepts: "level or directives",
        default: "info",
        description: "`off`, `error`, `warn`, `info`, `debug`, `trace`, or directives such as `info,ampora::api=debug`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            config.log.level = normalize_log_filter(&raw.list().join(","))?;
            Ok(())
        },
        get: |config| DisplayValue::text(&config.log.level),
    },
];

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
            assert!(normalize_log_filter(bad).is_err(), "{bad}");
        }
    }
}
