//! Derives the idempotency key and the request digest that make retries safe.

use std::sync::Arc;

use ampora_api_types::endpoint::IDEMPOTENCY_KEY;
use ampora_fleet::proposal::Idempotency;
use http::HeaderMap;
use sha2::{Digest, Sha256};

use crate::http::problem::{Code, Problem};

/// Maximum key length in bytes, as enforced by the fleet.
pub(crate) const KEY_BYTES_MAX: usize = 128;

/// The parts of a request that must match when a key is reused.
#[derive(Clone, Copy, Debug)]
pub struct RequestFingerprint<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// The query, empty when there is none.
    pub query: &'a str,
    /// The caller's token ID. Keys are scoped to a token.
    pub token_id: &'a str,
    /// The whole body.
    pub body: &'a [u8],
}

/// Returns the key and digest of a request. Without the header, the key is derived from `random`.
///
/// # Errors
///
/// Returns 400 if the header is empty, longer than 128 bytes, repeated, or not printable ASCII.
pub fn idempotency(
    headers: &HeaderMap,
    request: RequestFingerprint<'_>,
    random: [u8; 16],
) -> Result<Idempotency, Problem> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let key: Arc<str> = match (values.next(), values.next()) {
        (None, _) => Arc::from(format!("made-{}", hex::encode(random))),
        (Some(value), None) => {
            let key = value.to_str().ok().filter(|key| is_valid_key(key));
            scoped_key(request.token_id, key.ok_or_else(invalid_key_error)?)
        }
        (Some(_), Some(_)) => return Err(invalid_key_error()),
    };
    Ok(Idempotency { key, digest: digest(request) })
}

/// Returns the stored form of a key: a fixed-length hash of `scope` and `key`.
///
/// The scope is the token ID for the key of a request, and the key of the request for the key of a step.
fn scoped_key(scope: &str, key: &str) -> Arc<str> {
    let digest = fields_digest(&[scope.as_bytes(), key.as_bytes()]);
    Arc::from(format!("given-{}", hex::encode(digest)))
}

/// Derives the key for one of several proposals that a request makes.
pub(crate) fn key_for_step(request: &Idempotency, step: &str) -> Idempotency {
    Idempotency { key: scoped_key(&request.key, step), digest: request.digest }
}

fn is_valid_key(key: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|byte| (0x20..0x7f).contains(&byte))
}

fn invalid_key_error() -> Problem {
    Problem::at(
        Code::IdempotencyKeyInvalid,
        "/headers/idempotency-key",
        format_args!("the key must be one header of 1 to {KEY_BYTES_MAX} printable ASCII characters"),
    )
}

fn digest(request: RequestFingerprint<'_>) -> [u8; 32] {
    fields_digest(&[
        request.method.as_bytes(),
        request.path.as_bytes(),
        request.query.as_bytes(),
        request.token_id.as_bytes(),
        request.body,
    ])
}

/// Hashes length-prefixed fields, so that field boundaries are unambiguous.
fn fields_digest(fields: &[&[u8]]) -> [u8; 32] {
    let mut hasher = Sha256::new();
    for field in fields {
        hasher.update((field.len() as u64).to_be_bytes());
        hasher.update(field);
    }
    hasher.finalize().into()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const REQUEST: RequestFingerprint<'static> =
        RequestFingerprint { method: "POST", path: "/a", query: "", token_id: "5eb1", body: b"x" };

    fn with_key(key: &str) -> Result<Idempotency, Problem> {
        let mut headers = HeaderMap::new();
        if let Ok(key) = HeaderValue::from_str(key) {
            headers.insert(IDEMPOTENCY_KEY, key);
        }
        idempotency(&headers, REQUEST, [7; 16])
    }

    #[test]
    fn supplied_key_is_scoped_to_the_token_and_missing_key_is_generated() {
        let supplied = with_key("k 1").unwrap().key;
        assert_eq!(supplied, scoped_key(REQUEST.token_id, "k 1"));
        assert_ne!(supplied, scoped_key("other", "k 1"));
        assert_ne!(supplied, scoped_key(REQUEST.token_id, "k 2"));
        let generated = idempotency(&HeaderMap::new(), REQUEST, [7; 16]).unwrap();
        assert_eq!(&*generated.key, "made-07070707070707070707070707070707");
    }

    #[test]
    fn empty_long_and_repeated_keys_are_refused() {
        assert!(with_key(&"k".repeat(128)).is_ok());
        for bad in ["", &"k".repeat(129)] {
            assert_eq!(with_key(bad).unwrap_err().code(), Code::IdempotencyKeyInvalid);
        }
        let mut headers = HeaderMap::new();
        headers.append(IDEMPOTENCY_KEY, HeaderValue::from_static("a"));
        headers.append(IDEMPOTENCY_KEY, HeaderValue::from_static("a"));
        assert_eq!(idempotency(&headers, REQUEST, [0; 16]).unwrap_err().code(), Code::IdempotencyKeyInvalid);
    }

    #[test]
    fn each_field_of_the_request_changes_the_digest() {
        let base = digest(REQUEST);
        for other in [
            RequestFingerprint { method: "PUT", ..REQUEST },
            RequestFingerprint { path: "/b", ..REQUEST },
            RequestFingerprint { query: "q", ..REQUEST },
            RequestFingerprint { token_id: "other", ..REQUEST },
            RequestFingerprint { body: b"y", ..REQUEST },
            RequestFingerprint { path: "/", query: "a", ..REQUEST },
        ] {
            assert_ne!(digest(other), base, "{other:?}");
        }
    }
}
