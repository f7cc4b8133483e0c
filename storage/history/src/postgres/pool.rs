//! The connection pool of this node, and transactions on pooled connections.
//!
//! Every wait has a time limit, and the duration of every query is reported.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use deadpool_postgres::{Object, Pool, PoolError, Runtime, TimeoutType};
use futures_util::future::BoxFuture;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSqlOwned, ToSql, Type};
use tokio_postgres::{IsolationLevel, Row, SimpleQueryMessage};

use super::connect::{Connector, Options};
use super::reader::ReplicaMonitor;
use super::{Error, Observer, ServerRole};

/// How long a caller waits for a connection while all are in use.
const POOL_WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a new connection, including name resolution, TLS and authentication.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for testing a connection before reuse.
const RECYCLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time that a caller waits for a connection. If the server hangs, the pool may test many dead connections in
/// turn, so a total limit is needed.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(15);
/// How much longer the client waits than the server-side timeout. The client needs its own timeout, because a frozen
/// server enforces none.
const CLIENT_TIMEOUT_MARGIN: Duration = Duration::from_secs(5);
/// Idle time after which the server ends a transaction, so that a crashed node does not hold locks.
const IDLE_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// The purpose of a transaction. It determines the time limit of each statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A user waits for the result: 10 s per statement, read only.
    Read,
    /// Writes a batch: 30 s per statement.
    Write,
    /// Creates and drops partitions: 120 s per statement, but only 2 s to acquire a lock, because other queries
    /// queue behind a waiting lock request.
    Maintenance,
}

impl Purpose {
    /// Returns the time limit of a statement.
    pub fn statement_limit(self) -> Duration {
        Duration::from_secs(match self {
            Self::Read => 10,
            Self::Write => 30,
            Self::Maintenance => 120,
        })
    }

    fn lock_limit(self) -> Duration {
        Duration::from_secs(match self {
            Self::Read | Self::Maintenance => 2,
            Self::Write => 10,
        })
    }
}

/// Connection counts, which are exported as metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolStatus {
    /// Open and unused connections.
    pub idle: usize,
    /// Connections in use.
    pub used: usize,
    /// Callers that wait for a connection.
    pub waiting: usize,
}

/// A server with its connection pool.
pub(super) struct Server {
    pub(super) connector: Connector,
    pool: Pool,
    role: ServerRole,
    observer: Arc<dyn Observer>,
}

/// The Postgres servers of this node. No connection is opened before the first query.
pub struct Postgres {
    pub(super) primary: Server,
    pub(super) replica: Option<Server>,
    pub(super) replica_monitor: ReplicaMonitor,
}

impl std::fmt::Debug for Postgres {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let replica = self.replica.as_ref().map(|server| &server.connector.display_name);
        f.debug_struct("Postgres")
            .field("primary", &self.primary.connector.display_name)
            .field("replica", &replica)
            .finish_non_exhaustive()
    }
}

impl Postgres {
    /// Checks the options. Does not connect.
    ///
    /// # Errors
    /// Fails with [`Error::Url`], [`Error::CaFile`] or [`Error::TlsSettings`] if a URL or the TLS settings
    /// cannot be used.
    pub fn new(options: &Options) -> Result<Self, Error> {
        let server = |url: &str, role| Server::new(url, role, options);
        let replica = options.read_url.as_deref();
        Ok(Self {
            primary: server(&options.url, ServerRole::Primary)?,
            replica: replica.map(|url| server(url, ServerRole::Replica)).transpose()?,
            replica_monitor: ReplicaMonitor::default(),
        })
    }

    /// Returns the primary's address in the form used in error messages.
    pub fn primary_address(&self) -> &Arc<str> {
        &self.primary.connector.display_name
    }

