//! Tests the client behind a transaction-mode pooler, which does not support prepared statements.

use ampora_storage_history::postgres::{Error, Postgres, Purpose};
use ampora_test_kit::postgres::{Server, Version, sql_at};
use ampora_test_kit::{TIMEOUT, within};
use tokio_postgres::types::Type;

use crate::observer::{TestRow, open};

/// Imitates the export of a batch of history events: locks a row, runs statements with parameters, and copies rows.
async fn write_batch(postgres: &Postgres, node: i64) -> Result<(), Error> {
    let mut connection = postgres.primary().await?;
    let transaction = connection.begin(Purpose::Write).await?;
    let stream = format!("events:{node}");
    let insert = "INSERT INTO history_cursor VALUES ($1, 0) ON CONFLICT DO NOTHING";
    transaction.execute("make", insert, &[(&stream, Type::TEXT)]).await?;
    let lock = "SELECT seq FROM history_cursor WHERE stream = $1 FOR UPDATE";
    let rows = transaction.query("lock", lock, &[(&stream, Type::TEXT)]).await?;
    let seq: i64 = rows[0].get(0);
    let rows: Vec<TestRow> = (seq + 1..=seq + 5).map(|n| TestRow(n, stream.clone())).collect();
    let copy = "COPY t (n, s) FROM STDIN BINARY";
    transaction.copy("copy", copy, &[Type::INT8, Type::TEXT], &rows).await?;
    let advance = "UPDATE history_cursor SET seq = $2, updated_at = now() WHERE stream = $1";
    let params = [(&stream as _, Type::TEXT), (&(seq + 5) as _, Type::INT8)];
    transaction.execute("advance", advance, &params).await?;
    transaction.commit().await
}

/// The SQL function that takes an advisory lock. The test holds the lock until two transactions wait for it.
const LOCK_FUNCTION: &str = "pg_advisory_xact_lock";

/// Prepares statements on a backend (a Postgres server process), then waits for the lock. Waiting keeps the backend
/// occupied, so the pooler gives the next client another one.
fn leave_prepared_statements(url: &str) {
    let mut sql = String::new();
    for number in 0..1_000 {
        sql += &format!("PREPARE s{number} AS SELECT 1; ");
    }
    sql_at(url, &format!("{sql} SELECT {LOCK_FUNCTION}_shared(7)"));
}

/// Waits until two backends wait for the lock. Returns `false` on timeout.
fn await_two_waiters(server: &Server, database: &str) -> bool {
    let count_waiters = "SELECT count(*) FROM pg_stat_activity \
         WHERE datname = current_database() AND wait_event_type = 'Lock' AND wait_event = 'advisory'";
    within(TIMEOUT).try_until("two waiters", || server.sql(database, count_waiters) == "2").is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn many_nodes_can_share_the_backends_of_a_pooler() {
    for version in Version::ALL {
        let server = Server::shared(version);
        let database = server.database();
        open(&database.url).migrate().await.unwrap();
        server.sql(&database.name, "CREATE TABLE t (n bigint, s text)");
        let pooler = server.pooler("transaction", 2);
        let url = pooler.url(&database.name);
        // other clients can leave prepared statements on a shared backend, under names that this client would also use
        std::thread::scope(|scope| {
            let lock_guard = server.hold(&database.name, &format!("SELECT {LOCK_FUNCTION}(7)"));
            scope.spawn(|| leave_prepared_statements(&url));
            scope.spawn(|| leave_prepared_statements(&url));
            let has_two_waiters = await_two_waiters(server, &database.name);
            drop(lock_guard);
            assert!(has_two_waiters, "each client has a backend of its own");
        });
        let nodes: Vec<Postgres> = (0..4).map(|_| open(&url)).collect();
        let work = nodes.iter().zip(0_i64..).map(|(node, number)| async move {
            for _ in 0..10 {
                write_batch(node, number).await.unwrap_or_else(|error| panic!("{}", error.reason()));
            }
        });
        futures_util::future::join_all(work).await;
        // 4 nodes wrote 10 batches of 5 rows each
        assert_eq!(server.sql(&database.name, "SELECT count(*) FROM t"), "200");
        let cursor_sum = "SELECT sum(seq) FROM history_cursor";
        assert_eq!(server.sql(&database.name, cursor_sum), "200");
    }
}
