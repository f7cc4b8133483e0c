//! `postgres.*`, `history.*`, `audit.*` and `live.*`: history storage, retention and the event
//! stream.

use std::{path::PathBuf, time::Duration};

use ampora_storage::postgres::connect::check_url;

use crate::config::{
    Secret,
    key::{ConfigKey, DisplayValue, KeyStatus},
    raw::RawValue,
};

/// The longest retention period: a hundred years.
const RETENTION_DAYS_MAX: u32 = 36_500;

/// The lower limit of `history.spool_max_bytes`. It is enough for one minute of events from 10 000 agents.
const SPOOL_BYTES_MIN: u64 = 16 * 1024 * 1024;

/// How a connection to Postgres is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PostgresTls {
    /// No encryption.
    Disable,
    /// Encrypted; the server's certificate is not verified.
    Require,
    /// Encrypted; the server's certificate must be signed by a trusted CA.
    VerifyCa,
    /// Like `VerifyCa`, and the certificate must match the host name.
    VerifyFull,
}

/// The accepted values of `postgres.tls`.
pub(crate) const POSTGRES_TLS: [(&str, PostgresTls); 4] = [
    ("disable", PostgresTls::Disable),
    ("require", PostgresTls::Require),
    ("verify-ca", PostgresTls::VerifyCa),
    ("verify-full", PostgresTls::VerifyFull),
];

/// The external history store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostgresSection {
    /// The database for history; `None` stores history on the node.
    pub url: Option<Secret<String>>,
    /// The file that `url` came from.
    pub url_file: Option<PathBuf>,
    /// A replica for history queries.
    pub read_url: Option<Secret<String>>,
    /// The file that `read_url` came from.
    pub read_url_file: Option<PathBuf>,
    /// Maximum number of connections from this node to each server.
    pub max_pool_size: u32,
    /// The TLS mode. If `None`, the URL's `sslmode` applies. If that is missing too, remote servers get `verify-full`.
    pub tls: Option<PostgresTls>,
}

impl Default for PostgresSection {
    fn default() -> Self {
        Self { url: None, url_file: None, read_url: None, read_url_file: None, max_pool_size: 20, tls: None }
    }
}

/// Limits on the size and age of the agents' history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistorySection {
    /// The maximum size of the spool, the files in which this node stores history.
    pub spool_max_bytes: u64,
    /// Days after which history is deleted.
    pub retention_days: u32,
}

impl Default for HistorySection {
    fn default() -> Self {
        Self { spool_max_bytes: 1024 * 1024 * 1024, retention_days: 30 }
    }
}

/// The retention of audit records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditSection {
    /// Days after which audit records are deleted.
    pub retention_days: u32,
}

impl Default for AuditSection {
    fn default() -> Self {
        Self { retention_days: 365 }
    }
}

/// Settings of the API's event stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveSection {
    /// The period within which changes are combined before they are sent.
    pub coalesce: Duration,
}

impl Default for LiveSection {
    fn default() -> Self {
        Self { coalesce: Duration::from_millis(250) }
    }
}

/// Validates a connection URL. The error omits the URL, which may contain a password.
fn validate_url(secret: Secret<String>) -> Result<Secret<String>, String> {
    match check_url(secret.expose()) {
        Ok(()) => Ok(secret),
        Err(error) => Err(format!("expected a URL such as postgres://user@host/database; {error}")),
    }
}

fn parse_url(raw: &RawValue) -> Result<Secret<String>, String> {
    validate_url(raw.secret()?)
}

fn load_url_file(raw: &RawValue) -> Result<(PathBuf, Secret<String>), String> {
    let (path, secret) = raw.secret_file()?;
    validate_url(secret).map(|secret| (path, secret))
}

/// Displays a secret as redacted, or as unset if it came from a `…_file` key. A printed configuration must not set
/// both keys, because it could not be loaded again.
pub(super) fn display_secret(value: Option<&Secret<String>>, file: Option<&PathBuf>) -> DisplayValue {
    match (value, file) {
        (Some(_), None) => DisplayValue::Redacted,
        (_, Some(_)) | (None, None) => DisplayValue::Unset,
    }
}