    /// Returns a connection to the primary, the server to which the agents' event history is written.
    ///
    /// # Errors
    /// Fails after at most 15 s if the server is unavailable, refuses the connection, or if the pool is exhausted.
    pub fn primary(&self) -> BoxFuture<'_, Result<PooledConnection, Error>> {
        Box::pin(async move { self.primary.connection().await })
    }

    /// Returns the number of connections that the primary accepts from ordinary users.
    ///
    /// # Errors
    /// Fails if the server does not answer.
    pub async fn max_connections(&self) -> Result<u64, Error> {
        const NAME: &str = "max_connections";
        let sql = "SELECT current_setting('max_connections')::bigint \
                   - current_setting('superuser_reserved_connections')::bigint";
        let mut connection = self.primary().await?;
        let tx = connection.begin(Purpose::Read).await?;
        single_value(&tx.query(NAME, sql, &[]).await?, NAME).map(i64::cast_unsigned)
    }

    /// Returns the number of connections to both servers together.
    pub fn status(&self) -> PoolStatus {
        let mut sum = PoolStatus::default();
        for server in std::iter::once(&self.primary).chain(&self.replica) {
            let status = server.pool.status();
            sum.idle += status.available;
            sum.used += status.size.saturating_sub(status.available);
            sum.waiting += status.waiting;
        }
        sum
    }

    /// Closes all connections. Later requests for a connection fail.
    pub fn close(&self) {
        self.primary.pool.close();
        if let Some(replica) = &self.replica {
            replica.pool.close();
        }
    }
}

impl Server {
    fn new(url: &str, role: ServerRole, options: &Options) -> Result<Self, Error> {
        let connector = Connector::new(url, options.tls)?;
        let pool = build_pool(&connector, options.max_pool_size);
        Ok(Self { connector, pool, role, observer: Arc::clone(&options.observer) })
    }

    /// Returns the current time on the observer's monotonic clock.
    pub(super) fn now(&self) -> Duration {
        self.observer.now()
    }

    /// Takes a connection from the pool.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses the connection, or if the pool is exhausted.
    pub(super) async fn connection(&self) -> Result<PooledConnection, Error> {
        let object = tokio::time::timeout(ACQUIRE_TIMEOUT, self.pool.get()).await;
        let object =
            object.map_err(|_| self.timeout_error(ACQUIRE_TIMEOUT))?.map_err(|error| self.convert_pool_error(error))?;
        Ok(PooledConnection {
            object: Some(object),
            usage: ConnectionUsage {
                server: Arc::clone(&self.connector.display_name),
                role: self.role,
                observer: Arc::clone(&self.observer),
                running_queries: AtomicUsize::new(0),
                is_broken: AtomicBool::new(false),
            },
        })
    }

    fn timeout_error(&self, within: Duration) -> Error {
        Error::Timeout { server: self.connector.display_name.to_string(), what: "connect", seconds: within.as_secs() }
    }

    fn convert_pool_error(&self, error: PoolError) -> Error {
        let server = self.connector.display_name.to_string();
        match error {
            PoolError::Timeout(TimeoutType::Create) => self.timeout_error(CONNECT_TIMEOUT),
            PoolError::Timeout(TimeoutType::Recycle) => self.timeout_error(RECYCLE_TIMEOUT),
            PoolError::Backend(error) => Error::from_connect_error(&server, error),
            PoolError::Timeout(TimeoutType::Wait)
            | PoolError::Closed
            | PoolError::NoRuntimeSpecified
            | PoolError::PostCreateHook(_) => Error::Full { size: self.pool.status().max_size, server },
        }
    }
}

fn build_pool(connector: &Connector, size: u32) -> Pool {
    Pool::builder(connector.manager())
        .max_size(usize::try_from(size).unwrap_or(usize::MAX))
        .wait_timeout(Some(POOL_WAIT_TIMEOUT))
        .create_timeout(Some(CONNECT_TIMEOUT))
        .recycle_timeout(Some(RECYCLE_TIMEOUT))
        .runtime(Runtime::Tokio1)
        .build()
        .expect("the pool should have a runtime for its timeouts")
}

