//! Tests of the HTTP client against a server with scripted responses.

use std::sync::Arc;

use ampora_base::config::Secret;
use ampora_base::tasks::Tasks;
use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

/// A server that replays responses and records requests.
struct ScriptedServer {
    url: Url,
    requests: Arc<Mutex<Vec<String>>>,
    _tasks: Tasks,
}

impl ScriptedServer {
    /// Serves one response per connection, then stops listening.
    async fn start(responses: Vec<String>) -> ScriptedServer {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let tasks = Tasks::new();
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

    fn client(&self, token: TokenLookup) -> Client {
        let url = self.url.clone();
        let settings = ClientSettings { url, token, trust: trust::ServerTrust::System, identity: None };
        Client::new(settings).unwrap()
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

fn found_token() -> TokenLookup {
    TokenLookup::Found { text: Secret::new("amp_x".to_owned()), from: "--token".to_owned() }
}

fn expect_problem_code(result: Result<RestResponse, ClientError>) -> String {
    match result {
        Err(ClientError::Refused(problem)) => problem.code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn retries_send_the_same_idempotency_key_and_token() {
    let retryable = || problem(503, "not_leader", true, "no");
    let outcome_unknown = problem(504, "outcome_unknown", true, "unknown");
    let node = ScriptedServer::start(vec![retryable(), outcome_unknown, ok(&json!({"done": true}))]).await;
    let client = node.client(found_token());
    let call = Call::new(Method::PUT, &["groups", "a b/c"]).body(Body::Json(json!({"x": 1})));
    let result = client.call(call.clone()).await.unwrap();
    assert_eq!(result.body, json!({"done": true}));
    assert_eq!(node.request_lines(), ["PUT /behind/api/v1/groups/a%20b%2Fc HTTP/1.1"; 3]);
    let keys = node.headers("idempotency-key");
    assert!(keys[0].as_ref().is_some_and(|key| key.len() > 32), "{keys:?}");
    assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    let token = Some("Bearer amp_x".to_owned());
    assert_eq!(node.headers("authorization"), vec![token; 3]);

    let other = ScriptedServer::start(vec![ok(&json!({}))]).await;
    other.client(found_token()).call(call).await.unwrap();
    assert_ne!(other.headers("idempotency-key")[0], keys[0]);
}

#[tokio::test]
async fn retries_are_limited_and_require_a_retryable_error() {
    let retryable = || problem(503, "overloaded", true, "no");
    let node = ScriptedServer::start(vec![retryable(), retryable(), retryable(), ok(&json!({}))]).await;
    let result = node.client(found_token()).call(Call::get(&["agents"])).await;
    assert_eq!(expect_problem_code(result), "overloaded");
    assert_eq!(node.request_lines().len(), 3);
    assert_eq!(node.headers("idempotency-key"), [None, None, None]);

    for final_error in [
        problem(409, "lacks_capability", false, "no"),
        problem(500, "internal", false, "unknown"),
        problem(503, "done_already", true, "yes"),
    ] {
        let node = ScriptedServer::start(vec![final_error, ok(&json!({}))]).await;
        let call = Call::new(Method::POST, &["dispatches"]);
        expect_problem_code(node.client(found_token()).call(call).await);
        assert_eq!(node.request_lines().len(), 1);
    }
}

fn page(items: &[u32], next: Option<&str>) -> String {
    ok(&json!({"items": items, "continue": next, "applied_index": 7}))
}

#[tokio::test]
async fn pages_are_merged_up_to_the_last_page_or_the_limit() {
    let pages = || vec![page(&[1, 2], Some("t1")), page(&[3], None)];
    let node = ScriptedServer::start(pages()).await;
    let call = Call::get(&["agents"]).with("q", Some("a&b"));
    let client = node.client(found_token());
    let merged = client.pages(call.clone(), "items", None).await.unwrap();
    assert_eq!(merged, json!({"items": [1, 2, 3], "continue": null, "applied_index": 7}));
    assert_eq!(
        node.request_lines(),
        [
            "GET /behind/api/v1/agents?q=a%26b&limit=1000 HTTP/1.1",
            "GET /behind/api/v1/agents?q=a%26b&limit=1000&continue=t1 HTTP/1.1",
        ]
    );

    let node = ScriptedServer::start(vec![page(&[1, 2], Some("t1")), page(&[3], Some("t2"))]).await;
    let client = node.client(found_token());
    let limited = client.pages(call.clone(), "items", Some(3)).await.unwrap();
    assert_eq!(limited, json!({"items": [1, 2, 3], "continue": "t2", "applied_index": 7}));
    assert!(node.request_lines()[1].contains("limit=1&continue=t1"));

    let node = ScriptedServer::start(vec![ok(&json!({"other": []}))]).await;
    let result = node.client(found_token()).pages(call, "items", None).await;
    assert!(matches!(result, Err(ClientError::UnexpectedResponse { .. })), "{result:?}");
}

#[tokio::test]
async fn missing_and_rejected_tokens_give_different_errors() {
    let refused = || problem(401, "unauthenticated", false, "no");
    let node = ScriptedServer::start(vec![refused(), refused()]).await;
    let searched = vec!["AMPORA_TOKEN is not set".to_owned()];
    let anonymous = node.client(TokenLookup::Missing { searched });
    let error = anonymous.call(Call::get(&["agents"])).await.unwrap_err();
    assert!(matches!(error, ClientError::NoToken { .. }), "{error}");
    assert!(error.to_string().contains("AMPORA_TOKEN is not set"), "{error}");
    assert_eq!(node.headers("authorization"), [None]);
    let error = node.client(found_token()).call(Call::get(&["agents"])).await.unwrap_err();
    assert!(error.to_string().contains("the token from --token"), "{error}");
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
        let result = node.client(found_token()).call(Call::get(&["agents"])).await;
        assert!(matches!(result, Err(ClientError::UnexpectedResponse { .. })), "{result:?}");
    }
    let node = ScriptedServer::start(vec![response(204, "", "")]).await;
    let call = Call::new(Method::DELETE, &["groups", "g"]);
    assert_eq!(node.client(found_token()).call(call).await.unwrap().body, Value::Null);
}

#[tokio::test]
async fn probe_returns_a_failing_report_or_none_if_not_found() {
    let report = json!({"status": "failed", "parts": {}});
    let content_type = "content-type: application/json\r\n";
    let responses = vec![response(503, content_type, &report.to_string()), problem(404, "not_found", false, "no")];
    let node = ScriptedServer::start(responses).await;
    let client = node.client(found_token());
    let probe = client.probe(&["health", "ready"]).await.unwrap().unwrap();
    assert_eq!((probe.status.as_u16(), probe.body), (503, report));
    assert!(client.probe(&["health", "ready"]).await.unwrap().is_none());
    assert_eq!(node.request_lines()[0], "GET /behind/health/ready HTTP/1.1");
}

#[tokio::test]
async fn refused_connection_differs_from_truncated_response() {
    let node = ScriptedServer::start(vec!["HTTP/1.1 200 X\r\ncontent-length: 9\r\n\r\n{".to_owned()]).await;
    let call = Call::new(Method::POST, &["dispatches"]);
    let error = node.client(found_token()).call(call.clone()).await.unwrap_err();
    assert!(matches!(error, ClientError::NoResponse { is_change: true, .. }), "{error}");
    assert!(error.to_string().contains("may have been made"), "{error}");
    let error = node.client(found_token()).call(call).await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains("ampora serve"), "{error}");
}
