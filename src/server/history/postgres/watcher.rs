//! Monitors the lag of the Postgres replica and the usage of the connection pool.

use ampora_base::observability::names;
use ampora_storage_history::postgres::PoolStatus;
use ampora_storage_history::postgres::reader::REPLICA_CHECK_INTERVAL;
use tokio_util::sync::CancellationToken;

use super::PostgresHandle;

/// Checks the replica and updates the pool's metrics periodically, until `stop` is cancelled.
pub async fn drive(postgres: PostgresHandle, stop: CancellationToken) {
    let watching = async {
        loop {
            postgres.servers.check_replica().await;
            let PoolStatus { idle, used, waiting } = postgres.servers.status();
            for (state, count) in [("idle", idle), ("used", used), ("waiting", waiting)] {
                let count = u32::try_from(count).unwrap_or(u32::MAX);
                metrics::gauge!(names::DB_POOL, "state" => state).set(f64::from(count));
            }
            tokio::time::sleep(REPLICA_CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        () = watching => {}
        () = stop.cancelled() => {}
    }
}
