//! Test requests and responses.

use std::sync::LazyLock;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::BodyExt;
use serde_json::Value;
use tower::ServiceExt;

use super::TestApp;
use crate::http::browser::Ingress;
use crate::http::extract::ClientAddr;
use crate::router::openapi::{self, validate};

/// A fully buffered response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    /// Asserts the status and returns the JSON body.
    #[track_caller]
    pub(crate) fn ok(&self, status: u16) -> Value {
        assert_eq!(self.status.as_u16(), status, "{:?}", self.body);
        self.json()
    }

    /// Asserts that the response is a well-formed error with this status and code, and returns its JSON body.
    #[track_caller]
    pub(crate) fn problem(&self, status: u16, code: &str) -> Value {
        let body = self.ok(status);
        assert_eq!(self.headers["content-type"], "application/problem+json");
        assert_eq!(body["code"], code, "{body}");
        assert_eq!(body["status"], status);
        assert_eq!(body["type"], format!("urn:ampora:problem:{code}"));
        assert_eq!(body["request_id"], self.headers["x-request-id"].to_str().unwrap());
        assert!(body["retryable"].is_boolean() && body["errors"].is_array(), "{body}");
        assert!(["no", "yes", "unknown"].contains(&body["may_have_taken_effect"].as_str().unwrap()), "{body}");
        body
    }

    /// Asserts that the response conforms to the OpenAPI document.
    fn assert_matches_openapi(&self, method: &Method, path: &str) {
        let Some(operation) = validate::find_operation(&DOCUMENT, method.as_str(), path) else {
            return;
        };
        let (status, headers) = (self.status.as_u16(), &self.headers);
        let checked = validate::check_response(&DOCUMENT, operation, status, headers, &self.body);
        if let Err(why) = checked {
            panic!("{method} {path} returned {status}, but {why}: {:?}", self.body);
        }
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}

/// The OpenAPI document, against which every test response is validated.
static DOCUMENT: LazyLock<Value> = LazyLock::new(openapi::document);

/// A request under construction.
pub(crate) struct TestRequest<'a> {
    app: &'a TestApp,
    request: http::request::Builder,
    body: Body,
}

impl<'a> TestRequest<'a> {
    pub(super) fn new(app: &'a TestApp, method: Method, path: &str) -> Self {
        Self { app, request: Request::builder().method(method).uri(path), body: Body::empty() }
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        self.request = self.request.header(name, value);
        self
    }

    /// Authenticates with the token of this name. `TestApp` has the tokens `viewer`, `operator` and `admin`.
    pub(crate) fn role(self, role: &str) -> Self {
        self.header("authorization", &format!("Bearer amp_{role}"))
    }

    /// Sets how the request arrives: over TLS or not, and from a trusted proxy or not.
    pub(crate) fn ingress(mut self, ingress: Ingress) -> Self {
        self.request = self.request.extension(ingress);
        self
    }

    pub(crate) fn json(mut self, body: &Value) -> Self {
        self.body = Body::from(body.to_string());
        self.header("content-type", "application/json")
    }

    /// Sets a body of any content type.
    pub(crate) fn raw(mut self, content_type: &str, body: impl Into<Body>) -> Self {
        self.body = body.into();
        self.header("content-type", content_type)
    }

    pub(crate) async fn send(self) -> TestResponse {
        self.try_send().await.unwrap()
    }

    /// Sends the request. Fails if the response body is aborted.
    pub(crate) async fn try_send(self) -> Result<TestResponse, axum::Error> {
        let request = self.request.extension(ClientAddr::LOCAL);
        let request: Request<Body> = request.body(self.body).unwrap();
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        let response: Response = self.app.router.clone().oneshot(request).await.unwrap();
        let (parts, mut body) = response.into_parts();
        if parts.headers.get("content-type").is_some_and(|media| media == crate::resources::events::MEDIA_TYPE) {
            // An event stream never ends, so read only its first chunk.
            body = Body::from_stream(futures_util::StreamExt::take(body.into_data_stream(), 1));
        }
        let buffered =
            TestResponse { status: parts.status, headers: parts.headers, body: body.collect().await?.to_bytes() };
        buffered.assert_matches_openapi(&method, &path);
        Ok(buffered)
    }
}
