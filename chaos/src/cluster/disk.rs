//! Runs the store's background work, flushing and writing rows, as simulated tasks. In production, threads do this
//! work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_storage::flush::ManualFlusher;
use ampora_storage::rows::Rows;

use crate::rng::Rng;

/// Delay of row writes, as in production.
const ROWS_PERIOD: Duration = Duration::from_millis(100);

/// Runs flushes with simulated disk latency, which is high while the disk stalls. Never returns.
pub(super) async fn flush(flushes: ManualFlusher, mut rng: Rng, is_stalling: Arc<AtomicBool>) {
    loop {
        let latency = if is_stalling.load(Ordering::Relaxed) {
            rng.millis(100, 900)
        } else if rng.chance(5) {
            rng.millis(20, 300)
        } else {
            rng.millis(1, 6)
        };
        tokio::time::sleep(latency).await;
        flushes.flush_pending();
    }
}

/// Periodically writes the rows of applied entries. Never returns.
pub(super) async fn write_rows(rows: Arc<Rows>) {
    loop {
        tokio::time::sleep(ROWS_PERIOD).await;
        rows.write_once();
    }
}
