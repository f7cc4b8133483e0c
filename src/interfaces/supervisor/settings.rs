//! Reads the settings file of the stock supervisor. No setting is ignored silently.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use ampora_proto::capabilities::agent;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use rustix::fs::{Mode, OFlags};
use tracing::Level;
use url::Url;
use uuid::Uuid;
use yaml_serde::Value;

const FILE_BYTES_MAX: u64 = 8 << 20;
const LOG_TAIL_KIB: std::ops::RangeInclusive<usize> = 4..=64;

/// A setting below `capabilities`.
struct Capability {
    name: &'static str,
    bits: u64,
    default: bool,
}

const CAPABILITIES: [Capability; 9] = [
    Capability {
        name: "accepts_remote_config",
        bits: agent::ACCEPTS_REMOTE_CONFIG | agent::REPORTS_REMOTE_CONFIG,
        default: false,
    },
    Capability { name: "accepts_restart_command", bits: agent::ACCEPTS_RESTART_COMMAND, default: false },
    Capability { name: "reports_available_components", bits: agent::REPORTS_AVAILABLE_COMPONENTS, default: false },
    Capability { name: "reports_effective_config", bits: agent::REPORTS_EFFECTIVE_CONFIG, default: true },
    Capability { name: "reports_health", bits: agent::REPORTS_HEALTH, default: true },
    Capability { name: "reports_heartbeat", bits: agent::REPORTS_HEARTBEAT, default: true },
    Capability { name: "reports_own_logs", bits: agent::REPORTS_OWN_LOGS, default: false },
    Capability { name: "reports_own_metrics", bits: agent::REPORTS_OWN_METRICS, default: true },
    Capability { name: "reports_own_traces", bits: agent::REPORTS_OWN_TRACES, default: false },
];

/// Settings that ask for something that this supervisor always does.
const IMPLIED: [&str; 4] = [
    "agent.automatic_config_rollback",
    "agent.validate_config",
    "capabilities.reports_remote_config",
    "server.tls.reload_interval",
];

/// A map of strings, such as attributes or environment variables.
pub(crate) type StringMap = BTreeMap<String, String>;

/// The settings. Most fields have the names of their keys.
pub(crate) struct Settings {
    pub(crate) endpoint: Url,
    pub(crate) headers: HeaderMap,
    pub(crate) tls: Tls,
    pub(crate) capabilities: u64,
    pub(crate) storage: PathBuf,
    pub(crate) executable: PathBuf,
    pub(crate) instance_id: Option<Uuid>,
    pub(crate) args: Vec<String>,
    pub(crate) env: StringMap,
    pub(crate) config_files: Vec<String>,
    pub(crate) identifying_attributes: StringMap,
    pub(crate) non_identifying_attributes: StringMap,
    pub(crate) include_resource_attributes: bool,
    pub(crate) config_apply_timeout: Duration,
    pub(crate) bootstrap_timeout: Duration,
    pub(crate) stop_grace_period: Duration,
    pub(crate) orphan_detection_interval: Duration,
    pub(crate) opamp_server_port: u16,
    pub(crate) passthrough_logs: bool,
    pub(crate) log_tail_bytes: usize,
    pub(crate) log_level: Level,
    /// The supervisor's own environment.
    pub(crate) environment: StringMap,
    /// The keys of the file that have no effect.
    pub(crate) ignored: Vec<String>,
}

/// The section `server.tls`.
pub(crate) struct Tls {
    pub(crate) ca: Option<Pem>,
    pub(crate) cert: Option<Pem>,
    pub(crate) key: Option<Pem>,
    pub(crate) include_system_ca_certs_pool: bool,
    pub(crate) insecure_skip_verify: bool,
    pub(crate) min_version: reqwest::tls::Version,
}

/// Certificates or a key in PEM format, given as a file or inline.
pub(crate) enum Pem {
    File(PathBuf),
    Text(String),
}

impl Settings {
    pub(crate) fn read(path: &Path, environment: StringMap) -> Result<Self> {
        Self::parse(&read_text(path)?, environment)
    }

