//! Implements the export sink with Postgres.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::{Postgres, cursor, export, latest};
use crate::export::{Batch, Cursors, Sink, SinkError};
use crate::spool::Stream;

/// Exports to Postgres. Each write uses one connection.
#[derive(Debug)]
pub struct PostgresSink {
    servers: Arc<Postgres>,
    kept_days: u64,
    lineage_number: u64,
}

impl PostgresSink {
    /// Creates a sink. `lineage_number` identifies this cluster in the database. Partitions are created as
    /// needed for events of the last `kept_days` days.
    pub fn new(servers: Arc<Postgres>, kept_days: u32, lineage_number: u64) -> Self {
        Self { servers, kept_days: kept_days.into(), lineage_number }
    }
}

impl Sink for PostgresSink {
    fn cursors(&self, stream: Stream) -> BoxFuture<'_, Result<Cursors, SinkError>> {
        async move {
            let mut connection = self.servers.primary().await?;
            let events_key = cursor::events_key(stream.id);
            let latest_key = cursor::latest_key(stream.id);
            Ok(Cursors {
                events: cursor::read_committed(&mut connection, &events_key).await?,
                latest: cursor::read_committed(&mut connection, &latest_key).await?,
            })
        }
        .boxed()
    }

    fn write_events<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>> {
        async move {
            let mut connection = self.servers.primary().await?;
            let write = export::write_events(&mut connection, &batch, self.kept_days, self.lineage_number);
            Ok(write.await?)
        }
        .boxed()
    }

    fn write_latest<'a>(&'a self, batch: Batch<'a>) -> BoxFuture<'a, Result<u64, SinkError>> {
        async move {
            let mut connection = self.servers.primary().await?;
            let write = latest::write_latest(&mut connection, &batch, self.lineage_number);
            Ok(write.await?)
        }
        .boxed()
    }
}
