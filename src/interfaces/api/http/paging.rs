//! Pagination with `limit` and an opaque `continue` token, which holds the last key of a page.
//!
//! A token is bound to its list and filters, so it cannot continue a different query. It has a
//! checksum but no signature: it holds no secret, and a forged token only changes where the page
//! starts.

pub use ampora_api_types::paging::{LIMIT_DEFAULT, LIMIT_MAX};
use ampora_api_types::paging::{Page, PageQuery};
use ampora_ids::InstanceUid;
use axum::Json;
use axum::extract::FromRequestParts;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::request::Parts;
use sha2::{Digest, Sha256};

use crate::Api;
use crate::http::extract::QueryParams;
use crate::http::problem::{Code, Problem};

/// The version of the token format.
const VERSION: u8 = 1;
/// The number of bytes in a token apart from the key: the version, filter hash and checksum.
const OVERHEAD_BYTES: usize = 1 + FILTER_HASH_BYTES + CHECKSUM_BYTES;
const FILTER_HASH_BYTES: usize = 8;
const CHECKSUM_BYTES: usize = 4;
/// Maximum token length. The longest key is a 63-byte name, or an ID and a UID.
const TOKEN_CHARS_MAX: usize = 256;

/// A request for a page: a hash of the list and its filters, and the page size.
#[derive(Clone, Copy, Debug)]
pub struct PageRequest {
    filter_hash: [u8; FILTER_HASH_BYTES],
    /// The maximum number of items.
    pub limit: usize,
}

impl PageRequest {
    /// Validates `limit` and hashes what tokens are bound to: the path of the list, and the filters.
    ///
    /// # Errors
    ///
    /// Returns 400 if `limit` is not a number from 1 to 1000.
    pub fn new(list: &str, limit: Option<&str>, filters: &[Option<&str>]) -> Result<PageRequest, Problem> {
        let limit = match limit {
            None => LIMIT_DEFAULT,
            Some(text) => {
                text.parse::<usize>().ok().filter(|limit| (1..=LIMIT_MAX).contains(limit)).ok_or_else(|| {
                    Problem::at(
                        Code::InvalidParameter,
                        "/query/limit",
                        format_args!("limit must be a number from 1 to {LIMIT_MAX}"),
                    )
                })?
            }
        };
        let mut hasher = Sha256::new();
        for filter in [Some(list)].iter().chain(filters) {
            match filter {
                None => hasher.update([0]),
                Some(text) => {
                    hasher.update([1]);
                    hasher.update((text.len() as u64).to_be_bytes());
                    hasher.update(text.as_bytes());
                }
            }
        }
        Ok(PageRequest { filter_hash: digest_prefix(&hasher.finalize()), limit })
    }

    /// Encodes a token that continues after `key`.
    #[must_use]
    pub fn token(&self, key: &[u8]) -> String {
        let mut bytes = Vec::with_capacity(OVERHEAD_BYTES + key.len());
        bytes.push(VERSION);
        bytes.extend(self.filter_hash);
        bytes.extend(key);
        let checksum: [u8; CHECKSUM_BYTES] = digest_prefix(&Sha256::digest(&bytes));
        bytes.extend(checksum);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Returns the key after which the page starts, or `None` if there is no token.
    ///
    /// # Errors
    ///
    /// Returns 400 if the token is malformed, or was issued for another list or other filters.
    pub(crate) fn after<K: PageKey>(&self, token: Option<&str>) -> Result<Option<K>, Problem> {
        let Some(token) = token else {
            return Ok(None);
        };
        K::decode(&self.key_in(token)?).map(Some).ok_or_else(|| self.invalid_token())
    }

    /// Checks a token like [`Self::after`], and returns the bytes of its key.
    pub(crate) fn key_in(&self, token: &str) -> Result<Vec<u8>, Problem> {
        let invalid = |why: &str| Problem::at(Code::ContinueInvalid, "/query/continue", why);
        if token.len() > TOKEN_CHARS_MAX {
            return Err(invalid("the token is too long"));
        }
        let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| invalid("the token is malformed"))?;
        if bytes.len() < OVERHEAD_BYTES {
            return Err(invalid("the token is malformed"));
        }
        let (body, checksum) = bytes.split_at(bytes.len() - CHECKSUM_BYTES);
        let expected: [u8; CHECKSUM_BYTES] = digest_prefix(&Sha256::digest(body));
        if checksum != expected || body[0] != VERSION {
            return Err(invalid("the token is malformed"));
        }
        if body[1..=FILTER_HASH_BYTES] != self.filter_hash {
            return Err(invalid("the token was issued for another list or other filters"));
        }
        Ok(body[1 + FILTER_HASH_BYTES..].to_vec())
    }

