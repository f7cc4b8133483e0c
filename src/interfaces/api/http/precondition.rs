//! Conditional requests: converts `If-Match` and `If-None-Match` to the revision that a resource must have for a change
//! to apply.

use ampora_fleet::proposal::ExpectedRevision;
use http::{HeaderMap, HeaderValue, header};

use crate::http::problem::{Code, Problem};

/// Returns the revision that the resource must have, or `None` if the request has no precondition.
///
/// `current` is the revision of the resource, if it exists.
///
/// # Errors
///
/// Returns 400 for an invalid entity tag, and 412 for `If-Match: *` on a missing resource.
pub(crate) fn expected_revision(
    headers: &HeaderMap,
    current: Option<u64>,
) -> Result<Option<ExpectedRevision>, Problem> {
    let if_match = single_header(headers, &header::IF_MATCH)?;
    let if_none_match = single_header(headers, &header::IF_NONE_MATCH)?;
    match (if_match, if_none_match) {
        (None, None) => Ok(None),
        (Some("*"), None) if current.is_some() => Ok(current.map(ExpectedRevision::At)),
        (Some("*"), None) => {
            Err(Problem::at(Code::PreconditionFailed, "/headers/if-match", "the resource does not exist"))
        }
        (Some(tag), None) => tag
            .strip_prefix('"')
            .and_then(|tag| tag.strip_suffix('"'))
            .and_then(|tag| tag.parse::<u64>().ok())
            .filter(|revision| *revision != 0)
            .map(|revision| Some(ExpectedRevision::At(revision)))
            .ok_or_else(|| {
                invalid_header(
                    "/headers/if-match",
                    "If-Match must be a single ETag of the resource, including its quotes",
                )
            }),
        (None, Some("*")) => Ok(Some(ExpectedRevision::Absent)),
        (None, Some(_)) => Err(invalid_header(
            "/headers/if-none-match",
            "If-None-Match supports only *, which requires that the resource does not exist",
        )),
        (Some(_), Some(_)) => Err(invalid_header("/headers/if-match", "send either If-Match or If-None-Match")),
    }
}

fn invalid_header(pointer: &str, detail: &str) -> Problem {
    Problem::at(Code::InvalidParameter, pointer, detail)
}

fn single_header<'a>(headers: &'a HeaderMap, name: &http::HeaderName) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if let Ok(value) = value.to_str()
        && values.next().is_none()
    {
        return Ok(Some(value.trim()));
    }
    Err(invalid_header(&format!("/headers/{name}"), "the header must occur once and be printable ASCII"))
}

/// Returns the entity tag of a revision.
pub(crate) fn etag(revision: u64) -> Option<HeaderValue> {
    HeaderValue::from_str(&format!("\"{revision}\"")).ok()
}
