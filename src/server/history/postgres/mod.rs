//! A node's handle to Postgres, and the status of the tasks that write to it.
//!
//! Every node runs the [`exporter`]. The audit export and retention run on one node at a time, under a lease. While
//! Postgres is unavailable, data waits in the spool (the node's history files) or in the replicated state.

pub mod backoff;
pub mod corrections;
pub mod exporter;
mod query_metrics;
pub mod watcher;

use std::sync::Arc;

use ampora_base::config;
use ampora_storage_history::postgres::{self, Error, Options, Postgres};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::query_metrics::QueryMetrics;

/// The Postgres servers and the status of the tasks that use them. Clones share their state.
#[derive(Clone, Debug)]
pub struct PostgresHandle {
    /// The primary and the optional read replica.
    pub servers: Arc<Postgres>,
    errors: Arc<Mutex<TaskErrors>>,
    schema: Arc<watch::Sender<SchemaState>>,
}

/// The result of the last check of the schema. Tasks write only while it is current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SchemaState {
    /// This process has not seen a schema yet.
    Unknown,
    /// The schema has the version that this build expects.
    Current,
    /// A newer build has migrated it.
    Newer,
    /// Tables or indexes are missing, as before and during a restore.
    Incomplete,
}

/// The current error of each task.
#[derive(Debug)]
struct TaskErrors {
    export: Option<String>,
    partitions: Option<String>,
    audit_export: Option<String>,
    retention: Option<String>,
}

/// A task that writes to Postgres.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PostgresTask {
    /// The export of the spool.
    Export,
    /// The creation of partitions for the coming days.
    Partitions,
    /// The export of audit records and deliveries.
    AuditExport,
    /// The deletion of expired data.
    Retention,
}

impl PostgresHandle {
    /// Creates the handle without connecting. Returns `None` if Postgres is not configured.
    ///
    /// # Errors
    /// Fails if the configuration is unusable, for example because the CA file is invalid.
    pub fn from_config(config: &config::PostgresSection) -> Result<Option<Self>, Error> {
        let Some(options) = options(config) else {
            return Ok(None);
        };
        Ok(Some(Self {
            servers: Arc::new(Postgres::new(&options)?),
            errors: Arc::new(Mutex::new(TaskErrors {
                export: Some("Postgres was not reached yet".to_owned()),
                partitions: None,
                audit_export: None,
                retention: None,
            })),
            schema: Arc::new(watch::Sender::new(SchemaState::Unknown)),
        }))
    }

    /// Returns the error of the first failing task, if any.
    pub fn last_error(&self) -> Option<String> {
        let errors = self.errors.lock();
        let task_errors = [&errors.export, &errors.partitions, &errors.audit_export, &errors.retention];
        task_errors.into_iter().flatten().next().cloned()
    }

    /// Waits until the schema is known to be current.
    pub async fn wait_for_schema(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.schema.subscribe().wait_for(|state| *state == SchemaState::Current).await);
    }

    /// Returns `true` if the database was being restored at the last check, so that its answers may lack any event.
    pub(crate) fn is_schema_incomplete(&self) -> bool {
        *self.schema.borrow() == SchemaState::Incomplete
    }

    /// Clears a task's error and logs the recovery.
    pub fn report_success(&self, task: PostgresTask) {
        if self.replace_error(task, None).is_some() {
            tracing::info!(?task, "writing history to Postgres");
        }
    }

    /// Sets a task's error and logs it if it is new.
    pub fn report_failure(&self, task: PostgresTask, reason: String) {
        let before = self.replace_error(task, Some(reason.clone()));
        if before.as_ref() != Some(&reason) {
            tracing::warn!(?task, %reason, "cannot write history to Postgres; retrying");
        }
    }

    /// Replaces a task's error and returns the previous one.
    fn replace_error(&self, task: PostgresTask, last_error: Option<String>) -> Option<String> {
        let mut errors = self.errors.lock();
        let slot = match task {
            PostgresTask::Export => &mut errors.export,
            PostgresTask::Partitions => &mut errors.partitions,
            PostgresTask::AuditExport => &mut errors.audit_export,
            PostgresTask::Retention => &mut errors.retention,
        };
        std::mem::replace(slot, last_error)
    }

    /// Returns a guard that clears the error of `task` when dropped. Hold it while this node runs `task` as a singleton
    /// task.
    pub fn task_guard(&self, task: PostgresTask) -> TaskGuard {
        TaskGuard(self.clone(), task)
    }
}

/// Clears a singleton task's error when this node stops performing it.
pub struct TaskGuard(PostgresHandle, PostgresTask);

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.0.replace_error(self.1, None);
    }
}

/// Returns the connection options, or `None` if Postgres is not configured.
pub fn options(config: &config::PostgresSection) -> Option<Options> {
    let url = config.url.as_ref()?.expose().clone();
    Some(Options {
        url,
        read_url: config.read_url.as_ref().map(|url| url.expose().clone()),
        max_pool_size: config.max_pool_size,
        tls: config.tls,
        observer: Arc::new(QueryMetrics),
    })
}

/// Migrates the schema and creates partitions for the coming days. `has_mark` says whether this node has an export
/// mark, which shows that it has used the tables, even before its last start.
async fn prepare_schema(handle: &PostgresHandle, has_mark: bool) -> Result<(), Error> {
    let servers = &handle.servers;
    let has_seen_tables = has_mark || *handle.schema.borrow() != SchemaState::Unknown;
    match servers.check().await {
        Ok(_version) => {}
        Err(error @ Error::SchemaNewer { .. }) => {
            handle.schema.send_replace(SchemaState::Newer);
            return Err(error);
        }
        Err(error @ Error::SchemaIncomplete) => {
            handle.schema.send_replace(SchemaState::Incomplete);
            return Err(error);
        }
        // An administrator may be about to restore a dump. That restore would fail if this node created the tables first.
        Err(Error::SchemaOlder { found: 0, .. }) if has_seen_tables => {
            handle.schema.send_replace(SchemaState::Incomplete);
            return Err(Error::SchemaLost);
        }
        Err(Error::SchemaOlder { .. }) => {
            let migrated = servers.migrate().await?;
            tracing::info!(from = migrated.from, to = migrated.to, "migrated the history schema");
        }
        Err(error) => return Err(error),
    }
    let mut connection = servers.primary().await?;
    // Use the database's clock, because a wrong local clock would create partitions for the wrong days.
    let now = postgres::partitions::now(&mut connection).await?;
    match postgres::partitions::ensure_ahead(&mut connection, now).await {
        Ok(_created) => handle.report_success(PostgresTask::Partitions),
        Err(error) if error.is_transient() => return Err(error),
        // Until the missing partitions are created, rows go to the nearest existing one.
        Err(error) => handle.report_failure(PostgresTask::Partitions, error.reason()),
    }
    handle.schema.send_replace(SchemaState::Current);
    Ok(())
}
