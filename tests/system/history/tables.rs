//! Checks the history tables in Postgres, in particular that every event is stored exactly once.
//!
//! A *stream* is the sequence of numbered events that a node records between two starts.

use ampora_test_kit::postgres::{Database, Server};
use ampora_test_kit::{Cluster, eventually};
use ampora_test_kit::{TIMEOUT, within};

/// Reasons for which a numbered event is not written to the table.
const DROP_REASONS: [&str; 3] = ["collapsed", "spool_full", "damaged"];

/// A database and its server.
pub(crate) struct Tables<'a> {
    pub(crate) server: &'a Server,
    pub(crate) database: &'a Database,
}

/// Statistics of one stream in the table: its row count, its sequence numbers, and the position of its export cursor.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: String,
    rows: u64,
    distinct: u64,
    first: u64,
    last: u64,
    cursor: u64,
}

impl Tables<'_> {
    pub(crate) fn sql(&self, sql: &str) -> String {
        self.server.sql(&self.database.name, sql)
    }

    /// Runs a query that returns a single number.
    pub(crate) fn number(&self, sql: &str) -> u64 {
        let printed = self.sql(sql);
        printed.parse().unwrap_or_else(|_| panic!("{sql}: {printed}"))
    }

    /// Returns whether the tables exist.
    pub(crate) fn exist(&self) -> bool {
        self.number("SELECT count(*) FROM pg_class WHERE relname = 'history_lease'") == 1
    }

    /// Returns the number of events of the given kind.
    pub(crate) fn events(&self, kind: &str) -> u64 {
        self.number(&format!("SELECT count(*) FROM agent_status_history WHERE kind = '{kind}'"))
    }

    /// Waits until the table has `events` events of the given kind, and asserts that it has no more.
    pub(crate) fn wait_for_events(&self, kind: &str, events: u64) {
        within(2 * TIMEOUT).until("the events are in the table", || self.exist() && self.events(kind) >= events);
        assert_eq!(self.events(kind), events, "{kind}");
    }

    /// Returns all streams.
    pub(crate) fn streams(&self) -> Vec<Stream> {
        let output = self.sql(
            "SELECT h.stream, count(*), count(DISTINCT h.seq), min(h.seq), max(h.seq), max(c.seq) \
             FROM agent_status_history h LEFT JOIN history_cursor c \
             ON c.stream = 'events:' || replace(h.stream::text, '-', '') \
             GROUP BY 1 ORDER BY min(h.at)",
        );
        let stream = |line: &str| {
            let (id, rest) = line.split_once('|').unwrap();
            let mut numbers = rest.split('|').map(|text| text.parse().unwrap());
            let mut next = || numbers.next().unwrap();
            Stream {
                id: id.replace('-', ""),
                rows: next(),
                distinct: next(),
                first: next(),
                last: next(),
                cursor: next(),
            }
        };
        output.lines().map(stream).collect()
    }

    /// Checks that every stream is complete from its first event on, without duplicates.
    pub(crate) fn assert_complete(&self) -> Vec<Stream> {
        let streams = self.streams();
        for stream in &streams {
            assert_eq!(stream.rows, stream.distinct, "duplicate events: {stream:?}");
            let expected = (1, stream.rows, stream.rows);
            assert_eq!((stream.first, stream.last, stream.cursor), expected, "{stream:?}");
        }
        streams
    }

    /// Checks that every event of a node is either in the table exactly once or counted as dropped in its metrics. The
    /// node must have only one stream, which must be completely exported.
    pub(crate) fn assert_counters_match(&self, cluster: &Cluster, slot: u64) {
        let streams = self.streams();
        let [stream] = &*streams else {
            panic!("a node that was started once has one stream: {streams:?}");
        };
        assert_eq!(stream.rows, stream.distinct, "duplicate events: {stream:?}");
        assert_eq!(stream.last, stream.cursor, "{stream:?}");
        let written = "ampora_history_written_total";
        #[expect(clippy::cast_precision_loss, reason = "metrics are floats")]
        let (rows, last) = (stream.rows as f64, stream.last as f64);
        eventually("the written events are counted", || cluster[slot].metric(written) >= rows);
        let written = cluster[slot].metric(written);
        let dropped_total: f64 = DROP_REASONS.map(|reason| dropped(cluster, slot, reason)).iter().sum();
        assert!((written - rows).abs() < 0.5, "{written} of {stream:?}");
        let accounted = written + dropped_total;
        assert!((accounted - last).abs() < 0.5, "{written} and {dropped_total} of {stream:?}");
    }

    /// Checks that the hash chain of the audit records is unbroken, even across a restore, and that no record is stored
    /// twice. Returns the number of records.
    pub(crate) fn verified_audit_records(&self) -> u64 {
        let unlinked = self.sql(
            "SELECT lineage, seq FROM audit_events AS this WHERE seq <> 1 AND NOT EXISTS \
             (SELECT FROM audit_events AS before WHERE before.hash = this.previous AND before.seq = this.seq - 1)",
        );
        assert_eq!(unlinked, "", "records whose chain is broken");
        let duplicates_sql = "SELECT lineage, seq FROM audit_events GROUP BY 1, 2 HAVING count(*) > 1";
        assert_eq!(self.sql(duplicates_sql), "");
        self.number("SELECT count(*) FROM audit_events")
    }
}

/// Returns how many events a node has dropped for the given reason.
pub(crate) fn dropped(cluster: &Cluster, slot: u64, reason: &str) -> f64 {
    let name = format!("ampora_history_dropped_total{{reason=\"{reason}\"}}");
    cluster[slot].metric(&name)
}
