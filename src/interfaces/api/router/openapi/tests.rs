//! Tests that the OpenAPI document is complete and matches the routes.

use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use serde_json::Value;

use super::document;
use crate::http::auth::{Access, role_name};
use crate::router::routes;
use crate::testing::TestApp;

#[test]
fn every_operation_documents_the_access_rule_of_its_route() {
    let document = document();
    let mut public_paths = BTreeSet::new();
    let mut route_count = 0;
    for route in routes() {
        let method = route.endpoint.method.as_str().to_ascii_lowercase();
        let operation = &document["paths"][route.endpoint.path][&method];
        match route.access {
            Access::Open => {
                assert_eq!(operation["x-open"], true, "{}", route.endpoint.path);
                assert_eq!(operation["security"], serde_json::json!([]));
                public_paths.insert(route.endpoint.path);
            }
            Access::Needs(role) => {
                assert_eq!(operation["x-role"], role_name(role).as_str(), "{}", route.endpoint.path);
                assert!(operation["security"][0]["bearer"].is_array());
                let text = operation["description"].as_str().unwrap();
                assert!(text.contains(role_name(role).as_str()), "{text}");
            }
        }
        route_count += 1;
    }
    assert_eq!(all_operations(&document).len(), route_count);
    let expected = [
        "/api/docs",
        "/api/v1/openapi.json",
        "/api/v1/session",
        "/api/v1/session/provider",
        "/api/v1/session/tokens",
        "/health/live",
        "/health/ready",
        "/health/startup",
        "/metrics",
    ];
    assert_eq!(public_paths.into_iter().collect::<Vec<_>>(), expected);
}

/// Returns all operations with their paths and methods.
fn all_operations(document: &Value) -> Vec<(&String, &String, &Value)> {
    let paths = document["paths"].as_object().unwrap();
    paths
        .iter()
        .flat_map(|(path, item)| {
            let item = item.as_object().unwrap();
            item.iter().map(move |(method, entry)| (path, method, entry))
        })
        .collect()
}

#[test]
fn every_operation_is_fully_described() {
    let document = document();
    let mut ids = BTreeMap::new();
    for (path, method, operation) in all_operations(&document) {
        let id = operation["operationId"].as_str().expect(path);
        assert!(ids.insert(id, path).is_none(), "duplicate operation ID {id}");
        for parameter in operation["parameters"].as_array().expect(path) {
            let text = parameter["description"].as_str();
            assert!(text.is_some_and(|text| !text.is_empty()), "{path} {parameter}");
            assert!(parameter["schema"].is_object(), "{path} {parameter}");
        }
        let names_in_path: Vec<&str> =
            path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect();
        let parameters = operation["parameters"].as_array().unwrap();
        let documented_names: Vec<&str> = parameters
            .iter()
            .filter(|entry| entry["in"] == "path")
            .map(|entry| entry["name"].as_str().unwrap())
            .collect();
        assert_eq!(names_in_path, documented_names, "{path}");
        let tag = &operation["tags"][0];
        let tags = document["tags"].as_array().unwrap();
        assert!(tags.iter().any(|entry| entry["name"] == *tag), "{tag}");
        let responses = operation["responses"].as_object().unwrap();
        assert!(responses.keys().any(|status| status.starts_with('2')), "{path}");
        let is_write = ["put", "post", "delete"].contains(&method.as_str());
        let has_idempotency_key = parameters.iter().any(|entry| entry["name"] == "Idempotency-Key");
        // Sign-in takes no idempotency key: the session's secret is not stored, so a retry could not return it.
        let is_session = path.starts_with("/api/v1/session");
        assert_eq!(is_write && !is_session, has_idempotency_key, "{method} {path}");
    }
}

#[test]
fn every_reference_resolves_and_every_schema_is_used() {
    let document = document();
    let mut used = BTreeSet::new();
    collect_references(&document, &mut used);
    let schemas = document["components"]["schemas"].as_object().unwrap();
    let defined: BTreeSet<String> = schemas.keys().cloned().collect();
    assert_eq!(used, defined);
}

fn collect_references(value: &Value, into: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
                let name = reference.strip_prefix("#/components/schemas/");
                into.insert(name.expect(reference).to_owned());
            }
            fields.values().for_each(|field| collect_references(field, into));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_references(item, into)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[tokio::test]
async fn document_and_page_are_public_and_self_contained() {
    let app = TestApp::new();
    let response = app.request(Method::GET, "/api/v1/openapi.json").send().await;
    assert_eq!(response.ok(200), document());
    let page = app.request(Method::GET, "/api/docs").send().await;
    assert_eq!(page.status, 200);
    assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
    let text = std::str::from_utf8(&page.body).unwrap();
    for external_reference in ["http:", "https:", "src=", "@import", "url("] {
        assert!(!text.contains(external_reference), "{external_reference}");
    }
    let policy = page.header("content-security-policy");
    assert!(policy.starts_with("default-src 'none'; script-src 'sha256-"), "{policy}");
}