/// The state of a connection while it is in use.
struct ConnectionUsage {
    server: Arc<str>,
    role: ServerRole,
    observer: Arc<dyn Observer>,
    /// Number of queries that have not ended. If it is not zero when the connection is dropped, a query was cancelled
    /// or timed out.
    running_queries: AtomicUsize,
    is_broken: AtomicBool,
}

impl ConnectionUsage {
    /// Marks a connection on which no transaction could begin as broken, and returns the error to report.
    fn fail_begin(&self, error: Error, pool: Option<Pool>) -> Error {
        self.is_broken.store(true, Ordering::Relaxed);
        // A standby refuses `READ WRITE` as an unsupported feature.
        if !matches!(&error, Error::Query { code, .. } if *code == SqlState::FEATURE_NOT_SUPPORTED) {
            return error;
        }
        // The idle connections lead to the standby too. Only new ones follow the address when it moves to the primary.
        if let Some(pool) = pool {
            drop(pool.retain(|_, _| false));
        }
        Error::Standby { server: self.server.to_string() }
    }

    /// Runs a query with a timeout, and reports its duration.
    async fn timed<T>(
        &self,
        name: &'static str,
        limit: Duration,
        query: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Error> {
        self.running_queries.fetch_add(1, Ordering::Relaxed);
        let started = self.observer.now();
        let result = tokio::time::timeout(limit + CLIENT_TIMEOUT_MARGIN, query).await;
        let elapsed = self.observer.now().saturating_sub(started);
        self.observer.query(name, self.role, elapsed.as_secs_f64());
        let result = match result {
            Ok(result) => {
                self.running_queries.fetch_sub(1, Ordering::Relaxed);
                result.map_err(|error| Error::from_query_error(name, &self.server, error))
            }
            Err(_) => Err(Error::Timeout {
                server: self.server.to_string(),
                what: name,
                seconds: (limit + CLIENT_TIMEOUT_MARGIN).as_secs(),
            }),
        };
        if result.as_ref().is_err_and(Error::ends_connection) {
            self.is_broken.store(true, Ordering::Relaxed);
        }
        result
    }
}

/// A pooled connection. Dropping it returns it to the pool, or closes it if a query may still be running.
pub struct PooledConnection {
    object: Option<Object>,
    usage: ConnectionUsage,
}

impl PooledConnection {
    /// Returns whether the connection is to the primary or the replica.
    pub fn role(&self) -> ServerRole {
        self.usage.role
    }

    /// Starts a transaction, with transaction-local timeouts.
    ///
    /// # Errors
    /// Fails if the server is unavailable or does not respond in time, and with [`Error::Standby`] if the purpose
    /// needs a primary. The connection is then closed.
    pub async fn begin(&mut self, purpose: Purpose) -> Result<Transaction<'_>, Error> {
        let Self { object, usage } = self;
        let object = object.as_mut().expect("the connection should exist until drop");
        let pool = Object::pool(object);
        let client: &mut tokio_postgres::Client = object;
        let limit = purpose.statement_limit();
        let is_read = purpose == Purpose::Read;
        // Use READ COMMITTED: after waiting for the lock on a `history_cursor` row, we must read its updated value.
        let start =
            client.build_transaction().isolation_level(IsolationLevel::ReadCommitted).read_only(is_read).start();
        let inner = usage.timed("begin", limit, start).await.map_err(|error| usage.fail_begin(error, pool))?;
        // a pooler shares backends between clients, so set timeouts only for this transaction and drop the prepared
        // statements of the previous client
        let limits = format!(
            "SET LOCAL statement_timeout = {}; SET LOCAL lock_timeout = {}; \
             SET LOCAL idle_in_transaction_session_timeout = {}; DEALLOCATE ALL",
            limit.as_millis(),
            purpose.lock_limit().as_millis(),
            IDLE_TRANSACTION_TIMEOUT.as_millis(),
        );
        usage.timed("limits", limit, inner.batch_execute(&limits)).await?;
        Ok(Transaction { inner, usage, limit })
    }

