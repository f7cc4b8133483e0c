//! Test fixtures: an observer that records queries and has a manual clock, and default connection options.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ampora_storage_history::postgres::pool::CopyRow;
use ampora_storage_history::postgres::{Observer, Options, Postgres, ServerRole};
use tokio_postgres::types::ToSql;

#[derive(Default)]
pub(crate) struct TestObserver {
    now_ms: AtomicU64,
    queries: Mutex<Vec<(&'static str, ServerRole, f64)>>,
}

impl TestObserver {
    /// Advances the clock.
    pub(crate) fn advance(&self, time: Duration) {
        let ms = u64::try_from(time.as_millis()).expect("the duration fits into u64");
        self.now_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Returns the queries since the last call.
    pub(crate) fn take_queries(&self) -> Vec<(&'static str, ServerRole, f64)> {
        std::mem::take(&mut *self.queries.lock().unwrap())
    }
}

impl Observer for TestObserver {
    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::Relaxed))
    }

    fn query(&self, name: &'static str, target: ServerRole, seconds: f64) {
        let mut queries = self.queries.lock().unwrap();
        queries.push((name, target, seconds));
    }
}

/// Returns default options with this URL.
pub(crate) fn options(url: &str) -> Options {
    Options {
        url: url.to_owned(),
        read_url: None,
        max_pool_size: 4,
        tls: None,
        observer: Arc::new(TestObserver::default()),
    }
}

pub(crate) fn open(url: &str) -> Postgres {
    Postgres::new(&options(url)).unwrap()
}

/// A row of the tables that tests copy into.
pub(crate) struct TestRow(pub(crate) i64, pub(crate) String);

impl CopyRow for TestRow {
    fn columns(&self) -> Vec<&(dyn ToSql + Sync)> {
        vec![&self.0, &self.1]
    }
}
