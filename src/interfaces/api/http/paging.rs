//! Pagination with `limit` and an opaque `continue` token, which holds the last key of a page.
//!
//! A token is bound to its list and filters, so it cannot continue a different query. It has a
//! checksum but no signature: it holds no secret, and a forged token only changes where the page
//! starts.

pub use ampora_api_types::paging::{LIMIT_DEFAULT, LIMIT_MAX};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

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
    pub fn after(&self, token: Option<&str>) -> Result<Option<Vec<u8>>, Problem> {
        let Some(token) = token else {
            return Ok(None);
        };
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
        Ok(Some(body[1 + FILTER_HASH_BYTES..].to_vec()))
    }

    /// Like [`Self::after`], for a list whose keys are texts.
    pub(crate) fn after_id(&self, token: Option<&str>) -> Result<Option<String>, Problem> {
        self.after(token)?.map(|key| String::from_utf8(key).map_err(|_| self.invalid_token())).transpose()
    }

    /// Returns the error for a malformed key, which only a forged token can contain.
    #[must_use]
    pub fn invalid_token(&self) -> Problem {
        Problem::at(Code::ContinueInvalid, "/query/continue", "the token is malformed")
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

/// Collects up to `page.limit` items. If there are more, also returns a token that continues after the last item.
pub fn take<T, K: AsRef<[u8]>>(
    items: impl Iterator<Item = T>,
    page: &PageRequest,
    key: impl Fn(&T) -> K,
) -> (Vec<T>, Option<String>) {
    let mut page_items: Vec<T> = items.take(page.limit + 1).collect();
    let has_more = page_items.len() > page.limit;
    page_items.truncate(page.limit);
    let next_token = page_items.last().filter(|_| has_more).map(|last| page.token(key(last).as_ref()));
    (page_items, next_token)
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
        assert_eq!(page("/agents", &[Some("a"), None]).after(Some(&token)).unwrap().unwrap(), b"key");
        for other in [
            page("/groups", &[Some("a"), None]),
            page("/agents", &[None, Some("a")]),
            page("/agents", &[Some("b"), None]),
        ] {
            assert_eq!(other.after(Some(&token)).unwrap_err().code(), Code::ContinueInvalid);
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
            prop_assert_eq!(page.after(Some(&token)).unwrap().unwrap(), key);
            let mut mangled = token.into_bytes();
            let at = at.index(mangled.len());
            mangled[at] = if mangled[at] == b'A' { b'B' } else { b'A' };
            let problem = page.after(Some(std::str::from_utf8(&mangled).unwrap())).unwrap_err();
            prop_assert_eq!(problem.code(), Code::ContinueInvalid);
        }
    }
}
