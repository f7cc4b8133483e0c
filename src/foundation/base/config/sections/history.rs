//! `postgres.*`, `history.*`, `audit.*` and `live.*`: history storage, retention and the event
//! stream.

use std::time::Duration;

use crate::config::{
    Secret,
    key::section,
    postgres_url::{Address, PostgresTls},
    syntax::{choice, integer, milliseconds, secret},
};

/// The longest retention period: a hundred years.
const RETENTION_DAYS_MAX: u32 = 36_500;

/// The lower limit of `history.spool_max_bytes`. It is enough for one minute of events from 10 000 agents.
const SPOOL_BYTES_MIN: u64 = 16 * 1024 * 1024;

section! {
    /// The external history store.
    PostgresSection {
        /// Postgres 14 or newer for history, such as `postgres://user:password@host/database?sslrootcert=/etc/ca.pem`;
        /// without it history is embedded.
        url: Option<Secret<String>> => secret("URL", check_postgres_url);
        /// Read replica for the dashboard and history queries, used while it lags by at most 10 s.
        read_url: Option<Secret<String>> => secret("URL", check_postgres_url);
        /// Maximum number of connections from this node to the primary, and to the replica.
        max_pool_size: u32 = 20 => integer("number", 1..=1_000);
        /// TLS mode. If unset, `sslmode` of the URL applies; loopback and Unix sockets default to no TLS.
        tls: Option<PostgresTls> => choice().or("`verify-full` off loopback");
    }
}

section! {
    /// Limits on the size and age of the agents' history.
    HistorySection {
        /// Maximum disk usage of this node's spool. Usage may briefly exceed it by about 10 MiB, or by a few percent
        /// under heavy load.
        spool_max_bytes: u64 = 1024 * 1024 * 1024 => integer("bytes", SPOOL_BYTES_MIN..=u64::MAX);
        /// Days after which status history is deleted.
        retention_days: u32 = 30 => integer("days", 1..=RETENTION_DAYS_MAX);
    }
}

section! {
    /// The retention of audit records.
    AuditSection {
        /// Days after which audit records are deleted.
        retention_days: u32 = 365 => integer("days", 1..=RETENTION_DAYS_MAX);
    }
}

section! {
    /// Settings of the API's event stream.
    LiveSection {
        /// Window in which changes of the live stream are coalesced.
        coalesce as coalesce_ms: Duration = Duration::from_millis(250) => milliseconds(10..=10_000);
    }
}

fn check_postgres_url(url: &str) -> Result<(), String> {
    Address::parse(url)
        .map(drop)
        .map_err(|error| format!("expected a URL such as postgres://user@host/database; {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postgres_urls_are_validated_on_load() {
        for good in [
            "postgres:///d?host=/run/postgresql&user=u",
            "postgres://u:p@/d?host=/cloudsql/a:b",
            "postgres://u@one:5432,two:5433/d?target_session_attrs=read-write",
        ] {
            assert!(check_postgres_url(good).is_ok(), "{good}");
        }
        let error = check_postgres_url("postgres://u:hunter2@h/d?sslmod=x").unwrap_err();
        assert!(error.contains("`sslmod`") && !error.contains("hunter2"));
        assert!(check_postgres_url("hunter2://h").is_err_and(|error| !error.contains("hunter2")));
    }
}
