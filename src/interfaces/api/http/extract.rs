//! Request extractors for the caller, the body, and path and query parameters.
//!
//! Every failure is a [`Problem`] that points to the invalid part of the request.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ampora_fleet::outcome::{Outcome, Rejection};
use ampora_fleet::proposal::{Command, CommandResult, Idempotency, Origin, Proposal};
use ampora_fleet::rows::{Row, RowKey};
use ampora_fleet::state::Fleet;
use ampora_ids::TraceContext;
use ampora_time::WallTime;
use ampora_time::timestamp::parse_rfc3339;
use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::de::DeserializeOwned;

use crate::Api;
use crate::http::auth::{Caller, grant};
use crate::http::idempotency::{self, idempotency};
use crate::http::problem::{Code, Problem, ProblemDetail};
use crate::http::request_layer::RequestPermit;

/// The request ID, set by the outermost middleware.
#[derive(Clone, Debug)]
pub(crate) struct RequestId(pub(crate) Arc<str>);

/// A request extension that the router sets if the route takes no body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoBody;

/// The client's address, set by the listener and used for rate limits, logs and audit records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientAddr(pub(crate) IpAddr);

impl ClientAddr {
    /// Wraps a proposal, so that its change leaves an audit record with this address.
    pub(crate) fn audited(self, proposal: Proposal) -> Proposal {
        proposal.by_operator(self.0.to_string().into())
    }
}

#[cfg(test)]
impl ClientAddr {
    /// The client address in tests.
    pub(crate) const LOCAL: ClientAddr = ClientAddr(IpAddr::V4(std::net::Ipv4Addr::LOCALHOST));
}

impl FromRequestParts<Api> for ClientAddr {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _api: &Api) -> Result<ClientAddr, Problem> {
        extension::<ClientAddr>(parts)
    }
}

/// A mutating request, with its headers, buffered body and idempotency key.
#[derive(Clone, Debug)]
pub(crate) struct WriteRequest {
    /// The authenticated caller.
    pub(crate) caller: Caller,
    pub(crate) headers: HeaderMap,
    /// The whole body.
    pub(crate) body: Bytes,
    /// The actor, request ID and idempotency key.
    pub(crate) origin: Origin,
    pub(crate) client: ClientAddr,
    /// The name of the calling cluster, if the request comes from another cluster.
    pub(crate) calling_cluster: Option<Arc<str>>,
}

impl WriteRequest {
    /// Returns the lowercase media type without parameters, or an empty string if there is none.
    pub(crate) fn media_type(&self) -> String {
        media_type(&self.headers)
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    ///
    /// Returns 415 for another content type, 400 for invalid JSON, and 422 for a schema mismatch.
    /// The 400 and 422 errors include the line and column.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        json(&self.headers, &self.body)
    }

    /// Makes a proposal on behalf of the caller, with an audit record, and returns its output.
    ///
    /// # Errors
    ///
    /// Fails if the proposal is rejected or could not be committed.
    pub(crate) async fn propose<C: Command>(&self, api: &Api, command: C) -> Result<C::Output, Problem> {
        Ok(self.submit(api, command.into()).await?.into_result()?)
    }

    /// Like [`Self::propose`], for a proposal of any kind. A rejection is returned as an outcome.
    pub(crate) async fn submit(&self, api: &Api, proposal: Proposal) -> Result<Outcome, Problem> {
        Ok(api.backend.submit(self.origin.clone(), self.client.audited(proposal)).await?.outcome)
    }

    /// Makes an additional proposal for this request, without an audit record; see [`Self::step_origin`].
    pub(crate) async fn propose_step<C: Command>(&self, api: &Api, command: C) -> Result<CommandResult<C>, Problem> {
        Ok(api.backend.submit(self.step_origin(), command.into()).await?.outcome.into_result())
    }

    /// Makes an additional proposal for this request that has its own audit record. Fails if it is rejected.
    pub(crate) async fn submit_audited_step(&self, api: &Api, proposal: Proposal) -> Result<(), Problem> {
        Ok(api.backend.submit(self.step_origin(), self.client.audited(proposal)).await?.outcome.check()?)
    }

    /// Returns the stored outcome if this request is a retry, with the idempotency key of an earlier one.
    ///
    /// Handlers then skip their checks, which could fail because the original request has already taken effect.
    ///
    /// # Errors
    ///
    /// Returns 409 if the idempotency key was used for another request.
    pub(crate) fn earlier_outcome(&self, fleet: &Fleet) -> Result<Option<Outcome>, Problem> {
        let Some(supplied) = &self.origin.idempotency else {
            return Ok(None);
        };
        match fleet.row(&RowKey::Idempotency(Arc::clone(&supplied.key))) {
            Some(Row::Idempotency(row)) if row.digest == supplied.digest => Ok(Some(row.outcome.clone())),
            Some(_) => Err(Rejection::KeyReused.into()),
            None => Ok(None),
        }
    }

