//! Selects the server for read queries: the replica while it is up to date, otherwise the primary.
//!
//! The lag of a replica is measured by positions in the write-ahead log. If the primary was at some position at time
//! T and the replica has replayed that position, the replica has everything written before T. The measurement depends
//! neither on the clocks of the servers nor on the time of the last write. A replica therefore does not appear to lag
//! while the primary is idle, and does not appear up to date while replication is broken.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_postgres::SimpleQueryMessage;

use super::Error;
use super::pool::{PooledConnection, Postgres, Purpose, Server};

/// How far a replica may be behind and still serve read queries.
pub const BEHIND_MAX: Duration = Duration::from_secs(10);

/// Interval between calls of [`Postgres::check_replica`].
pub const REPLICA_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Time limit for querying the position of one server.
const POSITION_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a reader waits for a connection to the replica before it uses the primary.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(3);

/// Number of the primary's positions that are kept. They span more than [`BEHIND_MAX`] at one position per check.
const POSITIONS_MAX: usize = 8;

/// Selects the position of a server in the write-ahead log, whether it is a replica, and the time of its start.
const WAL_POSITION: &str = "SELECT (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
     ELSE pg_current_wal_flush_lsn() END - '0/0')::bigint, pg_is_in_recovery(), \
     (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint";

/// The state of the replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaState {
    /// There is no replica, or its state was not checked yet.
    #[default]
    Unknown,
    /// The replica has everything that the primary had [`BEHIND_MAX`] ago. It serves read queries.
    Fresh,
    /// The replica lags by more than [`BEHIND_MAX`], or was promoted.
    Behind,
    /// The replica responds but the primary does not. The replica serves read queries, possibly with stale data.
    Alone,
    /// The replica does not respond.
    Unreachable,
}

/// The result of the last check.
#[derive(Default)]
pub(super) struct ReplicaMonitor(Mutex<ReplicaCheck>);

#[derive(Default)]
struct ReplicaCheck {
    state: ReplicaState,
    /// Positions of the primary and when they were observed, oldest first.
    positions: VecDeque<(Duration, i64)>,
}

/// The position of a server in the write-ahead log, and whether it is a replica.
#[derive(Clone, Copy, Debug)]
struct WalPosition {
    /// The log sequence number: a byte offset in the write-ahead log.
    lsn: i64,
    is_replica: bool,
    /// The start of the server in microseconds, which tells servers apart.
    started_us: i64,
}

impl ReplicaCheck {
    /// Records the primary's position and returns the state of the replica. Both positions were queried after `now`.
    fn evaluate(&mut self, now: Duration, primary: Option<WalPosition>, replica: Option<WalPosition>) -> ReplicaState {
        let Some(replica) = replica else {
            return ReplicaState::Unreachable;
        };
        if !replica.is_replica {
            // Both URLs may lead to the primary. Any other server was promoted, and no longer gets what the primary writes.
            return match primary {
                Some(primary) if primary.started_us == replica.started_us => ReplicaState::Fresh,
                Some(_) => ReplicaState::Behind,
                None => ReplicaState::Alone,
            };
        }
        let Some(primary) = primary.filter(|primary| !primary.is_replica) else {
            return ReplicaState::Alone;
        };
        if self.positions.back().is_some_and(|(_, last)| *last > primary.lsn) {
            // another server has become the primary, so earlier positions are meaningless
            self.positions.clear();
        }
        while self.positions.len() >= POSITIONS_MAX {
            self.positions.pop_front();
        }
        self.positions.push_back((now, primary.lsn));
        let mut replayed = self.positions.iter().rev().filter(|(_, lsn)| *lsn <= replica.lsn);
        match replayed.next() {
            Some((when, _)) if now.saturating_sub(*when) <= BEHIND_MAX => ReplicaState::Fresh,
            Some(_) | None => ReplicaState::Behind,
        }
    }
}

impl Postgres {
    /// Checks both servers, if there are two, and selects the one for read queries until the next check. One task
    /// must call it every [`REPLICA_CHECK_INTERVAL`]. It takes at most 2 s per server.
    pub async fn check_replica(&self) -> ReplicaState {
        let Some(replica) = &self.replica else {
            return ReplicaState::Unknown;
        };
        let now = self.primary.now();
        // query the primary first, so that its later writes do not count as lag
        let primary = wal_position(&self.primary).await;
        let replica_position = wal_position(replica).await;
        let mut check = self.replica_monitor.0.lock();
        let new_state = check.evaluate(now, primary, replica_position);
        if new_state != check.state {
            tracing::info!(
                replica = %replica.connector.display_name,
                before = ?check.state,
                after = ?new_state,
                "the state of the replica in `postgres.read_url` has changed"
            );
            check.state = new_state;
        }
        new_state
    }

    /// Returns the start of the primary in microseconds; `None` if it does not respond. After a failover or a restart, it is
    /// another one.
    pub async fn primary_started_us(&self) -> Option<i64> {
        wal_position(&self.primary).await.map(|position| position.started_us)
    }

    /// Returns the state of the replica at the last check.
    pub fn replica_state(&self) -> ReplicaState {
        self.replica_monitor.0.lock().state
    }

