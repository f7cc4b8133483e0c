//! Errors of Postgres, with messages for operators. No message contains a URL or a password.

use std::io;
use std::path::PathBuf;

use tokio_postgres::error::{DbError, SqlState};

/// The reason why an operation in Postgres failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A URL is invalid.
    #[error("the URL of Postgres cannot be used: {0}")]
    Url(String),
    /// The file of certificate authorities cannot be used.
    #[error("the certificate authorities in {} (sslrootcert) cannot be used", path.display())]
    CaFile {
        /// The file.
        path: PathBuf,
        source: io::Error,
    },
    /// TLS cannot be configured.
    #[error("TLS to Postgres cannot be set up")]
    TlsSettings(#[source] rustls::Error),
    /// The server does not respond, or the connection was lost.
    #[error("Postgres at {server} is unavailable")]
    Unavailable { server: String, source: tokio_postgres::Error },
    /// The server refuses the connection because of the user, the password, the database, or its own rules.
    #[error("Postgres at {server} refuses the connection: {server_error}")]
    Refused {
        server: String,
        /// The message of the server.
        server_error: String,
    },
    /// The client or the server rejected the TLS connection.
    #[error("TLS to Postgres at {server} failed")]
    Tls { server: String, source: tokio_postgres::Error },
    /// The server did not respond in time.
    #[error("Postgres at {server} did not respond within {seconds} s ({what})")]
    Timeout {
        server: String,
        /// The name of the query, or `connect`.
        what: &'static str,
        /// The time limit.
        seconds: u64,
    },
    /// The address of the primary leads to a standby, as during a switchover.
    #[error("Postgres at {server} is a standby, which accepts no writes: `postgres.url` must lead to the primary")]
    Standby { server: String },
    /// All connections of the pool are in use.
    #[error("all {size} connections to Postgres at {server} are in use (`postgres.max_pool_size`)")]
    Full {
        server: String,
        /// The size of the pool.
        size: usize,
    },
    /// The server rejected a query.
    #[error("the query {name} was rejected: {server_error}")]
    Query {
        name: &'static str,
        /// The message of the server.
        server_error: String,
        /// The SQLSTATE code.
        code: SqlState,
    },
    /// A result or a parameter had an unexpected type.
    #[error("the query {name} does not fit the schema")]
    TypeMismatch { name: &'static str, source: tokio_postgres::Error },
    /// A query that should always return a row returned none.
    #[error("the query {name} returned no row")]
    Empty { name: &'static str },
    /// A newer program has migrated the schema.
    #[error(
        "the schema in Postgres has version {found}, this binary knows up to {known}: a newer Ampora has migrated it"
    )]
    SchemaNewer {
        /// The version of the schema.
        found: u32,
        /// The newest version that this binary knows.
        known: u32,
    },
    /// The schema must be migrated first.
    #[error("the schema in Postgres has version {found}, this binary needs {known}: run `ampora cluster migrate`")]
    SchemaOlder {
        /// The version of the schema. 0 means that there is none.
        found: u32,
        /// The version that this binary needs.
        known: u32,
    },
    /// The tables exist, but not yet their indexes.
    #[error(
        "a table in Postgres has no index, as while a dump is being restored: the export waits until that has ended; \
         if the restore was aborted, empty the database and repeat it"
    )]
    SchemaIncomplete,
    /// The database has no schema, although this node has seen one.
    #[error(
        "the database is new, or has lost its tables: restore its backup, or create them with `ampora cluster migrate`"
    )]
    SchemaLost,
    /// The connection goes through a pooler that assigns another backend to each transaction.
    #[error(
        "Postgres at {server} is behind a pooler in transaction mode, through which a migration cannot hold its lock: \
         run `ampora cluster migrate` with a `postgres.url` that leads to the server itself"
    )]
    BehindPooler { server: String },
    /// Another migration is running and did not finish in time.
    #[error("another node is migrating Postgres at {server}")]
    Migrating { server: String },
    /// A migration failed. Earlier ones stay applied.
    #[error("Postgres at {server} cannot be migrated")]
    Migration {
        server: String,
        /// The failed migration and the cause.
        source: Box<refinery::Error>,
    },
    /// A cursor moved back, because the database was replaced by an older copy. Nothing was changed.
    #[error("Postgres was reset to an older state: `{cursor}` is at {found}, it was at {known}")]
    CursorMovedBack {
        /// The key of the cursor.
        cursor: String,
        /// The previous position.
        known: u64,
        /// The current position.
        found: u64,
    },
    /// The lease has a newer holder, which has a higher fence. Nothing was changed.
    #[error("the lease `{name}` is held under a newer fence than {fence}")]
    StaleFence {
        /// The name of the lease.
        name: &'static str,
        /// The outdated fence.
        fence: u64,
    },
    /// No partition accepts the rows.
    #[error("agent_status_history has no partition")]
    NoPartition,
    /// A number is too large for a column.
    #[error("the number {0} is too large for a column")]
    Number(u64),
}