    pub(crate) fn parse(text: &str, environment: StringMap) -> Result<Self> {
        let mut root: Value = yaml_serde::from_str(text)?;
        root.apply_merge()?;
        let mut keys = Keys::default();
        let root_key = "";
        keys.add(root_key, &root, &environment)?;
        let endpoint: Url = keys.parse("server.endpoint")?.context("server.endpoint is missing")?;
        ensure!(["ws", "wss", "http", "https"].contains(&endpoint.scheme()), "server.endpoint has an unknown scheme");
        let mut capabilities = agent::REPORTS_STATUS;
        for Capability { name, bits, default } in CAPABILITIES {
            capabilities |= if keys.parse(&format!("capabilities.{name}"))?.unwrap_or(default) { bits } else { 0 };
        }
        let tail_kib: usize = keys.parse("agent.collector_crash_log_snippet_kib")?.unwrap_or_default();
        Ok(Self {
            endpoint,
            headers: keys.headers()?,
            tls: keys.tls()?,
            capabilities,
            storage: keys.parse("storage.directory")?.unwrap_or_else(|| "/var/lib/otelcol/supervisor".into()),
            executable: keys.parse("agent.executable")?.context("agent.executable is missing")?,
            instance_id: keys.parse("agent.instance_id")?,
            args: keys.list("agent.args"),
            env: keys.texts("agent.env."),
            config_files: keys.list("agent.config_files"),
            identifying_attributes: keys.texts("agent.description.identifying_attributes."),
            non_identifying_attributes: keys.texts("agent.description.non_identifying_attributes."),
            include_resource_attributes: keys.flag("agent.description.include_resource_attributes")?,
            config_apply_timeout: keys.duration("agent.config_apply_timeout", 5)?,
            bootstrap_timeout: keys.duration("agent.bootstrap_timeout", 3)?,
            stop_grace_period: keys.duration("agent.stop_grace_period", 10)?,
            orphan_detection_interval: keys.duration("agent.orphan_detection_interval", 5)?,
            opamp_server_port: keys.parse("agent.opamp_server_port")?.unwrap_or_default(),
            passthrough_logs: keys.flag("agent.passthrough_logs")?,
            log_tail_bytes: tail_kib.clamp(*LOG_TAIL_KIB.start(), *LOG_TAIL_KIB.end()) * 1024,
            log_level: keys.parse("telemetry.logs.level")?.unwrap_or(Level::INFO),
            environment,
            ignored: keys.into_ignored()?,
        })
    }

    pub(crate) fn has(&self, capability: u64) -> bool {
        self.capabilities & capability != 0
    }
}

/// Reads a text file of at most `FILE_BYTES_MAX` bytes.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    ampora_files::read_text(open(path)?, FILE_BYTES_MAX)
}

/// Opens a file without blocking. The collector's user could have replaced it with a FIFO, on which `enroll`, running
/// as root, would hang.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?))
}

/// The settings that have not been read yet, by their dotted keys. A single value is stored as a list with one element.
#[derive(Default)]
struct Keys(BTreeMap<String, Vec<String>>);

impl Keys {
    fn add(&mut self, key: &str, value: &Value, environment: &StringMap) -> Result<()> {
        let text = match value {
            Value::Null => return Ok(()),
            Value::Tagged(tagged) => return self.add(key, &tagged.value, environment),
            Value::Sequence(items) => return items.iter().try_for_each(|item| self.add(key, item, environment)),
            Value::Mapping(entries) => {
                return entries.iter().try_for_each(|(name, value)| {
                    let name = name.as_str().with_context(|| format!("a key in `{key}` is not a text"))?;
                    self.add(format!("{key}.{name}").trim_start_matches('.'), value, environment)
                });
            }
            Value::Bool(flag) => flag.to_string(),
            Value::Number(number) => number.to_string(),
            Value::String(text) => expand(text, environment).with_context(|| format!("cannot expand {key}"))?,
        };
        self.0.entry(key.to_owned()).or_default().push(text);
        Ok(())
    }

    fn list(&mut self, key: &str) -> Vec<String> {
        self.0.remove(key).unwrap_or_default()
    }

    fn parse<T: FromStr<Err: std::fmt::Display>>(&mut self, key: &str) -> Result<Option<T>> {
        let text = self.list(key).pop().filter(|text| !text.is_empty());
        text.map(|text| text.parse().map_err(|error| anyhow!("{key}: {error}"))).transpose()
    }

    fn flag(&mut self, key: &str) -> Result<bool> {
        Ok(self.parse(key)?.unwrap_or_default())
    }

    fn duration(&mut self, key: &str, default_seconds: u64) -> Result<Duration> {
        let given = self.parse::<jiff::SignedDuration>(key)?.filter(jiff::SignedDuration::is_positive);
        Ok(given.map_or(Duration::from_secs(default_seconds), jiff::SignedDuration::unsigned_abs))
    }

    fn take_prefixed(&mut self, prefix: &str) -> Vec<(String, Vec<String>)> {
        let found = self.0.extract_if(.., |key, _| key.starts_with(prefix));
        found.map(|(key, values)| (key[prefix.len()..].to_owned(), values)).collect()
    }

    fn texts(&mut self, prefix: &str) -> StringMap {
        self.take_prefixed(prefix).into_iter().map(|(name, values)| (name, values.join(","))).collect()
    }

