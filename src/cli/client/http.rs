//! The HTTP client of the command line, with time and size limits, idempotency keys, and up to two
//! retries if the node allows them.

mod pages;

use std::time::Duration;

use ampora_base::entropy;
use ampora_base::net::trust;
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use reqwest::redirect;
use serde_json::Value;
use url::Url;

use super::connect::{ClientSettings, TokenLookup};
use super::error::ClientError;
use super::problem::Problem;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a request. It allows for the 10 s that a node waits for a commit, plus a large upload on a slow
/// link.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Total time limit of a download. A stalled download fails after [`CALL_TIMEOUT`].
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Maximum response size. A page of 1000 agents takes 8 MiB, and an agent's report of 10 MiB may be three times as
/// large in JSON.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of retries of one call.
const RETRIES_MAX: u32 = 2;
/// Maximum wait before a retry, even if `Retry-After` requests a longer one.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);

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

/// A node's response.
#[derive(Debug)]
pub(super) struct RestResponse {
    pub(super) status: StatusCode,
    /// The parsed body, or null if the response has none.
    pub(super) body: Value,
}

/// The result of one attempt.
struct Attempt {
    result: Result<RestResponse, ClientError>,
    retry_after: Option<Duration>,
}

/// A REST client for one node.
#[derive(Debug)]
pub(super) struct Client {
    http: reqwest::Client,
    settings: ClientSettings,
    /// The region to which all calls are directed, if any.
    pub(super) region: Option<String>,
}

