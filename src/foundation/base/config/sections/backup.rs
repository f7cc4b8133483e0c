//! `backup.*`: the schedule and the destination of backups.

use std::{path::PathBuf, time::Duration};

use url::Url;

use super::listeners::parse_origin;
use crate::config::{
    Secret,
    key::section,
    syntax::{flag, integer, parsed, path, seconds, secret, text},
};

section! {
    /// Scheduled backups. They are enabled if a destination is set.
    BackupSection {
        /// Time between scheduled backups. A backup counts as old after twice this time.
        interval as interval_seconds: Duration = Duration::from_hours(6) => seconds(1..=604_800);
        /// Number of scheduled backups of this cluster that are kept.
        keep: u32 = 28 => integer("number", 1..=900);
        /// Existing directory for scheduled backups, shared by all nodes.
        directory: Option<PathBuf> => path().optional();
        /// The bucket to which backups are uploaded.
        s3: S3Section => S3Section::keys();
    }
}

section! {
    /// A bucket in an S3-compatible store.
    S3Section {
        /// S3-compatible service for scheduled backups, such as `https://s3.example`.
        endpoint: Option<Url> => parsed("URL", |raw| parse_origin(raw, "https://s3.example:9000")).optional();
        /// Existing bucket at that service.
        bucket: Option<String> => text().optional();
        /// Start of all object keys, such as `ampora/prod/`.
        prefix: Option<String> => text().optional();
        /// Region of the bucket.
        region: String = "us-east-1".into() => text();
        /// Whether the bucket is part of the host name instead of the path.
        virtual_hosted: bool => flag();
        /// Access key that may put, list and delete objects below the prefix.
        access_key_id: Option<String> => text().optional();
        /// Secret of that access key.
        secret_access_key: Option<Secret<String>> => secret("text", |_| Ok(()));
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
