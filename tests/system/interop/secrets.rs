//! Plants a secret, lets an official supervisor report it back, and searches everything that a node keeps or shows.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use ampora_api_types::secrets::{PUT_SECRET, PutSecret};
use ampora_api_types::tokens::Role;
use ampora_storage::kv::SledKv;
use ampora_storage::parts;
use ampora_test_kit::postgres::{Server, Version, sql_at};
use ampora_test_kit::{Node, TIMEOUT, eventually, http_client, requests, send};

use super::clients::{Settings, Supervisor, Transport};
use super::testbed::Testbed;
use crate::cluster::events::Events;

/// Every writer escapes this value in its own way. Nothing about it or its place suggests a secret to the redaction.
const VALUE: &str = r#"lilac "otter" $x \ <walrus's> heron"#;
/// The parts of the value that no escape changes.
const WORDS: [&str; 4] = ["lilac", "otter", "walrus", "heron"];
/// The text that takes the place of the value. A search that does not find it is blind.
const REFERENCE: &str = "ampora:secret.note";

/// The collector reports the value in its effective configuration.
const WORKING: &str = r#"
receivers: {otlp: {protocols: {http: {endpoint: "127.0.0.1:0", cors: {allowed_origins: ["${ampora:secret.note}"]}}}}}
exporters: {debug: {}}
service:
  pipelines:
    traces: {receivers: [otlp], exporters: [debug]}
"#;

#[track_caller]
fn assert_clean(place: &str, text: &str) {
    for word in WORDS {
        let found = text.find(word).map(|at| &text[text.floor_char_boundary(at.saturating_sub(200))..at + word.len()]);
        assert_eq!(found, None, "{place} has the value");
    }
}

/// Returns the content of a file, or of all files in a directory. The node may remove files meanwhile.
fn content(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| content(&entry.path())).collect(),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned(),
    }
}

/// Returns the log and the rows of a stopped node. In its files, they are compressed.
fn stored_values(store: &Path) -> String {
    let (kv, mut values) = (SledKv::open(store, Arc::new(|_| {})).unwrap(), Vec::new());
    for (from, to) in [(b"l", b"m"), (b"r", b"s")] {
        let walked = parts::walk(&kv, from, to, |_, value| {
            values.extend(value);
            Ok(true)
        });
        walked.unwrap();
    }
    String::from_utf8_lossy(&values).into_owned()
}

/// Returns the answers to all reads of the API, with and without `raw`.
fn responses(node: &Node, token: &str, uid: &str) -> String {
    let (document, rollout) = (node.get("/openapi.json"), node.group("everyone").latest_rollout.unwrap());
    let paths = document["paths"].as_object().unwrap().iter();
    let reads = paths.filter(|(path, item)| !item["get"].is_null() && !path.ends_with("/events"));
    let mut answers = String::new();
    for (path, _) in reads {
        let names = [("/groups/", "everyone"), ("/secrets/", "note")];
        let name = names.iter().find(|(area, _)| path.contains(area)).map_or("edge", |(_, name)| name);
        let path =
            path.replace("{uid}", uid).replace("{name}", name).replace("{version}", "1").replace("{id}", &rollout);
        let queries =
            if path.ends_with("/diff") { ["?from=1&to=2", "?from=1&to=2&raw=true"] } else { ["", "?raw=true"] };
        for query in queries {
            let url = format!("{}{path}{query}", node.admin_url());
            answers.push_str(&send(http_client().get(url).bearer_auth(token)).body.to_string());
        }
    }
    answers
}

#[test]
fn a_secret_reaches_the_collector_and_nothing_else() {
    let database = Server::shared(Version::Newest).database();
    let testbed = Testbed::new(&[&format!("postgres.url={}", database.url), "log.level=debug"]);
    let node = &testbed.node;
    let mut events = Events::open(node, &node.token, "", "");
    node.call(&PUT_SECRET.at(["note"]).body(&PutSecret { value: Some(VALUE.to_owned()), ..PutSecret::default() }));
    testbed.deploy(WORKING);
    let agent = &["collector_crash_log_snippet_kib: 4"];
    let settings = Settings { agent, ..Settings::new(&testbed.opamp, Transport::WebSocket) };
    let supervisor = Supervisor::with(&testbed.client_dir("agent"), &settings);
    let uid = testbed.wait_for_uid();
    testbed.wait_applied(&uid, TIMEOUT);
    assert!(supervisor.collector_file().contains("walrus"));
    node.until(&format!("/agents/{uid}/effective-config?raw=true"), "the collector's own report", |report| {
        ["url_path", REFERENCE].iter().all(|text| report.to_string().contains(text))
    });

    // The collector quotes an address that it cannot use in its error.
    testbed.deploy(&WORKING.replace("127.0.0.1:0", "${ampora:secret.note}"));
    node.until_agent(&uid, "the collector's error", |agent| agent.config.error.contains(REFERENCE));

    let tokens = [Role::Viewer, Role::Operator].map(|role| node.call(&requests::create_token("reader", role)).token);
    let answers = tokens.iter().flatten().chain([&node.token]).map(|token| responses(node, token, &uid));
    let mut places = vec![("the responses", answers.collect::<String>())];
    node.put_group("the-end");
    let mut stream = String::new();
    while !stream.contains("the-end") {
        stream.push_str(&events.skip_to("data: "));
    }
    places.push(("the event stream", stream));
    let tables = "select query_to_xml(format('table %I.%I', schemaname, tablename), true, false, '') from pg_tables \
                  where schemaname not in ('pg_catalog', 'information_schema')";
    let exported = eventually("the error is in Postgres", || {
        Some(sql_at(&database.url, tables)).filter(|rows| rows.contains("url_path") && rows.contains("missing port"))
    });
    places.push(("Postgres", exported));
    let [backup, export] = ["fleet.backup", "export"].map(|name| node.home().join(name));
    node.try_run(&["cluster", "backup", "save", backup.to_str().unwrap()]).succeeded();
    node.try_run(&["export", export.to_str().unwrap()]).succeeded();
    node.stop();
    let key = fs::read_to_string(node.data_dir().join("secrets.key")).unwrap();
    assert!(!content(&backup).contains(key.trim()) && !node.log().contains(key.trim()));
    places.extend(
        [("the backup", backup), ("the export", export), ("the data", node.data_dir())]
            .map(|(name, path)| (name, content(&path))),
    );
    places.push(("the store", stored_values(&node.data_dir().join("store"))));
    for (place, text) in places {
        assert!(text.contains(REFERENCE), "{place} lacks the reference");
        assert_clean(place, &text);
    }
    assert_clean("the log", &node.log());
}
