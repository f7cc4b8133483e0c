//! Creates and drops the partitions of `agent_status_history`.
//!
//! There is one partition for each day (UTC). It is created in advance for a future day, and on demand for a past day.
//! Partitions that operators created with other bounds are used but never changed.

use std::time::SystemTime;

use ampora_time::WallTime;
use tokio_postgres::types::Type;

use super::days::{self, Day};
use super::rows::get;
use super::{Error, PooledConnection, Purpose, Transaction};

/// Number of days for which partitions are created in advance.
pub const AHEAD_DAYS: u64 = 7;

/// Maximum number of partitions that one call creates, enough for a long retention.
pub const CREATED_MAX: usize = 400;

/// Key of the advisory lock that a transaction holds while it creates a partition.
const ADVISORY_LOCK_KEY: i64 = 0x616d_706f_7261_0070;

/// Returns the database server's time and the bounds of all attached partitions. Without partitions, the result is one
/// row with a NULL name. A missing bound means that the partition is open at that end.
const SELECT_BOUNDS: &str = "\
SELECT now(), name, bound = 'DEFAULT',
       (regexp_match(bound, 'FROM \\(''([^'']*)''\\)'))[1]::timestamptz AS from_at,
       (regexp_match(bound, 'TO \\(''([^'']*)''\\)'))[1]::timestamptz
FROM (VALUES (1)) AS clock LEFT JOIN (
    SELECT c.relname::text AS name, pg_get_expr(c.relpartbound, c.oid) AS bound
    FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid
    WHERE i.inhparent = 'agent_status_history'::regclass AND NOT i.inhdetachpending) AS bounds ON true
ORDER BY from_at NULLS FIRST";

/// Settings under which bounds are printed in a fixed format.
pub(super) const UTC_SETTINGS: &str = "SET LOCAL timezone = 'UTC'; SET LOCAL datestyle = 'ISO, YMD'";

/// Limits the wait for a table lock, because other queries are blocked while the lock request waits.
const SET_LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '500ms'";

/// A partition, from its first millisecond (inclusive) to its end (exclusive).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartitionRange {
    pub(super) name: String,
    pub(super) from: WallTime,
    pub(super) to: WallTime,
}

impl PartitionRange {
    /// Returns the day of the partition if it was created by [`ensure`].
    pub(super) fn day(&self) -> Option<Day> {
        let day = Day::of(self.from);
        let is_one_day = self.from == day.start() && self.to == day.after(1).start();
        (is_one_day && self.name == day.partition_name()).then_some(day)
    }
}

/// All partitions, sorted by time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Partitions {
    ranges: Vec<PartitionRange>,
    /// Whether there is a `DEFAULT` partition, which accepts the rows that no other partition does.
    has_default: bool,
    /// The database server's time, which determines the days for which partitions may be created.
    pub(super) now: WallTime,
}

impl Partitions {
    /// Reads the partitions. Requires the settings in [`UTC_SETTINGS`]. The result stays valid while the table is
    /// locked against changes.
    pub(super) async fn read(tx: &Transaction<'_>) -> Result<Self, Error> {
        let mut partitions = Self::default();
        for row in tx.query("partitions", SELECT_BOUNDS, &[]).await? {
            partitions.now = days::to_wall_time(get(&row, 0)?);
            let Some(name) = get(&row, 1)? else {
                continue;
            };
            let bound = |column| get::<Option<SystemTime>>(&row, column).map(|at| at.map(days::to_wall_time));
            if get::<Option<bool>>(&row, 2)? == Some(true) {
                partitions.has_default = true;
                continue;
            }
            partitions.ranges.push(PartitionRange {
                name,
                from: bound(3)?.unwrap_or(WallTime::ZERO),
                to: bound(4)?.unwrap_or(WallTime::MAX),
            });
        }
        Ok(partitions)
    }

