//! Tests of migrations: repeated, concurrent, with a newer schema, and through a pooler.

use ampora_storage_history::postgres::schema::{Migrated, known_version};
use ampora_storage_history::postgres::{Error, Purpose};
use ampora_test_kit::postgres::{Server, Version};

use crate::observer::open;

/// Counts the advisory locks of the current database only, because other tests share the server.
const COUNT_LOCKS: &str = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' \
     AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
const COUNT_MIGRATIONS: &str = "SELECT count(*), count(DISTINCT version) FROM ampora_schema_history";

#[tokio::test]
async fn a_repeated_migration_changes_nothing() {
    for version in Version::ALL {
        let server = Server::shared(version);
        let database = server.database();
        let postgres = open(&database.url);
        let latest = known_version();
        let error = postgres.check().await.unwrap_err();
        assert!(matches!(error, Error::SchemaOlder { found: 0, .. }), "{error}");
        let first = postgres.migrate().await.unwrap();
        assert_eq!(first, Migrated { from: 0, to: latest });
        server.sql(&database.name, "INSERT INTO history_cursor VALUES ('events:1', 7)");
        let second = postgres.migrate().await.unwrap();
        assert_eq!(second, Migrated { from: latest, to: latest });
        assert_eq!(postgres.check().await.unwrap(), latest);
        assert_eq!(server.sql(&database.name, COUNT_MIGRATIONS), format!("{latest}|{latest}"));
        assert_eq!(server.sql(&database.name, "SELECT seq FROM history_cursor"), "7");
        assert_eq!(server.sql(&database.name, COUNT_LOCKS), "0");
    }
}

#[tokio::test]
async fn only_one_of_many_nodes_migrates() {
    let server = Server::shared(Version::Distribution);
    let database = server.database();
    let (one, two, three) = (open(&database.url), open(&database.url), open(&database.url));
    let results = tokio::join!(one.migrate(), two.migrate(), three.migrate());
    let mut from_versions = [results.0.unwrap().from, results.1.unwrap().from, results.2.unwrap().from];
    from_versions.sort_unstable();
    let latest = known_version();
    assert_eq!(from_versions, [0, latest, latest]);
    assert_eq!(server.sql(&database.name, COUNT_MIGRATIONS), format!("{latest}|{latest}"));
}

#[tokio::test]
async fn a_newer_schema_is_not_changed() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    let postgres = open(&database.url);
    postgres.migrate().await.unwrap();
    let newer = known_version() + 1;
    let insert_newer = format!(
        "INSERT INTO ampora_schema_history SELECT {newer}, 'later', applied_on, '1' FROM ampora_schema_history LIMIT 1"
    );
    server.sql(&database.name, &insert_newer);
    for error in [postgres.check().await.unwrap_err(), postgres.migrate().await.unwrap_err()] {
        let error_text = error.to_string();
        assert!(error_text.contains(&format!("version {newer}")), "{error_text}");
        assert!(error_text.contains(&format!("up to {}", known_version())), "{error_text}");
        assert!(!error.is_transient());
    }
}

#[tokio::test]
async fn a_migration_that_was_changed_after_release_is_an_error() {
    let server = Server::shared(Version::Oldest);
    let database = server.database();
    let postgres = open(&database.url);
    postgres.migrate().await.unwrap();
    server.sql(&database.name, "UPDATE ampora_schema_history SET checksum = '1' WHERE version = 1");
    let error = postgres.migrate().await.unwrap_err();
    assert!(error.reason().contains("V1__history_cursor"), "{}", error.reason());
}

#[tokio::test]
async fn checking_the_schema_needs_only_read_permissions() {
    let server = Server::shared(Version::Newest);
    let database = server.database();
    open(&database.url).migrate().await.unwrap();
    server.sql(&database.name, "CREATE ROLE reader LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader");
    let reader = open(&database.url.replace("user=postgres", "user=reader"));
    assert_eq!(reader.check().await.unwrap(), known_version());
}

#[tokio::test]
async fn migrating_through_a_pooler_in_transaction_mode_is_an_error() {
    let server = Server::shared(Version::Distribution);
    for (mode, size) in [("transaction", 1), ("transaction", 5), ("session", 5)] {
        let database = server.database();
        let pooler = server.pooler(mode, size);
        let proxied = open(&pooler.url(&database.name));
        // keep other backends idle, as in a pooler with other clients
        let mut held = Vec::new();
        for _ in 1..size.min(4) {
            held.push(proxied.primary().await.unwrap());
        }
        for connection in &held {
            connection.without_transaction("one", Purpose::Read, "SELECT 1").await.unwrap();
        }
        let migrated = proxied.migrate().await;
        if mode == "session" {
            assert_eq!(migrated.unwrap().to, known_version());
            continue;
        }
        let error = migrated.unwrap_err();
        assert!(matches!(error, Error::BehindPooler { .. }), "{}", error.reason());
        assert!(error.to_string().contains("`ampora cluster migrate`"));
        assert_eq!(server.sql(&database.name, COUNT_LOCKS), "0");
        open(&database.url).migrate().await.unwrap();
        assert_eq!(proxied.check().await.unwrap(), known_version());
    }
}
