//! Tests of the content, redaction and size of events.

use ampora_fleet::records::{DescriptionFields, LabelFields};
use ampora_ids::{Fence, InstanceUid};
use ampora_proto::wire;
use ampora_storage_history::event::DOCUMENT_BYTES_MAX;
use ampora_time::WallTime;
use proptest::prelude::*;

use super::*;

/// Returns the stored JSON of an event and of its document, and asserts the properties that all events share.
fn event_json(event: AgentEvent) -> (Value, Option<Value>) {
    let pending = PendingEvent { at: WallTime::from_ms(7), agent: InstanceUid::from_u128(1), fence: Fence(3), event };
    let mut documents = Documents::default();
    let (event, document) = to_stored(&pending, &mut documents, &BTreeSet::new());
    // A document whose hash is already known is not returned again.
    let (second_event, second_document) = to_stored(&pending, &mut documents, &event.document.into_iter().collect());
    assert_eq!((&second_event, second_document), (&event, None));
    assert!(event.body.len() <= EVENT_BYTES_MAX, "{} bytes", event.body.len());
    assert_eq!((event.at, event.fence), (WallTime::from_ms(7), Fence(3)));
    assert_eq!(event.kind, pending.event.kind());
    let document_hash = document.as_ref().map(|document| document.hash);
    assert_eq!(event.document, document_hash);
    let body: Value = serde_json::from_str(&event.body).unwrap();
    assert!(body.is_object());
    let document = document.map(|document| {
        assert!(document.body.len() <= DOCUMENT_BYTES_MAX);
        serde_json::from_str(&document.body).unwrap()
    });
    (body, document)
}

fn effective_config(files: &[(&str, &[u8])]) -> AgentEvent {
    let file = |body: &[u8]| wire::AgentConfigFile {
        body: Bytes::copy_from_slice(body),
        content_type: "text/yaml".to_owned(),
        ..Default::default()
    };
    let files = files.iter().map(|(name, body)| ((*name).to_owned(), file(body)));
    let body =
        encoded(&wire::EffectiveConfig { config_map: Some(wire::AgentConfigMap { config_map: files.collect() }) });
    config_event(body)
}

fn config_event(body: Bytes) -> AgentEvent {
    AgentEvent::EffectiveConfig(Box::new(ReportedConfig {
        hash: BodyHash([0xab; 32]),
        base_hash: None,
        body: body.into(),
    }))
}

#[test]
fn connection_events_include_transport_reason_and_fence() {
    let (body, _) = event_json(AgentEvent::Connected { transport: Transport::WebSocket });
    assert_eq!(body, json!({"transport": "websocket", "fence": 3}));
    let (body, _) = event_json(AgentEvent::Disconnected(DisconnectReason::Lost));
    assert_eq!(body, json!({"reason": "lost", "fence": 3}));
    let (body, _) = event_json(AgentEvent::Disconnected(DisconnectReason::OwnerDied(NodeId(9))));
    assert_eq!(body, json!({"reason": "owner_died", "owner_node": 9, "fence": 3}));
}

#[test]
fn health_event_includes_times_and_components_and_is_redacted() {
    let component = wire::ComponentHealth { status: "StatusOK".to_owned(), healthy: true, ..Default::default() };
    let tree = wire::ComponentHealth {
        last_error: "cannot reach https://me:hunter2@example.com/".to_owned(),
        start_time_unix_nano: 1_700_000_000_123_000_000,
        component_health_map: [("pipeline:traces".to_owned(), component)].into(),
        ..Default::default()
    };
    let (body, _) = event_json(AgentEvent::Health(encoded(&tree)));
    assert_eq!(body["start_time"], "2023-11-14T22:13:20.123Z");
    assert_eq!(body["components"]["pipeline:traces"]["status"], "StatusOK");
    assert!(!body.to_string().contains("hunter2"), "{body}");
    assert!(body.get("truncated").is_none());
}

