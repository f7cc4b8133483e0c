//! A node's handle to Postgres, and the status of the tasks that write to it.
//!
//! Every node runs the [`exporter`]. The audit export and retention are duties under a lease. While
//! Postgres is unavailable, data waits in the spool or the fleet.

pub mod exporter;
mod measured;
pub(crate) mod pause;
pub mod watcher;

use std::sync::Arc;

use ampora_storage::postgres::{self, Error, Options, Postgres, Tls};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::measured::Measured;
use crate::config::{self, PostgresTls};

/// The Postgres servers and the status of the tasks that use them. Clones share their state.
#[derive(Clone, Debug)]
pub struct External {
    /// Its servers.
    pub servers: Arc<Postgres>,
    standing: Arc<Mutex<Standing>>,
    /// Whether the schema has the version that this build expects.
    prepared: Arc<watch::Sender<bool>>,
}

/// The current error of each task.
#[derive(Debug)]
struct Standing {
    export: Option<String>,
    days: Option<String>,
    ledger: Option<String>,
    upkeep: Option<String>,
}

/// A task that writes to Postgres.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The export of the spool.
    Export,
    /// The creation of partitions for the coming days.
    Days,
    /// The export of audit records and deliveries.
    Ledger,
    /// Retention.
    Upkeep,
}

impl External {
    /// Creates the handle without connecting. Returns `None` if Postgres is not configured.
    ///
    /// # Errors
    /// Fails if the configuration is unusable, for example because the CA file is invalid.
    pub fn of(config: &config::Postgres) -> Result<Option<Self>, Error> {
        let Some(options) = options(config) else {
            return Ok(None);
        };
        Ok(Some(Self {
            servers: Arc::new(Postgres::new(&options)?),
            standing: Arc::new(Mutex::new(Standing {
                export: Some("Postgres was not reached yet".to_owned()),
                days: None,
                ledger: None,
                upkeep: None,
            })),
            prepared: Arc::new(watch::Sender::new(false)),
        }))
    }

    /// Returns the error of the first failing task, if any.
    pub fn trouble(&self) -> Option<String> {
        let standing = self.standing.lock();
        let all = [
            &standing.export,
            &standing.days,
            &standing.ledger,
            &standing.upkeep,
        ];
        all.into_iter().flatten().next().cloned()
    }

    /// Waits until the schema is known to be current.
    pub(crate) async fn prepared(&self) {
        // Cannot fail, because `self` owns the sender.
        drop(self.prepared.subscribe().wait_for(|ready| *ready).await);
    }

    /// Clears a task's error and logs the recovery.
    pub(crate) fn goes(&self, part: Part) {
        if self.note(part, None).is_some() {
            tracing::info!(?part, "writing history to Postgres");
        }
    }

    /// Sets a task's error and logs it if it is new.
    pub(crate) fn fails(&self, part: Part, reason: String) {
        let before = self.note(part, Some(reason.clone()));
        if before.as_ref() != Some(&reason) {
            tracing::warn!(?part, %reason, "cannot write history to Postgres; retrying");
        }
    }

    /// Replaces a task's error and returns the previous one.
    fn note(&self, part: Part, trouble: Option<String>) -> Option<String> {
        let mut standing = self.standing.lock();
        let noted = match part {
            Part::Export => &mut standing.export,
            Part::Days => &mut standing.days,
            Part::Ledger => &mut standing.ledger,
            Part::Upkeep => &mut standing.upkeep,
        };
        std::mem::replace(noted, trouble)
    }

    /// Returns a guard to hold while this node performs a duty.
    pub(crate) fn performs(&self, part: Part) -> Performs {
        Performs(self.clone(), part)
    }
}

/// Clears a duty's error when this node stops performing it.
pub(crate) struct Performs(External, Part);

impl Drop for Performs {
    fn drop(&mut self) {
        self.0.note(self.1, None);
    }
}

/// Returns the connection options, or `None` if Postgres is not configured.
pub fn options(config: &config::Postgres) -> Option<Options> {
    let url = config.url.as_ref()?.expose().clone();
    Some(Options {
        url,
        read_url: config.read_url.as_ref().map(|url| url.expose().clone()),
        max_pool_size: config.max_pool_size,
        tls: config.tls.map(|tls| match tls {
            PostgresTls::Disable => Tls::Disable,
            PostgresTls::Require => Tls::Require,
            PostgresTls::VerifyCa => Tls::VerifyCa,
            PostgresTls::VerifyFull => Tls::VerifyFull,
        }),
        observer: Arc::new(Measured),
    })
}

/// Migrates the schema and creates partitions for the coming days.
async fn prepare(external: &External) -> Result<(), Error> {
    let servers = &external.servers;
    match servers.check().await {
        Ok(_version) => {}
        Err(error @ Error::SchemaNewer { .. }) => {
            // Stop all writers on this node.
            external.prepared.send_replace(false);
            return Err(error);
        }
        Err(Error::SchemaOlder { .. }) => {
            let migrated = servers.migrate().await?;
            tracing::info!(
                from = migrated.from,
                to = migrated.to,
                "migrated the history schema"
            );
        }
        Err(error) => return Err(error),
    }
    let mut connection = servers.primary().await?;
    // Use the database's clock: a wrong local one would leave stray partitions.
    let now_ms = postgres::partitions::now_ms(&mut connection).await?;
    match postgres::partitions::ensure_ahead(&mut connection, now_ms).await {
        Ok(_made) => external.goes(Part::Days),
        Err(error) if error.is_away() => return Err(error),
        // In the meantime, rows go to the nearest partition.
        Err(error) => external.fails(Part::Days, error.reason()),
    }
    external.prepared.send_replace(true);
    Ok(())
}
