//! Tests of the backup endpoints.

use std::time::Duration;

use ampora_fleet::rows::{Row, RowKey};
use ampora_ids::NodeId;
use ampora_storage::backup::{ConfigBodyRemoved, Reader};
use http::Method;
use serde_json::{Value, json};

use crate::http::settings::{Limits, Settings};
use crate::testing::{TestApp, TestRequest, TestResponse, WALL_TIME};

fn backup_request(app: &TestApp) -> TestRequest<'_> {
    let path = "/api/v1/cluster/backups";
    app.request(Method::POST, path).role("admin")
}

async fn create_backup(app: &TestApp) -> Value {
    backup_request(app).send().await.ok(201)
}

async fn download(app: &TestApp, id: &Value) -> TestResponse {
    let id = id.as_str().unwrap();
    let path = format!("/api/v1/cluster/backups/{id}");
    app.request(Method::GET, &path).role("admin").send().await
}

fn backup_rows(response: &TestResponse) -> Vec<(RowKey, Row)> {
    assert_eq!(response.status, 200);
    let mut reader = Reader::open(&*response.body).unwrap();
    let mut rows = Vec::new();
    while let Some(chunk) = reader.next_rows().unwrap() {
        rows.extend(chunk);
    }
    rows
}

#[tokio::test]
async fn backup_excludes_later_changes() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    app.add_agent(1, &[("env", "prod")]);
    let taken = backup_request(&app).send().await;
    let backup = taken.ok(201);
    assert_eq!(taken.header("location"), format!("/api/v1/cluster/backups/{}", backup["id"].as_str().unwrap()));
    assert_eq!(backup["cluster_id"], format!("{:032x}", 0xa1));
    assert_eq!((&backup["state"], &backup["agents"]), (&json!("ready"), &json!(1)));
    app.add_agent(2, &[]);
    app.upload_version("edge", "a: 2\n").await;
    let downloaded = download(&app, &backup["id"]).await;
    assert_eq!(downloaded.header("content-type"), "application/octet-stream");
    let header = Reader::open(&*downloaded.body).unwrap().header().clone();
    assert_eq!(json!(header.applied_index), backup["applied_index"]);
    assert_eq!((header.node, header.created_at), (NodeId(1), WALL_TIME));
    let rows = backup_rows(&downloaded);
    let count = |predicate: fn(&RowKey) -> bool| rows.iter().filter(|(key, _)| predicate(key)).count();
    assert_eq!(count(|key| matches!(key, RowKey::Agent(_))), 1);
    assert_eq!(count(|key| matches!(key, RowKey::BodyMeta(_))), 1);
    assert_eq!(count(|key| matches!(key, RowKey::BodyPart(..))), 1);
    // One record for the version and one for the backup.
    assert_eq!(count(|key| matches!(key, RowKey::Audit(_))), 2);
    // A retained backup can be downloaded repeatedly.
    assert_eq!(backup_rows(&download(&app, &backup["id"]).await), rows);
}

#[tokio::test]
async fn backups_are_audited_and_idempotent() {
    let app = TestApp::new();
    let take_with_key = || backup_request(&app).header("idempotency-key", "nightly").send();
    let first = take_with_key().await.ok(201);
    assert_eq!(take_with_key().await.ok(201), first);
    download(&app, &first["id"]).await;
    let audit = app.request(Method::GET, "/api/v1/audit").role("admin");
    let audit = audit.send().await.ok(200);
    let actions: Vec<_> = audit["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| (item["action"].clone(), item["target"].clone()))
        .collect();
    let record_of = |action: &str| (json!(action), first["id"].clone());
    assert_eq!(actions, [record_of("backup.download"), record_of("backup.create")]);
}

#[tokio::test]
async fn backups_are_evicted_and_expire() {
    let app = TestApp::new();
    // Only two backups are retained, so the third evicts the first.
    let [one, two, three] = [create_backup(&app).await, create_backup(&app).await, create_backup(&app).await];
    download(&app, &one["id"]).await.problem(404, "backup_not_found");
    assert_eq!(download(&app, &two["id"]).await.status, 200);
    // A backup expires after exactly ten minutes.
    app.advance_boot_time(599_999);
    assert_eq!(download(&app, &three["id"]).await.status, 200);
    app.advance_boot_time(1);
    download(&app, &three["id"]).await.problem(404, "backup_not_found");
}

#[tokio::test]
async fn excess_downloads_and_unknown_fields_are_rejected() {
    let app =
        TestApp::with(Settings { limits: Limits { backup_downloads: 0, ..Limits::default() }, ..Settings::default() });
    let backup = create_backup(&app).await;
    let response = download(&app, &backup["id"]).await;
    response.problem(503, "overloaded");
    backup_request(&app).json(&json!({})).send().await.ok(201);
    let response = backup_request(&app).json(&json!({"name": "x"})).send().await;
    response.problem(422, "validation_failed");
}

/// A stalled client must not keep a backup in memory or block a thread forever.
#[tokio::test]
async fn stalled_download_is_aborted() {
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    let chunk = || super::BackupChunk::Bytes(bytes::Bytes::new());
    let timeout = Duration::from_millis(10);
    super::send_chunk(&sender, chunk(), timeout).unwrap();
    let stalled = super::send_chunk(&sender, chunk(), timeout).expect_err("sending should time out");
    assert!(stalled.to_string().contains("too long"), "{stalled}");
    assert!(receiver.recv().await.is_some());
    drop(receiver);
    let gone = super::send_chunk(&sender, chunk(), timeout).expect_err("sending should fail");
    assert!(gone.to_string().contains("gone"), "{gone}");
}

/// An incomplete backup must never look complete.
#[tokio::test]
async fn missing_body_aborts_the_download() {
    let app = TestApp::new();
    app.upload_version("edge", "a: 1\n").await;
    let backup = create_backup(&app).await;
    app.clear_stored_rows();
    let path = format!("/api/v1/cluster/backups/{}", backup["id"].as_str().unwrap());
    let result = app.request(Method::GET, &path).role("admin").try_send().await;
    assert_eq!(result.unwrap_err().to_string(), ConfigBodyRemoved.to_string());
}