#[test]
fn health_event_leaves_out_the_components_that_are_as_healthy_as_their_parent() {
    let node = |status: &str, components: &[(&str, &wire::ComponentHealth)]| wire::ComponentHealth {
        healthy: true,
        status: status.to_owned(),
        component_health_map: components.iter().map(|(name, it)| ((*name).to_owned(), (*it).clone())).collect(),
        ..Default::default()
    };
    let (fine, retrying) = (node("StatusOK", &[]), node("StatusRecoverableError", &[]));
    let logs = node("StatusOK", &[("batch", &fine), ("otlp", &retrying)]);
    let tree = node("StatusOK", &[("logs", &logs), ("traces", &node("StatusOK", &[("batch", &fine)]))]);
    let (body, _) = event_json(AgentEvent::Started { health: encoded(&tree), startup_ms: 900 });
    let names = |node: &Value| Vec::from_iter(node["components"].as_object().unwrap().keys().cloned());
    assert_eq!([names(&body), names(&body["components"]["logs"])], [["logs"], ["otlp"]]);
    assert_eq!(body["startup_ms"], 900);
}

/// A supervisor may send a megabyte of its collector's log, with the cause at the end.
#[test]
fn a_long_error_is_shortened_in_the_middle() {
    let log = "info\t\u{1b}[0m nothing to see\n".repeat(40_000);
    let error = format!("collector exited\n{log}address already in use\n");
    let health =
        AgentEvent::Health(encoded(&wire::ComponentHealth { last_error: error.clone(), ..Default::default() }));
    let failed = AgentEvent::ConfigStatus {
        hash: [7; 32].into(),
        status: ConfigStatus::Failed,
        error: error.into(),
        version: None,
    };
    for (event, field) in [(health, "last_error"), (failed, "error")] {
        let (body, _) = event_json(event);
        let text = body[field].as_str().unwrap();
        assert!(text.starts_with("collector exited\n"), "{text}");
        assert!(text.ends_with("\naddress already in use"), "{text}");
        assert!(text.len() > 8 * 1024, "{}", text.len());
        assert_eq!(body["truncated"], true);
    }
}

#[test]
fn oversized_health_tree_drops_components_and_is_marked_truncated() {
    let component = wire::ComponentHealth { status: "x".repeat(1_000), ..Default::default() };
    let tree = wire::ComponentHealth {
        healthy: true,
        status: "StatusOK".to_owned(),
        component_health_map: (0..100).map(|n| (n.to_string(), component.clone())).collect(),
        ..Default::default()
    };
    let (body, _) = event_json(AgentEvent::Health(encoded(&tree)));
    assert_eq!(body["truncated"], true);
    assert_eq!((&body["healthy"], &body["status"]), (&true.into(), &"StatusOK".into()));
    assert!(body.get("components").is_none());
}

#[test]
fn events_use_the_field_names_of_the_rest_api() {
    let label =
        |key: &'static str, value: &'static str| LabelFields { key: key.into(), value: value.into(), scalar: true };
    let (body, _) = event_json(AgentEvent::Description {
        description: Arc::new(
            DescriptionFields {
                name: "web-1".into(),
                agent_type: "otelcol".into(),
                agent_version: "1.2".into(),
                labels: vec![label("env", "prod"), label("dsn", "pg://me:hunter2@db/x")],
                truncated: false,
            }
            .pack(),
        ),
        capabilities: 0x3,
    });
    assert_eq!((&body["name"], &body["agent_type"]), (&"web-1".into(), &"otelcol".into()));
    assert_eq!(body["labels"]["env"], "prod");
    assert_eq!(body["capabilities"], json!(["ReportsStatus", "AcceptsRemoteConfig"]));
    assert!(!body.to_string().contains("hunter2"), "{body}");

    let (body, _) = event_json(AgentEvent::ConfigStatus {
        hash: [0xfe, 0x01].into(),
        status: ConfigStatus::Failed,
        error: "password=hunter2 was refused".into(),
        version: Some(Box::new(DesiredVersion { name: "edge".into(), version: 2, parts: vec!["cut@1".to_owned()] })),
    });
    assert_eq!(body["version"], json!({"name": "edge", "version": 2, "parts": ["cut@1"]}));
    assert_eq!((&body["hash"], &body["status"]), (&"fe01".into(), &"failed".into()));
    assert!(!body["error"].to_string().contains("hunter2"), "{body}");

    let package = wire::PackageStatus {
        agent_has_version: "2".to_owned(),
        status: wire::PackageStatusEnum::InstallFailed.into(),
        error_message: "Authorization: Bearer abcdef0123456789".to_owned(),
        ..Default::default()
    };
    let (body, _) = event_json(AgentEvent::Packages(encoded(&wire::PackageStatuses {
        packages: [("collector".to_owned(), package)].into(),
        ..Default::default()
    })));
    let stored = &body["packages"][0];
    assert_eq!((&stored["name"], &stored["version"]), (&"collector".into(), &"2".into()));
    assert_eq!(stored["status"], "install_failed");
    assert!(!body.to_string().contains("abcdef"), "{body}");
}

