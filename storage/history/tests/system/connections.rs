//! Tests connections to available, stopped, busy and frozen servers. Also checks that no error contains a password.

use std::sync::Arc;
use std::time::Duration;

use ampora_storage_history::postgres::{Error, PoolStatus, Postgres, Purpose, ServerRole};
use ampora_test_kit::postgres::{Listen, PASSWORD, Server, Version};
use tokio_postgres::types::Type;

use crate::observer::{TestObserver, TestRow, open, options};

/// Returns the value of a query with one row and one column.
async fn query_number(postgres: &Postgres, sql: &str) -> Result<i64, Error> {
    let mut connection = postgres.primary().await?;
    let transaction = connection.begin(Purpose::Write).await?;
    let rows = transaction.query("number", sql, &[]).await?;
    transaction.commit().await?;
    Ok(rows[0].get(0))
}

#[tokio::test]
async fn queries_have_limits_and_are_observed() {
    for version in Version::ALL {
        let database = Server::shared(version).database();
        let observer = Arc::new(TestObserver::default());
        let mut settings = options(&database.url);
        settings.observer = Arc::<TestObserver>::clone(&observer);
        let postgres = Postgres::new(&settings).unwrap();
        assert_eq!(postgres.status(), PoolStatus::default(), "no connection is open yet");
        let mut connection = postgres.primary().await.unwrap();
        assert_eq!(postgres.status().used, 1);
        let transaction = connection.begin(Purpose::Read).await.unwrap();
        let select_settings =
            "SELECT current_setting('statement_timeout') || current_setting('application_name') || $1";
        let rows = transaction.query("limits_seen", select_settings, &[(&"!", Type::TEXT)]).await;
        assert_eq!(rows.unwrap()[0].get::<_, String>(0), "10sampora!");
        let refused = transaction.execute("write", "CREATE TABLE t ()", &[]).await;
        let error = refused.unwrap_err();
        assert!(error.reason().contains("read-only transaction (25006)"), "{}", error.reason());
        drop(transaction);
        drop(connection);
        let queries = observer.take_queries();
        let names: Vec<&str> = queries.iter().map(|(name, _, _)| *name).collect();
        assert_eq!(names, ["begin", "limits", "limits_seen", "write"]);
        assert!(queries.iter().all(|(_, target, _)| *target == ServerRole::Primary));
        assert_eq!(query_number(&postgres, "SELECT 7::bigint").await.unwrap(), 7);
    }
}

#[tokio::test]
async fn rows_are_copied_and_dropped_transactions_are_rolled_back() {
    let database = Server::shared(Version::Distribution).database();
    let postgres = open(&database.url);
    let mut connection = postgres.primary().await.unwrap();
    let transaction = connection.begin(Purpose::Write).await.unwrap();
    transaction.batch("make", "CREATE TABLE t (n bigint, s text)").await.unwrap();
    transaction.commit().await.unwrap();
    for should_commit in [true, false] {
        let transaction = connection.begin(Purpose::Write).await.unwrap();
        let rows: Vec<TestRow> = (0..100).map(|n| TestRow(n, format!("row {n}"))).collect();
        let copy = "COPY t FROM STDIN BINARY";
        let copied = transaction.copy("copy", copy, &[Type::INT8, Type::TEXT], &rows).await;
        assert_eq!(copied.unwrap(), 100);
        if should_commit {
            transaction.commit().await.unwrap();
        }
    }
    drop(connection);
    assert_eq!(query_number(&postgres, "SELECT count(*) FROM t").await.unwrap(), 100);
}

#[tokio::test]
async fn a_restarted_server_can_be_used_again() {
    let server = Server::start(Version::Newest, Listen::Socket, &[]);
    let postgres = open(&server.url("postgres"));
    assert_eq!(query_number(&postgres, "SELECT 1::bigint").await.unwrap(), 1);
    server.stop();
    let error = query_number(&postgres, "SELECT 1::bigint").await.unwrap_err();
    assert!(error.is_transient(), "{}", error.reason());
    server.start_again();
    assert_eq!(query_number(&postgres, "SELECT 2::bigint").await.unwrap(), 2);
    // the pool also recovers if the server is killed during a transaction
    let mut connection = postgres.primary().await.unwrap();
    let transaction = connection.begin(Purpose::Write).await.unwrap();
    server.kill();
    let error = transaction.query("q", "SELECT 1", &[]).await.unwrap_err();
    assert!(error.is_transient(), "{}", error.reason());
    drop(transaction);
    drop(connection);
    server.start_again();
    assert_eq!(query_number(&postgres, "SELECT 3::bigint").await.unwrap(), 3);
}

#[tokio::test]
async fn connections_to_a_standby_are_given_up_so_that_the_address_can_move() {
    let primary = Server::start(Version::Newest, Listen::Socket, &[]);
    let standby = primary.replica(Listen::Socket);
    let folder = tempfile::tempdir().unwrap();
    let address = folder.path().join(".s.PGSQL.5432");
    let point_to = |server: &Server| {
        drop(std::fs::remove_file(&address));
        std::os::unix::fs::symlink(server.socket_dir().join(format!(".s.PGSQL.{}", server.port())), &address).unwrap();
    };
    point_to(&standby);
    let postgres = open(&format!("postgres:///postgres?user=postgres&host={}", folder.path().display()));
    drop([postgres.primary().await.unwrap(), postgres.primary().await.unwrap(), postgres.primary().await.unwrap()]);
    let error = query_number(&postgres, "SELECT 1::bigint").await.unwrap_err();
    assert!(matches!(error, Error::Standby { .. }) && error.is_transient(), "{}", error.reason());
    point_to(&primary);
    assert_eq!(query_number(&postgres, "SELECT 2::bigint").await.unwrap(), 2);
}

