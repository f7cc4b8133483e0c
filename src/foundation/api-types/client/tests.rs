//! Tests of the HTTP client against a server with scripted responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::*;
use crate::tokens::{DELETE_TOKEN, LIST_TOKENS};

/// A server that replays responses and records requests.
struct ScriptedServer {
    url: Url,
    requests: Arc<Mutex<Vec<String>>>,
    _tasks: JoinSet<()>,
}

impl ScriptedServer {
    /// Serves one response per connection, then stops listening.
    async fn start(responses: Vec<String>) -> ScriptedServer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let mut tasks = JoinSet::new();
        let recorded = requests.clone();
        tasks.spawn(async move {
            for response in responses {
                let (mut socket, _) = listener.accept().await.unwrap();
                let mut request = Vec::new();
                while !is_complete(&request) {
                    assert!(socket.read_buf(&mut request).await.unwrap() > 0);
                }
                recorded.lock().push(String::from_utf8(request).unwrap());
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        });
        ScriptedServer { url: Url::parse(&format!("http://{address}/behind/")).unwrap(), requests, _tasks: tasks }
    }

    fn client(&self) -> Client {
        Client::new(ClientOptions { url: self.url.clone(), token: Some("amp_x"), tls: None, seed: [7; 16] }).unwrap()
    }

    /// Returns the value of a header in each recorded request.
    fn headers(&self, name: &str) -> Vec<Option<String>> {
        let prefix = format!("{name}: ");
        let header_value = |request: &String| {
            let line = request.lines().find(|line| line.starts_with(&prefix))?;
            Some(line[prefix.len()..].to_owned())
        };
        self.requests.lock().iter().map(header_value).collect()
    }

    fn request_lines(&self) -> Vec<String> {
        let requests = self.requests.lock();
        let lines = requests.iter().filter_map(|request| request.lines().next());
        lines.map(str::to_owned).collect()
    }
}

/// Returns whether the request's headers and body have arrived completely.
fn is_complete(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let mut lengths = head.lines().filter_map(|line| line.strip_prefix("content-length: "));
    body.len() >= lengths.next().map_or(0, |length| length.parse().unwrap())
}

fn response(status: u16, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n{headers}\r\n{body}")
}

fn ok(body: &Value) -> String {
    response(200, "content-type: application/json\r\n", &body.to_string())
}

fn problem(status: u16, code: &str, retryable: bool, may_have_taken_effect: &str) -> String {
    let headers = "content-type: application/problem+json\r\nretry-after: 0\r\n";
    let body = json!({
        "title": "t", "status": status, "code": code, "retryable": retryable, "may_have_taken_effect": may_have_taken_effect,
    });
    response(status, headers, &body.to_string())
}

fn untyped(method: Method, path: &str) -> Call<Value> {
    Request::new(method, path.to_owned()).into()
}