impl Client {
    /// Creates a client without connecting.
    pub(super) fn new(settings: ClientSettings) -> Result<Self, ClientError> {
        let mut headers = HeaderMap::new();
        if let TokenLookup::Found { text, .. } = &settings.token {
            let value = HeaderValue::from_str(&format!("Bearer {}", text.expose()));
            let mut value = value.map_err(|_| ClientError::Usage("the token cannot be sent".to_owned()))?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        // Do not follow redirects or use proxies from the environment, because either could leak the token.
        let mut http = reqwest::Client::builder();
        if settings.url.scheme() == "https" {
            let tls = trust::client_settings(&settings.trust, settings.identity.as_deref())?;
            http = http.tls_backend_preconfigured(tls);
        }
        let http = http
            .default_headers(headers)
            .user_agent(concat!("ampora/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            .no_proxy()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(CALL_TIMEOUT)
            .build()
            .map_err(|error| connect_error(&settings.url, &error))?;
        Ok(Self { http, settings, region: None })
    }

    /// Returns the base URL, without a trailing slash.
    pub(super) fn base_url(&self) -> &str {
        self.settings.url.as_str().trim_end_matches('/')
    }

    /// Sends a request. A write uses the same idempotency key for all retries, so that it takes
    /// effect only once.
    pub(super) async fn call(&self, call: Call<'_>) -> Result<RestResponse, ClientError> {
        let path = [&["api", "v1"], call.path.as_slice()].concat();
        let idempotency_key =
            (call.method != Method::GET).then(|| format!("cli-{}", hex::encode(entropy::bytes::<16>())));
        let mut retries = 0;
        loop {
            let attempt = self.attempt(&call, &path, idempotency_key.as_deref()).await;
            let problem = match attempt.result {
                Err(ClientError::Refused(problem)) => problem,
                result => return result,
            };
            if retries == RETRIES_MAX || !problem.may_retry() {
                return Err(ClientError::Refused(problem));
            }
            retries += 1;
            let wait = attempt.retry_after.unwrap_or(Duration::from_secs(1));
            tokio::time::sleep(wait.min(RETRY_WAIT_MAX)).await;
        }
    }

    /// Like [`Self::call`], but returns only the response body. The HTTP method is that of `call`, not necessarily GET.
    pub(super) async fn get(&self, call: Call<'_>) -> Result<Value, ClientError> {
        Ok(self.call(call).await?.body)
    }

    /// Queries a health endpoint and returns the response, whatever its HTTP status. `path` gets no `/api/v1` prefix.
    ///
    /// Returns `None` if the response is not a health report, for example because it comes from a proxy.
    pub(super) async fn probe(&self, path: &[&str]) -> Result<Option<RestResponse>, ClientError> {
        let call = Call::get(&[]);
        let response = self.send(&call, path, None).await?;
        let status = response.status();
        let body = self.read_body(response, false).await?;
        let body = serde_json::from_slice::<Value>(&body).ok();
        let is_health_report = |body: &Value| body.get("parts").is_some();
        Ok(body.filter(is_health_report).map(|body| RestResponse { status, body }))
    }

    /// Sends a request once and parses the response.
    async fn attempt(&self, call: &Call<'_>, path: &[&str], idempotency_key: Option<&str>) -> Attempt {
        let result = async {
            let response = self.send(call, path, idempotency_key).await?;
            let retry_after = retry_after(response.headers());
            let (status, url) = (response.status(), response.url().to_string());
            let content_type = response.headers().get(header::CONTENT_TYPE);
            let is_json = content_type.is_some_and(|content_type| content_type.as_bytes().ends_with(b"json"));
            let is_change = idempotency_key.is_some();
            let body = self.read_body(response, is_change).await?;
            Ok((retry_after, self.parse_response(status, url, is_json, &body)))
        };
        match result.await {
            Ok((retry_after, result)) => Attempt { result, retry_after },
            Err(error) => Attempt { result: Err(error), retry_after: None },
        }
    }

    /// Streams a response body of any size to `on_chunk`. Every chunk must arrive within
    /// [`CALL_TIMEOUT`].
    pub(super) async fn download(
        &self,
        call: Call<'_>,
        mut on_chunk: impl FnMut(&[u8]) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        let path = [&["api", "v1"], call.path.as_slice()].concat();
        let request = self.build_request(&call, &path, None).timeout(DOWNLOAD_TIMEOUT);
        let mut response = self.execute(request, false).await?;
        let (status, url) = (response.status(), response.url().to_string());
        if !status.is_success() {
            let content_type = response.headers().get(header::CONTENT_TYPE);
            let is_json = content_type.is_some_and(|content_type| content_type.as_bytes().ends_with(b"json"));
            let body = self.read_body(response, false).await?;
            self.parse_response(status, url, is_json, &body)?;
            return Ok(());
        }
        loop {
            let Ok(chunk) = tokio::time::timeout(CALL_TIMEOUT, response.chunk()).await else {
                return Err(ClientError::NoResponse {
                    url: self.base_url().to_owned(),
                    reason: format!("no data received for {} s", CALL_TIMEOUT.as_secs()),
                    is_change: false,
                });
            };
            match chunk.map_err(|error| self.no_response_error(&error, false))? {
                Some(chunk) => on_chunk(&chunk)?,
                None => return Ok(()),
            }
        }
    }

    async fn send(
        &self,
        call: &Call<'_>,
        path: &[&str],
        idempotency_key: Option<&str>,
    ) -> Result<reqwest::Response, ClientError> {
        self.execute(self.build_request(call, path, idempotency_key), idempotency_key.is_some()).await
    }

    fn build_request(&self, call: &Call<'_>, path: &[&str], idempotency_key: Option<&str>) -> reqwest::RequestBuilder {
        let mut request = self.http.request(call.method.clone(), self.url_for(path));
        if !call.query.is_empty() {
            request = request.query(&call.query);
        }
        // The request that creates a rollout has its region in the body instead of the query.
        let has_region_in_body = call.method == Method::POST && call.path == ["rollouts"];
        if let Some(region) = self.region.as_ref().filter(|_| !has_region_in_body) {
            request = request.query(&[("region", region)]);
        }
        if let Some(idempotency_key) = idempotency_key {
            request = request.header(ampora_api::idempotency::HEADER, idempotency_key);
        }
        request = match call.revision {
            None => request,
            Some(0) => request.header(header::IF_NONE_MATCH, "*"),
            Some(revision) => request.header(header::IF_MATCH, format!("\"{revision}\"")),
        };
        match &call.body {
            Body::Empty => request,
            Body::Json(value) => request.json(value),
            Body::Yaml(bytes) => request.header(header::CONTENT_TYPE, "text/yaml").body(bytes.clone()),
        }
    }

    /// Sends a built request. If `is_change` is true, a lost response yields a hint that the change may have been made.
    async fn execute(
        &self,
        request: reqwest::RequestBuilder,
        is_change: bool,
    ) -> Result<reqwest::Response, ClientError> {
        request.send().await.map_err(|error| {
            if error.is_connect() {
                connect_error(&self.settings.url, &error)
            } else {
                self.no_response_error(&error, is_change)
            }
        })
    }

    /// Reads a response body of at most [`RESPONSE_BYTES_MAX`] bytes.
    async fn read_body(&self, mut response: reqwest::Response, is_change: bool) -> Result<Bytes, ClientError> {
        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.no_response_error(&error, is_change))? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(ClientError::UnexpectedResponse {
                    url: response.url().to_string(),
                    status: response.status().as_u16(),
                    reason: format!("it has more than {RESPONSE_BYTES_MAX} bytes"),
                });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body.freeze())
    }

    /// Parses the body of a successful response as JSON, and turns any other response into an error.
    fn parse_response(
        &self,
        status: StatusCode,
        url: String,
        is_json: bool,
        body: &[u8],
    ) -> Result<RestResponse, ClientError> {
        let unexpected = |reason: &str| ClientError::UnexpectedResponse {
            url: url.clone(),
            status: status.as_u16(),
            reason: reason.to_owned(),
        };
        if status.is_success() {
            if body.is_empty() {
                let body = Value::Null;
                return Ok(RestResponse { status, body });
            }
            let body = serde_json::from_slice(body).map_err(|_| unexpected("it is not JSON"))?;
            return Ok(RestResponse { status, body });
        }
        if !is_json {
            return Err(unexpected("it is not a JSON problem document"));
        }
        let mut problem: Problem =
            serde_json::from_slice(body).map_err(|_| unexpected("it is not a JSON problem document"))?;
        if problem.code.is_empty() {
            return Err(unexpected("it has no error code"));
        }
        match &self.settings.token {
            TokenLookup::Missing { searched } if problem.code == "unauthenticated" => {
                Err(ClientError::NoToken { url: self.base_url().to_owned(), searched: searched.clone() })
            }
            TokenLookup::Missing { .. } => Err(ClientError::Refused(Box::new(problem))),
            TokenLookup::Found { from, .. } => {
                problem.token_from = Some(from.clone());
                Err(ClientError::Refused(Box::new(problem)))
            }
        }
    }

    fn url_for(&self, path: &[&str]) -> Url {
        let mut url = self.settings.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url
    }

    fn no_response_error(&self, error: &reqwest::Error, is_change: bool) -> ClientError {
        let reason = if error.is_timeout() {
            format!("it took longer than {} s", CALL_TIMEOUT.as_secs())
        } else {
            root_cause(error)
        };
        ClientError::NoResponse { url: self.base_url().to_owned(), reason, is_change }
    }
}

/// Returns `reason`, or a clearer message if `reason` shows that the server answered a TLS handshake with plain HTTP.
fn explain_missing_tls(url: &str, reason: &str) -> String {
    let is_plain = url.starts_with("https:") && reason.contains("InvalidContentType");
    if is_plain {
        return "there is no TLS at this address: use http:// instead of https://".to_owned();
    }
    reason.to_owned()
}

fn connect_error(url: &Url, error: &reqwest::Error) -> ClientError {
    let url = url.as_str().trim_end_matches('/').to_owned();
    let reason = if error.is_timeout() {
        format!("no connection within {} s", CONNECT_TIMEOUT.as_secs())
    } else {
        explain_missing_tls(&url, &root_cause(error))
    };
    match certificate_error(error) {
        Some(reason) => ClientError::Untrusted { url, reason },
        None => ClientError::Unreachable { url, reason },
    }
}

/// Returns why the server's certificate was rejected, if that caused the error.
fn certificate_error(error: &reqwest::Error) -> Option<String> {
    let mut cause: Option<&dyn std::error::Error> = Some(error);
    while let Some(error) = cause {
        if let Some(tls @ rustls::Error::InvalidCertificate(reason)) = error.downcast_ref() {
            return Some(if let rustls::CertificateError::Other(custom) = reason {
                custom.0.to_string()
            } else {
                tls.to_string()
            });
        }
        // `io::Error::source` skips the wrapped error, so use `get_ref`.
        let wrapped = error.downcast_ref().and_then(std::io::Error::get_ref);
        cause = match wrapped {
            Some(wrapped) => Some(wrapped),
            None => error.source(),
        };
    }
    None
}

/// Returns the root cause. The outer errors only report that the request failed.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Parses `Retry-After` as seconds, the only form that nodes send.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    text.trim().parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests;