#[tokio::test]
async fn waiting_for_a_frozen_server_has_a_time_limit() {
    let server = Server::start(Version::Distribution, Listen::Socket, &[]);
    let postgres = open(&server.url("postgres"));
    // idle connections are tested before reuse
    let idle = [postgres.primary().await, postgres.primary().await, postgres.primary().await];
    let mut connection = postgres.primary().await.unwrap();
    drop(idle);
    let transaction = connection.begin(Purpose::Read).await.unwrap();
    server.freeze();
    let (query_error, connect_error) = tokio::join!(transaction.query("q", "SELECT 1", &[]), postgres.primary(),);
    let query_error = query_error.unwrap_err();
    assert!(matches!(query_error, Error::Timeout { what: "q", seconds: 15, .. }), "{query_error}");
    let connect_error = connect_error.err().unwrap();
    assert!(matches!(connect_error, Error::Timeout { what: "connect", seconds: 15, .. }), "{connect_error}");
    assert!(query_error.is_transient() && connect_error.is_transient());
    drop(transaction);
    drop(connection);
    assert_eq!(postgres.status().idle, 0, "a connection with a pending response is not reused");
    server.thaw();
    assert_eq!(query_number(&postgres, "SELECT 4::bigint").await.unwrap(), 4);
}

#[tokio::test]
async fn a_cancelled_query_closes_its_connection() {
    let database = Server::shared(Version::Distribution).database();
    let postgres = open(&database.url);
    let mut connection = postgres.primary().await.unwrap();
    let transaction = connection.begin(Purpose::Write).await.unwrap();
    let slow = transaction.query("slow", "SELECT pg_sleep(20)", &[]);
    let timed_out = tokio::time::timeout(Duration::from_millis(100), slow).await;
    assert!(timed_out.is_err());
    drop(transaction);
    drop(connection);
    assert_eq!(postgres.status().idle, 0);
    assert_eq!(query_number(&postgres, "SELECT 5::bigint").await.unwrap(), 5);
    assert_eq!(postgres.status().idle, 1);
}

#[tokio::test]
async fn an_exhausted_pool_is_an_error() {
    let database = Server::shared(Version::Distribution).database();
    let mut settings = options(&database.url);
    settings.max_pool_size = 1;
    let postgres = Postgres::new(&settings).unwrap();
    let held = postgres.primary().await.unwrap();
    let error = postgres.primary().await.err().unwrap();
    assert!(matches!(error, Error::Full { size: 1, .. }), "{error}");
    assert!(error.is_transient());
    drop(held);
    assert!(postgres.primary().await.is_ok());
}

#[tokio::test]
async fn a_statement_that_runs_too_long_is_ended_by_the_server() {
    let database = Server::shared(Version::Distribution).database();
    let postgres = open(&database.url);
    let mut connection = postgres.primary().await.unwrap();
    let transaction = connection.begin(Purpose::Write).await.unwrap();
    transaction.batch("limit", "SET LOCAL statement_timeout = 50").await.unwrap();
    let error = transaction.query("q", "SELECT pg_sleep(20)", &[]).await.unwrap_err();
    assert!(matches!(&error, Error::Query { code, .. } if code.code() == "57014"), "{error}");
    assert!(error.is_transient());
    drop(transaction);
    drop(connection);
    assert_eq!(postgres.status().idle, 1, "the connection can still be used");
}

#[tokio::test]
async fn connection_errors_have_a_reason_but_no_password() {
    let server = Server::start(Version::Distribution, Listen::Loopback, &[]);
    let valid_url = server.tcp_url("postgres");
    assert_eq!(query_number(&open(&valid_url), "SELECT 1::bigint").await.unwrap(), 1);
    let port = server.port();
    let cases = [
        (valid_url.replace(PASSWORD, "hunter2wrong"), false, "password authentication failed"),
        (valid_url.replace(&format!(":{PASSWORD}"), ""), false, "password missing"),
        (
            format!("{}/nowhere", valid_url.rsplit_once('/').unwrap().0),
            false,
            "database \"nowhere\" does not exist (3D000)",
        ),
        (valid_url.replace(&port.to_string(), "1"), true, "127.0.0.1:1/postgres is unavailable"),
        (valid_url.replace("127.0.0.1", "nowhere.invalid"), true, "nowhere.invalid"),
    ];
    for (url, is_unavailable, expected_text) in cases {
        let mut settings = options(&url);
        settings.tls = Some(ampora_base::config::postgres_url::PostgresTls::Disable);
        let postgres = Postgres::new(&settings).unwrap();
        let error = query_number(&postgres, "SELECT 1::bigint").await.unwrap_err();
        let error_text = format!("{} {error:?} {postgres:?} {settings:?}", error.reason());
        assert!(error_text.contains(expected_text), "{error_text}");
        assert!(!error_text.contains("hunter2"), "{error_text}");
        assert_eq!(error.is_transient(), is_unavailable, "{error_text}");
    }
}

#[test]
fn invalid_settings_are_rejected_without_connecting() {
    for (url, expected_text) in [
        ("postgres://u:hunter2@h/d?gssencmode=x", "`gssencmode`"),
        ("postgres://u:hunter2@h/d?sslrootcert=/nowhere/ca.pem", "/nowhere/ca.pem"),
    ] {
        let error = Postgres::new(&options(url)).unwrap_err();
        let error_text = format!("{} {error:?}", error.reason());
        assert!(error_text.contains(expected_text) && !error_text.contains("hunter2"), "{error_text}");
        assert!(!error.is_transient());
    }
    let error = ampora_base::config::postgres_url::Address::parse("postgres:///d").err();
    assert_eq!(error.as_deref(), Some("it names no host"));
}
