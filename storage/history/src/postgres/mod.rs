//! History in Postgres: connections, the schema, and the queries that write and read events.
//!
//! ```text
//! Options ─▶ Postgres ─┬─ primary() ─▶ PooledConnection ─▶ Transaction ─▶ timed queries
//!                      ├─ reader()  ─▶ the same, on the replica if that is up to date
//!                      ├─ check_replica() ─▶ checks the state of the replica
//!                      └─ migrate(), check() ─▶ the schema
//! ```
//! Agents never wait for Postgres. A server that is unavailable, slow or full results in an [`Error`] after a fixed
//! time. No error, log line or `Debug` output contains a password. Everything except migrations works through a
//! pooler that may assign a different server process (*backend*) to each transaction, such as pgbouncer in transaction
//! mode; see [`pool::Transaction`].

pub mod audit;
pub mod connect;
pub mod cursor;
mod data_errors;
pub mod days;
mod documents;
pub mod envelopes;
pub mod error;
pub mod export;
mod jsonb;
pub mod latest;
pub mod lease;
pub mod lineage;
pub mod partitions;
pub mod pool;
pub mod read;
pub mod reader;
mod repair;
pub mod retention;
mod rows;
pub mod schema;
pub mod sink;
pub mod storable;
pub mod tls;

use std::time::Duration;

pub use connect::Options;
pub use error::Error;
pub use pool::{PoolStatus, PooledConnection, Postgres, Purpose, Transaction};
pub use rows::CursorMove;

/// The server to which a query was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum ServerRole {
    /// The server to which history is written.
    Primary,
    /// The server from which history is read, if one is configured in addition to the primary.
    Replica,
}

impl ServerRole {
    /// Returns the value of the metric label `target`.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Receives the duration of every query, and provides the clock that measures it.
pub trait Observer: Send + Sync + 'static {
    /// Returns a monotonic time.
    fn now(&self) -> Duration;

    /// Called when a query has ended, successfully or not. There are few distinct names, so `name` can label a metric.
    fn query(&self, name: &'static str, target: ServerRole, seconds: f64);
}
