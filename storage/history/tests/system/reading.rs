//! Tests which server receives read queries while a real replica is up to date, paused, stopped or restarted.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ampora_storage_history::postgres::reader::{BEHIND_MAX, REPLICA_CHECK_INTERVAL, ReplicaState};
use ampora_storage_history::postgres::{Postgres, Purpose, ServerRole};
use ampora_test_kit::postgres::{Listen, PASSWORD, Server, Version};
use ampora_test_kit::{TIMEOUT, within};

use crate::observer::{TestObserver, open, options};

/// Repeats the replica check until it returns `expected`, because replay may be slow on a busy machine. The client's
/// manual clock does not advance meanwhile.
async fn await_replica_state(postgres: &Postgres, expected: ReplicaState) {
    let check = async || {
        let state = postgres.check_replica().await;
        (state == expected).then_some(()).ok_or(format!("{state:?}"))
    };
    within(TIMEOUT).until_async(&format!("a replica that is {expected:?}"), check).await.unwrap();
}

/// Runs the replica check while both servers are running. Repeats it if a server did not respond in time, because that
/// result is inconclusive.
async fn check_replica(postgres: &Postgres) -> ReplicaState {
    check_ignoring(postgres, &[ReplicaState::Unreachable, ReplicaState::Alone]).await
}

/// Repeats the replica check until its result is not in `ignored`, and returns that result.
async fn check_ignoring(postgres: &Postgres, ignored: &[ReplicaState]) -> ReplicaState {
    for _ in 0..20 {
        let state = postgres.check_replica().await;
        if !ignored.contains(&state) {
            return state;
        }
    }
    panic!("no server responds: {:?}", postgres.replica_state());
}

/// Runs a read query, and returns whether the primary or the replica served it.
async fn role_of_reader(postgres: &Postgres) -> ServerRole {
    let mut reader = postgres.reader().await.unwrap_or_else(|error| panic!("{}", error.reason()));
    let transaction = reader.connection.begin(Purpose::Read).await.unwrap();
    let rows = transaction.query("role", "SELECT pg_is_in_recovery()", &[]).await.unwrap();
    let target = if rows[0].get(0) { ServerRole::Replica } else { ServerRole::Primary };
    assert_eq!(transaction.role(), target);
    target
}

#[tokio::test]
async fn readers_use_the_replica_while_it_is_up_to_date() {
    for version in [Version::Oldest, Version::Newest] {
        let primary = Server::start(version, Listen::Socket, &[]);
        let replica = primary.replica(Listen::Socket);
        let observer = Arc::new(TestObserver::default());
        let mut settings = options(&primary.url("postgres"));
        settings.read_url = Some(replica.url("postgres"));
        settings.observer = Arc::<TestObserver>::clone(&observer);
        let postgres = Postgres::new(&settings).unwrap();
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary, "the servers were not checked yet");
        await_replica_state(&postgres, ReplicaState::Fresh).await;
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Replica);
        // an hour without writes
        observer.advance(Duration::from_secs(3600));
        await_replica_state(&postgres, ReplicaState::Fresh).await;

        // the replica stops replaying while the primary continues
        replica.sql("postgres", "SELECT pg_wal_replay_pause()");
        primary.sql("postgres", "CREATE TABLE t (n int)");
        for _ in 0..BEHIND_MAX.as_secs() / REPLICA_CHECK_INTERVAL.as_secs() {
            observer.advance(REPLICA_CHECK_INTERVAL);
            assert_eq!(check_replica(&postgres).await, ReplicaState::Fresh);
        }
        observer.advance(REPLICA_CHECK_INTERVAL);
        assert_eq!(check_replica(&postgres).await, ReplicaState::Behind);
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary);
        replica.sql("postgres", "SELECT pg_wal_replay_resume()");
        await_replica_state(&postgres, ReplicaState::Fresh).await;
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Replica);

        // the replica stops between two checks and is restarted
        replica.stop();
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary);
        assert_eq!(postgres.check_replica().await, ReplicaState::Unreachable);
        replica.start_again();
        await_replica_state(&postgres, ReplicaState::Fresh).await;
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Replica);

        // the primary stops: only the data of the replica is left
        primary.stop();
        let state = check_ignoring(&postgres, &[ReplicaState::Unreachable]).await;
        assert_eq!(state, ReplicaState::Alone);
        assert_eq!(role_of_reader(&postgres).await, ServerRole::Replica);
        let queries = observer.take_queries();
        for target in [ServerRole::Primary, ServerRole::Replica] {
            assert!(queries.iter().any(|(name, role, _)| *name == "role" && *role == target));
        }
    }
}

