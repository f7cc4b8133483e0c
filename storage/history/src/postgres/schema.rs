//! The database schema: checks its version and runs migrations, on one node at a time.

use std::time::Duration;

use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::connect::Connector;
use super::pool::{Postgres, Purpose};
use super::{Error, pool};

/// The table in which the migration library records applied migrations.
const MIGRATIONS_TABLE: &str = "ampora_schema_history";

/// Key of the advisory lock for migrations: "ampora" and a number.
const ADVISORY_LOCK_KEY: i64 = 0x616d_706f_7261_0001;

/// How long a migration waits for another one to finish.
const MIGRATION_LOCK_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a migration waits for table locks, kept short because other queries queue behind the waiting request.
const TABLE_LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit for all migrations. Creating an index over years of history takes minutes.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(3600);

/// Time limit for connecting, and for each statement other than the migrations themselves.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// Selects the schema version of the database.
const SELECT_VERSION: &str = "SELECT coalesce(max(version), 0)::bigint FROM ampora_schema_history";
const HAS_TABLE: &str = "SELECT to_regclass('ampora_schema_history') IS NOT NULL";

/// Selects whether a dump is being restored. A restore creates all tables, then loads them, and then creates their indexes. A
/// migration creates `history_lineage` only after each of the other tables has an index.
const IS_INCOMPLETE: &str = "\
SELECT to_regclass('history_lineage') IS NOT NULL AND EXISTS (
    SELECT FROM unnest(ARRAY['agent_latest', 'agent_status_history', 'audit_events', 'dispatch_envelopes', 'history_cursor',
                             'history_documents', 'history_lease', 'history_lineage']) AS name
    WHERE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = to_regclass(name) AND indisvalid))";

const SELECT_BACKEND_PID: &str = "SELECT pg_backend_pid()";
const HOLDS_LOCK: &str = "SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND granted \
     AND pid = pg_backend_pid() AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = $1)";

mod embedded {
    //! The embedded files of `migrations/`.
    refinery::embed_migrations!("../../migrations");
}

/// The result of a migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migrated {
    /// The version before the migration. 0 is an empty database.
    pub from: u32,
    /// The version after the migration.
    pub to: u32,
}

/// Returns the schema version that this binary needs.
pub fn known_version() -> u32 {
    let runner = embedded::migrations::runner();
    let versions = runner.get_migrations().iter().map(|migration| migration.version());
    versions.max().map_or(0, |version| version.unsigned_abs())
}

impl Postgres {
    /// Checks that the schema has the version of this binary, and returns the version. It only needs read
    /// permissions, and works through any pooler.
    ///
    /// # Errors
    /// Fails with [`Error::SchemaNewer`], [`Error::SchemaIncomplete`] or [`Error::SchemaOlder`], or if the query fails.
    pub async fn check(&self) -> Result<u32, Error> {
        let mut connection = self.primary().await?;
        let transaction = connection.begin(Purpose::Read).await?;
        let table_exists = transaction.query("schema", HAS_TABLE, &[]).await?;
        let mut found = 0;
        if pool::single_value(&table_exists, "schema")? {
            found = version_of(pool::single_value(&transaction.query("schema", SELECT_VERSION, &[]).await?, "schema")?);
        }
        let known = known_version();
        reject_newer(found, known)?;
        if pool::single_value(&transaction.query("schema", IS_INCOMPLETE, &[]).await?, "schema")? {
            return Err(Error::SchemaIncomplete);
        }
        if found < known {
            return Err(Error::SchemaOlder { found, known });
        }
        Ok(found)
    }

    /// Migrates the schema to the version of this binary. Any number of nodes may call it at the same time: one
    /// migrates, the others wait for up to 60 s.
    ///
    /// # Errors
    /// - [`Error::BehindPooler`] if the connection goes through a pooler in transaction mode.
    /// - [`Error::SchemaNewer`] if a newer program has migrated the schema.
    /// - [`Error::Migrating`] if another migration does not finish in time.
    /// - [`Error::Migration`] if a migration fails. Earlier ones stay applied.
    pub async fn migrate(&self) -> Result<Migrated, Error> {
        let connector = &self.primary.connector;
        let mut session = MigrationSession::open(connector).await?;
        session.lock().await?;
        let from = session.version().await?;
        let known = known_version();
        reject_newer(from, known)?;
        session.run().await?;
        // unlock explicitly, because closing the session would release the lock only after a delay
        session.unlock().await?;
        Ok(Migrated { from, to: known })
    }
}

fn reject_newer(found: u32, known: u32) -> Result<(), Error> {
    if found > known {
        return Err(Error::SchemaNewer { found, known });
    }
    Ok(())
}

fn version_of(number: i64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// A dedicated connection on which settings and locks persist.
struct MigrationSession<'a> {
    client: Client,
    connector: &'a Connector,
    /// The PID of the server process (*backend*) that served this connection when it was opened.
    backend_pid: i32,
}

