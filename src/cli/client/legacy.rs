//! Untyped calls, for the commands that do not use the typed client yet.
#![allow(dead_code)]

use ampora_rest::endpoint::{self, Request};
use bytes::Bytes;
use http::Method;
use serde_json::Value;

use super::CommandContext;
use super::error::ClientError;
use super::http::Client;
use super::output::Renderers;
use crate::CliError;

/// The body of a request.
#[derive(Debug, Clone)]
pub(super) enum Body {
    /// No body.
    Empty,
    /// JSON.
    Json(Value),
    /// The unmodified content of a YAML file.
    Yaml(Bytes),
}

/// A REST request, without its idempotency key.
#[derive(Debug, Clone)]
pub(super) struct Call<'a> {
    method: Method,
    path: Vec<&'a str>,
    query: Vec<(&'static str, String)>,
    body: Body,
    revision: Option<u64>,
}

impl<'a> Call<'a> {
    /// Creates a request. The path segments are percent-encoded when it is sent.
    pub(super) fn new(method: Method, path: &[&'a str]) -> Self {
        Self { method, path: path.to_vec(), query: Vec::new(), body: Body::Empty, revision: None }
    }

    /// Creates a GET request.
    pub(super) fn get(path: &[&'a str]) -> Self {
        Self::new(Method::GET, path)
    }

    /// Adds a query parameter if `value` is `Some`.
    pub(super) fn with(mut self, name: &'static str, value: Option<impl ToString>) -> Self {
        self.query.extend(value.map(|value| (name, value.to_string())));
        self
    }

    /// Makes the request fail unless the resource has this revision; revision 0 requires that the resource does not
    /// exist.
    pub(super) fn at_revision(self, revision: Option<u64>) -> Self {
        Self { revision, ..self }
    }

    /// Sets the body.
    pub(super) fn body(mut self, body: Body) -> Self {
        self.body = body;
        self
    }
}

impl From<Call<'_>> for Request {
    fn from(call: Call<'_>) -> Self {
        let mut url = url::Url::parse("http://node/api/v1").expect("a valid URL");
        url.path_segments_mut().expect("a URL with a path").extend(&call.path);
        let mut request = Request::new(call.method, url.path().to_owned());
        request.query = call.query.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        request.revision = call.revision;
        request.body = match call.body {
            Body::Empty => None,
            Body::Json(value) => Some(("application/json", value.to_string().into())),
            Body::Yaml(bytes) => Some(("text/yaml", bytes)),
        };
        request
    }
}

pub(super) type RestResponse = ampora_rest::client::Reply<Value>;

impl Client {
    pub(super) async fn old_call(&self, call: Call<'_>) -> Result<RestResponse, ClientError> {
        self.call(endpoint::Call::<Value>::from(Request::from(call))).await
    }

    pub(super) async fn get(&self, call: Call<'_>) -> Result<Value, ClientError> {
        Ok(self.old_call(call).await?.json)
    }

    pub(super) async fn old_pages(
        &self,
        call: Call<'_>,
        field: &str,
        limit: Option<u32>,
    ) -> Result<Value, ClientError> {
        Ok(self.pages(endpoint::Call::<Value>::from(Request::from(call)), field, limit).await?.json)
    }

    pub(super) async fn old_probe(&self, path: &[&str]) -> Result<Option<RestResponse>, ClientError> {
        let call = endpoint::Call::<Value>::from(Request::new(Method::GET, format!("/{}", path.join("/"))));
        Ok(self.probe(call).await?.filter(|reply| reply.json.get("parts").is_some()))
    }
}

impl CommandContext {
    pub(super) fn old_show(&self, response: &Value, renderers: Renderers<Value>) -> Result<(), CliError> {
        self.show(&response.clone().into(), renderers)
    }

    pub(super) fn old_show_list(&self, response: &Value, renderers: Renderers<Value>) -> Result<(), CliError> {
        self.show_list(&response.clone().into(), renderers)
    }
}

impl super::output::Output {
    pub(super) fn old_show(&self, response: &Value, renderers: Renderers<Value>, now_ms: u64) -> Result<(), CliError> {
        self.show(&response.clone().into(), renderers, now_ms)
    }

    pub(super) fn old_render(
        &self,
        response: &Value,
        renderers: Renderers<Value>,
        now_ms: u64,
    ) -> Result<String, ClientError> {
        self.render(&response.clone().into(), renderers, now_ms)
    }
}

pub(super) async fn old_watch(
    context: &CommandContext,
    watch: super::args::WatchArgs,
    renderers: Renderers<Value>,
    fetch: impl AsyncFn() -> Result<Value, ClientError>,
) -> Result<(), CliError> {
    super::watch::show(context, watch, renderers, async || fetch().await.map(Into::into)).await
}