#[tokio::test]
async fn a_frozen_replica_is_detected_by_one_check() {
    let primary = Server::start(Version::Distribution, Listen::Socket, &[]);
    let replica = primary.replica(Listen::Socket);
    let mut settings = options(&primary.url("postgres"));
    settings.read_url = Some(replica.url("postgres"));
    let postgres = Postgres::new(&settings).unwrap();
    await_replica_state(&postgres, ReplicaState::Fresh).await;
    replica.freeze();
    assert_eq!(postgres.check_replica().await, ReplicaState::Unreachable);
    assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary);
    replica.thaw();
    await_replica_state(&postgres, ReplicaState::Fresh).await;

    // Between two checks, a read gives the replica up after three seconds. Its timer is set and polled before the timer of
    // this test, so it comes first even if the machine stalls.
    replica.freeze();
    let mut read = pin!(role_of_reader(&postgres));
    let early_role = tokio::select! {
        biased;
        role = &mut read => Some(role),
        () = async { tokio::time::sleep(Duration::from_secs(4)).await } => None,
    };
    assert_eq!(postgres.replica_state(), ReplicaState::Unreachable, "the read still waits for the replica");
    let role = match early_role {
        Some(role) => role,
        None => read.await,
    };
    assert_eq!(role, ServerRole::Primary);
    replica.thaw();
    await_replica_state(&postgres, ReplicaState::Fresh).await;
}

#[tokio::test]
async fn a_replica_that_lost_its_primary_is_not_up_to_date() {
    let primary = Server::start(Version::Distribution, Listen::Socket, &[]);
    let replica = primary.replica(Listen::Socket);
    let observer = Arc::new(TestObserver::default());
    let mut settings = options(&primary.url("postgres"));
    settings.read_url = Some(replica.url("postgres"));
    settings.observer = Arc::<TestObserver>::clone(&observer);
    let postgres = Postgres::new(&settings).unwrap();
    await_replica_state(&postgres, ReplicaState::Fresh).await;
    // the replica has replayed everything that it received, but receives nothing new
    replica.sql("postgres", "ALTER SYSTEM SET primary_conninfo = 'host=/nowhere'");
    replica.sql("postgres", "SELECT pg_reload_conf()");
    let is_disconnected = || replica.sql("postgres", "SELECT count(*) FROM pg_stat_wal_receiver") == "0";
    for _ in 0..500 {
        if is_disconnected() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(is_disconnected());
    primary.sql("postgres", "CREATE TABLE t (n int)");
    check_replica(&postgres).await;
    observer.advance(BEHIND_MAX + REPLICA_CHECK_INTERVAL);
    assert_eq!(check_replica(&postgres).await, ReplicaState::Behind);
    assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary);
}

#[tokio::test]
async fn the_primary_is_found_among_several_hosts_of_a_url() {
    let primary = Server::start(Version::Newest, Listen::Loopback, &[]);
    let replica = primary.replica(Listen::Loopback);
    let url = format!(
        "postgres://postgres:{PASSWORD}@127.0.0.1:{},127.0.0.1:{}/postgres?target_session_attrs=read-write",
        replica.port(),
        primary.port(),
    );
    let postgres = open(&url);
    let write = async |sql: &str| {
        let mut connection = postgres.primary().await?;
        let transaction = connection.begin(Purpose::Write).await?;
        transaction.batch("write", sql).await?;
        transaction.commit().await
    };
    write("CREATE TABLE t (n int)").await.unwrap();
    let has_replicated = || replica.sql("postgres", "SELECT to_regclass('t') IS NOT NULL") == "t";
    while !has_replicated() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    primary.stop();
    let error = write("INSERT INTO t VALUES (1)").await.unwrap_err();
    assert!(error.is_transient(), "{}", error.reason());
    replica.promote();
    write("INSERT INTO t VALUES (2)").await.unwrap();
    assert_eq!(replica.sql("postgres", "SELECT n FROM t"), "2");
}

#[tokio::test]
async fn readers_use_the_primary_if_there_is_no_replica() {
    let database = Server::shared(Version::Distribution).database();
    let postgres = open(&database.url);
    assert_eq!(postgres.check_replica().await, ReplicaState::Unknown);
    assert_eq!(role_of_reader(&postgres).await, ServerRole::Primary);
    // the primary itself is always up to date
    let mut settings = options(&database.url);
    settings.read_url = Some(database.url.clone());
    let postgres = Postgres::new(&settings).unwrap();
    assert_eq!(check_replica(&postgres).await, ReplicaState::Fresh);
    assert_eq!(postgres.reader().await.unwrap().connection.role(), ServerRole::Replica);
}