pub(super) const POSTGRES_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "postgres.url",
        accepts: "URL, secret",
        default: "none",
        description: "Postgres 14 or newer for history, such as `postgres://user:password@host/database?sslrootcert=/etc/ca.pem`; without it \
                  history is embedded.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_url(raw).map(|url| config.postgres.url = Some(url)),
        get: |config| display_secret(config.postgres.url.as_ref(), config.postgres.url_file.as_ref()),
    },
    ConfigKey {
        name: "postgres.url_file",
        accepts: "path",
        default: "none",
        description: "File that holds `postgres.url`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let (path, url) = load_url_file(raw)?;
            config.postgres.url_file = Some(path);
            config.postgres.url = Some(url);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.postgres.url_file.as_ref(), |path| DisplayValue::path(path)),
    },
    ConfigKey {
        name: "postgres.read_url",
        accepts: "URL, secret",
        default: "none",
        description: "Read replica for the dashboard and history queries, used while it lags by at most \
             10 s.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_url(raw).map(|url| config.postgres.read_url = Some(url)),
        get: |config| display_secret(config.postgres.read_url.as_ref(), config.postgres.read_url_file.as_ref()),
    },
    ConfigKey {
        name: "postgres.read_url_file",
        accepts: "path",
        default: "none",
        description: "File that holds `postgres.read_url`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let (path, url) = load_url_file(raw)?;
            config.postgres.read_url_file = Some(path);
            config.postgres.read_url = Some(url);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.postgres.read_url_file.as_ref(), |path| DisplayValue::path(path)),
    },
    ConfigKey {
        name: "postgres.max_pool_size",
        accepts: "number, 1 to 1000",
        default: "20",
        description: "Maximum number of connections from this node to the primary, and to the replica.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=1_000).map(|size| config.postgres.max_pool_size = size),
        get: |config| DisplayValue::number(config.postgres.max_pool_size),
    },
    ConfigKey {
        name: "postgres.tls",
        accepts: "`disable`, `require`, `verify-ca`, `verify-full`",
        default: "`verify-full` off loopback",
        description: "TLS mode. If unset, `sslmode` of the URL applies; loopback and Unix sockets default \
             to no TLS.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.one_of(&POSTGRES_TLS).map(|tls| config.postgres.tls = Some(tls)),
        get: |config| {
            DisplayValue::optional(config.postgres.tls, |tls| {
                let name = POSTGRES_TLS.iter().find(|(_, value)| *value == tls);
                DisplayValue::optional(name, |(name, _)| DisplayValue::text(name))
            })
        },
    },
];

pub(super) const HISTORY_AUDIT_AND_LIVE_KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "history.spool_max_bytes",
        accepts: "bytes, ≥ 16777216",
        default: "1073741824",
        description: "Maximum disk usage of this node's spool. Usage may briefly exceed it by about 10 MiB, or by a few percent under heavy load.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.integer(SPOOL_BYTES_MIN..=u64::MAX).map(|bytes| config.history.spool_max_bytes = bytes),
        get: |config| DisplayValue::Number(config.history.spool_max_bytes),
    },
    ConfigKey {
        name: "history.retention_days",
        accepts: "days, 1 to 36500",
        default: "30",
        description: "Days after which status history is deleted.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=RETENTION_DAYS_MAX).map(|days| config.history.retention_days = days),
        get: |config| DisplayValue::number(config.history.retention_days),
    },
    ConfigKey {
        name: "audit.retention_days",
        accepts: "days, 1 to 36500",
        default: "365",
        description: "Days after which audit records are deleted.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=RETENTION_DAYS_MAX).map(|days| config.audit.retention_days = days),
        get: |config| DisplayValue::number(config.audit.retention_days),
    },
    ConfigKey {
        name: "live.coalesce_ms",
        accepts: "milliseconds, 10 to 10000",
        default: "250",
        description: "Window in which changes of the live stream are coalesced.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.millis(10..=10_000).map(|window| config.live.coalesce = window),
        get: |config| {
            let millis = config.live.coalesce.as_millis();
            DisplayValue::Number(u64::try_from(millis).unwrap_or(u64::MAX))
        },
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postgres_urls_are_validated_on_load() {
        let validate = |url: &str| validate_url(Secret::new(url.to_owned()));
        for good in [
            "postgres:///d?host=/run/postgresql&user=u",
            "postgres://u:p@/d?host=/cloudsql/a:b",
            "postgres://u@one:5432,two:5433/d?target_session_attrs=read-write",
        ] {
            assert!(validate(good).is_ok(), "{good}");
        }
        let error = validate("postgres://u:hunter2@h/d?sslmod=x").unwrap_err();
        assert!(error.contains("`sslmod`") && !error.contains("hunter2"));
        assert!(validate("hunter2://h").is_err_and(|error| !error.contains("hunter2")));
    }
}
