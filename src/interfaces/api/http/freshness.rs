//! Implements `?consistent=true` and the response headers that report how current a read is.
//!
//! By default, a read uses this node's copy of the state, which may lag behind the leader. With `?consistent=true`, a
//! read first waits for all changes acknowledged before the request.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Method, Uri};

use crate::Api;
use crate::http::auth::Caller;
use crate::http::problem::{Code, Problem};

/// The query parameter that requests a linearizable read.
pub(crate) const CONSISTENT: &str = "consistent";

/// The Raft log index up to which the response includes all changes.
pub(crate) const APPLIED_INDEX: HeaderName = HeaderName::from_static("ampora-applied-index");
/// Milliseconds since the last contact with a leader that had a quorum; absent if there was none.
pub(crate) const LEADER_CONTACT: HeaderName = HeaderName::from_static("ampora-leader-contact-ms");
/// Present if no leader with a quorum is known, in which case the response may be outdated.
pub(crate) const STALE: HeaderName = HeaderName::from_static(ampora_api_types::endpoint::STALE);

/// Runs the handler of a read, and adds the freshness headers. With `consistent=true`, first waits until this node has
/// caught up with the leader.
pub(crate) async fn serve_read(api: &Api, mut request: Request, next: Next) -> Response {
    let actor = request.extensions().get::<Caller>().map(|caller| caller.actor.clone()).unwrap_or_default();
    if request.method() != Method::GET {
        let response = next.run(request).await;
        api.note_write(&actor);
        return response;
    }
    let ParsedRead { consistent, uri } = match split_consistent(request.uri()) {
        Ok(split) => split,
        Err(problem) => return problem.into_response(),
    };
    *request.uri_mut() = uri;
    if consistent && let Err(error) = api.backend.read_barrier().await {
        return Problem::from(error).into_response();
    }
    // Read the status first, so that the response is at least as current as its headers claim.
    let status = api.backend.status();
    let read = next.run(request);
    let (mut response, outdated_at) =
        if consistent { (read.await, None) } else { api.with_bounded_wait(&actor, read).await };
    let headers = response.headers_mut();
    headers.insert(APPLIED_INDEX, HeaderValue::from(status.applied_index.min(outdated_at.unwrap_or(u64::MAX))));
    if let Some(contact_ms) = status.leader_contact_ms {
        headers.insert(LEADER_CONTACT, HeaderValue::from(contact_ms));
    }
    if !status.quorum {
        headers.insert(STALE, HeaderValue::from_static("true"));
    }
    response
}

struct ParsedRead {
    consistent: bool,
    /// The URI without the parameter `consistent`.
    uri: Uri,
}

/// Takes the parameter `consistent` out of a URI, because handlers reject unknown parameters.
fn split_consistent(uri: &Uri) -> Result<ParsedRead, Problem> {
    let query = uri.query().unwrap_or_default();
    let is_consistent_param = |part: &&str| part.split('=').next() == Some(CONSISTENT);
    if !query.split('&').any(|part| is_consistent_param(&part)) {
        return Ok(ParsedRead { consistent: false, uri: uri.clone() });
    }
    let mut consistent = false;
    for part in query.split('&').filter(is_consistent_param) {
        consistent = match part.split_once('=') {
            Some((_, "true")) => true,
            Some((_, "false")) => false,
            Some(_) | None => {
                return Err(Problem::at(
                    Code::InvalidParameter,
                    "/query/consistent",
                    "consistent must be true or false",
                ));
            }
        };
    }
    let rest: Vec<&str> = query.split('&').filter(|part| !is_consistent_param(part)).collect();
    let path = match rest.is_empty() {
        true => uri.path().to_owned(),
        false => format!("{}?{}", uri.path(), rest.join("&")),
    };
    let mut parts = uri.clone().into_parts();
    // The parts come from a valid URI, so they are valid.
    parts.path_and_query = PathAndQuery::try_from(path).ok();
    let uri = Uri::from_parts(parts).unwrap_or_else(|_| uri.clone());
    Ok(ParsedRead { consistent, uri })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(uri: &str) -> Option<(bool, String)> {
        let parts = split_consistent(&uri.parse().unwrap()).ok()?;
        Some((parts.consistent, parts.uri.to_string()))
    }

    #[test]
    fn consistent_parameter_is_removed_from_the_uri() {
        let cases = [
            ("/a", Some((false, "/a"))),
            ("/a?limit=3", Some((false, "/a?limit=3"))),
            ("/a?consistent=true", Some((true, "/a"))),
            ("/a?q=x&consistent=true&limit=3", Some((true, "/a?q=x&limit=3"))),
            ("/a?consistent=false", Some((false, "/a"))),
            ("/a?inconsistent=true", Some((false, "/a?inconsistent=true"))),
            ("/a?consistent=yes", None),
            ("/a?consistent", None),
        ];
        for (uri, expected) in cases {
            let expected = expected.map(|(consistent, uri)| (consistent, uri.to_owned()));
            assert_eq!(split(uri), expected, "{uri}");
        }
    }
}