    /// Returns whether no row can be stored at all.
    pub(super) fn is_empty(&self) -> bool {
        !self.has_default && self.ranges.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PartitionRange> {
        self.ranges.iter()
    }

    /// Returns whether a partition accepts rows with this time.
    pub(super) fn accepts_time(&self, at: WallTime) -> bool {
        self.has_default || self.clamp_time(at) == Some(at)
    }

    /// Returns the nearest time that a partition accepts.
    pub(super) fn clamp_time(&self, at: WallTime) -> Option<WallTime> {
        if self.has_default {
            return Some(at);
        }
        let next_index = self.ranges.partition_point(|range| range.from <= at);
        let before = next_index.checked_sub(1).and_then(|at| self.ranges.get(at));
        let earlier = before.map(|range| at.min(range.to - 1));
        let later = self.ranges.get(next_index).map(|range| range.from);
        match (earlier, later) {
            (Some(earlier), Some(later)) if later.ms_since(at) < at.ms_since(earlier) => Some(later),
            (None, later) => later,
            (earlier, _) => earlier,
        }
    }

    /// Returns whether a partition overlaps a day.
    fn overlaps(&self, day: Day) -> bool {
        let from = day.start();
        let to = day.after(1).start();
        self.ranges.iter().any(|range| range.from < to && from < range.to)
    }
}

/// Returns the database server's time in milliseconds since 1970. It is the one clock that all nodes share.
///
/// # Errors
/// Fails if the query fails.
pub async fn now(connection: &mut PooledConnection) -> Result<WallTime, Error> {
    let tx = connection.begin(Purpose::Read).await?;
    let rows = tx.query("now", "SELECT now()", &[]).await?;
    let row = rows.first().ok_or(Error::Empty { name: "now" })?;
    Ok(days::to_wall_time(get(row, 0)?))
}

/// Creates missing partitions for yesterday, today and the next [`AHEAD_DAYS`] days. Returns how many were created.
/// Any node may call it at any time.
///
/// # Errors
/// Fails if a partition cannot be created. The remaining partitions are still created.
pub async fn ensure_ahead(connection: &mut PooledConnection, now: WallTime) -> Result<usize, Error> {
    let first = Day::of(now).before(1);
    ensure(connection, (0..AHEAD_DAYS + 2).map(|days| first.after(days))).await
}

/// Creates missing partitions for the first [`CREATED_MAX`] of `days`. Returns how many were created.
pub(super) async fn ensure(
    connection: &mut PooledConnection,
    days: impl IntoIterator<Item = Day>,
) -> Result<usize, Error> {
    let mut created = 0;
    let mut last_error = None;
    for day in days.into_iter().take(CREATED_MAX) {
        match ensure_day(connection, day).await {
            Ok(is_new) => created += usize::from(is_new),
            Err(error) => last_error = Some(error),
        }
    }
    last_error.map_or(Ok(created), Err)
}

async fn ensure_day(connection: &mut PooledConnection, day: Day) -> Result<bool, Error> {
    let tx = connection.begin(Purpose::Maintenance).await?;
    tx.batch("settings", UTC_SETTINGS).await?;
    if Partitions::read(&tx).await?.overlaps(day) {
        return Ok(false);
    }
    let lock = "SELECT pg_advisory_xact_lock($1)";
    tx.query("partition_lock", lock, &[(&ADVISORY_LOCK_KEY, Type::INT8)]).await?;
    // another node may have created it while this one waited for the lock
    if Partitions::read(&tx).await?.overlaps(day) {
        return Ok(false);
    }
    // create the table separately and then attach it, which does not block reads and writes
    let name = day.partition_name();
    let next = day.after(1);
    let sql = format!(
        "CREATE TABLE {name} (LIKE agent_status_history INCLUDING DEFAULTS INCLUDING STORAGE); \
         ALTER TABLE agent_status_history ATTACH PARTITION {name} \
         FOR VALUES FROM ('{day} 00:00:00+00') TO ('{next} 00:00:00+00')"
    );
    tx.batch("make_partition", &sql).await?;
    // The owner of the table must be able to dump all its partitions. If Postgres refuses that owner, events still need
    // the partition.
    let hand_over = format!(
        "DO $$ BEGIN EXECUTE format('ALTER TABLE {name} OWNER TO %s', \
         (SELECT relowner::regrole FROM pg_class WHERE oid = 'agent_status_history'::regclass)); \
         EXCEPTION WHEN insufficient_privilege THEN NULL; END $$"
    );
    tx.batch("make_partition", &hand_over).await?;
    tx.commit().await?;
    Ok(true)
}

/// Drops the partition of a day with all its rows. Waits for locks for at most half a second.
pub(super) async fn drop_day(tx: &Transaction<'_>, day: Day) -> Result<(), Error> {
    let name = day.partition_name();
    let sql =
        format!("{SET_LOCK_TIMEOUT}; ALTER TABLE agent_status_history DETACH PARTITION {name}; DROP TABLE {name}");
    tx.batch("drop_partition", &sql).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_ranges(bounds: &[(u64, u64)]) -> Partitions {
        let range = |&(from, to): &(u64, u64)| PartitionRange {
            name: format!("p{from}"),
            from: WallTime::from_ms(from),
            to: WallTime::from_ms(to),
        };
        Partitions { ranges: bounds.iter().map(range).collect(), ..Partitions::default() }
    }

    #[test]
    fn rows_go_to_the_nearest_partition() {
        let gap = with_ranges(&[(100, 200), (200, 300), (400, 500)]);
        for (at, expected) in [
            (0, 100),
            (100, 100),
            (199, 199),
            (200, 200),
            (299, 299),
            (300, 299),
            (349, 299),
            (350, 400),
            (399, 400),
            (400, 400),
            (500, 499),
            (u64::MAX, 499),
        ] {
            let (at, expected) = (WallTime::from_ms(at), WallTime::from_ms(expected));
            assert_eq!(gap.clamp_time(at), Some(expected), "{at:?}");
            assert_eq!(gap.accepts_time(at), at == expected, "{at:?}");
        }
        assert_eq!(with_ranges(&[]).clamp_time(WallTime::from_ms(7)), None);
        assert_eq!(with_ranges(&[(0, u64::MAX)]).clamp_time(WallTime::from_ms(7)), Some(WallTime::from_ms(7)));
        let default = Partitions { has_default: true, ..with_ranges(&[]) };
        assert_eq!(default.clamp_time(WallTime::from_ms(7)), Some(WallTime::from_ms(7)));
        assert!(default.accepts_time(WallTime::from_ms(7)));
    }

    #[test]
    fn no_partition_is_created_for_a_day_that_is_covered() {
        let day = Day(20_000);
        let (from, to) = (day.start().as_ms(), day.after(1).start().as_ms());
        assert!(with_ranges(&[(from, to)]).overlaps(day));
        assert!(with_ranges(&[(from + 1, from + 2)]).overlaps(day));
        assert!(with_ranges(&[(0, u64::MAX)]).overlaps(day));
        assert!(!with_ranges(&[(to, to + 1), (from - 1, from)]).overlaps(day));
    }
}