    /// Collects up to `limit` items. If there are more, also returns a token that continues after the last item.
    pub(crate) fn take<T, K: AsRef<[u8]>>(
        &self,
        items: impl Iterator<Item = T>,
        key: impl Fn(&T) -> K,
    ) -> (Vec<T>, Option<String>) {
        let mut taken = Vec::new();
        for item in items {
            if taken.len() == self.limit {
                let token = taken.last().map(|last| self.token(key(last).as_ref()));
                return (taken, token);
            }
            taken.push(item);
        }
        (taken, None)
    }

    /// Answers with a page of up to `limit` of `records`, each converted by `describe`.
    pub(crate) fn respond<T, K: AsRef<[u8]>, R>(
        &self,
        applied_index: u64,
        records: impl Iterator<Item = T>,
        key: impl Fn(&T) -> K,
        describe: impl FnMut(T) -> R,
    ) -> Json<Page<R>> {
        let (records, r#continue) = self.take(records, key);
        Json(Page { applied_index, r#continue, items: records.into_iter().map(describe).collect() })
    }

    /// Returns the error for a malformed key, which only a forged token can contain.
    #[must_use]
    pub fn invalid_token(&self) -> Problem {
        Problem::at(Code::ContinueInvalid, "/query/continue", "the token is malformed")
    }
}

/// The key of an item, as a `continue` token holds it. Numbers are big-endian.
pub(crate) trait PageKey: Sized {
    /// Returns `None` if the bytes are no such key.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

impl PageKey for String {
    fn decode(bytes: &[u8]) -> Option<Self> {
        str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl PageKey for u32 {
    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self::from_be_bytes)
    }
}

impl PageKey for u64 {
    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self::from_be_bytes)
    }
}

impl PageKey for InstanceUid {
    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_slice(bytes).ok()
    }
}

/// Extracts the request for a page of a list without filters, and the key after which the page starts.
pub(crate) struct Paged<K = String>(pub(crate) PageRequest, pub(crate) Option<K>);

impl<K: PageKey> FromRequestParts<Api> for Paged<K> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Problem> {
        let QueryParams(PageQuery { limit, r#continue }) = QueryParams::from_request_parts(parts, api).await?;
        let page = PageRequest::new(parts.uri.path(), limit.as_deref(), &[])?;
        Ok(Self(page, page.after(r#continue.as_deref())?))
    }
}

/// The keys of the items of a page. List handlers that accept `region` add this extension to their response.
#[derive(Clone, Debug)]
pub(crate) struct PageKeys {
    pub(crate) page: PageRequest,
    /// Two keys per item: the sort key for merging the regions' pages, and the key for the item's `continue` token.
    pub(crate) keys: Vec<(Vec<u8>, Vec<u8>)>,
}

/// Returns the first `N` bytes of a digest.
fn digest_prefix<const N: usize>(digest: &[u8]) -> [u8; N] {
    std::array::from_fn(|at| digest[at])
}

/// Returns whether `name`, which must be lowercase, contains `text` in any case. Returns `true` if `text` is `None`.
pub(crate) fn name_contains(name: &str, text: Option<&str>) -> bool {
    text.is_none_or(|text| name.contains(&*text.to_lowercase()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn page(list: &str, filters: &[Option<&str>]) -> PageRequest {
        PageRequest::new(list, None, filters).unwrap()
    }

    #[test]
    fn limits_out_of_range_are_refused() {
        for invalid_limit in ["0", "1001", "-1", "ten", "", "99999999999999999999"] {
            let problem = PageRequest::new("/agents", Some(invalid_limit), &[]).unwrap_err();
            assert_eq!(problem.code(), Code::InvalidParameter, "{invalid_limit}");
        }
        assert_eq!(PageRequest::new("/agents", Some("1000"), &[]).unwrap().limit, 1000);
        assert_eq!(page("/agents", &[]).limit, LIMIT_DEFAULT);
    }

    #[test]
    fn a_token_issued_for_another_list_or_filter_is_refused() {
        let token = page("/agents", &[Some("a"), None]).token(b"key");
        assert_eq!(page("/agents", &[Some("a"), None]).key_in(&token).unwrap(), b"key");
        for other in [
            page("/groups", &[Some("a"), None]),
            page("/agents", &[None, Some("a")]),
            page("/agents", &[Some("b"), None]),
        ] {
            assert_eq!(other.key_in(&token).unwrap_err().code(), Code::ContinueInvalid);
        }
    }

    proptest! {
        #[test]
        fn keys_round_trip_and_corruption_is_detected(
            key in proptest::collection::vec(any::<u8>(), 0..80),
            at in any::<prop::sample::Index>(),
        ) {
            let page = page("/deliveries", &[Some("7")]);
            let token = page.token(&key);
            prop_assert_eq!(page.key_in(&token).unwrap(), key);
            let mut mangled = token.into_bytes();
            let at = at.index(mangled.len());
            mangled[at] = if mangled[at] == b'A' { b'B' } else { b'A' };
            let problem = page.key_in(std::str::from_utf8(&mangled).unwrap()).unwrap_err();
            prop_assert_eq!(problem.code(), Code::ContinueInvalid);
        }
    }
}
