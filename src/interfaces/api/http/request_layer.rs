//! The outermost middleware: assigns a request ID, checks host and URI length, renders problems,
//! and logs each request.

use std::sync::Arc;

use ampora_base::net::limits::SharePermit;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use parking_lot::Mutex;

use crate::Api;
use crate::http::auth::Caller;
use crate::http::extract::{ClientAddr, RequestId};
use crate::http::problem::{Code, Problem, code_of_status};
use crate::http::refusal_log;

/// The header that carries the request ID.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Maximum length of a client-supplied request ID, which is stored in every Raft log entry that the request creates.
const REQUEST_ID_MAX: usize = 64;

/// A response extension that tells the listener that the caller had a valid token.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authenticated;

/// Runs a request, adds the common response headers, and logs the result.
pub(crate) async fn handle(State(api): State<Api>, mut request: Request, next: Next) -> Response {
    let started = api.backend.now();
    let id = request_id(request.headers(), &api);
    request.extensions_mut().insert(RequestId(Arc::clone(&id)));
    let client = request.extensions().get::<ClientAddr>().copied();
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let mut response = check_and_run(&api, request, next).await;
    let caller = response.extensions_mut().remove::<Caller>();
    let mut response = render_problem(response, &id);
    if caller.is_some() {
        response.extensions_mut().insert(Authenticated);
    }
    if let Ok(value) = HeaderValue::from_str(&id) {
        response.headers_mut().insert(REQUEST_ID, value);
    }
    let headers = response.headers_mut();
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    refusal_log::record(response.status(), &path, client);
    let duration_ms = api.backend.now().boot_time.ms_since(started.boot_time);
    let status = response.status();
    macro_rules! log_request {
        ($level:ident) => {
            tracing::$level!(
                http.method = %method,
                http.path = %path,
                http.status = status.as_u16(),
                duration_ms,
                request.id = %id,
                client.address = client.map(|client| client.0.to_string()),
                actor = caller.as_ref().map(|caller| &*caller.actor),
                "request answered"
            )
        };
    }
    // Reads are frequent and change nothing, so log them at debug level.
    if method.is_safe() && !status.is_server_error() {
        log_request!(debug);
    } else {
        log_request!(info);
    }
    response
}

/// Passes a request on if its host is allowed and its URI is within the length limit.
async fn check_and_run(api: &Api, request: Request, next: Next) -> Response {
    if !api.settings.hosts.allows(request.uri(), request.headers()) {
        return Problem::new(
            Code::HostNotAllowed,
            "use the IP address of this node, or add the host name to `admin.hosts`",
        )
        .into_response();
    }
    let uri_bytes = request.uri().path_and_query().map_or(0, |part| part.as_str().len());
    if uri_bytes > api.settings.limits.uri_bytes {
        return Problem::new(
            Code::UriTooLong,
            format_args!("path and query must not exceed {} bytes", api.settings.limits.uri_bytes),
        )
        .into_response();
    }
    next.run(request).await
}

/// One of the limited number of slots for concurrent requests. Only authenticated requests hold a slot.
#[derive(Clone, Debug)]
pub(crate) struct RequestPermit(Arc<Mutex<Option<SharePermit>>>);

impl RequestPermit {
    /// Acquires a slot.
    ///
    /// # Errors
    ///
    /// Returns 503 if the caller has used up its share.
    pub(crate) fn try_new(api: &Api, caller: &Caller) -> Result<RequestPermit, Problem> {
        let permit = Self::acquire(api, caller)?;
        Ok(RequestPermit(Arc::new(Mutex::new(Some(permit)))))
    }

    fn acquire(api: &Api, caller: &Caller) -> Result<SharePermit, Problem> {
        api.caller_limits.requests.take(caller.quota_key()).ok_or_else(|| {
            let max = api.settings.limits.concurrent_calls;
            let detail =
                format_args!("the limit of {max} concurrent requests, or this token's share of it, is reached");
            Problem::new(Code::Overloaded, detail)
        })
    }

    /// Releases the slot while the request waits, for example for its body or for another cluster.
    pub(crate) fn release(&self) {
        drop(self.0.lock().take());
    }

    /// Reacquires a slot.
    ///
    /// # Errors
    ///
    /// Returns 503 if the caller has used up its share.
    pub(crate) fn reacquire(&self, api: &Api, caller: &Caller) -> Result<(), Problem> {
        let permit = Self::acquire(api, caller)?;
        *self.0.lock() = Some(permit);
        Ok(())
    }
}

/// Renders the problem that a handler returned, or creates one for an error status without a JSON body.
fn render_problem(mut response: Response, id: &str) -> Response {
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        return copy_allow_header(&response, problem.render(id));
    }
    let status = response.status();
    if status.is_client_error() || status.is_server_error() {
        // Health probes return 503 with their own JSON body, which must not be replaced.
        let has_json_body =
            response.headers().get(header::CONTENT_TYPE).is_some_and(|value| value == "application/json");
        if !has_json_body {
            let problem = Problem::new(code_of_status(status), status);
            return copy_allow_header(&response, problem.render(id));
        }
    }
    response
}

/// Copies the `Allow` header that the router sets for an unsupported method.
fn copy_allow_header(from: &Response, mut to: Response) -> Response {
    if let Some(allow) = from.headers().get(header::ALLOW) {
        to.headers_mut().insert(header::ALLOW, allow.clone());
    }
    to
}

/// Returns the client's request ID if it is valid, or a random one.
fn request_id(headers: &HeaderMap, api: &Api) -> Arc<str> {
    let is_valid = |id: &&str| {
        (1..=REQUEST_ID_MAX).contains(&id.len())
            && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._:/+=-".contains(&byte))
    };
    headers
        .get(REQUEST_ID)
        .and_then(|value| value.to_str().ok())
        .filter(is_valid)
        .map_or_else(|| Arc::from(hex::encode(api.backend.random())), Arc::from)
}

/// Returns the path pattern of the route that matched a request, if any.
pub(crate) fn matched_path(request: &Request) -> Option<&str> {
    request.extensions().get::<MatchedPath>().map(MatchedPath::as_str)
}
