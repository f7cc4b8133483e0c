//! Conditional requests: converts `If-Match` and `If-None-Match` to the resource version that an object must have for a
//! change to apply.

use ampora_fleet::proposal::ExpectedResourceVersion;
use http::{HeaderMap, HeaderValue, header};

use crate::http::problem::{Code, Problem};

/// Returns the resource version that an object must have, or `None` if the request has no precondition.
///
/// `current` is the resource version of the object, if it exists.
///
/// # Errors
///
/// Returns 400 for an invalid entity tag, and 412 for `If-Match: *` on a missing resource.
pub(crate) fn expected_resource_version(
    headers: &HeaderMap,
    current: Option<u64>,
) -> Result<Option<ExpectedResourceVersion>, Problem> {
    let if_match = single_header(headers, &header::IF_MATCH)?;
    let if_none_match = single_header(headers, &header::IF_NONE_MATCH)?;
    match (if_match, if_none_match) {
        (None, None) => Ok(None),
        (Some("*"), None) if current.is_some() => Ok(current.map(ExpectedResourceVersion::At)),
        (Some("*"), None) => {
            Err(Problem::at(Code::PreconditionFailed, "/headers/if-match", "the resource does not exist"))
        }
        (Some(tag), None) => tag
            .strip_prefix('"')
            .and_then(|tag| tag.strip_suffix('"'))
            .and_then(|tag| tag.parse::<u64>().ok())
            .filter(|resource_version| *resource_version != 0)
            .map(|resource_version| Some(ExpectedResourceVersion::At(resource_version)))
            .ok_or_else(|| {
                invalid_header(
                    "/headers/if-match",
                    "If-Match must be a single ETag of the resource, including its quotes",
                )
            }),
        (None, Some("*")) => Ok(Some(ExpectedResourceVersion::Absent)),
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

/// Returns the entity tag of a resource version.
pub(crate) fn etag(resource_version: u64) -> Option<HeaderValue> {
    HeaderValue::from_str(&format!("\"{resource_version}\"")).ok()
}
