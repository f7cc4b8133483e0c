//! Tests the daily partitions of the event table: where events are stored, when partitions are created, and what
//! happens at midnight.

use ampora_storage_history::postgres::days::{DAY_MS, Day};
use ampora_storage_history::postgres::partitions::ensure_ahead;
use ampora_storage_history::postgres::read::history;
use ampora_storage_history::query::Query;
use ampora_test_kit::postgres::{Server, Version};
use ampora_time::WallTime;
use futures_util::future::join_all;

use crate::export::fixtures::{Store, agent, event, now, pool, test_stream, write};

/// Sets a non-default time zone and date format. The zone is abbreviated `IST`, which Postgres parses as Israel
/// Standard Time by default, so timestamps do not survive a round trip through text.
const OTHER_TIME_ZONE: &str = "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = ''Asia/Kolkata''', \
    current_database()); EXECUTE format('ALTER DATABASE %I SET datestyle = ''German''', current_database()); END $$";

#[tokio::test]
async fn events_are_stored_by_utc_day_in_any_time_zone() {
    for version in Version::ALL {
        let store = Store::with_settings(Server::shared(version), OTHER_TIME_ZONE).await;
        let mut connection = store.connection().await;
        let midnight = Day::of(now()).start();
        let (yesterday, today) = (Day::of(midnight - 1), Day::of(midnight));
        let events = [event(1, midnight - 1, "{}"), event(2, midnight, "{}")];
        write(&mut connection, test_stream(1), &events).await.unwrap();
        let sql = "SELECT seq, tableoid::regclass FROM agent_status_history ORDER BY seq";
        let (first, second) = (yesterday.partition_name(), today.partition_name());
        assert_eq!(store.sql(sql), format!("1|{first}\n2|{second}"));
        // partitions that are created in advance cover the same days
        let created = ensure_ahead(&mut connection, midnight).await.unwrap();
        assert_eq!(created, 7, "{version:?}");
        assert_eq!(ensure_ahead(&mut connection, midnight).await.unwrap(), 0);
    }
}

#[tokio::test]
async fn partitions_belong_to_the_owner_of_their_table() {
    for version in Version::ALL {
        let store = Store::new(Server::shared(version)).await;
        let name = &store.database.name;
        store.sql(&format!(
            "CREATE ROLE {name}_owner; GRANT CREATE ON SCHEMA public TO {name}_owner; \
             ALTER TABLE agent_status_history OWNER TO {name}_owner; CREATE ROLE {name}_node IN ROLE {name}_owner; \
             ALTER DATABASE {name} SET role = {name}_node"
        ));
        let mut connection = pool(&store.database.url).primary().await.unwrap();
        ensure_ahead(&mut connection, now()).await.unwrap();
        let owners =
            "SELECT DISTINCT current_user, tableowner FROM pg_tables WHERE tablename LIKE 'agent_status_history_%'";
        assert_eq!(store.sql(owners), format!("{name}_node|{name}_owner"), "{version:?}");
    }
}

#[tokio::test]
async fn partitions_are_created_once_by_concurrent_nodes() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let creators = (0..5).map(|_| async {
        let mut connection = store.connection().await;
        ensure_ahead(&mut connection, now()).await.unwrap()
    });
    // 9 partitions: yesterday, today and the next 7 days
    assert_eq!(join_all(creators).await.into_iter().sum::<usize>(), 9);
    let count_partitions = "SELECT count(*) FROM pg_inherits WHERE inhparent = 'agent_status_history'::regclass";
    assert_eq!(store.sql(count_partitions), "9");
}

