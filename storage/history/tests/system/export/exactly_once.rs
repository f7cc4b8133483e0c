//! Every event is stored exactly once, despite failing batches, connections and servers.

use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::cursor::events_key;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::{Error, PooledConnection};
use ampora_test_kit::postgres::{Listen, Server, Version};
use futures_util::future::join_all;

use crate::export::fixtures::{CLUSTER_NUMBER, Store, batch, events, pool, test_stream, write};
use crate::export::proxy::drop_commit_response;

#[tokio::test]
async fn repeated_batches_are_stored_once_on_every_version_and_through_a_pooler() {
    for version in Version::ALL {
        let server = Server::shared(version);
        let store = Store::new(server).await;
        let pooler = server.pooler("transaction", 1);
        let proxied = pool(&pooler.url(&store.database.name));
        for (stream, pool) in [(1, &store.pool), (2, &proxied)] {
            let mut connection = pool.primary().await.unwrap();
            resend_events(&mut connection, stream).await;
            let key = events_key(test_stream(stream).id);
            assert_eq!(store.cursor(&key).await, 160);
        }
        assert_eq!(store.event_counts(), (320, 320), "{version:?}");
    }
}

/// Writes repeated and overlapping batches, and checks the cursor after each. Stores 160 distinct events in total.
async fn resend_events(connection: &mut PooledConnection, stream_id: u128) {
    let stream = test_stream(stream_id);
    for (range, cursor) in [(1..=100, 100), (1..=100, 100), (51..=150, 150), (120..=140, 150)] {
        let written = write(connection, stream, &events(range)).await;
        assert_eq!(written.unwrap(), cursor);
    }
    // the cursor skips the sequence numbers of dropped events, but a batch that starts beyond the cursor is not written
    let last_events = events(151..=160);
    let cases =
        [(150, 155, &last_events[..2], 155), (156, 160, &last_events[6..], 155), (150, 160, &last_events[..], 160)];
    for (from, upto, events, cursor) in cases {
        let batch = Batch { from, upto, ..batch(stream, events) };
        let written = write_events(connection, &batch, 30, CLUSTER_NUMBER).await;
        assert_eq!(written.unwrap(), cursor);
    }
    // events 153 to 155 were skipped as dropped; write three to another stream to bring the total to 160
    let other_stream = test_stream(stream_id + 100);
    assert_eq!(write(connection, other_stream, &events(1..=3)).await.unwrap(), 3);
}

#[tokio::test]
async fn several_exporters_of_one_stream_write_each_event_once() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let all_events = events(1..=400);
    let exporters = (0..4_usize).map(|number| {
        let (store, all_events) = (&store, &all_events);
        async move {
            let mut connection = store.connection().await;
            for start in (0..400).step_by(25 + number) {
                let batch = &all_events[start..(start + 40).min(400)];
                write(&mut connection, test_stream(1), batch).await.unwrap();
            }
        }
    });
    join_all(exporters).await;
    assert_eq!(store.event_counts(), (400, 400));
}

#[tokio::test]
async fn a_connection_that_is_killed_in_a_transaction_writes_nothing() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    write(&mut connection, test_stream(1), &events(1..=10)).await.unwrap();
    // hold the lock of the cursor, so that the next batch waits in the middle of its transaction
    let mut other = store.connection().await;
    let lock_tx = other.begin(ampora_storage_history::postgres::Purpose::Write).await.unwrap();
    lock_tx.batch("hold", "UPDATE history_cursor SET seq = seq").await.unwrap();
    let batch = events(11..=20);
    let (written, ()) = tokio::join!(write(&mut connection, test_stream(1), &batch), async {
        let kill_waiter = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
                      WHERE datname = current_database() AND wait_event_type = 'Lock'";
        while store.sql(kill_waiter) == "0" {
            tokio::task::yield_now().await;
        }
    });
    assert!(written.expect_err("the write should fail").is_transient());
    drop(lock_tx);
    assert_eq!(store.event_counts(), (10, 10));
    let mut connection = store.connection().await;
    assert_eq!(write(&mut connection, test_stream(1), &batch).await.unwrap(), 20);
    assert_eq!(store.event_counts(), (20, 20));
}

#[tokio::test]
async fn a_commit_whose_response_is_lost_is_recognized_by_the_cursor() {
    let server = Server::shared(Version::Newest);
    let store = Store::new(server).await;
    let dir = tempfile::tempdir().unwrap();
    let listener = tokio::net::UnixListener::bind(dir.path().join(".s.PGSQL.5432"));
    let socket = server.socket_dir().join(".s.PGSQL.5432");
    let url = format!("postgres:///{}?host={}&user=postgres", store.database.name, dir.path().display());
    let proxied = pool(&url);
    let batch = events(1..=50);
    // the proxy drops the response to the first commit; that commit writes the events, because the batch has no
    // documents to commit before them
    let proxy = drop_commit_response(listener.unwrap(), socket);
    let mut write_result = None;
    let write_via_proxy = async {
        let mut connection = proxied.primary().await.unwrap();
        write_result = Some(write(&mut connection, test_stream(1), &batch).await);
    };
    // create the partition first, because it would need a commit of its own
    write(&mut store.connection().await, test_stream(9), &events(1..=1)).await.unwrap();
    tokio::join!(proxy, write_via_proxy);
    let written = write_result.unwrap();
    assert!(matches!(written, Err(Error::Unavailable { .. })), "{written:?}");
    let key = events_key(test_stream(1).id);
    assert_eq!(store.cursor(&key).await, 50, "the batch should be committed");
    let mut connection = store.connection().await;
    assert_eq!(write(&mut connection, test_stream(1), &batch).await.unwrap(), 50);
    assert_eq!(store.event_counts(), (51, 51));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_event_is_stored_once_despite_server_kills() {
    let server = Server::start(Version::Oldest, Listen::Socket, &[]);
    let store = Store::new(&server).await;
    let mut stored = 0;
    let mut kill_count = 0;
    while stored < 600 {
        let batch = events(stored + 1..=stored + 60);
        let mut connection = store.connection().await;
        let kill_server = async {
            // kill the server at a different moment of the transaction each time
            for _ in 0..kill_count * 7 {
                tokio::task::yield_now().await;
            }
            if kill_count < 6 {
                tokio::task::block_in_place(|| server.kill());
            }
        };
        let (written, ()) = tokio::join!(write(&mut connection, test_stream(1), &batch), kill_server);
        drop(connection);
        if kill_count < 6 {
            tokio::task::block_in_place(|| server.start_again());
            kill_count += 1;
        }
        let key = events_key(test_stream(1).id);
        let cursor = store.cursor(&key).await;
        assert!(written.is_err() || cursor == stored + 60);
        assert!(cursor == stored || cursor == stored + 60, "{cursor} after {stored}");
        stored = cursor;
    }
    assert_eq!(store.event_counts(), (600, 600));
}
