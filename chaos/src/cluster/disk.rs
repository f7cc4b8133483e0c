//! Runs flushes and row writes as simulated tasks. In production, threads run them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ampora_storage::flush::ManualFlusher;
use ampora_storage::rows::Rows;

use crate::rng::Rng;

/// Delay of row writes, as in production.
const ROWS_PERIOD: Duration = Duration::from_millis(100);

/// Runs flushes with simulated disk latency, which is high while the disk stalls. Never returns.
pub(super) async fn flush(flushes: ManualFlusher, mut rng: Rng, stalls: Arc<AtomicBool>) {
    loop {
        let latency = if stalls.load(Ordering::Relaxed) {
            rng.millis(100, 900)
        } else if rng.chance(5) {
            rng.millis(20, 300)
        } else {
            rng.millis(1, 6)
        };
        tokio::time::sleep(latency).await;
        flushes.take();
    }
}

/// Periodically writes the rows of applied entries. Never returns.
pub(super) async fn write_rows(rows: Arc<Rows>) {
    loop {
        tokio::time::sleep(ROWS_PERIOD).await;
        rows.write_once();
    }
}