fn expect_problem_code(result: Result<Reply<Value>, CallError>) -> String {
    match result {
        Err(CallError::Refused(problem)) => problem.code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn retries_send_the_same_idempotency_key_and_token() {
    let retryable = || problem(503, "not_leader", true, "no");
    let outcome_unknown = problem(504, "outcome_unknown", true, "unknown");
    let node =
        ScriptedServer::start(vec![retryable(), outcome_unknown, ok(&json!({"done": true})), ok(&json!({}))]).await;
    let client = node.client();
    let call = untyped(Method::PUT, "/api/v1/groups/a%20b%2Fc").raw_body("application/json", "{}".into());
    let result = client.call(call.clone()).await.unwrap();
    assert_eq!(result.body, json!({"done": true}));
    assert_eq!(node.request_lines(), ["PUT /behind/api/v1/groups/a%20b%2Fc HTTP/1.1"; 3]);
    let keys = node.headers("idempotency-key");
    assert!(keys[0].as_ref().is_some_and(|key| key.len() > 32), "{keys:?}");
    assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    let token = Some("Bearer amp_x".to_owned());
    assert_eq!(node.headers("authorization"), vec![token; 3]);

    client.call(call).await.unwrap();
    assert_ne!(node.headers("idempotency-key")[3], keys[0]);
}

#[tokio::test]
async fn retries_are_limited_and_require_a_retryable_error() {
    let retryable = || problem(503, "overloaded", true, "no");
    let node = ScriptedServer::start(vec![retryable(), retryable(), retryable(), ok(&json!({}))]).await;
    let result = node.client().call(untyped(Method::GET, "/api/v1/agents")).await;
    assert_eq!(expect_problem_code(result), "overloaded");
    assert_eq!(node.request_lines().len(), 3);
    assert_eq!(node.headers("idempotency-key"), [None, None, None]);

    for final_error in [
        problem(409, "lacks_capability", false, "no"),
        problem(500, "internal", false, "unknown"),
        problem(503, "done_already", true, "yes"),
    ] {
        let node = ScriptedServer::start(vec![final_error, ok(&json!({}))]).await;
        let call = untyped(Method::POST, "/api/v1/dispatches");
        expect_problem_code(node.client().call(call).await);
        assert_eq!(node.request_lines().len(), 1);
    }
}

#[tokio::test]
async fn a_single_attempt_is_not_repeated_and_has_only_the_callers_key() {
    let node = ScriptedServer::start(vec![problem(503, "not_leader", true, "no"); 2]).await;
    for key in [Some("mine"), None] {
        assert_eq!(expect_problem_code(node.client().call_once(untyped(Method::PUT, "/a"), key).await), "not_leader");
    }
    assert_eq!(node.headers("idempotency-key"), [Some("mine".to_owned()), None]);
}

fn page(items: &[u32], next: Option<&str>) -> String {
    ok(&json!({"items": items, "continue": next, "applied_index": 7}))
}

#[tokio::test]
async fn pages_are_merged_up_to_the_last_page_or_the_limit() {
    let pages = || vec![page(&[1, 2], Some("t1")), page(&[3], None)];
    let node = ScriptedServer::start(pages()).await;
    let mut call = untyped(Method::GET, "/api/v1/agents");
    call.request.set("text", Some("a&b".to_owned()));
    let client = node.client();
    let merged = client.pages(call.clone(), "items", None).await.unwrap();
    assert_eq!(merged.body, json!({"items": [1, 2, 3], "continue": null, "applied_index": 7}));
    assert_eq!(
        node.request_lines(),
        [
            "GET /behind/api/v1/agents?text=a%26b&limit=1000 HTTP/1.1",
            "GET /behind/api/v1/agents?text=a%26b&limit=1000&continue=t1 HTTP/1.1",
        ]
    );

    let node = ScriptedServer::start(vec![page(&[1, 2], Some("t1")), page(&[3], Some("t2"))]).await;
    let client = node.client();
    let limited = client.pages(call.clone(), "items", Some(3)).await.unwrap();
    assert_eq!(limited.body, json!({"items": [1, 2, 3], "continue": "t2", "applied_index": 7}));
    assert!(node.request_lines()[1].contains("limit=1&continue=t1"));

    let node = ScriptedServer::start(vec![ok(&json!({"other": []}))]).await;
    let result = node.client().pages(call, "items", None).await;
    assert!(matches!(result, Err(CallError::UnexpectedResponse { .. })), "{result:?}");
}

#[tokio::test]
async fn unknown_fields_are_kept_and_a_response_of_another_shape_is_an_error() {
    let list = json!({"applied_index": 7, "items": [], "added_later": true});
    let node = ScriptedServer::start(vec![ok(&list), ok(&json!({"items": []}))]).await;
    let reply = node.client().call(LIST_TOKENS.call()).await.unwrap();
    assert_eq!((reply.body.applied_index, reply.json), (7, list));
    let error = node.client().call(LIST_TOKENS.call()).await.unwrap_err();
    assert!(error.to_string().contains("missing field `applied_index`"), "{error}");
}

#[tokio::test]
async fn a_name_cannot_address_another_endpoint() {
    let node = ScriptedServer::start(vec![response(204, "", "")]).await;
    let result = node.client().call(DELETE_TOKEN.at([".."])).await;
    assert!(matches!(result, Err(CallError::DotSegment)), "{result:?}");
}

#[tokio::test]
async fn responses_of_other_servers_are_rejected() {
    let redirect_header = "location: http://127.0.0.1:1/\r\n";
    for foreign_response in [
        response(200, "content-type: text/html\r\n", "<html>"),
        response(404, "content-type: text/html\r\n", "<html>"),
        response(404, "content-type: application/json\r\n", "{}"),
        response(302, redirect_header, ""),
    ] {
        let node = ScriptedServer::start(vec![foreign_response]).await;
        let result = node.client().call(untyped(Method::GET, "/api/v1/agents")).await;
        assert!(matches!(result, Err(CallError::UnexpectedResponse { .. })), "{result:?}");
    }
    let node = ScriptedServer::start(vec![response(204, "", "")]).await;
    assert_eq!(node.client().call(DELETE_TOKEN.at(["t"])).await.unwrap().json, Value::Null);
}

#[tokio::test]
async fn probe_returns_a_failing_report_or_none_if_not_found() {
    let report = json!({"subsystems": {}});
    let call = || untyped(Method::GET, "/health/ready").returning::<BTreeMap<String, BTreeMap<String, String>>>();
    let content_type = "content-type: application/json\r\n";
    let responses = vec![response(503, content_type, &report.to_string()), problem(404, "not_found", false, "no")];
    let node = ScriptedServer::start(responses).await;
    let client = node.client();
    let probe = client.probe(call()).await.unwrap().unwrap();
    assert_eq!((probe.status.as_u16(), probe.json), (503, report));
    assert!(client.probe(call()).await.unwrap().is_none());
    assert_eq!(node.request_lines()[0], "GET /behind/health/ready HTTP/1.1");
}

#[tokio::test]
async fn refused_connection_differs_from_truncated_response() {
    let node = ScriptedServer::start(vec!["HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\n{".to_owned()]).await;
    let call = untyped(Method::POST, "/api/v1/dispatches");
    let error = node.client().call(call.clone()).await.unwrap_err();
    assert!(matches!(error, CallError::NoResponse { is_change: true, .. }), "{error}");
    let error = node.client().call(call).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable { .. }), "{error}");
}