impl<'a> MigrationSession<'a> {
    /// Connects, and checks that the connection does not go through a pooler in transaction mode.
    ///
    /// Querying the backend PID twice proves nothing, because an idle pooler assigns the same backend again. The check
    /// therefore starts a transaction on a second connection. Behind a pooler, either that connection gets the first
    /// connection's backend, or the first connection's backend changes.
    async fn open(connector: &'a Connector) -> Result<Self, Error> {
        let client = with_timeout(connector, "connect", connector.connect()).await?;
        let mut session = Self { client, connector, backend_pid: 0 };
        session.backend_pid = session.query_backend_pid().await?;
        let other = with_timeout(connector, "connect", connector.connect()).await?;
        let begin = other.batch_execute("BEGIN");
        session.timed("begin", begin).await?;
        let rows = session.timed("backend", other.query_typed(SELECT_BACKEND_PID, &[])).await?;
        let other_pid: i32 = pool::single_value(&rows, "backend")?;
        let is_pooled = other_pid == session.backend_pid || session.query_backend_pid().await? != session.backend_pid;
        // a pooler would close the backend of a client that disconnects within a transaction
        session.timed("rollback", other.batch_execute("ROLLBACK")).await?;
        if is_pooled {
            return Err(session.pooled_error());
        }
        Ok(session)
    }

    /// Takes the advisory lock for migrations, and checks that this backend holds it.
    async fn lock(&self) -> Result<(), Error> {
        let set_timeouts =
            format!("SET statement_timeout = 0; SET lock_timeout = {}", MIGRATION_LOCK_TIMEOUT.as_millis());
        self.timed("limits", self.client.batch_execute(&set_timeouts)).await?;
        let key = [(&ADVISORY_LOCK_KEY as _, Type::INT8)];
        let lock = self.client.query_typed("SELECT pg_advisory_lock($1)", &key);
        match self.timed("lock", lock).await {
            Err(Error::Query { code, .. }) if code == SqlState::LOCK_NOT_AVAILABLE => {
                let server = self.connector.display_name.to_string();
                return Err(Error::Migrating { server });
            }
            taken => drop(taken?),
        }
        let holds_lock = self.client.query_typed(HOLDS_LOCK, &key);
        let holds_lock = self.timed("lock", holds_lock).await?;
        if !pool::single_value::<bool>(&holds_lock, "lock")? || self.query_backend_pid().await? != self.backend_pid {
            // a pooler switched backends after the lock was taken: try to release it
            self.unlock().await?;
            return Err(self.pooled_error());
        }
        let set_timeouts = format!("SET lock_timeout = {}", TABLE_LOCK_TIMEOUT.as_millis());
        self.timed("limits", self.client.batch_execute(&set_timeouts)).await
    }

    async fn unlock(&self) -> Result<(), Error> {
        let key = [(&ADVISORY_LOCK_KEY as _, Type::INT8)];
        let unlock = self.client.query_typed("SELECT pg_advisory_unlock($1)", &key);
        self.timed("unlock", unlock).await.map(drop)
    }

    async fn version(&self) -> Result<u32, Error> {
        let table_exists = self.client.query_typed(HAS_TABLE, &[]);
        let table_exists = self.timed("schema", table_exists).await?;
        if !pool::single_value::<bool>(&table_exists, "schema")? {
            return Ok(0);
        }
        let applied = self.client.query_typed(SELECT_VERSION, &[]);
        let applied = self.timed("schema", applied).await?;
        pool::single_value(&applied, "schema").map(version_of)
    }

    /// Runs the migrations, each in a transaction of its own.
    async fn run(&mut self) -> Result<(), Error> {
        let mut runner = embedded::migrations::runner().set_abort_divergent(true).set_abort_missing(true);
        runner.set_migration_table_name(MIGRATIONS_TABLE);
        let server = || self.connector.display_name.to_string();
        let run = runner.run_async(&mut self.client);
        match tokio::time::timeout(MIGRATION_TIMEOUT, run).await {
            Ok(result) => {
                result.map(drop).map_err(|source| Error::Migration { server: server(), source: Box::new(source) })
            }
            Err(_) => Err(Error::Timeout { server: server(), what: "migrate", seconds: MIGRATION_TIMEOUT.as_secs() }),
        }
    }

    async fn query_backend_pid(&self) -> Result<i32, Error> {
        let query = self.client.query_typed(SELECT_BACKEND_PID, &[]);
        pool::single_value(&self.timed("backend", query).await?, "backend")
    }

    fn pooled_error(&self) -> Error {
        Error::BehindPooler { server: self.connector.display_name.to_string() }
    }

    async fn timed<T>(
        &self,
        name: &'static str,
        query: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, Error> {
        let server = &self.connector.display_name;
        let query = async { query.await.map_err(|error| Error::from_query_error(name, server, error)) };
        with_timeout(self.connector, name, query).await
    }
}

async fn with_timeout<T>(
    connector: &Connector,
    what: &'static str,
    future: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = tokio::time::timeout(RESPONSE_TIMEOUT, future).await;
    result.unwrap_or_else(|_| {
        Err(Error::Timeout { server: connector.display_name.to_string(), what, seconds: RESPONSE_TIMEOUT.as_secs() })
    })
}