    fn headers(&mut self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (name, values) in self.take_prefixed("server.headers.") {
            let invalid = || format!("server.headers.{name} is not a valid header");
            for value in values {
                let value = HeaderValue::try_from(value.trim()).with_context(invalid)?;
                headers.append(HeaderName::try_from(&name).with_context(invalid)?, value);
            }
        }
        Ok(headers)
    }

    fn tls(&mut self) -> Result<Tls> {
        let mut pem = |name: &str| -> Result<_> {
            let text = self.parse(&format!("server.tls.{name}_pem"))?.map(Pem::Text);
            Ok(self.parse(&format!("server.tls.{name}_file"))?.map(Pem::File).or(text))
        };
        Ok(Tls {
            ca: pem("ca")?,
            cert: pem("cert")?,
            key: pem("key")?,
            include_system_ca_certs_pool: self.flag("server.tls.include_system_ca_certs_pool")?,
            insecure_skip_verify: self.flag("server.tls.insecure_skip_verify")?,
            min_version: match self.parse::<String>("server.tls.min_version")?.as_deref() {
                Some("1.3") => reqwest::tls::Version::TLS_1_3,
                Some(_) | None => reqwest::tls::Version::TLS_1_2,
            },
        })
    }

    /// Returns the keys that have no effect. Fails for such a key below `server`, because ignoring it could weaken or
    /// break the connection.
    fn into_ignored(mut self) -> Result<Vec<String>> {
        self.0.retain(|key, values| {
            let is_implied = IMPLIED.contains(&key.as_str()) && *values != ["false"];
            let is_default = key == "telemetry.logs.output_paths" && *values == ["stdout"];
            !is_implied && !is_default
        });
        // The endpoint's scheme decides whether TLS is used, as it does for the stock supervisor.
        self.0.remove("server.tls.insecure");
        if let Some(key) = self.0.keys().find(|key| key.starts_with("server.")) {
            bail!("ampora-supervisor does not support {key}: remove it, or keep the stock supervisor");
        }
        Ok(self.0.into_keys().collect())
    }
}

/// Replaces `${env:NAME}`, `${NAME}`, `${env:NAME:-DEFAULT}`, `${file:PATH}` and `$$`.
fn expand(mut text: &str, environment: &StringMap) -> Result<String> {
    let mut expanded = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        expanded.push_str(before);
        let Some((reference, after)) = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) else {
            expanded.push('$');
            text = rest.strip_prefix('$').unwrap_or(rest);
            continue;
        };
        if let Some(path) = reference.strip_prefix("file:") {
            expanded.push_str(read_text(Path::new(path)).with_context(|| format!("cannot read {path}"))?.trim_end());
        } else {
            let variable = reference.strip_prefix("env:").unwrap_or(reference);
            let (name, default) = variable.split_once(":-").unwrap_or((variable, ""));
            ensure!(!name.contains(':'), "only `env` and `file` can be referred to");
            expanded.push_str(environment.get(name).map_or(default, String::as_str));
        }
        text = after;
    }
    Ok(expanded + text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(server: &str, agent: &str) -> Result<Settings> {
        let text = format!("server: {{endpoint: 'wss://a/', {server}}}\nagent: {{executable: x, {agent}}}");
        Settings::parse(&text, StringMap::from([("TEAM".to_owned(), "core".to_owned())]))
    }

    #[test]
    fn references_are_expanded() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "secret\n").unwrap();
        let headers = format!("headers: {{Authorization: ['Bearer ${{file:{}}}']}}", file.path().display());
        let agent = "args: ['${TEAM}', '${env:NONE:-a:b}', '$${env:TEAM}', $X, 7], config_apply_timeout: 1m1.5s";
        let settings = parse(&headers, agent).unwrap();
        assert_eq!(settings.headers["authorization"], "Bearer secret");
        assert_eq!(settings.args, ["core", "a:b", "${env:TEAM}", "$X", "7"]);
        assert_eq!(settings.config_apply_timeout, Duration::from_millis(61_500));
    }

    #[test]
    fn reading_ends_at_a_pipe_and_at_an_endless_file() {
        let home = tempfile::tempdir().unwrap();
        let pipe = home.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RWXU).unwrap();
        assert_eq!(read_text(&pipe).unwrap(), "");
        assert_eq!(read_text(Path::new("/dev/zero")).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn a_setting_without_effect_is_named_or_refused() {
        let agent = "use_hup_config_reload: true, validate_config: true, automatic_config_rollback: false";
        assert_eq!(
            parse("", agent).unwrap().ignored,
            ["agent.automatic_config_rollback", "agent.use_hup_config_reload"]
        );
        for server in ["auth: oauth2client", "tls: {server_name_override: b}"] {
            assert!(parse(server, "").err().unwrap().to_string().contains("does not support server."));
        }
    }
}
