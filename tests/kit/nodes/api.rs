//! Sends raw requests to a node, and reads its metrics.
//!
//! A raw request shows the status, the headers and the field names as the node sends them. `calls.rs` has the typed
//! calls.

use std::fmt;
use std::ops::Index;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::{Outcome, TIMEOUT, within};

/// How long an unused connection is kept. A node closes it after ten seconds.
const POOL_IDLE: Duration = Duration::from_secs(5);

/// Drives the connections of all clients.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// Runs a future to its end. It uses a thread of its own, because the caller may be inside another runtime.
pub fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let joined = std::thread::scope(|scope| scope.spawn(|| RUNTIME.block_on(future)).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns a client with connections of its own. It trusts no authority, because loading them takes long.
pub fn http_client() -> reqwest::Client {
    let builder = reqwest::Client::builder().no_proxy().tls_certs_only([]);
    builder.timeout(TIMEOUT).pool_idle_timeout(POOL_IDLE).build().unwrap()
}

/// Returns the content of `node.json`, or null.
pub(crate) fn read_node_info(data_dir: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(data_dir.join("node.json")).unwrap_or_default()).unwrap_or_default()
}

/// A response as it was sent. Indexing it reads a field of the body.
#[derive(Debug, Default)]
pub struct Response {
    /// The status code, or 0 if there was no complete response.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body. One that is not JSON is a string.
    pub body: Value,
}

impl Response {
    /// Returns whether the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Asserts the status, and returns the body.
    #[track_caller]
    pub fn expect_status(self, status: u16) -> Value {
        assert_eq!(self.status, status, "{:#}", self.body);
        self.body
    }

    /// Asserts that the status is 2xx, and returns the body.
    #[track_caller]
    pub fn expect_success(self) -> Value {
        assert!(self.is_success(), "{self}");
        self.body
    }

    /// Asserts the status and the code of an error, and returns the body.
    #[track_caller]
    pub fn expect_problem(self, status: u16, code: &str) -> Value {
        assert_eq!(self["code"], code, "{self}");
        self.expect_status(status)
    }
}

impl Index<&str> for Response {
    type Output = Value;

    fn index(&self, field: &str) -> &Value {
        &self.body[field]
    }
}

impl fmt::Display for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {:#}", self.status, self.body)
    }
}

/// Sends a request, and reads the whole response.
pub fn send(request: RequestBuilder) -> Response {
    let exchange = async {
        let response = request.send().await?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = response.text().await?;
        let body = serde_json::from_str(&text).unwrap_or(Value::String(text));
        reqwest::Result::Ok(Response { status, headers, body })
    };
    block_on(exchange).unwrap_or_else(|error| Response { body: format!("{error:?}").into(), ..Response::default() })
}

/// Reads a URL without a token.
pub fn fetch(url: &str) -> Response {
    send(http_client().get(url))
}

/// Returns the value of a sample in the text of `/metrics`. `name` includes the labels.
pub fn sample(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Returns the sum of those samples of a metric, in the text of `/metrics`, whose labels contain all of these texts.
pub fn sum_of_samples(metrics: &str, name: &str, labels: &[&str]) -> f64 {
    let values = metrics.lines().filter_map(|line| {
        let (found, value) = line.strip_prefix(name)?.rsplit_once(' ')?;
        let matches = (found.is_empty() || found.starts_with('{')) && labels.iter().all(|text| found.contains(text));
        value.parse::<f64>().ok().filter(|_| matches)
    });
    values.sum()
}

/// The REST API of a node, called with its admin token. Paths are relative to `/api/v1`.
#[derive(Clone, Debug)]
pub struct Api {
    /// The admin token.
    pub token: String,
    /// The time limit of a wait.
    pub(super) limit: Duration,
    data_dir: PathBuf,
    first_url: String,
    http: reqwest::Client,
}

fn admin_url(info: &Value) -> Option<String> {
    let scheme = if info["admin_certificate"].is_string() { "https" } else { "http" };
    Some(format!("{scheme}://{}", info["admin_address"].as_str()?))
}

impl Api {
    pub(crate) fn new(data_dir: PathBuf, info: &Value) -> Self {
        let token = std::fs::read_to_string(data_dir.join("admin.token")).unwrap().trim_end().to_owned();
        Self { token, limit: TIMEOUT, data_dir, first_url: admin_url(info).unwrap(), http: http_client() }
    }

    /// Returns the same API, whose waits have another time limit than [`TIMEOUT`].
    #[must_use]
    pub fn within(&self, limit: Duration) -> Self {
        Self { limit, ..self.clone() }
    }

    /// Returns the URL of the listener for operators, such as `http://127.0.0.1:39001`. The port changes when the node
    /// restarts itself.
    pub fn admin_url(&self) -> String {
        admin_url(&read_node_info(&self.data_dir)).unwrap_or_else(|| self.first_url.clone())
    }

    /// Begins a request for [`send`]. A null body is left out.
    pub fn request(&self, method: Method, path: &str, body: &Value) -> RequestBuilder {
        let request = self.http.request(method, format!("{}/api/v1{path}", self.admin_url())).bearer_auth(&self.token);
        if body.is_null() { request } else { request.json(body) }
    }

    /// Reads a resource that must exist.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.try_get(path).expect_status(200)
    }

    /// Sends a `GET`.
    pub fn try_get(&self, path: &str) -> Response {
        send(self.request(Method::GET, path, &Value::Null))
    }

    /// Sends a `POST`.
    pub fn post(&self, path: &str, body: &Value) -> Response {
        send(self.request(Method::POST, path, body))
    }

    /// Sends a `PUT`.
    pub fn put(&self, path: &str, body: &Value) -> Response {
        send(self.request(Method::PUT, path, body))
    }

    /// Sends a `DELETE`.
    pub fn delete(&self, path: &str) -> Response {
        send(self.request(Method::DELETE, path, &Value::Null))
    }

    /// Sends a request with an idempotency key.
    pub fn keyed(&self, method: Method, path: &str, body: &Value, key: &str) -> Response {
        send(self.request(method, path, body).header("idempotency-key", key))
    }

    /// Reads a resource until it exists and meets a condition, and returns it.
    #[track_caller]
    pub fn until<O: Outcome>(&self, path: &str, what: &str, check: impl FnMut(&Value) -> O) -> Value {
        self.until_within(self.limit, path, what, check)
    }

    /// Like [`Self::until`], with another time limit.
    #[track_caller]
    pub fn until_within<O: Outcome>(
        &self,
        limit: Duration,
        path: &str,
        what: &str,
        mut check: impl FnMut(&Value) -> O,
    ) -> Value {
        within(limit).until(what, || {
            let response = self.try_get(path);
            let is_met = response.status == 200 && check(&response.body).into_result().is_ok();
            if is_met { Ok(response.body) } else { Err(response.to_string()) }
        })
    }

    /// Returns the text of `/metrics`.
    #[track_caller]
    pub fn metrics(&self) -> String {
        let body = send(self.http.get(format!("{}/metrics", self.admin_url()))).expect_status(200);
        body.as_str().unwrap().to_owned()
    }

    /// Returns the value of a sample, or 0 if it is missing. `name` includes the labels.
    #[track_caller]
    pub fn metric(&self, name: &str) -> f64 {
        sample(&self.metrics(), name).unwrap_or(0.0)
    }
}