    /// Runs statements outside of a transaction, for commands that Postgres does not allow in one. No server-side
    /// timeout is set; the client enforces the timeout of `purpose`.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses the statement, or does not respond in time.
    pub async fn without_transaction(
        &self,
        name: &'static str,
        purpose: Purpose,
        sql: &str,
    ) -> Result<Vec<SimpleQueryMessage>, Error> {
        let client = self.object.as_ref().expect("the connection should exist until drop");
        let query = client.simple_query(sql);
        self.usage.timed(name, purpose.statement_limit(), query).await
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let is_reusable = self.usage.running_queries.get_mut() == &0 && !*self.usage.is_broken.get_mut();
        if let Some(object) = self.object.take()
            && !is_reusable
        {
            drop(Object::take(object));
        }
    }
}

/// A transaction. Dropping it rolls it back.
///
/// It works through a pooler that may assign a different backend to each transaction: statements are unnamed,
/// parameter types are explicit, and only built-in types are used. `tokio_postgres` uses a named statement for `COPY`,
/// so each transaction first deallocates all prepared statements.
pub struct Transaction<'a> {
    inner: tokio_postgres::Transaction<'a>,
    usage: &'a ConnectionUsage,
    limit: Duration,
}

impl Transaction<'_> {
    /// Returns whether the transaction runs on the primary or the replica.
    pub fn role(&self) -> ServerRole {
        self.usage.role
    }

    /// Runs a query and returns its rows. `name` labels the metric.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses the query, or does not respond in time.
    pub async fn query(
        &self,
        name: &'static str,
        sql: &str,
        params: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<Vec<Row>, Error> {
        let query = self.inner.query_typed(sql, params);
        self.usage.timed(name, self.limit, query).await
    }

    /// Runs a statement and returns the number of affected rows.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses the statement, or does not respond in time.
    pub async fn execute(
        &self,
        name: &'static str,
        sql: &str,
        params: &[(&(dyn ToSql + Sync), Type)],
    ) -> Result<u64, Error> {
        let statement = self.inner.execute_typed(sql, params);
        self.usage.timed(name, self.limit, statement).await
    }

    /// Runs several statements without parameters.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses a statement, or does not respond in time.
    pub async fn batch(&self, name: &'static str, sql: &str) -> Result<(), Error> {
        self.usage.timed(name, self.limit, self.inner.batch_execute(sql)).await
    }

    /// Writes rows with `COPY … FROM STDIN BINARY` and returns their number. `types` are the types of the columns.
    ///
    /// # Errors
    /// Fails if the server is unavailable, refuses the data, or does not respond in time.
    pub async fn copy<R: CopyRow>(
        &self,
        name: &'static str,
        sql: &str,
        types: &[Type],
        rows: &[R],
    ) -> Result<u64, Error> {
        let copy = async {
            let sink = self.inner.copy_in(sql).await?;
            let mut writer = pin!(BinaryCopyInWriter::new(sink, types));
            for row in rows {
                writer.as_mut().write(&row.columns()).await?;
            }
            writer.finish().await
        };
        self.usage.timed(name, self.limit, copy).await
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// Fails if the server refuses the commit. After any other error, the transaction may have been committed.
    pub async fn commit(self) -> Result<(), Error> {
        self.usage.timed("commit", self.limit, self.inner.commit()).await
    }
}

/// A row for `COPY`.
pub trait CopyRow: Sync {
    /// Returns the values in the order of the columns.
    fn columns(&self) -> Vec<&(dyn ToSql + Sync)>;
}

/// Returns the only value of a result.
pub(super) fn single_value<T: FromSqlOwned>(rows: &[Row], name: &'static str) -> Result<T, Error> {
    let Some(row) = rows.first() else {
        return Err(Error::Empty { name });
    };
    row.try_get(0).map_err(|source| Error::TypeMismatch { name, source })
}