#[tokio::test]
async fn events_without_a_partition_go_to_the_nearest_and_keep_their_time() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    ensure_ahead(&mut connection, today.start()).await.unwrap();
    let distant_events = [
        event(1, WallTime::ZERO, r#"{"a":1}"#),
        event(2, today.before(31).start(), "{}"),
        event(3, WallTime::MAX, r#"{"at":"mine"}"#),
        event(4, today.after(8).start(), r#"{"a":"\u0000"}"#),
        event(5, today.before(20).start() + 5, "{}"),
        event(6, today.after(7).start() + 7, "{}"),
    ];
    write(&mut connection, test_stream(1), &distant_events).await.unwrap();
    let query = Query { agent: agent(1), since: None, until: None, kinds: Vec::new(), below: None, limit: 10 };
    let mut items = history(&mut connection, &query).await.unwrap();
    items.sort_by_key(|item| item.position.seq);
    let times: Vec<WallTime> = items.iter().map(|item| item.position.at).collect();
    let (first_at, last_at) = (today.before(20).start(), today.after(8).start() - 1);
    // a partition was created for the fifth event; it is the oldest, so it also receives the first two events
    assert_eq!(times, [first_at, first_at, last_at, last_at, first_at + 5, last_at - DAY_MS + 8]);
    let bodies: Vec<&str> = items.iter().map(|item| &*item.body).collect();
    assert_eq!(bodies[0], r#"{"a": 1, "at": "1970-01-01T00:00:00.000Z"}"#);
    assert_eq!(bodies[2], r#"{"at": "9999-12-31T23:59:59.999Z", "escaped": "{\"at\":\"mine\"}"}"#);
    assert!(bodies[3].ends_with(r#", "escaped": "{\"a\":\"\\u0000\"}"}"#), "{}", bodies[3]);
    assert_eq!(bodies[4..], ["{}", "{}"]);
}

#[tokio::test]
async fn a_table_without_partitions_gets_a_partition_for_today() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let mut connection = store.connection().await;
    let old = [event(1, WallTime::from_ms(5), "{}")];
    assert_eq!(write(&mut connection, test_stream(1), &old).await.unwrap(), 1);
    let select_partition = "SELECT tableoid::regclass FROM agent_status_history";
    assert_eq!(store.sql(select_partition), Day::of(now()).partition_name());
}

/// A partition that an operator detached but did not drop still occupies its name, so it cannot be created again.
#[tokio::test]
async fn a_partition_that_cannot_be_created_does_not_stop_writes() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    ensure_ahead(&mut connection, today.start()).await.unwrap();
    let detached = today.before(1).partition_name();
    store.sql(&format!("ALTER TABLE agent_status_history DETACH PARTITION {detached}"));
    let created = ensure_ahead(&mut connection, today.start()).await;
    assert!(created.is_err_and(|error| !error.is_transient()));
    let late = [event(1, today.before(1).start() + 5, "{}")];
    let written = write(&mut connection, test_stream(1), &late).await;
    assert_eq!(written.unwrap(), 1);
    let select_partition = "SELECT tableoid::regclass FROM agent_status_history";
    assert_eq!(store.sql(select_partition), today.partition_name());
}

#[tokio::test]
async fn operator_defined_partitions_are_used_and_never_changed() {
    let store = Store::new(Server::shared(Version::Distribution)).await;
    let mut connection = store.connection().await;
    let today = Day::of(now());
    let (from, to) = (today.before(3), today.after(2));
    store.sql(&format!(
        "CREATE TABLE mine PARTITION OF agent_status_history FOR VALUES FROM ('{from} 12:00+00') TO ('{to} 06:00+00')"
    ));
    // no daily partitions are created for the days that `mine` covers in part, because they would overlap it
    assert_eq!(ensure_ahead(&mut connection, today.start()).await.unwrap(), 5);
    let events = [event(1, now(), "{}"), event(2, to.start() + DAY_MS / 4, "{}")];
    write(&mut connection, test_stream(1), &events).await.unwrap();
    let select_partitions = "SELECT seq, tableoid::regclass FROM agent_status_history ORDER BY seq";
    assert_eq!(store.sql(select_partitions), "1|mine\n2|mine");
    store.sql("CREATE TABLE rest PARTITION OF agent_status_history DEFAULT");
    let ancient = [event(3, WallTime::from_ms(7), "{}")];
    write(&mut connection, test_stream(1), &ancient).await.unwrap();
    let select_body = "SELECT tableoid::regclass, body FROM agent_status_history WHERE seq = 3";
    assert_eq!(store.sql(select_body), "rest|{}");
}
