//! `backup.*`: the schedule and the destination of backups.

use std::{path::PathBuf, time::Duration};

use url::Url;

use super::history::secret;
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
    /// A directory as the destination.
    pub directory: Option<PathBuf>,
    /// A bucket as the destination.
    pub s3: S3Section,
}

/// A bucket in an S3-compatible store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct S3Section {
    /// The URL of the service, without the bucket.
    pub endpoint: Option<Url>,
    /// The name of the bucket.
    pub bucket: Option<String>,
    /// The start of all object keys.
    pub prefix: Option<String>,
    /// The region in signatures.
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
            s3: S3Section {
                region: "us-east-1".to_owned(),
                ..S3Section::default()
            },
        }
    }
}

impl BackupSection {
    /// Returns the age at which the last backup counts as old, or `None` if no backups are scheduled.
    pub fn age_max(&self) -> Option<Duration> {
        (self.directory.is_some() || self.s3.bucket.is_some()).then(|| self.interval * 2)
    }

    /// Returns an error message if the destination is incomplete or ambiguous.
    pub(in crate::config) fn problem(&self) -> Option<&'static str> {
        let s3 = &self.s3;
        let required = [
            s3.endpoint.is_some(),
            s3.bucket.is_some(),
            s3.access_key_id.is_some(),
            s3.secret_access_key.is_some(),
        ];
        if !required.contains(&true) {
            None
        } else if self.directory.is_some() {
            Some("`backup.directory` excludes `backup.s3`: choose one destination")
        } else if required.contains(&false) {
            Some("`backup.s3` needs `endpoint`, `bucket`, `access_key_id` and `secret_access_key`")
        } else if s3.virtual_hosted && s3.endpoint.as_ref().and_then(Url::domain).is_none() {
            Some("`backup.s3.virtual_hosted` needs a host name in `backup.s3.endpoint`")
        } else {
            None
        }
    }
}

/// Parses the URL of a service. The error omits the text, which may contain a password.
fn endpoint(raw: &RawValue) -> Result<Url, String> {
    let is_origin = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str() == url.origin().ascii_serialization() + "/"
    };
    let url = Url::parse(raw.text()?).ok().filter(is_origin);
    url.ok_or_else(|| "expected a URL without a path, such as https://s3.example:9000".to_owned())
}

pub(super) const KEYS: &[ConfigKey] = &[
    ConfigKey {
        name: "backup.interval_seconds",
        takes: "seconds, 1 to 604800",
        default: "21600",
        meaning: "Time between scheduled backups. A backup counts as old after twice this time.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.seconds(1..=604_800)
                .map(|interval| config.backup.interval = interval)
        },
        show: |config| DisplayValue::seconds(config.backup.interval),
    },
    ConfigKey {
        name: "backup.keep",
        takes: "number, 1 to 900",
        default: "28",
        meaning: "Number of scheduled backups of this cluster that are kept.",
        effect: KeyStatus::Now,
        set: |config, raw| raw.count(1..=900).map(|keep| config.backup.keep = keep),
        show: |config| DisplayValue::number(config.backup.keep),
    },
    ConfigKey {
        name: "backup.directory",
        takes: "path",
        default: "none",
        meaning: "Existing directory for scheduled backups, shared by all nodes.",
        effect: KeyStatus::Now,
        set: |config, raw| raw.path().map(|path| config.backup.directory = Some(path)),
        show: |config| {
            DisplayValue::optional(config.backup.directory.as_deref(), DisplayValue::path)
        },
    },
    ConfigKey {
        name: "backup.s3.endpoint",
        takes: "URL",
        default: "none",
        meaning: "S3-compatible service for scheduled backups, such as `https://s3.example`.",
        effect: KeyStatus::Now,
        set: |config, raw| endpoint(raw).map(|url| config.backup.s3.endpoint = Some(url)),
        show: |config| {
            DisplayValue::optional(config.backup.s3.endpoint.as_ref(), DisplayValue::text)
        },
    },
    ConfigKey {
        name: "backup.s3.bucket",
        takes: "text",
        default: "none",
        meaning: "Existing bucket at that service.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.text()
                .map(|text| config.backup.s3.bucket = Some(text.to_owned()))
        },
        show: |config| DisplayValue::optional(config.backup.s3.bucket.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.prefix",
        takes: "text",
        default: "none",
        meaning: "Start of all object keys, such as `ampora/prod/`.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.text()
                .map(|text| config.backup.s3.prefix = Some(text.to_owned()))
        },
        show: |config| DisplayValue::optional(config.backup.s3.prefix.as_ref(), DisplayValue::text),
    },
    ConfigKey {
        name: "backup.s3.region",
        takes: "text",
        default: "us-east-1",
        meaning: "Region of the bucket.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.text()
                .map(|text| text.clone_into(&mut config.backup.s3.region))
        },
        show: |config| DisplayValue::text(&config.backup.s3.region),
    },
    ConfigKey {
        name: "backup.s3.virtual_hosted",
        takes: "`true`, `false`",
        default: "false",
        meaning: "Whether the bucket is part of the host name instead of the path.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.flag()
                .map(|flag| config.backup.s3.virtual_hosted = flag)
        },
        show: |config| DisplayValue::Flag(config.backup.s3.virtual_hosted),
    },
    ConfigKey {
        name: "backup.s3.access_key_id",
        takes: "text",
        default: "none",
        meaning: "Access key that may put, list and delete objects below the prefix.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.text()
                .map(|text| config.backup.s3.access_key_id = Some(text.to_owned()))
        },
        show: |config| {
            DisplayValue::optional(config.backup.s3.access_key_id.as_ref(), DisplayValue::text)
        },
    },
    ConfigKey {
        name: "backup.s3.secret_access_key",
        takes: "text, secret",
        default: "none",
        meaning: "Secret of that access key.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            raw.secret()
                .map(|key| config.backup.s3.secret_access_key = Some(key))
        },
        show: |config| {
            let s3 = &config.backup.s3;
            secret(
                s3.secret_access_key.as_ref(),
                s3.secret_access_key_file.as_ref(),
            )
        },
    },
    ConfigKey {
        name: "backup.s3.secret_access_key_file",
        takes: "path",
        default: "none",
        meaning: "File that holds `backup.s3.secret_access_key`.",
        effect: KeyStatus::Now,
        set: |config, raw| {
            let (path, key) = raw.secret_file()?;
            config.backup.s3.secret_access_key_file = Some(path);
            config.backup.s3.secret_access_key = Some(key);
            Ok(())
        },
        show: |config| {
            DisplayValue::optional(
                config.backup.s3.secret_access_key_file.as_deref(),
                DisplayValue::path,
            )
        },
    },
];
