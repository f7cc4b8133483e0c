//! `backup.*`: the schedule and the destination of backups.

use std::{path::PathBuf, time::Duration};

use url::Url;

use super::history::display_secret;
use crate::config::{
    Secret,
    key::{ConfigKey, DisplayValue, KeyStatus},
    raw::RawValue,
};

/// Scheduled backups. They are enabled if a destination is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSection {
    /// The time between two backups.
    pub interval: Duration,
    /// The number of backups to keep.
    pub keep: u32,
    /// The directory to which backups are written.
    pub directory: Option<PathBuf>,
    /// The bucket to which backups are uploaded.
    pub s3: S3Section,
}

/// A bucket in an S3-compatible store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct S3Section {
    /// The URL of the service, without the bucket.
    pub endpoint: Option<Url>,
    /// The name of the bucket.
    pub bucket: Option<String>,
    /// The prefix of all object keys.
    pub prefix: Option<String>,
    /// The S3 region with which requests are signed.
    pub region: String,
    /// Whether the bucket is part of the host name instead of the path.
    pub virtual_hosted: bool,
    /// The public part of the credentials.
    pub access_key_id: Option<String>,
    /// The secret part of the credentials.
    pub secret_access_key: Option<Secret<String>>,
    /// The file that `secret_access_key` came from.
    pub secret_access_key_file: Option<PathBuf>,
}

impl Default for BackupSection {
    fn default() -> Self {
        Self {
            interval: Duration::from_hours(6),
            keep: 28,
            directory: None,
            s3: S3Section { region: "us-east-1".to_owned(), ..S3Section::default() },
        }
    }
}

impl BackupSection {
    /// Returns the age at which the last backup counts as overdue, or `None` if no backups are scheduled.
    pub fn age_max(&self) -> Option<Duration> {
        (self.directory.is_some() || self.s3.bucket.is_some()).then(|| self.interval * 2)
    }

    /// Returns an error message if the destination is incomplete or ambiguous.
    pub(in crate::config) fn problem(&self) -> Option<&'static str> {
        let s3 = &self.s3;
        let required_keys_set =
            [s3.endpoint.is_some(), s3.bucket.is_some(), s3.access_key_id.is_some(), s3.secret_access_key.is_some()];
        if !required_keys_set.contains(&true) {
            None
        } else if self.directory.is_some() {
            Some("`backup.directory` excludes `backup.s3`: choose one destination")
        } else if required_keys_set.contains(&false) {
            Some("`backup.s3` needs `endpoint`, `bucket`, `access_key_id` and `secret_access_key`")
        } else if s3.virtual_hosted && s3.endpoint.as_ref().and_then(Url::domain).is_none() {
            Some("`backup.s3.virtual_hosted` needs a host name in `backup.s3.endpoint`")
        } else {
            None
        }
    }
}

/// Parses the URL of a service. The error omits the text, which may contain a password.
fn parse_endpoint(raw: &RawValue) -> Result<Url, String> {
    let is_origin = |url: &Url| {
        matches!(url.scheme(), "http" | "https") && url.as_str() == url.origin().ascii_serialization() + "/"
    };
    let url = Url::parse(raw.text()?).ok().filter(is_origin);
    url.ok_or_else(|| "expected a URL without a path, such as https://s3.example:9000".to_owned())
}

pub(super) const KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "backup.interval_seconds",
        accepts: "seconds, 1 to 604800",
        default: "21600",
        description: "Time between scheduled backups. A backup counts as old after twice this time.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.seconds(1..=604_800).map(|interval| config.backup.interval = interval),
        get: |config| DisplayValue::seconds(config.backup.interval),
    },
    ConfigKey {
        name: "backup.keep",
        accepts: "number, 1 to 900",
        default: "28",
        description: "Number of scheduled backups of this cluster that are kept.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.count(1..=900).map(|keep| config.backup.keep = keep),
        get: |config| DisplayValue::number(config.backup.keep),
    },
    ConfigKey {
        name: "backup.directory",
        accepts: "path",
        default: "none",
        description: "Existing directory for scheduled backups, shared by all nodes.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.path().map(|path| config.backup.directory = Some(path)),
        get: |config| DisplayValue::optional(config.backup.directory.as_deref(), DisplayValue::path),
    },
    ConfigKey {
        name: "backup.s3.endpoint",
        accepts: "URL",
        default: "none",
        description: "S3-compatible service for scheduled backups, such as `https://s3.example`.",
        status: KeyStatus::Implemented,
        set: |config, raw| parse_endpoint(raw).map(|url| config.backup.s3.endpoint = Some(url)),
        get: |config| DisplayValue::optional(config.backup.s3.endpoint.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.bucket",
        accepts: "text",
        default: "none",
        description: "Existing bucket at that service.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.text().map(|text| config.backup.s3.bucket = Some(text.to_owned())),
        get: |config| DisplayValue::optional(config.backup.s3.bucket.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.prefix",
        accepts: "text",
        default: "none",
        description: "Start of all object keys, such as `ampora/prod/`.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.text().map(|text| config.backup.s3.prefix = Some(text.to_owned())),
        get: |config| DisplayValue::optional(config.backup.s3.prefix.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.region",
        accepts: "text",
        default: "us-east-1",
        description: "Region of the bucket.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.text().map(|text| text.clone_into(&mut config.backup.s3.region)),
        get: |config| DisplayValue::text(&config.backup.s3.region),
    },
    ConfigKey {
        name: "backup.s3.virtual_hosted",
        accepts: "`true`, `false`",
        default: "false",
        description: "Whether the bucket is part of the host name instead of the path.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.flag().map(|flag| config.backup.s3.virtual_hosted = flag),
        get: |config| DisplayValue::Flag(config.backup.s3.virtual_hosted),
    },
    ConfigKey {
        name: "backup.s3.access_key_id",
        accepts: "text",
        default: "none",
        description: "Access key that may put, list and delete objects below the prefix.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.text().map(|text| config.backup.s3.access_key_id = Some(text.to_owned())),
        get: |config| DisplayValue::optional(config.backup.s3.access_key_id.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.secret_access_key",
        accepts: "text, secret",
        default: "none",
        description: "Secret of that access key.",
        status: KeyStatus::Implemented,
        set: |config, raw| raw.secret().map(|key| config.backup.s3.secret_access_key = Some(key)),
        get: |config| {
            let s3 = &config.backup.s3;
            display_secret(s3.secret_access_key.as_ref(), s3.secret_access_key_file.as_ref())
        },
    },
    ConfigKey {
        name: "backup.s3.secret_access_key_file",
        accepts: "path",
        default: "none",
        description: "File that holds `backup.s3.secret_access_key`.",
        status: KeyStatus::Implemented,
        set: |config, raw| {
            let (path, key) = raw.secret_file()?;
            config.backup.s3.secret_access_key_file = Some(path);
            config.backup.s3.secret_access_key = Some(key);
            Ok(())
        },
        get: |config| DisplayValue::optional(config.backup.s3.secret_access_key_file.as_deref(), DisplayValue::path),
    },
];
