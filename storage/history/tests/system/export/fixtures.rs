//! Test fixtures: migrated databases, and events to write to them.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ampora_ids::{BodyHash, Fence, InstanceUid, NodeId};
use ampora_storage_history::event::{Event, EventKind, SpooledEvent, StreamId};
use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::cursor;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::lease::LeaseFence;
use ampora_storage_history::postgres::{Error, Observer, Options, PooledConnection, Postgres, Purpose, ServerRole};
use ampora_storage_history::spool::Stream;
use ampora_test_kit::postgres::{Database, Server, sql_at};
use ampora_time::WallTime;

pub(crate) const LEASE_FENCE: LeaseFence = LeaseFence { lineage: 0xfeed, name: "history-retention", fence: 7 };

/// The number that identifies the cluster in the database. Each later cluster gets a higher number.
pub(crate) const CLUSTER_NUMBER: u64 = 1;

/// An observer that ignores all queries.
struct NoopObserver;

impl Observer for NoopObserver {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn query(&self, _: &'static str, _: ServerRole, _: f64) {}
}

/// A database with all tables.
pub(crate) struct Store {
    pub(crate) database: Database,
    pub(crate) pool: Postgres,
}

impl Store {
    pub(crate) async fn new(server: &Server) -> Self {
        Self::with_settings(server, "").await
    }

    /// Creates a database and runs the SQL in `settings` before the migrations.
    pub(crate) async fn with_settings(server: &Server, settings: &str) -> Self {
        Self::from_database(server.database(), settings).await
    }

    /// Runs the SQL in `settings` on an existing database, then migrates it.
    pub(crate) async fn from_database(database: Database, settings: &str) -> Self {
        if !settings.is_empty() {
            sql_at(&database.url, settings);
        }
        let pool = pool(&database.url);
        pool.migrate().await.unwrap();
        Self { database, pool }
    }

    pub(crate) async fn connection(&self) -> PooledConnection {
        self.pool.primary().await.unwrap()
    }

    /// Runs a query and returns the output of psql.
    pub(crate) fn sql(&self, sql: &str) -> String {
        sql_at(&self.database.url, sql)
    }

    /// Returns the number of events, and the number of distinct ones.
    pub(crate) fn event_counts(&self) -> (u64, u64) {
        let sql = "SELECT count(*), count(DISTINCT (stream, seq)) FROM agent_status_history";
        let text = self.sql(sql);
        let (rows, distinct) = text.split_once('|').unwrap();
        (rows.parse().unwrap(), distinct.parse().unwrap())
    }

    pub(crate) async fn cursor(&self, key: &str) -> u64 {
        let mut connection = self.connection().await;
        let tx = connection.begin(Purpose::Read).await.unwrap();
        cursor::read(&tx, key).await.unwrap()
    }
}

pub(crate) fn pool(url: &str) -> Postgres {
    let options =
        Options { url: url.to_owned(), read_url: None, max_pool_size: 8, tls: None, observer: Arc::new(NoopObserver) };
    Postgres::new(&options).unwrap()
}

/// Returns the current time. The Postgres server runs on the same machine, so its clock agrees.
pub(crate) fn now() -> WallTime {
    #[expect(clippy::disallowed_methods, reason = "the tests need the current day of the server")]
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    WallTime::from_ms(u64::try_from(now.unwrap().as_millis()).expect("the time fits into u64"))
}

/// Returns the event stream with this ID. A stream holds the events that a node records between two starts.
pub(crate) fn test_stream(id: u128) -> Stream {
    Stream { id: StreamId(id), node: NodeId(3) }
}

/// Returns events as a batch that starts right before the first of them.
pub(crate) fn batch(stream: Stream, events: &[SpooledEvent]) -> Batch<'_> {
    Batch {
        stream,
        from: events.first().map_or(0, |first| first.seq - 1),
        upto: events.last().map_or(0, |last| last.seq),
        events,
        documents: &[],
    }
}

pub(crate) fn agent(number: u128) -> InstanceUid {
    InstanceUid::from_u128(0x0198_0000_0000_7000_8000_0000_0000_0000 + number)
}

pub(crate) fn event(seq: u64, at: WallTime, body: &str) -> SpooledEvent {
    SpooledEvent {
        seq,
        event: Event {
            at,
            agent: agent(1),
            fence: Fence(1),
            kind: EventKind::Health,
            body: body.into(),
            document: None,
        },
    }
}

/// Returns events with these sequence numbers and the current time.
pub(crate) fn events(seqs: std::ops::RangeInclusive<u64>) -> Vec<SpooledEvent> {
    let now = now();
    seqs.map(|seq| event(seq, now, &format!(r#"{{"n":{seq}}}"#))).collect()
}

pub(crate) fn hash(byte: u8) -> BodyHash {
    BodyHash([byte; 32])
}

/// Writes events as a batch that starts right before the first of them, with a retention of 30 days.
///
/// Returns the cursor of the stream: the sequence number up to which its events have been written.
pub(crate) async fn write(
    connection: &mut PooledConnection,
    stream: Stream,
    events: &[SpooledEvent],
) -> Result<u64, Error> {
    write_events(connection, &batch(stream, events), 30, CLUSTER_NUMBER).await
}