#[test]
fn effective_configuration_is_stored_as_a_redacted_document() {
    let (body, document) = event_json(effective_config(&[
        ("collector.yaml", b"exporters:\n  otlp:\n    api_key: hunter2\n"),
        ("other", b"\xff\xfe"),
    ]));
    let hash = "ab".repeat(32);
    assert_eq!(
        body,
        json!({"hash": hash, "files": [
            {"name": "collector.yaml", "content_type": "text/yaml"},
            {"name": "other", "content_type": "text/yaml"},
        ]})
    );
    let document = document.unwrap();
    assert_eq!((&document["hash"], &document["redacted"]), (&hash.into(), &true.into()));
    let text = document["files"][0]["body"].as_str().unwrap();
    assert!(text.contains("otlp") && !text.contains("hunter2"), "{text}");

    // The first body is too large as it is. The second becomes too large in the conversion to UTF-8, which replaces
    // each invalid byte with a three-byte character.
    for large in [vec![b'x'; DOCUMENT_BYTES_MAX + 1], vec![0xff; DOCUMENT_BYTES_MAX / 2]] {
        let (body, document) = event_json(effective_config(&[("a", &large)]));
        assert_eq!(body["document"], "too_large");
        assert_eq!(body["files"][0]["name"], "a");
        assert!(document.is_none());
    }
}

/// Generates strings from empty to very long, including control characters.
fn any_text() -> impl Strategy<Value = String> {
    prop_oneof![
        ".{0,40}",
        Just("password=\u{0}\"\\".to_owned()),
        (1_usize..200_000).prop_map(|length| "é\u{1}".repeat(length)),
    ]
}

fn any_tree() -> impl Strategy<Value = wire::ComponentHealth> {
    let leaf = (any::<bool>(), any::<u64>(), any_text(), any_text()).prop_map(
        |(healthy, start_time_unix_nano, status, last_error)| wire::ComponentHealth {
            healthy,
            start_time_unix_nano,
            status,
            last_error,
            ..Default::default()
        },
    );
    leaf.prop_recursive(4, 16, 4, |inner| {
        let map = proptest::collection::btree_map(any_text(), inner, 0..4);
        (map, any_text()).prop_map(|(component_health_map, status)| wire::ComponentHealth {
            component_health_map,
            status,
            ..Default::default()
        })
    })
}

fn any_event() -> impl Strategy<Value = AgentEvent> {
    let random_bytes = || proptest::collection::vec(any::<u8>(), 0..400).prop_map(Bytes::from);
    let files = proptest::collection::vec((any_text(), random_bytes()), 0..6);
    let package = (any_text(), any::<i32>(), any_text()).prop_map(|(version, status, error)| wire::PackageStatus {
        agent_has_version: version,
        status,
        error_message: error,
        ..Default::default()
    });
    let packages = proptest::collection::btree_map(any_text(), package, 0..6);
    prop_oneof![
        any_tree().prop_map(|tree| AgentEvent::Health(encoded(&tree))),
        random_bytes().prop_map(AgentEvent::Health),
        random_bytes().prop_map(AgentEvent::Packages),
        random_bytes().prop_map(config_event),
        files.prop_map(|files| {
            let files: Vec<_> = files.iter().map(|(name, body)| (&**name, &**body)).collect();
            effective_config(&files)
        }),
        packages.prop_map(|packages| AgentEvent::Packages(encoded(&wire::PackageStatuses {
            packages,
            ..Default::default()
        }))),
        (random_bytes(), any_text()).prop_map(|(hash, error)| AgentEvent::ConfigStatus {
            hash: hash.to_vec().into(),
            status: ConfigStatus::Failed,
            error: error.into(),
            version: None,
        }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_event_is_valid_json_within_the_size_limit(event in any_event()) {
        event_json(event);
    }
}

fn encoded(message: &impl Message) -> bytes::Bytes {
    message.encode_to_vec().into()
}
