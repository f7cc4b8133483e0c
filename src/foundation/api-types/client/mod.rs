//! The HTTP client, with time and size limits, idempotency keys, and up to two retries if the node allows them.

mod error;
mod pages;

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ampora_time::duration::parse_retry_after;
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::Url;

pub use self::error::CallError;
use crate::change_requests::LIST_CHANGE_REQUESTS;
use crate::endpoint::{Call, IDEMPOTENCY_KEY, Request, STALE};
use crate::problem::ProblemBody;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit of a request. It allows for the 10 s that a node waits for a commit, plus a large upload on a slow
/// link.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an unused connection is kept. A node closes it after ten seconds, which could break a request.
const POOL_IDLE: Duration = Duration::from_secs(5);
/// Total time limit of a download or an upload. A stalled download fails after [`CALL_TIMEOUT`].
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Maximum response size. A page of 1000 agents takes 8 MiB, and an agent's report of 10 MiB may be three times as
/// large in JSON.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of retries of one call.
const RETRIES_MAX: u32 = 2;
/// Maximum wait before a retry, even if `Retry-After` requests a longer one.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, CallError>> + Send + 'a>>;

/// A successful response.
#[derive(Clone, Debug)]
pub struct Reply<R> {
    pub status: StatusCode,
    pub body: R,
    /// The body as the node sent it, including the fields that `R` does not know. Null if there was no body.
    pub json: Value,
}

impl<R> Reply<R> {
    /// Returns the token for [`Call::after`], if this is a page of a list that has more items.
    pub fn continue_token(&self) -> Option<&str> {
        self.json["continue"].as_str()
    }
}

impl<R: Serialize> From<R> for Reply<R> {
    /// Presents a value that was computed locally like a response.
    fn from(body: R) -> Self {
        Self { status: StatusCode::OK, json: serde_json::json!(body), body }
    }
}

/// How a [`Client`] reaches a node.
#[derive(Debug)]
pub struct ClientOptions<'a> {
    /// The base URL of the node's admin listener. It may have a path.
    pub url: Url,
    /// The secret of an API token.
    pub token: Option<&'a str>,
    /// The settings for `https`. Without them, the client trusts the authorities of the system.
    pub tls: Option<rustls::ClientConfig>,
    /// Random bytes, which make this client's idempotency keys unique.
    pub seed: [u8; 16],
}

/// A REST client for one node.
#[derive(Debug)]
pub struct Client {
    http: reqwest::Client,
    url: Url,
    seed: u128,
    changes: AtomicU64,
    has_stale_reply: AtomicBool,
}

/// A response whose body has not been read.
#[derive(Debug)]
pub struct Download<'a> {
    client: &'a Client,
    response: reqwest::Response,
}