    /// Returns a connection for read queries: to the replica while it is up to date, otherwise to the primary. If
    /// that server does not respond, the other one is used.
    ///
    /// # Errors
    /// Fails if both servers are unavailable.
    pub async fn reader(&self) -> Result<ReadConnection, Error> {
        let fresh = |connection| ReadConnection { connection, is_fresh: true };
        let Some(replica) = &self.replica else {
            return self.primary().await.map(fresh);
        };
        let state = self.replica_state();
        match state {
            ReplicaState::Unknown | ReplicaState::Unreachable => self.primary().await.map(fresh),
            ReplicaState::Fresh | ReplicaState::Alone => {
                match connect_with_timeout(replica).await {
                    Some(connection) => Ok(ReadConnection { connection, is_fresh: state == ReplicaState::Fresh }),
                    None => {
                        // the next check determines the actual state
                        self.replica_monitor.0.lock().state = ReplicaState::Unreachable;
                        self.primary().await.map(fresh)
                    }
                }
            }
            ReplicaState::Behind => match self.primary().await {
                Err(error) if error.is_transient() => {
                    let connection = connect_with_timeout(replica).await.ok_or(error)?;
                    Ok(ReadConnection { connection, is_fresh: false })
                }
                result => result.map(fresh),
            },
        }
    }
}

/// A connection for read queries.
pub struct ReadConnection {
    pub connection: PooledConnection,
    /// Whether the server has everything that existed [`BEHIND_MAX`] ago. The data of a replica may be old while its
    /// primary is unavailable.
    pub is_fresh: bool,
}

/// Returns a connection to the replica, or `None` if connecting fails or takes longer than [`REPLICA_TIMEOUT`].
async fn connect_with_timeout(replica: &Server) -> Option<PooledConnection> {
    let connection = tokio::time::timeout(REPLICA_TIMEOUT, replica.connection()).await;
    connection.ok()?.ok()
}

/// Returns the position of a server, or `None` if it does not respond in time.
async fn wal_position(server: &Server) -> Option<WalPosition> {
    let lookup = async {
        let connection = server.connection().await.ok()?;
        let messages = connection.without_transaction("look", Purpose::Read, WAL_POSITION).await.ok()?;
        messages.into_iter().find_map(|message| {
            let SimpleQueryMessage::Row(row) = message else {
                return None;
            };
            let lsn = row.get(0)?.parse().ok()?;
            let is_replica = row.get(1)? == "t";
            Some(WalPosition { lsn, is_replica, started_us: row.get(2)?.parse().ok()? })
        })
    };
    tokio::time::timeout(POSITION_TIMEOUT, lookup).await.ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(lsn: i64, is_replica: bool) -> WalPosition {
        WalPosition { lsn, is_replica, started_us: 1 }
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_replica_lags_when_replay_stops_but_not_when_the_primary_is_idle() {
        let mut check = ReplicaCheck::default();
        for minute in 0..10 {
            let new_state = check.evaluate(seconds(minute * 60), Some(at(100, false)), Some(at(100, true)));
            assert_eq!(new_state, ReplicaState::Fresh);
        }
        // the primary was last at the replayed position at 540 s
        let new_state = check.evaluate(seconds(600), Some(at(101, false)), Some(at(100, true)));
        assert_eq!(new_state, ReplicaState::Behind);
    }

    #[test]
    fn lag_is_measured_from_the_newest_replayed_position() {
        let mut check = ReplicaCheck::default();
        let mut state_at = |second: u64, primary: i64, replica: i64| {
            check.evaluate(seconds(second), Some(at(primary, false)), Some(at(replica, true)))
        };
        assert_eq!(state_at(0, 100, 90), ReplicaState::Behind, "position 90 was never observed");
        assert_eq!(
            state_at(3, 110, 100),
            ReplicaState::Fresh,
            "the replica has replayed the position observed at second 0"
        );
        assert_eq!(state_at(6, 120, 100), ReplicaState::Fresh);
        assert_eq!(state_at(9, 130, 109), ReplicaState::Fresh);
        assert_eq!(state_at(12, 140, 109), ReplicaState::Behind, "12 s behind");
        assert_eq!(state_at(15, 150, 135), ReplicaState::Fresh, "6 s behind");
        assert_eq!(state_at(18, 5, 3), ReplicaState::Behind, "another primary");
        assert_eq!(state_at(21, 6, 5), ReplicaState::Fresh);
    }

    #[test]
    fn the_only_server_that_responds_is_used() {
        let mut check = ReplicaCheck::default();
        let now = seconds(1);
        let (primary, follower) = (Some(at(9, false)), Some(at(9, true)));
        assert_eq!(check.evaluate(now, None, follower), ReplicaState::Alone);
        assert_eq!(check.evaluate(now, follower, follower), ReplicaState::Alone);
        assert_eq!(check.evaluate(now, primary, None), ReplicaState::Unreachable);
        assert_eq!(check.evaluate(now, primary, Some(at(1, false))), ReplicaState::Fresh);
        let promoted = Some(WalPosition { started_us: 2, ..at(10, false) });
        assert_eq!(check.evaluate(now, primary, promoted), ReplicaState::Behind);
        assert_eq!(check.evaluate(now, None, promoted), ReplicaState::Alone);
    }
}