    /// Returns the origin for an additional step of this request: a proposal that is safe to repeat, and therefore
    /// carries no idempotency key.
    pub(crate) fn step_origin(&self) -> Origin {
        Origin { idempotency: None, ..self.origin.clone() }
    }
}

fn media_type(headers: &HeaderMap) -> String {
    headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.split(';').next())
        .map(|value| value.trim().to_ascii_lowercase())
        .unwrap_or_default()
}

/// Parses a body as JSON. Fails unless `Content-Type` is a JSON media type.
pub(crate) fn json<T: DeserializeOwned>(headers: &HeaderMap, body: &[u8]) -> Result<T, Problem> {
    let media = media_type(headers);
    if media != "application/json" && !media.ends_with("+json") {
        return Err(Problem::new(Code::UnsupportedMediaType, "send the body as application/json"));
    }
    parse_json_object(body)
}

/// Parses a JSON object. `serde_json` limits the depth to 128.
fn parse_json_object<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    // Serde would also deserialize a struct from an array of its fields.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(Problem::new(Code::ValidationFailed, "the body must be a JSON object"));
    }
    serde_json::from_slice(body).map_err(|error| {
        let code = match error.classify() {
            serde_json::error::Category::Data => Code::ValidationFailed,
            serde_json::error::Category::Io
            | serde_json::error::Category::Syntax
            | serde_json::error::Category::Eof => Code::InvalidJson,
        };
        Problem::new(code, &error).with(ProblemDetail {
            pointer: None,
            line: Some(error.line() as u64),
            column: Some(error.column() as u64),
            detail: error.to_string(),
        })
    })
}

impl FromRequest<Api> for WriteRequest {
    type Rejection = Problem;

    async fn from_request(request: Request, api: &Api) -> Result<WriteRequest, Problem> {
        WriteRequest::receive(request, api, api.settings.limits.body_bytes).await
    }
}

impl WriteRequest {
    /// Receives a request whose body may have up to `bytes_max` bytes.
    pub(crate) async fn receive(request: Request, api: &Api, bytes_max: usize) -> Result<WriteRequest, Problem> {
        let (parts, body) = request.into_parts();
        let caller = extension::<Caller>(&parts)?;
        let request_id = extension::<RequestId>(&parts)?.0;
        let client = extension::<ClientAddr>(&parts)?;
        reject_content_encoding(&parts.headers)?;
        let permit = extension::<RequestPermit>(&parts)?;
        let body = {
            let Some(_body_permit) = api.caller_limits.bodies.take(caller.quota_key()) else {
                let detail = "too many request bodies are being received";
                return Err(Problem::new(Code::Overloaded, detail));
            };
            // A slow upload must not occupy one of the permits for concurrent requests.
            permit.release();
            let limits = &api.settings.limits;
            read_body(&parts.headers, body, bytes_max, limits.body_timeout).await?
        };
        permit.reacquire(api, &caller)?;
        if parts.extensions.get::<NoBody>().is_some() {
            reject_body(&body)?;
        }
        let key: Idempotency = idempotency(
            &parts.headers,
            idempotency::RequestFingerprint {
                method: parts.method.as_str(),
                path: parts.uri.path(),
                query: parts.uri.query().unwrap_or_default(),
                token_id: &caller.token_id,
                body: &body,
            },
            api.backend.random(),
        )?;
        Ok(WriteRequest {
            calling_cluster: grant::calling_cluster(&caller),
            headers: parts.headers,
            body,
            origin: Origin {
                request_id: audit_request_id(&request_id, &caller),
                actor: Arc::clone(&caller.actor),
                team: caller.team.clone(),
                idempotency: Some(key),
                trace: parts.extensions.get().copied(),
            },
            caller,
            client,
        })
    }
}

/// A read request whose response depends on the caller's role, or that must be audited.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    /// The authenticated caller.
    pub(crate) caller: Caller,
    request_id: Arc<str>,
    client: ClientAddr,
    trace: Option<TraceContext>,
}

impl ReadRequest {
    /// Submits a proposal whose only effect is an audit record.
    ///
    /// # Errors
    ///
    /// Fails if the proposal could not be committed.
    pub(crate) async fn audit(&self, api: &Api, note: impl Command<Output = ()>) -> Result<(), Problem> {
        let origin = Origin {
            actor: self.caller.actor.clone(),
            team: self.caller.team.clone(),
            request_id: audit_request_id(&self.request_id, &self.caller),
            idempotency: None,
            trace: self.trace,
        };
        Ok(api.backend.submit(origin, self.client.audited(note.into())).await?.outcome.check()?)
    }
}