impl Download<'_> {
    /// Returns the next part of the body, or `None` at its end.
    ///
    /// # Errors
    /// Fails if the connection breaks, or nothing arrives for 60 s.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, CallError> {
        let url = self.client.base_url();
        let chunk = tokio::time::timeout(CALL_TIMEOUT, self.response.chunk()).await.map_err(|_| {
            let reason = format!("no data received for {} s", CALL_TIMEOUT.as_secs());
            CallError::NoResponse { url: url.to_owned(), reason, is_change: false }
        })?;
        chunk.map_err(|error| CallError::from_transport(url, &error, false))
    }
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// Fails if the token cannot be sent in a header, or the TLS settings are unusable.
    pub fn new(options: ClientOptions<'_>) -> Result<Self, CallError> {
        let mut headers = HeaderMap::new();
        if let Some(token) = options.token {
            let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| CallError::InvalidToken)?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        let mut http = reqwest::Client::builder();
        if let Some(tls) = options.tls {
            http = http.tls_backend_preconfigured(tls);
        }
        // Do not follow redirects or use proxies from the environment, because either could leak the token.
        let http = http
            .default_headers(headers)
            .user_agent(concat!("ampora/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(CALL_TIMEOUT)
            .pool_idle_timeout(POOL_IDLE)
            .build()
            .map_err(|error| CallError::from_connect(options.url.as_str().trim_end_matches('/'), &error))?;
        Ok(Self {
            http,
            url: options.url,
            seed: u128::from_be_bytes(options.seed),
            changes: AtomicU64::new(0),
            has_stale_reply: AtomicBool::new(false),
        })
    }

    /// Returns the base URL, without a trailing slash.
    pub fn base_url(&self) -> &str {
        self.url.as_str().trim_end_matches('/')
    }

    /// Returns `true` if a response since the last call of this function was marked as stale, because its node knew no leader.
    pub fn take_staleness(&self) -> bool {
        self.has_stale_reply.swap(false, Ordering::Relaxed)
    }

    /// Makes a call. A change uses the same idempotency key for all retries, so that it takes effect only once.
    ///
    /// # Errors
    /// Fails if the node does not answer or refuses the call, if a change needs approval, or if the response is not an `R`.
    pub async fn call<R: DeserializeOwned, Q, B>(&self, call: Call<R, Q, B>) -> Result<Reply<R>, CallError> {
        let (status, json) = self.call_untyped(&call.request).await?;
        self.parse(&call.request, status, json)
    }

    /// Like [`Self::call`], but sends exactly one request, with the caller's idempotency key or without one.
    ///
    /// # Errors
    /// Fails like [`Self::call`].
    pub async fn call_once<R: DeserializeOwned, Q, B>(
        &self,
        call: Call<R, Q, B>,
        key: Option<&str>,
    ) -> Result<Reply<R>, CallError> {
        let response = self.send(&call.request, key.map(|key| (IDEMPOTENCY_KEY, key)), CALL_TIMEOUT).await?;
        let (status, json) = self.read_json(&call.request, response).await?;
        self.parse(&call.request, status, json)
    }

    /// Sends a large body with one more header. The call is not repeated.
    ///
    /// # Errors
    /// Fails like [`Self::call`].
    pub async fn upload<R: DeserializeOwned>(
        &self,
        call: Call<R>,
        header: (&str, &str),
    ) -> Result<Reply<R>, CallError> {
        let response = self.send(&call.request, Some(header), DOWNLOAD_TIMEOUT).await?;
        let (status, json) = self.read_json(&call.request, response).await?;
        self.parse(&call.request, status, json)
    }

    /// Calls a health endpoint, whose report is also the body of a failure. Returns `None` if the body is not an `R`,
    /// for example because it comes from a proxy.
    ///
    /// # Errors
    /// Fails if the node does not answer.
    pub async fn probe<R: DeserializeOwned, Q>(&self, call: Call<R, Q>) -> Result<Option<Reply<R>>, CallError> {
        let response = self.send(&call.request, None, CALL_TIMEOUT).await?;
        let status = response.status();
        let json = serde_json::from_slice(&self.read_body(response, false).await?).ok();
        Ok(json.and_then(|json| self.parse(&call.request, status, json).ok()))
    }

    /// Makes a call whose response may have any size, such as a backup or an event stream.
    ///
    /// # Errors
    /// Fails if the node does not answer or refuses the call.
    pub async fn download(&self, request: &Request) -> Result<Download<'_>, CallError> {
        let response = self.send(request, None, DOWNLOAD_TIMEOUT).await?;
        if !response.status().is_success() {
            return Err(self.refusal(request, response, false).await);
        }
        Ok(Download { client: self, response })
    }

    /// The part of a call that does not depend on its types. It is boxed, so that it is compiled once.
    fn call_untyped<'a>(&'a self, request: &'a Request) -> Pending<'a, (StatusCode, Value)> {
        Box::pin(async move {
            let is_change = request.method != Method::GET;
            let key = is_change.then(|| format!("{:032x}-{}", self.seed, self.changes.fetch_add(1, Ordering::Relaxed)));
            let mut retries = 0;
            loop {
                let response =
                    self.send(request, key.as_deref().map(|key| (IDEMPOTENCY_KEY, key)), CALL_TIMEOUT).await?;
                let retry_after = parse_retry_after(response.headers().get(header::RETRY_AFTER));
                let wait = retry_after.unwrap_or(Duration::from_secs(1));
                match self.read_json(request, response).await {
                    Err(CallError::Refused(problem)) if retries < RETRIES_MAX && problem.may_retry() => retries += 1,
                    result => return result,
                }
                tokio::time::sleep(wait.min(RETRY_WAIT_MAX)).await;
            }
        })
    }

    /// Reads the body of a successful response, or turns any other response into an error.
    async fn read_json(
        &self,
        request: &Request,
        response: reqwest::Response,
    ) -> Result<(StatusCode, Value), CallError> {
        let status = response.status();
        let is_change = request.method != Method::GET;
        self.has_stale_reply.fetch_or(response.headers().contains_key(STALE), Ordering::Relaxed);
        if !status.is_success() {
            return Err(self.refusal(request, response, is_change).await);
        }
        let location = response.headers().get(header::LOCATION).map_or(&[][..], HeaderValue::as_bytes);
        let needs_approval =
            status == StatusCode::ACCEPTED && location.starts_with(LIST_CHANGE_REQUESTS.signature.path.as_bytes());
        let body = self.read_body(response, is_change).await?;
        let json = if body.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&body) };
        let json = json.map_err(|_| self.unexpected(request, status, "it is not JSON"))?;
        if needs_approval {
            return Err(CallError::NeedsApproval(Box::new(self.parse(request, status, json)?)));
        }
        Ok((status, json))
    }

    fn parse<R: DeserializeOwned>(
        &self,
        request: &Request,
        status: StatusCode,
        json: Value,
    ) -> Result<Reply<R>, CallError> {
        match R::deserialize(&json) {
            Ok(body) => Ok(Reply { status, body, json }),
            Err(error) => Err(self.unexpected(request, status, &format!("this version cannot read it: {error}"))),
        }
    }

    async fn send(
        &self,
        request: &Request,
        header: Option<(&str, &str)>,
        timeout: Duration,
    ) -> Result<reqwest::Response, CallError> {
        if request.path.split('/').any(|segment| segment == "." || segment == "..") {
            return Err(CallError::DotSegment);
        }
        let mut builder = self.http.request(request.method.clone(), self.url_of(request)).headers(request.headers());
        if let Some((name, value)) = header {
            builder = builder.header(name, value);
        }
        if let Some((_, bytes)) = &request.body {
            builder = builder.body(bytes.clone());
        }
        let sent = builder.timeout(timeout).send().await;
        sent.map_err(|error| CallError::from_transport(self.base_url(), &error, request.method != Method::GET))
    }

    /// Reads a response body of at most [`RESPONSE_BYTES_MAX`] bytes.
    async fn read_body(&self, mut response: reqwest::Response, is_change: bool) -> Result<Bytes, CallError> {
        let broken = |error| CallError::from_transport(self.base_url(), &error, is_change);
        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(CallError::UnexpectedResponse {
                    url: response.url().to_string(),
                    status: response.status().as_u16(),
                    reason: format!("it has more than {RESPONSE_BYTES_MAX} bytes"),
                });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body.freeze())
    }

    /// Turns a response that is not a success into an error.
    async fn refusal(&self, request: &Request, response: reqwest::Response, is_change: bool) -> CallError {
        let status = response.status();
        let media_type = response.headers().get(header::CONTENT_TYPE);
        let is_json = media_type.is_some_and(|media_type| media_type.as_bytes().ends_with(b"json"));
        let body = match self.read_body(response, is_change).await {
            Ok(body) => body,
            Err(error) => return error,
        };
        let problem = if is_json { serde_json::from_slice::<ProblemBody>(&body).ok() } else { None };
        match problem {
            None => self.unexpected(request, status, "it is not a JSON problem document"),
            Some(problem) if problem.code.is_empty() => self.unexpected(request, status, "it has no error code"),
            Some(problem) => CallError::Refused(Box::new(problem)),
        }
    }

    fn unexpected(&self, request: &Request, status: StatusCode, reason: &str) -> CallError {
        CallError::UnexpectedResponse { url: self.url_of(request), status: status.as_u16(), reason: reason.to_owned() }
    }

    fn url_of(&self, request: &Request) -> String {
        format!("{}{}", self.base_url(), request.target())
    }
}

#[cfg(test)]
mod tests;