impl Error {
    /// Returns whether the operation may succeed later without any intervention, because the server is unavailable,
    /// busy or being replaced.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unavailable { .. }
            | Self::Timeout { .. }
            | Self::Standby { .. }
            | Self::Full { .. }
            | Self::Migrating { .. } => true,
            Self::Query { code, .. } => is_transient_state(code),
            Self::Url(_)
            | Self::CaFile { .. }
            | Self::TlsSettings(_)
            | Self::Refused { .. }
            | Self::Tls { .. }
            | Self::Empty { .. }
            | Self::SchemaNewer { .. }
            | Self::SchemaOlder { .. }
            | Self::SchemaIncomplete
            | Self::SchemaLost
            | Self::BehindPooler { .. }
            | Self::Migration { .. }
            | Self::TypeMismatch { .. }
            | Self::StaleFence { .. }
            | Self::CursorMovedBack { .. }
            | Self::NoPartition
            | Self::Number(_) => false,
        }
    }

    /// Returns the error with all its causes in one line.
    pub fn reason(&self) -> String {
        format_with_causes(self)
    }

    /// Converts an error of a connection attempt.
    pub(super) fn from_connect_error(server: &str, error: tokio_postgres::Error) -> Self {
        let server = server.to_owned();
        if let Some(server_error) = error.as_db_error() {
            if is_transient_state(server_error.code()) {
                return Self::Unavailable { server, source: error };
            }
            let server_error = format_server_error(server_error);
            return Self::Refused { server, server_error };
        }
        // the library distinguishes these errors only by their text
        match error.to_string().as_str() {
            "error performing TLS handshake" => Self::Tls { server, source: error },
            // "invalid configuration" occurs if the URL lacks a required password
            "authentication error" | "invalid configuration" => {
                Self::Refused { server, server_error: format_with_causes(&error) }
            }
            _ => Self::Unavailable { server, source: error },
        }
    }

    /// Converts an error of a query.
    pub(super) fn from_query_error(name: &'static str, server: &str, error: tokio_postgres::Error) -> Self {
        if let Some(server_error) = error.as_db_error() {
            let code = server_error.code().clone();
            let server_error = format_server_error(server_error);
            return Self::Query { name, server_error, code };
        }
        let text = error.to_string();
        if text.starts_with("error communicating") || error.is_closed() {
            return Self::Unavailable { server: server.to_owned(), source: error };
        }
        Self::TypeMismatch { name, source: error }
    }

    /// Returns whether the connection must be closed after this error. SQLSTATEs that start with `57P` report that the
    /// server is ending or refusing sessions, for example during a shutdown.
    pub(super) fn ends_connection(&self) -> bool {
        match self {
            Self::Unavailable { .. } | Self::Timeout { .. } | Self::Standby { .. } | Self::TypeMismatch { .. } => true,
            // a primary that became a replica still responds, but rejects all writes
            Self::Query { code, .. } => *code == SqlState::READ_ONLY_SQL_TRANSACTION || code.code().starts_with("57P"),
            Self::Url(_)
            | Self::CaFile { .. }
            | Self::TlsSettings(_)
            | Self::Refused { .. }
            | Self::Tls { .. }
            | Self::Empty { .. }
            | Self::SchemaNewer { .. }
            | Self::SchemaOlder { .. }
            | Self::SchemaIncomplete
            | Self::SchemaLost
            | Self::BehindPooler { .. }
            | Self::Migration { .. }
            | Self::Migrating { .. }
            | Self::Full { .. }
            | Self::StaleFence { .. }
            | Self::CursorMovedBack { .. }
            | Self::NoPartition
            | Self::Number(_) => false,
        }
    }
}

/// Returns whether an SQLSTATE describes a temporary problem.
///
/// These are problems with the connection (class 08), conflicts with other transactions (40), a lack of resources (53),
/// shutdown, startup and query timeouts (57), system errors (58), lock timeouts, and a primary that is currently a
/// replica.
fn is_transient_state(code: &SqlState) -> bool {
    let transient_classes = ["08", "53", "57", "58", "40"];
    transient_classes.iter().any(|class| code.code().starts_with(class))
        || [SqlState::LOCK_NOT_AVAILABLE, SqlState::READ_ONLY_SQL_TRANSACTION].contains(code)
}

/// Formats the message of the server in one line.
fn format_server_error(error: &DbError) -> String {
    let mut text = format!("{} ({})", error.message(), error.code().code());
    if let Some(hint) = error.hint() {
        text = format!("{text}; {hint}");
    }
    text.replace('\n', " ")
}

fn format_with_causes(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", format_with_causes(source)),
        None => error.to_string(),
    }
}