impl FromRequestParts<Api> for ReadRequest {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _api: &Api) -> Result<ReadRequest, Problem> {
        Ok(ReadRequest {
            caller: extension::<Caller>(parts)?,
            request_id: extension::<RequestId>(parts)?.0,
            client: extension::<ClientAddr>(parts)?,
            trace: parts.extensions.get().copied(),
        })
    }
}

/// Separates the request ID from the token ID in audit records.
pub(crate) const TOKEN_SEPARATOR: char = '@';

/// Appends the token ID to a request ID for the audit record, because token names are not unique.
fn audit_request_id(request_id: &str, caller: &Caller) -> Arc<str> {
    Arc::from(format!("{request_id}{TOKEN_SEPARATOR}{}", caller.token_id))
}

/// Returns a request extension that a middleware has set.
fn extension<T: Clone + Send + Sync + 'static>(parts: &Parts) -> Result<T, Problem> {
    parts
        .extensions
        .get::<T>()
        .cloned()
        .ok_or_else(|| Problem::new(Code::Internal, "the route is missing a middleware"))
}

/// Rejects a body whose content would be ignored. Many clients send `{}` or `null` if they have nothing to send.
fn reject_body(body: &[u8]) -> Result<(), Problem> {
    let content: Vec<u8> = body.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    if matches!(content.as_slice(), b"" | b"{}" | b"null") {
        return Ok(());
    }
    Err(Problem::new(Code::ValidationFailed, "this call takes no body; any parameters belong in the query"))
}

/// Rejects any `Content-Encoding` other than `identity`, because the server never decompresses a request body.
fn reject_content_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    let mut codings = headers.get_all(header::CONTENT_ENCODING).iter();
    if codings.all(|coding| coding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        return Ok(());
    }
    let problem = Problem::at(
        Code::UnsupportedMediaType,
        "/headers/content-encoding",
        "send the body without a content encoding",
    );
    Err(problem.header(header::ACCEPT_ENCODING, HeaderValue::from_static("identity")))
}

/// Reads a body within the size and time limits. An excessive `Content-Length` fails immediately.
pub(crate) async fn read_body(
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
    timeout: Duration,
) -> Result<Bytes, Problem> {
    let too_large = || Problem::new(Code::PayloadTooLarge, format_args!("the body must not exceed {bytes_max} bytes"));
    let declared_length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.parse::<u64>().ok());
    if declared_length.is_some_and(|length| length > bytes_max as u64) {
        return Err(too_large());
    }
    let collect_body = Limited::new(body, bytes_max).collect();
    match tokio::time::timeout(timeout, collect_body).await {
        Err(_) => Err(Problem::new(
            Code::RequestTimeout,
            format_args!("the body did not arrive within {} s", timeout.as_secs()),
        )),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(error)) => {
            Err(Problem::new(Code::InvalidParameter, format_args!("the body could not be read: {error}")))
        }
        Ok(Ok(body)) => Ok(body.to_bytes()),
    }
}

/// Extracts query parameters. Each query type rejects unknown parameters, so that a misspelled filter is an error
/// instead of matching everything.
#[derive(Clone, Debug)]
pub(crate) struct QueryParams<T>(pub(crate) T);

impl<T: DeserializeOwned + Send> FromRequestParts<Api> for QueryParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _api: &Api) -> Result<QueryParams<T>, Problem> {
        match Query::<T>::try_from_uri(&parts.uri) {
            Ok(Query(params)) => Ok(QueryParams(params)),
            Err(rejection) => Err(Problem::at(Code::InvalidParameter, "/query", rejection.body_text())),
        }
    }
}

/// Extracts path parameters.
#[derive(Clone, Debug)]
pub(crate) struct PathParams<T>(pub(crate) T);

impl<T: DeserializeOwned + Send> FromRequestParts<Api> for PathParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<PathParams<T>, Problem> {
        match Path::<T>::from_request_parts(parts, api).await {
            Ok(Path(segments)) => Ok(PathParams(segments)),
            Err(rejection) => Err(Problem::at(Code::InvalidParameter, "/path", rejection.body_text())),
        }
    }
}

/// Parses a time in a query string into milliseconds since the Unix epoch.
///
/// # Errors
///
/// Returns 400 with `pointer` if the text is not an RFC 3339 time.
pub(crate) fn parse_time_parameter(text: &str, pointer: &str) -> Result<WallTime, Problem> {
    parse_rfc3339(text).ok_or_else(|| {
        let detail = "the time must be in RFC 3339 format, such as 2026-11-24T17:00:00Z";
        Problem::at(Code::InvalidParameter, pointer, detail)
    })
}

/// Returns the error for a query parameter that breaks a rule.
pub(crate) fn invalid_parameter(name: &str, rule: &str) -> Problem {
    Problem::at(Code::InvalidParameter, format!("/query/{name}"), format_args!("{name} {rule}"))
}
