//! Tests event bodies that the Postgres type JSONB cannot store. They are stored in escaped form and do not block the
//! rest of their batch.

use ampora_ids::Fence;
use ampora_storage_history::event::{Document, EventKind, SpooledEvent};
use ampora_storage_history::export::Batch;
use ampora_storage_history::postgres::export::write_events;
use ampora_storage_history::postgres::latest::write_latest;
use ampora_storage_history::postgres::read::{document, history};
use ampora_storage_history::query::Query;
use ampora_test_kit::postgres::{Database, Server, Version};

use crate::export::fixtures::{CLUSTER_NUMBER, Store, agent, batch, event, hash, now, test_stream, write};

/// Returns problematic bodies, each with a flag that is `true` if reading it back unescapes it. The other bodies stay
/// escaped, because JSON parsers reject them too.
fn problematic_bodies() -> Vec<(String, bool)> {
    let nested = |levels| format!(r#"{{"a":{}{}}}"#, "[".repeat(levels), "]".repeat(levels));
    vec![
        (r#"{"a":"\u0000"}"#.to_owned(), true),
        (r#"{"a\u0000":[{"b":"x\u0000\u0000"}]}"#.to_owned(), true),
        (nested(99), true),
        (nested(120), true),
        (nested(10_000), false),
        (r#"{"a":"\ud800"}"#.to_owned(), false),
        (r#"{"a":"\udc00 and \ud83d"}"#.to_owned(), false),
        (r#"{"a":1e300}"#.to_owned(), true),
        (r#"{"a":1e131071,"b":1e-131071}"#.to_owned(), false),
        (r#"{"a":1e400000}"#.to_owned(), false),
        (format!(r#"{{"a":{}}}"#, "9".repeat(200)), true),
        (r#"{"escaped":"mine"}"#.to_owned(), true),
        // the client finds no problem in these bodies, but the server does
        (r#"{"a":}"#.to_owned(), false),
        (r#"{"a":1,}"#.to_owned(), false),
        (r#"{"a":"\x"}"#.to_owned(), false),
        (r#"{"a":truely}"#.to_owned(), false),
        ("nothing".to_owned(), false),
        (String::new(), false),
    ]
}

fn is_escaped(body: &str) -> bool {
    body.starts_with(r#"{"escaped": ""#)
}

fn parse_json(body: &str) -> serde_json::Value {
    serde_json::from_str(body).unwrap_or_else(|_| panic!("{body}"))
}

/// Returns events that alternate between valid and problematic bodies, each with a flag as in
/// [`problematic_bodies`].
fn mixed_events() -> Vec<(SpooledEvent, bool)> {
    let now = now();
    let bodies = problematic_bodies().into_iter().flat_map(|body| [(r#"{"a":1}"#.to_owned(), true), body]);
    let numbered = bodies.zip(1..);
    numbered.map(|((body, is_unescaped), seq)| (event(seq, now, &body), is_unescaped)).collect()
}

fn query_all() -> Query {
    Query { agent: agent(1), since: None, until: None, kinds: Vec::new(), below: None, limit: 1000 }
}

#[tokio::test]
async fn invalid_bodies_are_stored_and_block_no_others() {
    for version in Version::ALL {
        let store = Store::new(Server::shared(version)).await;
        let mut connection = store.connection().await;
        let (events, unescaped_flags): (Vec<_>, Vec<_>) = mixed_events().into_iter().unzip();
        let last_seq = events.last().unwrap().seq;
        assert_eq!(write(&mut connection, test_stream(1), &events).await.unwrap(), last_seq);
        assert_eq!(store.event_counts(), (last_seq, last_seq));
        let items = history(&mut connection, &query_all()).await.unwrap();
        for ((item, original), is_unescaped) in items.iter().rev().zip(&events).zip(unescaped_flags) {
            assert_eq!(item.position.seq, original.seq);
            let body = &*original.event.body;
            assert_eq!(!is_escaped(&item.body), is_unescaped, "{version:?}: {body}");
            // the bodies with huge numbers are not compared
            if is_unescaped && !body.contains("9999") && !body.contains("1e300") {
                assert_eq!(parse_json(&item.body), parse_json(body));
            }
        }
        // no valid body was escaped, because the writer isolates each body that the server rejects
        let escaped = "SELECT count(*) FROM agent_status_history WHERE body ? 'escaped'";
        assert_eq!(store.sql(escaped), "17");
        let text = r#"SELECT body ->> 'escaped' FROM agent_status_history WHERE seq = 2"#;
        assert_eq!(store.sql(text), r#"{"a":"\u0000"}"#);
    }
}

#[tokio::test]
async fn the_latest_state_accepts_invalid_bodies_too() {
    let store = Store::new(Server::shared(Version::Newest)).await;
    let mut connection = store.connection().await;
    for (number, (body, _)) in problematic_bodies().into_iter().enumerate() {
        let seq = number as u64 + 1;
        let mut bad = event(seq, now(), &body);
        bad.event.fence = Fence(seq);
        bad.event.kind = EventKind::ALL[number % 7];
        let bad = [bad];
        let written = write_latest(&mut connection, &batch(test_stream(1), &bad), CLUSTER_NUMBER).await;
        assert_eq!(written.unwrap(), seq, "{body}");
    }
    let agent_and_kind_counts =
        store.sql("SELECT count(*), sum((SELECT count(*) FROM jsonb_object_keys(state))) FROM agent_latest");
    assert_eq!(agent_and_kind_counts, "1|7");
}

#[tokio::test]
async fn documents_that_jsonb_cannot_store_are_escaped() {
    let store = Store::new(Server::shared(Version::Oldest)).await;
    let mut connection = store.connection().await;
    let mut documents = vec![Document { hash: hash(200), body: r#"{"good":1}"#.into() }];
    let mut events = Vec::new();
    for (number, (body, _)) in problematic_bodies().into_iter().enumerate() {
        let hash = hash(u8::try_from(number).unwrap());
        let mut spooled = event(number as u64 + 1, now(), "{}");
        spooled.event.document = Some(hash);
        events.push(spooled);
        documents.push(Document { hash, body: body.into() });
    }
    for stream in [test_stream(1), test_stream(2)] {
        let batch = Batch { documents: &documents, ..batch(stream, &events) };
        let written = write_events(&mut connection, &batch, 30, CLUSTER_NUMBER).await;
        assert_eq!(written.unwrap(), batch.upto);
    }
    assert_eq!(store.sql("SELECT count(*) FROM history_documents"), documents.len().to_string());
    for (number, (body, is_unescaped)) in problematic_bodies().into_iter().enumerate() {
        let hash = hash(u8::try_from(number).unwrap());
        let stored = document(&mut connection, &hash).await.unwrap().unwrap();
        assert_eq!(!is_escaped(&stored), is_unescaped, "{body}");
    }
    let missing = document(&mut connection, &hash(99)).await.unwrap();
    assert_eq!(missing, None);
}

#[tokio::test]
async fn characters_outside_the_encoding_of_the_database_are_escaped() {
    let server = Server::shared(Version::Distribution);
    let name = "latin".to_owned();
    let create = "CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0";
    server.sql("postgres", create);
    let url = server.url(&name);
    let store = Store::from_database(Database { name, url }, "").await;
    let mut connection = store.connection().await;
    let now = now();
    let bodies = [r#"{"a":"é"}"#, r#"{"a":"日本 😀"}"#, r#"{"a":"ü"}"#];
    let events: Vec<_> = (1..).zip(bodies).map(|(seq, body)| event(seq, now, body)).collect();
    assert_eq!(write(&mut connection, test_stream(1), &events).await.unwrap(), 3);
    let written = write_latest(&mut connection, &batch(test_stream(1), &events), CLUSTER_NUMBER).await;
    assert_eq!(written.unwrap(), 3);
    let items = history(&mut connection, &query_all()).await.unwrap();
    let read: Vec<_> = items.iter().rev().map(|item| parse_json(&item.body)).collect();
    assert_eq!(read, bodies.map(parse_json));
    let escaped = store.sql("SELECT count(*) FROM agent_status_history WHERE body ? 'escaped'");
    assert_eq!(escaped, "1");
}
